/** All statements on the table of sql/outbox.sql, over one connection. */
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import { within } from "../../lib/within.ts";
import type { PoolClient } from "./pool.ts";

/** After this silence, the database ends a reader's connection, and the reader gives up on the database. */
export const SILENCE_MS = 8_000;
/** Stays below the number of ids that a history remembers, so that it recognizes a whole batch. */
const BATCH_ROWS_MAX = 1_000;
/** A batch ends with the row that exceeds this. It stays below what may wait for a peer. */
const BATCH_BYTES_MAX = 1_048_576;
/** The first key of the advisory lock, "flot" in ASCII. The second is the table, so that each schema has its own lock. */
const LOCK_CLASS = 0x666c6f74;
/** The statistics of a queue are always stale. Without these settings, each batch would scan the whole backlog. */
const BY_INDEX = "SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off";

/** All columns are read as text, because an application may have changed how pg parses other types. */
export interface Row {
  readonly id: string;
  readonly messageId: string;
  readonly channel: string;
  /** Null if it is too large to be published. */
  readonly data: string | null;
  readonly bytes: string;
}

/** What has become of a batch. Its other rows stay in the table. */
export interface Settled {
  readonly published: readonly string[];
  readonly setAside: readonly { readonly id: string; readonly failure: string }[];
}

interface Result<Each> {
  readonly rows: readonly Each[];
}

/** Reads no `id > last`, because a row with a lower id may commit later. A row of nulls says that some are set aside. */
function peekQuery(rowsMax: number, dataBytesMax: number): string {
  return `
    ${BY_INDEX};
    SELECT id::text, message_id::text AS "messageId", left(channel, 1024) AS channel, bytes::text,
      CASE WHEN bytes <= ${dataBytesMax} THEN data END AS data, id AS place
    FROM (
      SELECT *, sum(bytes) OVER (ORDER BY id) - bytes AS bytes_before
      FROM (
        SELECT id, message_id, channel, data, octet_length(data) AS bytes
        FROM flotilla_outbox WHERE failure IS NULL ORDER BY id LIMIT ${rowsMax}
      ) AS oldest
    ) AS summed
    WHERE bytes_before < ${BATCH_BYTES_MAX}
    UNION ALL (
      SELECT NULL, NULL, NULL, NULL, NULL, id FROM flotilla_outbox WHERE failure IS NOT NULL ORDER BY id LIMIT 1
    )
    ORDER BY place`;
}

export class Table {
  readonly #client: PoolClient;
  readonly #clock: Clock;

  constructor(client: PoolClient, clock: Clock) {
    this.#client = client;
    this.#clock = clock;
  }

  /** Calls `wake` after each commit of a row, unless a pooler is in between, and when the connection is lost. */
  async listen(wake: () => void): Promise<void> {
    this.#client.on("notification", wake);
    this.#client.on("error", wake);
    // A role that could read rows but not delete them would publish them again and again.
    await this.#query(`
      DELETE FROM flotilla_outbox WHERE false;
      UPDATE flotilla_outbox SET failure = NULL WHERE false;
      LISTEN flotilla_outbox`);
  }

  /**
   * Reads the oldest rows, without the lock: no timeout of the database ends a connection that is stuck in the middle
   * of a large result.
   */
  async peek(
    wantsRows: boolean,
    dataBytesMax: number,
  ): Promise<{ readonly rows: readonly Row[]; readonly hasSetAside: boolean }> {
    const text = peekQuery(wantsRows ? BATCH_ROWS_MAX : 0, dataBytesMax);
    const results = await this.#query<readonly Result<Row | { readonly id: null }>[]>(text);
    const all = results.at(-1)?.rows ?? [], rows = all.filter((row) => row.id !== null);
    return { rows, hasSetAside: rows.length < all.length };
  }

  /**
   * Begins a transaction, takes the lock, and returns those of `rows` that still wait. Returns undefined if another reader
   * has the lock. `settle()` must follow. The lock and the settings end with the transaction, as poolers require.
   */
  async claim(rows: readonly Row[]): Promise<readonly Row[] | undefined> {
    const askedAt = this.#clock.now();
    // The last statement has its own snapshot, so it sees what the lock's previous holder has deleted.
    const results = await this.#query<readonly Result<{ readonly id: string }>[]>(`
      BEGIN ISOLATION LEVEL READ COMMITTED;
      SET LOCAL idle_in_transaction_session_timeout = ${SILENCE_MS};
      SET LOCAL statement_timeout = ${SILENCE_MS};
      ${BY_INDEX};
      SELECT WHERE pg_try_advisory_xact_lock(${LOCK_CLASS}, 'flotilla_outbox'::regclass::oid::int);
      SELECT id::text FROM flotilla_outbox WHERE failure IS NULL AND ${amongIds(rows.map(({ id }) => id))}`);
    // A process that was paused may read this answer long after it has lost the lock.
    if (this.#clock.now() - askedAt >= SILENCE_MS) throw silence();
    if (results.at(-2)?.rows.length !== 1) return undefined;
    const left = new Set(results.at(-1)?.rows.map(({ id }) => id));
    return rows.filter(({ id }) => left.has(id));
  }

  /** Commits what has become of the claimed rows, and releases the lock. */
  async settle({ published, setAside }: Settled): Promise<void> {
    if (setAside.length > 0) {
      await this.#query(
        `UPDATE flotilla_outbox SET failure = aside.failure
         FROM unnest($1::bigint[], $2::text[]) AS aside (id, failure) WHERE flotilla_outbox.id = aside.id`,
        [setAside.map(({ id }) => id), setAside.map(({ failure }) => failure)],
      );
    }
    const deletion = published.length === 0
      ? ""
      : `DELETE FROM flotilla_outbox WHERE ${amongIds(published)};`;
    await this.#query(`${deletion} COMMIT`);
  }

  /** Closes the connection, which also ends its transaction and its `LISTEN`. */
  close(): void {
    this.#client.release(true);
  }

  #query<Answer>(text: string, values?: unknown[]): Promise<Answer> {
    const answer = this.#client.query(text, values) as Promise<Answer>;
    return within(this.#clock, SILENCE_MS, answer, () => Promise.reject(silence()));
  }
}

/** Several statements in one round trip cannot have parameters. `BigInt` lets only numbers into the text. */
function amongIds(ids: readonly string[]): string {
  return `id = ANY ('{${ids.map(BigInt).join()}}'::bigint[])`;
}

export function silence(): Error {
  return new Error(`PostgreSQL has not answered within ${SILENCE_MS} ms`);
}

/** Returns the error for a fault that only an operator can mend, by its SQLSTATE. Undefined for all others. */
export function setupErrorOf(cause: unknown): FlotillaError | undefined {
  const refusal = (code: "not-found" | "unauthorized", remedy: string): FlotillaError =>
    new FlotillaError(code, `cannot read the outbox: ${reasonOf(cause)}; ${remedy}`, { cause });
  switch ((cause as { readonly code?: unknown } | undefined)?.code) {
    case "42P01":
      return refusal(
        "not-found",
        "run node_modules/flotilla/sql/outbox.sql in this database, or check the search_path",
      );
    case "3D000":
      return refusal("not-found", "check the name of the database");
    case "28000":
    case "28P01":
      return refusal("unauthorized", "check the user and the password");
    case "42501":
      return refusal("unauthorized", "grant the role SELECT, UPDATE and DELETE on flotilla_outbox");
    default:
      return undefined;
  }
}
