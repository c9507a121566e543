/** Publishes a message if, and only if, a transaction of the application commits. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Pool, PoolClient } from "pg";
import { type Cluster, FlotillaError } from "../../mod.ts";
import { transaction } from "./database.ts";

const ROWS_MAX = 100;
const POLL_MS = 200;
const FAILURE_PAUSE_MS = 1_000;
/** Any number that the application does not use for another advisory lock. */
const RELAY_LOCK = 7_460_001;
/** The errors that say that a row can never be published. */
const FINAL_CODES = ["invalid-option", "too-large", "conflict"];

/** Call this inside a transaction. A backend in another language runs the same statement. */
export async function publishOnCommit(db: PoolClient, channel: string, text: string): Promise<void> {
  await db.query("INSERT INTO outbox (channel, text) VALUES ($1, $2)", [channel, text]);
}

/** Publishes the committed rows until `signal` fires. Each node runs this, and one works at a time. */
export async function relay(pool: Pool, cluster: Cluster, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    try {
      const count = await transaction(pool, (db) => publishRows(db, cluster));
      if (count < ROWS_MAX) await sleep(POLL_MS);
    } catch (error) {
      console.error(`cannot relay the outbox, and will try again: ${error}`);
      await sleep(FAILURE_PAUSE_MS);
    }
  }
}

async function publishRows(db: PoolClient, cluster: Cluster): Promise<number> {
  const lock = await db.query<{ held: boolean }>("SELECT pg_try_advisory_xact_lock($1) AS held", [
    RELAY_LOCK,
  ]);
  if (!lock.rows[0]?.held) return 0;
  // Do not read `id > last`: a row with a lower id may commit later.
  const { rows } = await db.query<{ id: string; message_id: string; channel: string; text: string }>(
    "SELECT id, message_id, channel, text FROM outbox WHERE failure IS NULL ORDER BY id LIMIT $1",
    [ROWS_MAX],
  );
  for (const { id, message_id: messageId, channel, text } of rows) {
    try {
      // After a crash before the commit, the row is published again. The history then recognizes its `messageId`.
      await cluster.channel(channel).publish(text, { messageId });
      await db.query("DELETE FROM outbox WHERE id = $1", [id]);
    } catch (error) {
      if (!(error instanceof FlotillaError && FINAL_CODES.includes(error.code))) throw error;
      console.error(`cannot publish row ${id} of the outbox: ${error.message}`);
      await db.query("UPDATE outbox SET failure = $2 WHERE id = $1", [id, error.code]);
    }
  }
  return rows.length;
}
