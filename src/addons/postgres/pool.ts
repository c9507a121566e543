/** What the outbox uses of the package `pg`, which it does not import. */
import { FlotillaError, shown } from "../../lib/errors.ts";

/** A `Pool` of the package `pg`. */
export interface Pool {
  readonly totalCount: number;
  readonly ending?: boolean;
  readonly options?: { readonly max?: number | undefined };
  connect(): Promise<PoolClient>;
  on(event: "error", listener: () => void): unknown;
  on(event: "acquire", listener: (client: PoolClient) => void): unknown;
}

export interface PoolClient {
  /** Resolves with a result, or with one for each statement if `text` has several. */
  query(text: string, values?: unknown[]): Promise<unknown>;
  on(event: "error" | "notification", listener: () => void): unknown;
  off(event: "error", listener: () => void): unknown;
  release(destroy: boolean): void;
}

export function checkPool(pool: Pool): void {
  const refuse = (why: string): never => {
    throw new FlotillaError("invalid-option", `cannot read the outbox: ${why}`);
  };
  // A `Client` of pg has `connect()`, too.
  if (typeof pool?.connect !== "function" || typeof pool.totalCount !== "number") {
    refuse(
      `the second argument must be a pool, as from new pg.Pool({ connectionString }), not ${shown(pool)}`,
    );
  }
  if (pool.options?.max === 1) {
    refuse("the pool has max: 1, and the outbox keeps one connection for itself; raise max to 2 or more");
  }
}

/**
 * An `error` event without a listener ends the process. pg emits it on the pool for an idle connection, and on the
 * connection for one in use. Nothing is hidden: the pool replaces the first, and the queries of the second reject.
 */
export function survivePoolErrors(pool: Pool): void {
  pool.on("error", ignore);
  pool.on("acquire", (client) => {
    client.off("error", ignore);
    client.on("error", ignore);
  });
}

function ignore(): void {}
