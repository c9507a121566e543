/** The option `redisReplicas`. */
import { describe, expect, test } from "bun:test";
import { parseFlags } from "../../../cli/node_flags.ts";
import { optionsOf } from "../../../cli/node_options.ts";
import { createCluster } from "../../../mod.ts";
import { failureOf, SECRET, Site, textOf } from "./engine/site.ts";
import { codeOf } from "../../support/code_of.ts";
import {
  asGuideUser,
  askRedis,
  guideUser,
  startPatientRedisCluster,
  withoutBrokers,
} from "../../support/redis.ts";
import { startRedisAddress } from "../../support/redis_address.ts";
import { until } from "../../support/until.ts";
import { append, read, textsOf } from "../log/store_suite.ts";
import { CLUSTER_NAME, FAILOVER_MS_MAX, keyOf } from "./failover.ts";
import { isWaiting, portOf, replicate, startSentinels, startServer, untilReplicated } from "./replicated.ts";
import { openRedisStores } from "./stores.ts";

const url = "redis://127.0.0.1:1";

describe("the option redisReplicas", () => {
  test.each([-1, 1.5, "1", 101].map((value) => [JSON.stringify(value), value]))(
    "refuses %s",
    (_text, value) => {
      expect(() => createCluster({ secret: SECRET, engine: url, redisReplicas: value }))
        .toThrow(
          expect.objectContaining({
            code: "invalid-option",
            message: expect.stringMatching(/redisReplicas/),
          }),
        );
    },
  );

  test("is refused if Redis only carries packets", () => {
    const options = { secret: SECRET, transportType: "redis", redisConnectionString: url };
    expect(() => createCluster({ ...options, redisReplicas: 1 })).toThrow(
      /redisReplicas has no effect.*set engine/,
    );
    expect(() => createCluster({ ...options, redisReplicas: 0 })).not.toThrow();
  });

  test("has a flag and a variable", () => {
    const env = (name: string) => ({ FLOTILLA_REDIS_REPLICAS: "2" })[name];
    expect(optionsOf(parseFlags([], env).settings).cluster).toEqual({ redisReplicas: 2 });
    expect(optionsOf(parseFlags(["--redis-replicas", "0"], env).settings).cluster).toEqual({
      redisReplicas: 0,
    });
    expect(parseFlags(["--redis-replicas=all"], env).message).toMatch(
      /--redis-replicas must be a whole number/,
    );
  });
});

async function startPair(held: AsyncDisposableStack) {
  const [master, replica] = await Promise.all([
    startServer(held, guideUser()),
    startServer(held, guideUser()),
  ]);
  await replicate(replica, master);
  return { master, replica };
}

const waitsOf = async ({ url }) =>
  Number(/cmdstat_wait:calls=(\d+)/.exec(await askRedis(url, "INFO", "commandstats"))?.[1] ?? 0);

describe.skipIf(withoutBrokers)("by default", () => {
  test.each([["with INFO", (url) => url], ["without INFO", asGuideUser]])(
    "%s, a write waits for a frozen replica once, and again when that has caught up",
    async (_how, asUser) => {
      await using held = new AsyncDisposableStack();
      const { master, replica } = await startPair(held);
      const [node] = await held.use(new Site(asUser(master.url))).ready(1);
      const room = node.channel("room:1");
      const isWarning = () => /no replica acknowledges/.test(node.warnings.join());
      for (let round = 0; round < 2; round++) {
        replica.server.pause();
        await room.publish("waits");
        expect(isWarning()).toBe(true);
        // Each would take a second otherwise.
        for (let count = 0; count < 100; count++) await room.publish("goes on");
        replica.server.resume();
        await until("the replica to catch up", () => !isWarning(), FAILOVER_MS_MAX);
      }
    },
    FAILOVER_MS_MAX,
  );

  test("without INFO, a node finds a replica that comes later", async () => {
    await using held = new AsyncDisposableStack();
    const [master, replica] = await Promise.all([startServer(held, guideUser()), startServer(held)]);
    const [node] = await held.use(new Site(asGuideUser(master.url))).ready(1);
    await replicate(replica, master);
    const hasWaited = async () => {
      replica.server.resume();
      await untilReplicated(master, replica);
      replica.server.pause();
      await node.channel("room:1").publish("text");
      return /no replica acknowledges/.test(node.warnings.join());
    };
    await until("a write to wait", hasWaited, FAILOVER_MS_MAX).finally(() => replica.server.resume());
  }, FAILOVER_MS_MAX);

  test("a write whose WAIT loses its connection gets timeout, and the next one waits again", async () => {
    await using held = new AsyncDisposableStack();
    const { master, replica } = await startPair(held);
    const { a } = held.use(await openRedisStores(master.url));
    await append(a, "log", ["first"]);
    replica.server.pause();
    const code = codeOf(append(a, "log", ["second"]));
    await until("the WAIT", () => isWaiting(master), FAILOVER_MS_MAX);
    const [, id] = /id=(\d+) .*cmd=wait/.exec(await askRedis(master.url, "CLIENT", "LIST"));
    await askRedis(master.url, "CLIENT", "KILL", "ID", id);
    expect([await code, a.redis.warnings]).toEqual(["timeout", []]);
    replica.server.resume();
    const waits = await waitsOf(master);
    await append(a, "log", ["third"]);
    expect(await waitsOf(master)).toBeGreaterThan(waits);
  }, FAILOVER_MS_MAX);

  test("a Redis without replicas gets no WAIT, and one that refuses WAIT takes writes", async () => {
    await using held = new AsyncDisposableStack();
    const [alone, { master }] = await Promise.all([startServer(held), startPair(held)]);
    await askRedis(master.url, "ACL", "SETUSER", "app", "-wait", "+info");
    const stores = [
      held.use(await openRedisStores(alone.url)).a,
      held.use(await openRedisStores(asGuideUser(master.url))).a,
    ];
    for (const store of [...stores, ...stores]) {
      expect((await append(store, "log", ["text"])).outcome).toBe("done");
    }
    expect(await waitsOf(alone)).toBe(0);
    expect(stores.flatMap(({ redis }) => redis.warnings)).toEqual([]);
    expect(stores[1].redis.masters.notes).toEqual([expect.stringMatching(/refuses WAIT/)]);
  }, FAILOVER_MS_MAX);
});

describe.skipIf(withoutBrokers)("with redisReplicas", () => {
  test("writes and their retries get timeout until the replica has them", async () => {
    await using held = new AsyncDisposableStack();
    const { master, replica } = await startPair(held);
    const [node] = await held.use(new Site(asGuideUser(master.url), { redisReplicas: 1 })).ready(1);
    const room = node.channel("room:1"), publish = () => room.publish("second", { messageId: "id" });
    await Promise.all([
      room.publish("first"),
      node.state.set("key", "first"),
      node.log("log").append("first"),
    ]);

    replica.server.pause();
    const writes = [
      publish(),
      node.state.set("key", "second"),
      node.log("log").append("second"),
      node.state.acquireLease("lease", { ttlMs: 10_000 }),
    ]
      .map(failureOf);
    for (const failure of await Promise.all(writes)) expect(failure).toMatch(/^timeout: .*0 of 1 replicas/);
    expect(await codeOf(publish())).toBe("timeout");
    expect(node.warnings.join()).toMatch(/too few replicas/);
    await until("the leader's lease to end", () => !node.isLeader, FAILOVER_MS_MAX);

    replica.server.resume();
    await untilReplicated(master, replica);
    await publish();
    expect((await room.history()).map(({ data }) => data)).toEqual(["first", "second"]);
    expect(textOf(await node.state.get("key"))).toBe("second");
    await until("all to be well", () => node.isLeader && node.warnings.length === 0, FAILOVER_MS_MAX);
  }, FAILOVER_MS_MAX);

  test("reads are answered while a WAIT is not", async () => {
    await using held = new AsyncDisposableStack();
    const { master } = await startPair(held), address = held.use(await startRedisAddress(master.url));
    const [node] = await held.use(new Site(address.url, { redisReplicas: 1 })).ready(1);
    const room = node.channel("room:1"), { promise: reached, resolve } = Promise.withResolvers<void>();
    await room.publish("first");
    address.holds = (chunk) => chunk.includes("WAIT") && (resolve(), true);
    const writes = Promise.all([room.publish("second"), node.state.set("key", "value")]);
    await reached;
    const [stored, history] = await Promise.all([node.state.get("key"), room.history()]);
    address.release();
    await writes;
    expect([textOf(stored), history.length]).toEqual(["value", 2]);
  }, FAILOVER_MS_MAX);

  test("an idle node with logs.store warns of a missing replica, and its writes get timeout", async () => {
    await using held = new AsyncDisposableStack();
    const master = await startServer(held);
    const node = await held.use(new Site(undefined, { logs: { store: master.url }, redisReplicas: 1 }))
      .start();
    await until("the warning", () => /too few replicas/.test(node.warnings.join()), FAILOVER_MS_MAX);
    expect(await codeOf(node.log("log").append("text"))).toBe("timeout");
  }, FAILOVER_MS_MAX);

  test("a full Redis still lets logs be deleted, and a user without WAIT is told so", async () => {
    await using held = new AsyncDisposableStack();
    const { master } = await startPair(held);
    const { a, b } = held.use(await openRedisStores(asGuideUser(master.url), { redisReplicas: 1 }));
    await append(a, "log", ["first"]);
    await askRedis(master.url, "CONFIG", "SET", "maxmemory", "1");
    expect((await append(b, "log", ["second"])).outcome).toBe("full");
    expect((await b.write("log", { kind: "delete" })).outcome).toBe("done");
    expect(await askRedis(master.url, "KEYS", "*barrier*")).toEqual([]);
    await askRedis(master.url, "ACL", "SETUSER", "app", "-wait");
    expect(await failureOf(append(a, "log", ["third"]))).toMatch(/^timeout: .*refuses WAIT.*allow/);
  }, FAILOVER_MS_MAX);

  test("the replicas of a new master do not count for a write to the former one", async () => {
    await using held = new AsyncDisposableStack();
    const [former, { master }] = await Promise.all([startServer(held), startPair(held)]);
    const address = held.use(await startRedisAddress(former.url));
    const { a } = held.use(await openRedisStores(address.url, { redisReplicas: 1 }));
    await read(a, "log");
    address.target = master.url;
    expect(await codeOf(append(a, "log", ["lost"]))).toBe("timeout");
    await append(a, "log", ["kept"]);
    expect(textsOf(await read(a, "log"))).toEqual(["kept"]);
  }, FAILOVER_MS_MAX);

  test.each([
    ["with Sentinel", startSentinels],
    ["in a Redis Cluster", async (held: AsyncDisposableStack) => held.use(await startPatientRedisCluster())],
  ])("%s, a write waits for the replica of its own master", async (_where, start) => {
    await using held = new AsyncDisposableStack();
    const group = await start(held);
    const stores = held.use(
      await openRedisStores(group.url, { clusterName: CLUSTER_NAME, redisReplicas: 1 }),
    );
    const { a } = stores, names = Array.from({ length: 12 }, (_, at) => `log${at}`);
    const codes = () => Promise.all(names.map((name) => codeOf(append(a, name, ["text"]))));
    const allResolve = async () => (await codes()).every((code) => code === "resolved");
    await until("all replicas to acknowledge", allResolve, FAILOVER_MS_MAX);
    const masters = await Promise.all(names.map((name) => group.masterOf(keyOf(name))));
    const [, , [[, port]]] = await askRedis(masters[0].url, "ROLE");
    const replica = group.servers.find((each) => portOf(each) === port);
    replica.server.pause();
    const found = await codes().finally(() => replica.server.resume());
    expect(found).toEqual(masters.map((master) => master === masters[0] ? "timeout" : "resolved"));
    await until("all replicas to acknowledge again", allResolve, FAILOVER_MS_MAX);
  }, 3 * FAILOVER_MS_MAX);
});
