/** Masters with replicas, for the tests of failovers. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Channel } from "../../../mod.ts";
import { askRedis, type Redis, startRedis, startRedisSentinels } from "../../support/redis.ts";
import { until } from "../../support/until.ts";

const SYNC_MS_MAX = 30_000;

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
  await until("the replica to be current", hasIt, SYNC_MS_MAX);
}

/** Starts sentinels among which busy processes cause no failover. */
export async function startSentinels(held: AsyncDisposableStack) {
  const group = held.use(await startRedisSentinels()), [master, replica] = group.servers;
  for (const { url } of group.sentinels) {
    await askRedis(
      url,
      "SENTINEL",
      "SET",
      "main",
      "down-after-milliseconds",
      "20000",
      "failover-timeout",
      "20000",
    );
  }
  await untilReplicated(master, replica);
  return { ...group, master, replica };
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
