/** The buckets of one master share their calls of the full script. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { bucketOf, bucketPrefix } from "../../../src/store/redis/calls/keys.ts";
import { codeOf } from "../../support/code_of.ts";
import { numbers } from "../../support/log_nodes.ts";
import { askRedis, type Redis, startRedis, withoutBrokers } from "../../support/redis.ts";
import { append, read, textsOf } from "../log/store_suite.ts";
import { openRedisStores } from "./stores.ts";

const NAMES = numbers(0, 40).map((each) => `log ${each}`);

describe.skipIf(withoutBrokers)("calls for several buckets", () => {
  let redis: Redis;
  beforeAll(async () => void (redis = await startRedis()));
  afterAll(() => redis[Symbol.asyncDispose]());
  const ask = (...words: string[]) => askRedis(redis.url, ...words);
  const inAll = (work) => Promise.all(NAMES.map(work));

  test("each reader gets its own log, although few calls serve them all", async () => {
    await using stores = await openRedisStores(redis.url);
    await inAll((name) => append(stores.a, name, [`first of ${name}`, `last of ${name}`]));
    await stores.b.list({ prefix: "", after: "", limit: 1 });
    await ask("CONFIG", "RESETSTAT");
    const slices = await inAll((name) => read(stores.b, name));
    expect(slices.map(textsOf)).toEqual(NAMES.map((name) => [`first of ${name}`, `last of ${name}`]));
    const calls = /_evalsha:calls=(\d+)/.exec(String(await ask("INFO", "commandstats")))[1];
    expect(Number(calls)).toBeLessThan(NAMES.length / 2);
  });

  test("all readers are served if their logs are too long for one answer", async () => {
    await using stores = await openRedisStores(redis.url);
    const textOf = (name) => name.padEnd(300_000, ".");
    await inAll((name) => append(stores.a, name, [textOf(name)]));
    const slices = await inAll((name) => read(stores.b, name, { bytesMax: 1e6 }));
    expect(slices.map((slice, at) => textsOf(slice)[0] === textOf(NAMES[at]))).toEqual(NAMES.map(() => true));
  });

  test("a key that another program has overwritten fails only the writes of its own bucket", async () => {
    await using stores = await openRedisStores(redis.url, { clusterName: "damaged" });
    const isDamaged = (name) => bucketOf(name) === bucketOf(NAMES[20]);
    await inAll((name) => append(stores.a, name, ["a", "b"]));
    await ask("SET", `${bucketPrefix("damaged", bucketOf(NAMES[20]))}entries:${NAMES[20]}`, "no stream");
    const [failure, outcomes] = await Promise.all([
      codeOf(append(stores.a, NAMES[20], ["c", "d"])),
      inAll(async (name) => isDamaged(name) ? "done" : (await append(stores.a, name, ["c", "d"])).outcome),
    ]);
    expect([failure, outcomes]).toEqual(["timeout", NAMES.map(() => "done")]);
    expect(textsOf(await read(stores.b, NAMES.findLast((name) => !isDamaged(name))))).toEqual([..."abcd"]);
  });

  test("a full Redis refuses the appends of all buckets, also after one of them has written", async () => {
    await using stores = await openRedisStores(redis.url);
    await inAll((name) => append(stores.a, name, ["a", "b"]));
    await ask("CONFIG", "SET", "maxmemory", "1");
    const written = await inAll((name) => append(stores.a, name, ["c", "d"]))
      .finally(() => ask("CONFIG", "SET", "maxmemory", "0"));
    expect(written.map(({ outcome }) => outcome)).toEqual(NAMES.map(() => "full"));
  });
});
