-- The events that archive.ts has applied. The primary key makes a repeated event harmless.
CREATE TABLE handled_events (
  id text PRIMARY KEY,
  handled_at timestamptz NOT NULL DEFAULT now()
);

CREATE TABLE messages (
  event_id text PRIMARY KEY,
  room text NOT NULL,
  -- Sorts the messages of a room.
  "offset" text COLLATE "C",
  user_id text,
  sent_at timestamptz NOT NULL,
  -- A message has either text or bytes.
  text text,
  bytes bytea
);
CREATE INDEX ON messages (room, "offset");

CREATE TABLE presence (
  user_id text PRIMARY KEY,
  is_online boolean NOT NULL,
  since timestamptz NOT NULL
);

-- Each row says that events are missing. `dropped` is their number, if it is known.
CREATE TABLE gaps (
  noticed_at timestamptz NOT NULL,
  dropped bigint
);

-- Stands for a table of your application.
CREATE TABLE announcements (
  id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  room text NOT NULL,
  text text NOT NULL
);
