/**
 * The formats of a witness's record in Redis. formats.json has the same record as each release stores it, with
 * RUN_ID in place of the server's `run_id`.
 */
import { readFileSync } from "node:fs";
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { systemClock as clock } from "../../../src/lib/clock.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { RedisRecords } from "../../../src/raft/witness/redis_records.ts";
import { errorOf } from "../../support/code_of.ts";
import { askRedis, type Redis, startRedis, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";

const FORMATS = JSON.parse(readFileSync(new URL("formats.json", import.meta.url), "utf8"));
const CLUSTER = "00000000000000aa";
const WITNESS = 5;
const CONTENT = "7 11 6 42 2";
const NEXT = "8 12 6 42 2";
/** Starts Redis with a user `app`, who may not call INFO. */
const WITHOUT_INFO = ["--user", "app", "on", ">p", "~flotilla:*", "+@all", "-@dangerous"];

describe.skipIf(withoutBrokers)("the formats of witness records in Redis", () => {
  let held: AsyncDisposableStack, redis: Redis, runId: string, warnings: string[];
  beforeEach(async () => {
    held = new AsyncDisposableStack();
    redis = held.use(await startRedis(undefined, [...WITHOUT_INFO, "--repl-diskless-sync-delay", "0"]));
    runId = /run_id:(\w+)/.exec(String(await ask("INFO")))[1];
    warnings = [];
  });
  afterEach(() => held.disposeAsync());

  const ask = (...words: string[]) => askRedis(redis.url, ...words);
  const store = ({ key, value }) => ask("SET", key, value.replace("RUN_ID", runId));
  const asApp = ({ url }: Redis): string => url.replace("//", "//app:p@");

  async function open(url = redis.url): Promise<RedisRecords> {
    let isConnected = false;
    const logger = { ...silentLogger, info: () => isConnected = true, warn: (text) => warnings.push(text) };
    const secret = ["the secret of the future", "only the nodes know"];
    const records = new RedisRecords({ url, clusterName: "test", secret, clock, logger });
    held.defer(() => records.close());
    await until("the connection", () => isConnected);
    return records;
  }

  test("two nodes that read a record of 42fd0b9 at once find its vote, and leave one current record", async () => {
    await store(FORMATS["42fd0b9"]);
    const nodes = await Promise.all([open(), open()]);
    expect(await Promise.all(nodes.map((node) => node.read(CLUSTER, WITNESS)))).toEqual([
      "7 11 6 42 0",
      "7 11 6 42 0",
    ]);
    expect(await nodes[0].swap(CLUSTER, WITNESS, "7 11 6 42 0", CONTENT)).toBe(CONTENT);
    const { key } = FORMATS["411be956"];
    expect([await ask("KEYS", "*"), await ask("GET", key)]).toEqual([[key], `${runId} ${CONTENT}`]);
  });

  test("a record of 42fd0b9 survives a migration that fails", async () => {
    await store(FORMATS["42fd0b9"]);
    const records = await open();
    await ask("CONFIG", "SET", "maxmemory", "1");
    expect((await errorOf(records.read(CLUSTER, WITNESS))).message).toMatch("OOM");
    await ask("CONFIG", "SET", "maxmemory", "0");
    expect(await records.read(CLUSTER, WITNESS)).toBe("7 11 6 42 0");
  });

  test("a record of 42fd0b9 from before a restart of Redis counts as lost", async () => {
    await store(FORMATS["42fd0b9"]);
    await redis.server.restart();
    await store(FORMATS["42fd0b9"]);
    expect(await (await open()).read(CLUSTER, WITNESS)).toBeUndefined();
  });

  test("a node writes the records that 411be956 writes, and sees the changes of such a node", async () => {
    const { key } = FORMATS["411be956"];
    const records = await open();
    await records.create(CLUSTER, WITNESS, NEXT);
    expect(await records.swap(CLUSTER, WITNESS, NEXT, NEXT)).toBe(NEXT);
    expect(await ask("GET", key)).toBe(`${runId} ${NEXT}`);
    await store(FORMATS["411be956"]);
    expect(await records.swap(CLUSTER, WITNESS, NEXT, "9 1 6 42 2")).toBe(CONTENT);
  });

  test("a record of format 2 is valid while Redis has its marker", async () => {
    const format = FORMATS["format 2"];
    await Promise.all([store(format), ask("SCRIPT", "LOAD", format.marker)]);
    const records = await open(asApp(redis));
    expect(await records.swap(CLUSTER, WITNESS, CONTENT, NEXT)).toBe(NEXT);
    await ask("SCRIPT", "FLUSH");
    expect(await records.swap(CLUSTER, WITNESS, NEXT, "9 1 6 42 2")).toBeUndefined();
  });

  test("without INFO, a record counts as lost on a promoted replica, and after a restart", async () => {
    const records = await open(asApp(redis));
    const replica = held.use(
      await startRedis(undefined, [...WITHOUT_INFO, "--replicaof", "127.0.0.1", new URL(redis.url).port]),
    );
    await until(
      "the replica",
      async () => String(await askRedis(replica.url, "INFO")).includes("link_status:up"),
    );
    expect(await records.create(CLUSTER, WITNESS, CONTENT)).toBe(true);
    expect(await (await open(asApp(redis))).read(CLUSTER, WITNESS)).toBe(CONTENT);
    const { key } = FORMATS["format 2"], value = await ask("GET", key);
    await until("the record on the replica", async () => await askRedis(replica.url, "GET", key) === value);
    await askRedis(replica.url, "REPLICAOF", "NO", "ONE");
    expect(await (await open(asApp(replica))).swap(CLUSTER, WITNESS, CONTENT, NEXT)).toBeUndefined();

    await redis.server.restart();
    await store({ key, value });
    // A new record must not bring the marker of the old one back.
    await until("a new record", () => records.create(CLUSTER, WITNESS + 1, CONTENT).catch(() => false));
    expect(await records.read(CLUSTER, WITNESS)).toBeUndefined();
  }, 20_000);

  test("a record of an unknown format is reported, does not vote and stays untouched", async () => {
    const { key } = FORMATS["411be956"], value = `v3:${runId} ${CONTENT}`;
    await store({ key, value });
    const records = await open();
    expect(await records.swap(CLUSTER, WITNESS, CONTENT, NEXT)).toBeUndefined();
    await records.remove(CLUSTER, WITNESS);
    expect([await ask("GET", key), warnings]).toEqual([value, [expect.stringContaining("unknown format")]]);
  });
});
