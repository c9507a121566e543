/**
 * Publishes what the transactions of a PostgreSQL database commit. See docs/live-data.md.
 *
 * @example
 * ```ts
 * import pg from "pg";
 * import { outbox } from "flotilla/postgres";
 *
 * const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
 * await outbox(cluster, pool).ready;
 * await pool.query("SELECT flotilla_publish($1, $2)", ["ticket:7", "closed"]);
 * ```
 * @module
 */
import { FlotillaError, shown } from "../../lib/errors.ts";
import type { ClusterManager } from "../../node/manager.ts";
import { checkPool, type Pool, survivePoolErrors } from "./pool.ts";
import { Reader } from "./reader.ts";

/** The reader of an outbox on one node. It stops when the node shuts down, or when the pool is ended. */
export interface Outbox {
  /**
   * Resolves when the node has found the table, and listens for commits. Waits for as long as the database cannot be
   * reached. Rejects with `not-found` if the database or the table is missing, and with `unauthorized` if the database
   * refuses the role; the reader still goes on trying. Rejects with `not-running` if the reader stops first.
   */
  readonly ready: Promise<void>;
}

/**
 * Publishes the message of each call of the SQL function `flotilla_publish(channel, data)` whose transaction commits.
 * Call it on every node, before or after `start()`. The database needs the package's file `sql/outbox.sql`.
 *
 * @param pool A `Pool` of the package `pg`. The reader keeps one of its connections. From this call on, a lost
 * connection of the pool does not end the process.
 * @throws FlotillaError `invalid-option`
 */
export function outbox(cluster: ClusterManager, pool: Pool): Outbox {
  if (cluster?.node === undefined) {
    const why = `the first argument must be the result of createCluster(), not ${shown(cluster)}`;
    throw new FlotillaError("invalid-option", `cannot read the outbox: ${why}`);
  }
  checkPool(pool);
  survivePoolErrors(pool);
  const { node } = cluster, reader = new Reader(node, pool);
  node.addonWarnings.push(() => reader.warnings);
  node.lifecycle.beforeStop(() => reader.stop());
  return { ready: reader.ready };
}
