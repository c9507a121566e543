-- Needs sql/outbox.sql. Running this file again keeps the tickets.

CREATE TABLE IF NOT EXISTS tickets (
  id integer GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  title text NOT NULL CHECK (length(trim(title)) BETWEEN 1 AND 200),
  status text NOT NULL DEFAULT 'open' CHECK (status IN ('open', 'waiting', 'done'))
);

-- Whoever changes the table, the pages hear of it when the transaction commits.
CREATE OR REPLACE FUNCTION announce_tickets() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  PERFORM flotilla_publish('tickets', TG_OP);
  RETURN NULL;
END
$$;

CREATE OR REPLACE TRIGGER announce AFTER INSERT OR UPDATE OR DELETE OR TRUNCATE ON tickets
FOR EACH STATEMENT EXECUTE FUNCTION announce_tickets();

INSERT INTO tickets (title, status)
SELECT * FROM (VALUES
  ('The invoice for March has the wrong address', 'done'),
  ('Exporting to CSV drops the last row', 'waiting'),
  ('The link to reset a password has expired', 'open'),
  ('Please add a dark mode', 'open')
) AS samples
WHERE NOT EXISTS (SELECT FROM tickets);
