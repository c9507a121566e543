/** Leader elections over Redis, in real time. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { utf8 } from "../../../src/lib/bytes.ts";
import type { ClusterOptions } from "../../../src/node/options.ts";
import { BrokerCluster } from "./broker_cluster.ts";
import { type SomeBroker, someRedis, startRedis, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";

const START_MS = 60_000;

describe.skipIf(withoutBrokers)("three nodes over Redis", () => {
  let redis: SomeBroker;
  beforeAll(async () => {
    redis = await someRedis();
  }, START_MS);
  afterAll(async () => {
    await redis?.[Symbol.asyncDispose]();
  });

  test("nodes that have lost their broker name the broker, and do not suggest a recovery", async () => {
    await using own = await startRedis();
    await using cluster = new BrokerCluster();
    const options = {
      transportType: "redis",
      redisConnectionString: own.url,
      raft: true,
      bootstrapExpect: 2,
      pingIntervalMs: 200,
      peerTimeoutMs: 1_000,
    } as const;
    const { cluster: a } = await cluster.add("a", options);
    await cluster.add("b", options);
    await a.state.set("key", "value");
    await own[Symbol.asyncDispose]();
    await until(
      "a write names the broker",
      () =>
        a.state.set("key", "", { timeoutMs: 200 }).then(
          () => false,
          ({ message }) => message.includes("broker"),
        ),
    );
    expect(a.warnings.filter((each) => /broker|recover/.test(each))).toEqual([
      expect.stringMatching(/^cannot reach the broker/),
    ]);
  }, START_MS);

  const ways: [string, Partial<ClusterOptions>][] = [
    ["bootstrapExpect is 3", { bootstrapExpect: 3 }],
    ["nodes lists their ids", { nodes: ["a", "b", "c"] }],
    ["neither option is set, and later nodes join the first one", {}],
  ];
  test.each(ways)(
    "three nodes over Redis elect one leader and share one state when %s",
    async (_what, options) => {
      await using cluster = new BrokerCluster();
      const settings = { transportType: "redis", redisConnectionString: redis.url, raft: true } as const;
      for (const nodeId of ["a", "b", "c"]) await cluster.add(nodeId, { ...settings, ...options });
      await cluster.whole();
      const one = (): boolean => {
        const leaders = new Set(cluster.nodes.map(({ cluster: { leaderId } }) => leaderId));
        const members = cluster.nodes.map(({ cluster: node }) => node.view().raft.members.length);
        return leaders.size === 1 && !leaders.has(null) && members.every((count) => count === 3);
      };
      await until("one leader with three members", one);
      const [a, , c] = cluster.nodes;
      await a?.cluster.state.set("key", utf8("value"));
      expect((await c?.cluster.state.get("key"))?.value).toEqual(utf8("value"));
    },
    START_MS,
  );

  test(
    "a node without a list joins the running cluster even if it writes as soon as it has started",
    async () => {
      await using cluster = new BrokerCluster();
      const settings = { transportType: "redis", redisConnectionString: redis.url, raft: true } as const;
      const a = await cluster.add("a", settings);
      expect(await a.cluster.state.set("key", "a")).toBe(1);
      const b = await cluster.add("b", settings);
      expect(await b.cluster.state.set("key", "b")).toBe(2);
    },
    START_MS,
  );
});
