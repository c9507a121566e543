/** A master that has lost its replica. Frozen processes stand for the other side of a split network. */
import { describe, expect, test } from "bun:test";
import { codeOf } from "../../support/code_of.ts";
import { askRedis, startPatientRedisCluster, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { append } from "../log/store_suite.ts";
import { failureOf, Site } from "./engine/site.ts";
import { CLUSTER_NAME, FAILOVER_MS_MAX, keyOf } from "./failover.ts";
import { portOf, startSentinels } from "./replicated.ts";
import { openRedisStores } from "./stores.ts";

/** Freezes the servers until the returned function is called, or the test ends. */
function freeze(held, servers) {
  const thaw = () => servers.forEach(({ server }) => server.resume());
  for (const { server } of servers) server.pause();
  held.defer(thaw);
  return thaw;
}

describe.skipIf(withoutBrokers)("a master without its replica", () => {
  test("confirms writes, leases and a leader only while most sentinels vouch for it", async () => {
    await using held = new AsyncDisposableStack();
    const { url, replica, sentinels } = await startSentinels(held);
    // The URL names one sentinel twice. The node must find the others, and count each once.
    const port = portOf(sentinels[0]),
      engine = url.replace(/\/\/[^/]+/, `//127.0.0.1:${port},localhost:${port}`);
    const [node] = await held.use(new Site(engine)).ready(1);
    const publish = () => node.channel("room:1").publish("text");
    const acquire = (name) => node.state.acquireLease(name, { ttlMs: 60_000 });
    await publish();

    const thaw = freeze(held, sentinels.slice(1));
    freeze(held, [replica]);
    for (const failure of await Promise.all([publish(), acquire("first")].map(failureOf))) {
      expect(failure).toMatch(/^(timeout|unavailable): /);
    }
    const isAway = () => !node.isLeader && /lacks its replica/.test(node.warnings.join());
    await until("the store to be away", isAway, FAILOVER_MS_MAX);
    expect(node.ready).toBe(true);

    thaw();
    await until("the node to lead again", () => node.isLeader, FAILOVER_MS_MAX);
    await until("a write", async () => await codeOf(publish()) === "resolved", FAILOVER_MS_MAX);
    expect(await acquire("second")).toBeDefined();
  }, 3 * FAILOVER_MS_MAX);

  test("counts a sentinel that was removed no longer", async () => {
    await using held = new AsyncDisposableStack();
    const { url, replica, sentinels: [kept, ...removed] } = await startSentinels(held);
    const { a } = held.use(await openRedisStores(url));
    await append(a, "log", ["text"]);
    for (const sentinel of removed) await sentinel[Symbol.asyncDispose]();
    await askRedis(kept.url, "SENTINEL", "RESET", "main");
    freeze(held, [replica]);
    await until(
      "a write",
      async () => await codeOf(append(a, "log", ["text"])) === "resolved",
      FAILOVER_MS_MAX,
    );
  }, 2 * FAILOVER_MS_MAX);

  test("in a Redis Cluster, confirms writes only while most masters vouch for it", async () => {
    await using held = new AsyncDisposableStack();
    const group = held.use(await startPatientRedisCluster());
    for (const { url } of group.servers) {
      await askRedis(url, "CONFIG", "SET", "cluster-node-timeout", "60000");
    }
    const { a } = held.use(await openRedisStores(group.url, { clusterName: CLUSTER_NAME }));
    const write = () => codeOf(append(a, "log", ["text"]));
    const master = await group.masterOf(keyOf("log")), [, , [[, port]]] = await askRedis(master.url, "ROLE");
    const replica = group.servers.find((each) => portOf(each) === port);
    expect(await write()).toBe("resolved");

    freeze(held, [replica]);
    const thaw = freeze(held, group.servers.filter((each) => each !== master && each !== replica));
    expect(await write()).toBe("timeout");
    thaw();
    await until("a write", async () => await write() === "resolved", FAILOVER_MS_MAX);
  }, 3 * FAILOVER_MS_MAX);
});
