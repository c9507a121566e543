/** Connects the node of `flotilla serve` to the outbox of a PostgreSQL database. */
import type { ServableCluster } from "../mod.ts";
import { outbox } from "../src/addons/postgres/mod.ts";
import { systemClock } from "../src/lib/clock.ts";
import { FlotillaError } from "../src/lib/errors.ts";
import { checkNames } from "../src/lib/option_rules.ts";
import { loadPg } from "../src/lib/runtime/packages/pg.ts";
import { within } from "../src/lib/within.ts";
import type { NodeOutboxOptions } from "./node_options.ts";

/** How long the start waits for the database. A node serves its clients without it, too. */
const START_WAIT_MS = 3_000;
const CONNECT_TIMEOUT_MS = 8_000;

/** Throws `invalid-option`. The error leaves out the value, which may have a password in any form. */
export function checkOutbox(options: NodeOutboxOptions): void {
  const { url } = checkNames("outbox", options, { url: true });
  if (typeof url === "string" && /^postgres(ql)?:\/\//.test(url)) return;
  throw new FlotillaError(
    "invalid-option",
    "outbox.url (--outbox) must be a URL like postgres://user:password@host:5432/database",
  );
}

/** Rejects if pg is missing, or if the database says at once that it lacks the table or refuses the role. */
export async function startOutbox(cluster: ServableCluster, options: NodeOutboxOptions): Promise<void> {
  checkOutbox(options);
  const { Pool } = await loadPg();
  const pool = new Pool({
    connectionString: options.url,
    connectionTimeoutMillis: CONNECT_TIMEOUT_MS,
    fallback_application_name: "flotilla",
  });
  await within(systemClock, START_WAIT_MS, outbox(cluster, pool).ready, () => {});
}
