import { expect, test } from "bun:test";
import { createServer } from "node:http";
import { metrics as openTelemetry } from "@opentelemetry/api";
import { MeterProvider, MetricReader } from "@opentelemetry/sdk-metrics";
import { attach, createCluster, flotillaRoutes } from "../../../mod.ts";
import { LogNodes, record } from "../../support/log_nodes.ts";
import { someRedis, withoutBrokers } from "../../support/redis.ts";
import { TcpProxy } from "../../support/tcp_proxy.ts";
import { until } from "../../support/until.ts";
import { EVERYBODY } from "../../support/identity.ts";

const TOKENS = { apiTokens: { reader: "read", sender: "send" } };

async function scrape(node) {
  const text =
    await (await fetch(`${node.listener.url}/metrics`, { headers: { authorization: "Bearer reader" } }))
      .text();
  const lines = text.split("\n").filter((line) => /^\w/.test(line)).map((line) =>
    /^(?:flotilla_)?(.*) (\S+)$/.exec(line)
  );
  return { text, ...Object.fromEntries(lines.map(([, name, value]) => [name, Number(value)])) };
}

test("the metrics count what has happened, on the node where it has happened, and name no client or channel", async () => {
  await using nodes = await LogNodes.start(
    2,
    { channels: { secret_room: { history: { entries: 10 } } } },
    TOKENS,
  );
  const [a, b] = nodes.nodes, { client, leave, comeBack } = await nodes.traveller(b, {}, "secret_user");
  const seen = record(client.channel("secret_room"));
  await seen.channel.subscribe();
  await seen.channel.publish("one");
  await leave();
  await a.cluster.channel("secret_room").publish("two");
  comeBack();
  await until("the recovery", () => seen.recovered.at(-1));
  await a.cluster.routeMessages([client.connectionId, "nobody"], "hi");
  await a.cluster.broadcast("all");
  await a.cluster.user("secret_user").publish("you");
  await a.cluster.channel("secret_room").publish(7).catch(() => {});
  const leaving = await nodes.client(b);
  leaving.close(3333);
  await until("the close", async () => (await scrape(b))['closed_total{code="other"}'] === 1);
  const [ofA, ofB] = [await scrape(a), await scrape(b)];
  expect(ofA).toMatchObject({
    'messages_total{outcome="delivered"}': 1,
    'messages_total{outcome="not-found"}': 1,
    'delivery_seconds_count{kind="message"}': 1,
    'delivery_seconds_bucket{kind="publication",le="+Inf"}': 3,
    'log_writes_total{result="answered"}': 1,
    'peers{status="up"}': 1,
    publications_total: 3,
    failed_publications_total: 1,
    connections: 0,
    raft_has_leader: 1,
    ready: 1,
  });
  expect(ofB).toMatchObject({
    'messages_total{outcome="delivered"}': 0,
    'recoveries_total{result="recovered"}': 1,
    publications_total: 1,
    connections: 1,
    opened_total: 3,
    subscriptions: 1,
  });
  expect([ofA.raft_is_leader + ofB.raft_is_leader, ofA.log_bytes > 0, a.cluster.stats().publications])
    .toEqual([1, true, 3]);
  expect(ofA.text + ofB.text).not.toMatch(new RegExp(`secret_|nobody|NaN|${client.connectionId}`));
});

test("/metrics needs a token that may read", async () => {
  await using nodes = await LogNodes.start(1, {}, TOKENS);
  const statusFor = async (token) => {
    const response = await fetch(`${nodes.nodes[0].listener.url}/metrics`, {
      headers: { authorization: `Bearer ${token}` },
    });
    await response.text();
    return response.status;
  };
  expect(await Promise.all(["reader", "sender", "wrong"].map(statusFor))).toEqual([200, 403, 401]);
});

test("/metrics and /console do not take the place of an application's own routes", async () => {
  await using cluster = createCluster({ nodeId: "a", secret: "only the nodes know" });
  const app = flotillaRoutes(cluster, EVERYBODY).get("/:own", (c) => c.text("mine"));
  for (const path of ["/metrics", "/console"]) expect(await (await app.request(path)).text()).toBe("mine");
  const server = createServer((_, response) => response.setHeader("connection", "close").end("mine"));
  attach(cluster, server, { ...EVERYBODY, apiPath: "/ops", apiToken: "token" });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  await cluster.start();
  const textOf = async (path) =>
    await (await fetch(`http://127.0.0.1:${server.address().port}${path}`, {
      headers: { authorization: "Bearer token" },
    })).text();
  const texts = await Promise.all(["/metrics", "/ops/metrics", "/ops/console"].map(textOf));
  server.closeAllConnections();
  server.close();
  expect(texts).toEqual([
    "mine",
    expect.stringContaining("flotilla_connections 0"),
    expect.stringContaining("<!doctype html>"),
  ]);
});

test("an application that uses OpenTelemetry gets the metrics there", async () => {
  const reader = new class extends MetricReader {
    onShutdown = async () => {};
    onForceFlush = async () => {};
  }();
  openTelemetry.setGlobalMeterProvider(new MeterProvider({ readers: [reader] }));
  try {
    await using nodes = await LogNodes.start(1);
    await nodes.clusters[0].broadcast("hi");
    const { metrics } = (await reader.collect()).resourceMetrics.scopeMetrics[0];
    const { dataPoints } = metrics.find(({ descriptor }) =>
      descriptor.name === "flotilla_publications_total"
    );
    expect(dataPoints).toMatchObject([{ value: 1, attributes: { node: "a" } }]);
    // Exporters for Prometheus rename each monotonic sum whose name lacks this suffix.
    expect(
      metrics.filter(({ isMonotonic, descriptor }) => isMonotonic && !descriptor.name.endsWith("_total")),
    ).toEqual([]);
    expect(metrics.map(({ descriptor }) => descriptor.name)).toContain("flotilla_delivery_seconds_bucket");
  } finally {
    openTelemetry.disable();
  }
});

test.skipIf(withoutBrokers)(
  "the metrics show a Redis that stalls, and the feed that waits for it",
  async () => {
    await using redis = await someRedis();
    const url = new URL(redis.url);
    await using proxy = await TcpProxy.start(Number(url.port));
    url.port = proxy.port;
    await using nodes = await LogNodes.start(1, {
      logs: { store: url.href },
      channels: { room: { history: { entries: 10 } } },
    }, TOKENS);
    const [node] = nodes.nodes,
      seen = record((await nodes.client(node)).channel("room")),
      { store } = node.cluster.node.logs;
    await seen.channel.subscribe();
    const slowOf = (all) =>
      all.redis_round_trip_seconds_count - all['redis_round_trip_seconds_bucket{le="0.25"}'];
    const before = slowOf(await scrape(node)), count = proxy.connections;
    for (let at = 0; at < count; at++) proxy.apply("stall", (at + 0.5) / count, 600);
    await node.cluster.channel("room").publish("late");
    expect(slowOf(await scrape(node))).toBeGreaterThan(before);
    const { promise, resolve } = Promise.withResolvers(), { read } = store;
    Object.assign(store, { peek() {}, read: (...words) => promise.then(() => read(...words)) });
    await node.cluster.channel("room").publish("held");
    await until("the lag", async () => (await scrape(node)).feed_lag_seconds > 0.1);
    resolve();
    await until("no lag", async () => (await scrape(node)).feed_lag_seconds === 0);
  },
  30_000,
);
