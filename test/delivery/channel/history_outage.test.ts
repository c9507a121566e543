/** What clients and operators are told while histories have no store. */
import { expect, test } from "bun:test";
import { connect, FlotillaError, silentLogger } from "../../../mod.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { failureOf } from "../../support/log_nodes.ts";
import { serveNode } from "../../support/served_node.ts";
import { until } from "../../support/until.ts";

const OPTIONS = {
  dev: true,
  logger: silentLogger,
  channels: { "room:*": { history: { entries: 10 } } },
  proposalTimeoutMs: 300,
};

/** Starts a node without Raft, and a client. `skip()` moves the clocks of both forward, without firing timers. */
async function withoutStore(options = {}) {
  let skippedMs = 0;
  const clock = { ...systemClock, now: () => systemClock.now() + skippedMs };
  const node = await serveNode({ ...OPTIONS, nodeId: "a", raft: false, clock, ...options }, {
    authorize: () => true,
  });
  const client = await connect(`${node.url}/ws`, { logger: silentLogger, clock });
  return {
    node,
    client,
    skip: (ms) => skippedMs += ms,
    async [Symbol.asyncDispose]() {
      await client[Symbol.asyncDispose]();
      await node[Symbol.asyncDispose]();
    },
  };
}

test("publish() rejects with the error of the store", async () => {
  await using world = await withoutStore({ proposalTimeoutMs: 1_000 });
  const error = await failureOf(world.client.channel("room:1").publish("x", { timeoutMs: 2_000 }));
  expect(error.code).toBe("no-leader");
});

test("a first subscription with earlier messages fails when the outage lasts", async () => {
  await using world = await withoutStore();
  const { client, node } = world, codes = [];
  client.channel("room:1").subscribe({ last: 5 }).catch(({ code }) => codes.push(code));
  client.subscribe("room:2", { last: 5, onRemoved: ({ code }) => codes.push(code) });
  await until("both to fail", () => (world.skip(500), codes.length === 2));
  expect(codes).toEqual(["no-leader", "no-leader"]);
  await until(
    "the client to leave",
    async () => (await node.cluster.channel("room:1").members()).length === 0,
  );
});

test("a counted subscription ends if the client may not have its earlier messages", async () => {
  await using world = await withoutStore({ raft: true });
  const { client, node } = world, { histories } = node.cluster.node.channels, codes = [];
  histories.page = () => Promise.reject(new FlotillaError("unauthorized", "no"));
  client.subscribe("room:1", { last: 5, onRemoved: ({ code }) => codes.push(code) });
  await until("the subscription to end", () => codes.length > 0);
  expect(codes).toEqual(["unauthorized"]);
});

test("the log and /healthz warn until the store is in service", async () => {
  const logged = [];
  await using world = await withoutStore({ logger: { ...silentLogger, warn: (text) => logged.push(text) } });
  const { node } = world;
  const warnings = async () => (await (await fetch(`${node.listener.url}/healthz`)).json()).warnings;
  await until("the warning", async () => await warnings() !== undefined);
  expect([await warnings(), logged]).toEqual(Array(2).fill([expect.stringContaining("out of service")]));
  await using _keeper = await serveNode({ ...OPTIONS, nodeId: "b", nodes: [node.url], bootstrapExpect: 1 });
  await until("the warning to end", async () => await warnings() === undefined);
});
