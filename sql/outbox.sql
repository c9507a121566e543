-- Flotilla's outbox, for PostgreSQL 13 or later. Copy this file into a migration. Running it again changes nothing.
-- It creates the table and the functions in the first schema of the search_path.

-- The messages that wait to be published. A node deletes each row that it has published.
CREATE TABLE IF NOT EXISTS flotilla_outbox (
  id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  -- Lets a history recognize a row that is published again. Unlike `id`, it differs between databases.
  message_id uuid NOT NULL DEFAULT gen_random_uuid(),
  channel text NOT NULL,
  data text NOT NULL,
  created_at timestamptz NOT NULL DEFAULT now(),
  -- Why the row can never be published. Set it to NULL to try again, or delete the row.
  failure text
);

CREATE INDEX IF NOT EXISTS flotilla_outbox_failed ON flotilla_outbox (id) WHERE failure IS NOT NULL;

-- Publishes `data` as text in `channel` when the transaction commits.
CREATE OR REPLACE FUNCTION flotilla_publish(channel text, data text) RETURNS void
LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
BEGIN
  IF channel IS NULL OR data IS NULL THEN
    RAISE null_value_not_allowed USING
      MESSAGE = format('cannot publish: %s is NULL', CASE WHEN channel IS NULL THEN 'channel' ELSE 'data' END),
      HINT = 'Text that is joined with NULL is NULL. Use concat() or coalesce().';
  END IF;
  INSERT INTO flotilla_outbox (channel, data) VALUES (channel, data);
  NOTIFY flotilla_outbox;
END
$$;

CREATE OR REPLACE FUNCTION flotilla_publish(channel text, data json) RETURNS void
LANGUAGE sql SET search_path FROM CURRENT AS 'SELECT flotilla_publish(channel, data::text)';

CREATE OR REPLACE FUNCTION flotilla_publish(channel text, data jsonb) RETURNS void
LANGUAGE sql SET search_path FROM CURRENT AS 'SELECT flotilla_publish(channel, data::text)';

-- An id is published as text, and a row as JSON.
CREATE OR REPLACE FUNCTION flotilla_publish(channel text, data anyelement) RETURNS void
LANGUAGE sql SET search_path FROM CURRENT AS $$SELECT flotilla_publish(channel, to_jsonb(data) #>> '{}')$$;
