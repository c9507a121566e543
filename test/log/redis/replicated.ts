/** Masters with replicas, for the tests of failovers. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Channel } from "../../../mod.ts";
import { askRedis, type Redis, startRedis } from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { FAILOVER_MS_MAX } from "./failover.ts";

export const portOf = ({ url }: { readonly url: string }): string => new URL(url).port;

/** Starts a server that sends its data to a new replica at once. */
export async function startServer(held: AsyncDisposableStack, more: readonly string[] = []): Promise<Redis> {
  const folder = mkdtempSync(join(tmpdir(), "redis-"));
  held.defer(() => rmSync(folder, { recursive: true, force: true }));
  return held.use(await startRedis(undefined, ["--dir", folder, "--repl-diskless-sync-delay", "0", ...more]));
}

/** Makes `replica` follow `master`, possibly through another address, and waits until it acknowledges writes. */
export async function replicate(
  replica: Redis,
  master: Redis,
  through: { readonly url: string } = master,
): Promise<void> {
  await askRedis(replica.url, "REPLICAOF", "127.0.0.1", portOf(through));
  await untilReplicated(master, replica);
}

/** Waits until `replica` has a new write of `master`. A replica that has just synchronized gets none for up to a second. */
export async function untilReplicated(master: Redis, replica: Redis): Promise<void> {
  const value = crypto.randomUUID();
  await askRedis(master.url, "SET", "replicated", value);
  const hasIt = async () => await askRedis(replica.url, "GET", "replicated").catch(() => "") === value;
  await until("the replica to be current", hasIt, FAILOVER_MS_MAX);
}

/** Whether a client of `master` is in a WAIT. */
export async function isWaiting(master: Redis): Promise<boolean> {
  return /blocked_clients:[1-9]/.test(String(await askRedis(master.url, "INFO", "clients")));
}

/** Returns a list that gets the messages of `channel` until its node stops. */
export function collect(channel: Channel): unknown[] {
  const heard: unknown[] = [];
  void (async () => {
    for await (const { data } of channel.messages()) heard.push(data);
  })();
  return heard;
}
