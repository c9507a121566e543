/** The tables of the example, as a test sees them. */
import { readFileSync } from "node:fs";
import { openPool } from "../../../../examples/postgres/database.ts";
import { ROOT } from "../../../support/runtimes.ts";
import { until } from "../../../support/until.ts";
import { WAIT_MS } from "./fleet.ts";

/**
 * Records the order in which the example saves messages, each of its writes to `presence`, and the events that come
 * again. While `refusing` has a row, the outbox cannot delete a row that it has published.
 */
const PROBES = `
  ALTER TABLE messages ADD arrival bigserial;
  CREATE TABLE changes (arrival bigserial, user_id text, is_online boolean);
  CREATE FUNCTION note_change() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN INSERT INTO changes (user_id, is_online) VALUES (NEW.user_id, NEW.is_online); RETURN NULL; END $$;
  CREATE TRIGGER note_change AFTER INSERT OR UPDATE ON presence FOR EACH ROW EXECUTE FUNCTION note_change();
  CREATE TABLE repeats (id text);
  CREATE FUNCTION note_repeat() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN INSERT INTO repeats SELECT id FROM handled_events WHERE id = NEW.id; RETURN NEW; END $$;
  CREATE TRIGGER note_repeat BEFORE INSERT ON handled_events FOR EACH ROW EXECUTE FUNCTION note_repeat();
  CREATE TABLE refusing ();
  CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN IF EXISTS (TABLE refusing) THEN RAISE 'the test refuses this'; END IF; RETURN OLD; END $$;
  CREATE TRIGGER refuse BEFORE DELETE ON flotilla_outbox FOR EACH ROW EXECUTE FUNCTION refuse();`;

export class Tables {
  pool;

  static async create(url) {
    const tables = Object.assign(new Tables(), { pool: openPool(url) });
    const files = ["examples/postgres/schema.sql", "sql/outbox.sql"];
    await tables.pool.query(files.map((file) => readFileSync(`${ROOT}/${file}`, "utf8")).join("") + PROBES);
    return tables;
  }

  async rows(query) {
    return (await this.pool.query(query)).rows;
  }

  /** Repeats `query` while it meets connections that a restart has broken. */
  async insist(query) {
    await until(query, () => this.pool.query(query).then(() => true, () => false), WAIT_MS);
  }

  async read() {
    const messages = await this.rows(
      `SELECT room, "offset", user_id, text, bytes FROM messages ORDER BY arrival`,
    );
    return {
      messages: messages.map(({ room, offset, user_id: userId, text, bytes }) => ({
        room,
        offset,
        userId,
        data: text ?? bytes,
      })),
      online: (await this.rows("SELECT user_id FROM presence WHERE is_online")).map((row) => row.user_id),
      changes: await this.rows(
        `SELECT user_id AS "userId", is_online AS "isOnline" FROM changes ORDER BY arrival`,
      ),
      gaps: (await this.rows("SELECT * FROM gaps")).length,
    };
  }

  [Symbol.asyncDispose]() {
    return this.pool.end();
  }
}
