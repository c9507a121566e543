/** Starts Debian's `pgbouncer` in transaction mode, on loopback, in front of a database of postgres.ts. */
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { startChild } from "./child.ts";
import { freePort } from "./free_port.ts";

export interface PgBouncer extends AsyncDisposable {
  readonly url: string;
}

export async function startPgBouncer(databaseUrl: string): Promise<PgBouncer> {
  await using held = new AsyncDisposableStack();
  const folder = mkdtempSync(join(tmpdir(), "flotilla-pgbouncer-")), port = await freePort();
  held.defer(() => rmSync(folder, { recursive: true, force: true }));
  chmodSync(folder, 0o755);
  const { port: databasePort, username, pathname } = new URL(databaseUrl),
    file = join(folder, "pgbouncer.ini");
  const settings = [
    "[databases]",
    `* = host=127.0.0.1 port=${databasePort} user=${username}`,
    "[pgbouncer]",
    "listen_addr = 127.0.0.1",
    `listen_port = ${port}`,
    "unix_socket_dir =",
    "auth_type = any",
    "pool_mode = transaction",
    "default_pool_size = 4",
    // Otherwise a client gets the same server connection again and again.
    "server_round_robin = 1",
  ];
  writeFileSync(file, settings.join("\n"));
  // PgBouncer refuses to run as root.
  const user = process.getuid?.() === 0 ? ["-u", "postgres"] : [];
  await held.use(startChild("/usr/sbin/pgbouncer", [...user, file])).waitFor(/process up/);
  const running = held.move();
  return {
    url: `postgres://${username}@127.0.0.1:${port}${pathname}`,
    [Symbol.asyncDispose]: () => running.disposeAsync(),
  };
}
