/** What the tests with sentinels and those with a Redis Cluster share. */
import { expect } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { countOf, eraOf } from "../../../src/lib/offset.ts";
import { bucketOf, bucketPrefix } from "../../../src/store/redis/calls/keys.ts";
import type { RedisOptions } from "../../../src/store/redis/redis.ts";
import type { LogStore } from "../../../src/store/log/store.ts";
import { codeOf } from "../../support/code_of.ts";
import { askRedis, type RedisGroup } from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { append, read, textsOf } from "../log/store_suite.ts";
import { openRedisStores } from "./stores.ts";

export const FAILOVER_MS_MAX = 30_000;
export const CLUSTER_NAME = "failover";

/** Returns a key in the slot of the log `name`. */
export const keyOf = (name: string): string => bucketPrefix(CLUSTER_NAME, bucketOf(name));

/** Appends the numbers from 0 on, without waiting for answers. `end()` resolves with the code of each append. */
export function keepAppending(store: LogStore, name: string): { end(): Promise<string[]> } {
  const codes: Promise<string>[] = [];
  const timer = setInterval(() => codes.push(codeOf(append(store, name, [`${codes.length}`]))), 5);
  return {
    end() {
      clearInterval(timer);
      return Promise.all(codes);
    },
  };
}

/** Starts a watcher. The result waits until the watcher has been told of the entry `text`. */
export function watchFor(store: LogStore, name: string, text: string): () => Promise<void> {
  let isSeen = false;
  store.watch(name, () => {
    read(store, name).then((slice) => isSeen ||= textsOf(slice).includes(text), () => {});
  });
  return () => until(`a watcher to see ${text}`, () => isSeen, FAILOVER_MS_MAX);
}

/** Kills the master of a log whose replica lacks the last entry, while a store keeps appending. */
export async function survivesFailover(
  group: RedisGroup,
  options: Partial<RedisOptions> = {},
): Promise<void> {
  await using stores = await openRedisStores(group.url, { clusterName: CLUSTER_NAME, ...options });
  const { a, b } = stores, name = "/channels/chat", master = await group.masterOf(keyOf(name));
  const kept = await append(a, name, ["kept"]);
  const { generation } = await read(b, name), seesEnd = watchFor(b, name, "end");
  await until("the replica to have the entry", async () => {
    const text = String(await askRedis(master.url, "INFO", "replication"));
    return /,offset=(\d+)/.exec(text)?.[1] === /master_repl_offset:(\d+)/.exec(text)?.[1];
  }, FAILOVER_MS_MAX);
  // The replica cannot connect again without this command.
  await askRedis(master.url, "ACL", "SETUSER", "default", "-psync", "-sync");
  await askRedis(master.url, "CLIENT", "KILL", "TYPE", "replica");
  const lost = await append(a, name, ["lost"]);
  await group.kill(master);
  await sleep(50);

  const appending = keepAppending(a, name);
  await until("a new master", async () => await codeOf(read(a, name)) === "resolved", FAILOVER_MS_MAX);
  const codes = await appending.end();
  await append(a, name, ["end"]);
  await seesEnd();

  // Appends wait for the new master. Only on a very slow failover do the first ones give up.
  expect(codes.filter((code) => code !== "resolved" && code !== "unavailable")).toEqual([]);
  const numbers = codes.flatMap((code, index) => code === "resolved" ? [`${index}`] : []);
  expect(numbers.length).toBeGreaterThan(10);
  const afterKept = await read(b, name, { offset: kept.offset, awaitsLossCheck: true });
  expect([afterKept.isCompacted, textsOf(afterKept)]).toEqual([false, [...numbers, "end"]]);
  const next = afterKept.entries[0]?.offset as string;
  expect(countOf(next)).toBe(countOf(lost.offset));
  expect(eraOf(next)).toBeGreaterThan(eraOf(lost.offset));
  expect(await read(b, name, { offset: lost.offset })).toMatchObject({
    isCompacted: true,
    start: kept.offset,
  });
  expect(afterKept.generation).not.toBe(generation);
  expect((await read(a, name, { awaitsLossCheck: true })).generation).toBe(afterKept.generation);
}
