/** Failovers in which the former master stays up, and keeps its connections open. */
import { describe, expect, test } from "bun:test";
import type { LogStore } from "../../../src/store/log/store.ts";
import { Site } from "./engine/site.ts";
import { codeOf } from "../../support/code_of.ts";
import { freePort } from "../../support/free_port.ts";
import { askRedis, type Redis, startPatientRedisCluster, withoutBrokers } from "../../support/redis.ts";
import { startRedisAddress } from "../../support/redis_address.ts";
import { until } from "../../support/until.ts";
import { append, read, textsOf } from "../log/store_suite.ts";
import { CLUSTER_NAME, FAILOVER_MS_MAX, keepAppending, keyOf, watchFor } from "./failover.ts";
import { collect, portOf, replicate, startServer, untilReplicated } from "./replicated.ts";
import { openRedisStores } from "./stores.ts";

const PATIENCE_MS = 15_000;

/** Starts a master behind an address, and a replica. After `failOver()`, the former master receives nothing. */
async function startPair(held: AsyncDisposableStack) {
  const [first, second] = await Promise.all([startServer(held), startServer(held)]);
  await replicate(second, first);
  const address = held.use(await startRedisAddress(first.url));
  const failOver = async (): Promise<void> => {
    await untilReplicated(first, second);
    await askRedis(second.url, "REPLICAOF", "NO", "ONE");
    address.target = second.url;
    await askRedis(first.url, "REPLICAOF", "127.0.0.1", `${await freePort()}`);
  };
  return { first, second, address, failOver };
}

/** Subscribes `node` to `names`. The result publishes on `sender` until each of the channels has delivered. */
function listen(node, names: readonly string[]) {
  const heard = names.map((name) => collect(node.channel(name)));
  return (sender, text: string): Promise<void> =>
    until(`${text} in each channel`, async () => {
      await Promise.all(names.map((name) => codeOf(sender.channel(name).publish(text))));
      return heard.every((list) => list.includes(text));
    }, PATIENCE_MS);
}

/** A write that is on its way when its connection ends gets `timeout`. */
const insist = (store: LogStore, name: string, text: string): Promise<void> =>
  until("a master", async () => await codeOf(append(store, name, [text])) === "resolved", PATIENCE_MS);

const clientsOf = async ({ url }: Redis): Promise<number> =>
  String(await askRedis(url, "CLIENT", "LIST")).trim().split("\n").length - 1;

describe.skipIf(withoutBrokers)("a failover behind one address", () => {
  test("a watcher that only listens hears of appends at the new master", async () => {
    await using held = new AsyncDisposableStack();
    const { address, failOver } = await startPair(held),
      { a, b } = held.use(await openRedisStores(address.url));
    const [seesFirst, seesLast] = ["first", "last"].map((text) => watchFor(b, "log", text));
    await append(a, "log", ["first"]);
    await seesFirst();
    await failOver();
    await insist(a, "log", "last");
    await seesLast();
  }, 2 * FAILOVER_MS_MAX);

  test(
    "the store, the transport and the witness all leave the former master, and messages arrive",
    async () => {
      await using held = new AsyncDisposableStack();
      const { first, address, failOver } = await startPair(held);
      const site = held.use(new Site(address.url, { raft: true, bootstrapExpect: 2, witness: address.url }));
      const [a, b] = await site.ready(2), hears = listen(b, ["room:1", "plain"]);
      await hears(a, "before");
      await failOver();
      await until(
        "no connection to the former master",
        async () => await clientsOf(first) === 0,
        PATIENCE_MS,
      );
      await hears(a, "after");
    },
    2 * FAILOVER_MS_MAX,
  );

  test("a store follows a second failover after the first master has fallen silent", async () => {
    await using held = new AsyncDisposableStack();
    const [{ first, address, failOver }, silent] = await Promise.all([startPair(held), startServer(held)]);
    address.target = silent.url;
    const { a, b } = held.use(await openRedisStores(address.url));
    const [seesOne, seesTwo, seesThree] = ["1", "2", "3"].map((text) => watchFor(b, "log", text));
    const write = (text: string) => insist(a, "log", text);
    await write("1").then(seesOne);
    address.target = first.url;
    silent.server.pause();
    await write("2").then(seesTwo);
    await failOver();
    await write("3").then(seesThree);
  }, 2 * FAILOVER_MS_MAX);

  test(
    "a store reports an outage while its subscriber reaches only a replica, although it can write",
    async () => {
      await using held = new AsyncDisposableStack();
      const { first, second, address } = await startPair(held);
      const { a, b } = held.use(await openRedisStores(address.url));
      await Promise.all([append(a, "log", ["first"]), read(b, "log")]);
      await askRedis(second.url, "REPLICAOF", "127.0.0.1", `${await freePort()}`);
      address.target = second.url;
      const seesLast = watchFor(b, "log", "last");
      await until("the outage", () => /replica/.test(b.redis.outage ?? ""), PATIENCE_MS);
      await append(b, "log", ["last"]);
      address.target = first.url;
      await seesLast();
      await until("the end of the outage", () => b.redis.outage === undefined, PATIENCE_MS);
    },
    2 * FAILOVER_MS_MAX,
  );
});

describe.skipIf(withoutBrokers)("CLUSTER FAILOVER", () => {
  test("loses no acknowledged append, and watchers and nodes follow the new master", async () => {
    await using held = new AsyncDisposableStack();
    const group = held.use(await startPatientRedisCluster()), name = "chat";
    const { a, b } = held.use(await openRedisStores(group.url, { clusterName: CLUSTER_NAME }));
    const [one, other] = await held.use(new Site(group.url)).ready(2);
    const hears = listen(other, ["room:1", "room:2", "room:3", "plain"]);
    await hears(one, "before");
    await append(a, name, ["first"]);
    const seesEnd = watchFor(b, name, "end"), appending = keepAppending(a, name);
    const former = await group.masterOf(keyOf(name));
    for (const { url } of group.servers.slice(3)) {
      let askedAt = -Infinity;
      const isPromoted = async () => {
        if ((await askRedis(url, "ROLE"))[0] === "master") return true;
        // Redis gives a manual failover up after five seconds, for example if the masters deny their votes.
        if (performance.now() - askedAt < 7_000) return false;
        askedAt = performance.now();
        await askRedis(url, "CLUSTER", "FAILOVER");
        return false;
      };
      await until("a promotion", isPromoted, FAILOVER_MS_MAX);
    }
    const codes = await appending.end();
    await insist(a, name, "end");
    await seesEnd();
    expect(portOf(await group.masterOf(keyOf(name)))).not.toBe(portOf(former));
    const acknowledged = codes.flatMap((code, at) => code === "resolved" ? [`${at}`] : []);
    expect(acknowledged.length).toBeGreaterThan(0);
    expect(textsOf(await read(b, name)).filter((text) => acknowledged.includes(text))).toEqual(acknowledged);
    await hears(one, "after");
    for (const { url } of group.servers.slice(0, 3)) {
      const isLeft = async () => (await askRedis(url, "PUBSUB", "SHARDCHANNELS") as unknown[]).length === 0;
      await until("no subscriber at a former master", isLeft, PATIENCE_MS);
    }
  }, 3 * FAILOVER_MS_MAX);
});
