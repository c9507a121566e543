/** Connections to PostgreSQL that survive its restarts. */
import pg from "pg";

export function openPool(url: string): pg.Pool {
  const pool = new pg.Pool({
    connectionString: url,
    // Without these limits, a database that hangs would hold a call for ever.
    connectionTimeoutMillis: 5_000,
    query_timeout: 10_000,
    // Releases the locks of a node that hangs, or whose machine is gone.
    idle_in_transaction_session_timeout: 30_000,
  });
  // An `error` event without a listener ends the process. The pool listens only to idle connections.
  pool.on("error", (error) => console.error(`lost a connection to PostgreSQL: ${error.message}`));
  pool.on("connect", (db) => db.on("error", () => {})); // the connection's next query rejects
  return pool;
}

/** Commits what `work` has done, or nothing if `work` rejects. */
export async function transaction<Result>(
  pool: pg.Pool,
  work: (db: pg.PoolClient) => Promise<Result>,
): Promise<Result> {
  const db = await pool.connect();
  try {
    await db.query("BEGIN");
    const result = await work(db);
    await db.query("COMMIT");
    db.release();
    return result;
  } catch (error) {
    // Closing the connection rolls back, and works even if the connection is broken.
    db.release(true);
    throw error;
  }
}
