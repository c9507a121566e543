/** Mistakes that a node accepts get one line in its log, with the remedy. */
import { describe, expect, test } from "bun:test";
import { createCluster, silentLogger } from "../../mod.ts";
import { failureOf, LogNodes } from "../support/log_nodes.ts";
import { startRedis, withoutBrokers } from "../support/redis.ts";
import { until } from "../support/until.ts";
import { errorOf } from "../support/code_of.ts";

async function start(options = {}) {
  const lines = [], logger = { ...silentLogger, warn: (line) => lines.push(line) };
  const cluster = createCluster({ dev: true, logger, ...options });
  await cluster.start();
  return { cluster, lines, [Symbol.asyncDispose]: () => cluster.shutdown({ force: true }) };
}

test("an unknown option or event is refused, with the closest known one, and nothing is done", async () => {
  await using it = await start();
  const { cluster } = it;
  const calls = [
    () => cluster.channel("room").publish("hi", { ephemral: true }),
    () => cluster.routeText("ann", "hi", { timeout: 1 }),
    () => cluster.state.set("key", "value", { ttl: 1 }),
    () => Promise.resolve().then(() => cluster.on("nodeUp", () => {})),
  ];
  const errors = await Promise.all(calls.map((call) => errorOf(call())));
  expect(errors.map(({ code, message }) => `${code} ${message}`)).toEqual([
    'invalid-option publish() has no option "ephemral"; did you mean ephemeral?',
    'invalid-option routeText() has no option "timeout"; did you mean timeoutMs?',
    'invalid-option set() has no option "ttl"; use one of timeoutMs, waitForLeader, signal',
    'invalid-option cluster.on() has no event "nodeUp"; did you mean nodeup?',
  ]);
  expect(await cluster.state.keys()).toEqual([]);
});

test("known options, and a Request in their place, cause no warning", async () => {
  await using it = await start();
  const { cluster, lines } = it, { signal } = new AbortController();
  await cluster.user("ann").publish("hi", { signal, userId: "bob", except: "tab", messageId: undefined });
  await cluster.broadcast("hi", new Request("http://localhost"));
  await cluster.user("ann").stream(new Blob(["hi"]).stream(), { metadata: 1 });
  await cluster.state.keys({ prefix: "a", timeoutMs: 4_000 });
  expect(lines).toEqual([]);
});

test("an unknown key in the options of a channel is named", () => {
  const channels = { "room:*": { presence: true, histroy: { entries: 9 } } };
  expect(() => createCluster({ dev: true, channels })).toThrow(
    'channels "room:*" has no option "histroy"; did you mean history?',
  );
});

describe.skipIf(withoutBrokers)("while Redis is away", () => {
  test("the errors of calls to other nodes name it", async () => {
    await using redis = await startRedis();
    const channels = { kept: { history: { entries: 1 } } };
    await using all = await LogNodes.start(1, {
      engine: redis.url,
      nodes: undefined,
      bootstrapExpect: undefined,
      channels,
    });
    const [cluster] = all.clusters;
    await redis[Symbol.asyncDispose]();
    await until("the warning", () => cluster.warnings.length > 0);
    const errors = await Promise.all([
      cluster.requestNode("other", "topic", ""),
      cluster.channel("kept").publish("hi", { timeoutMs: 100 }),
    ].map(failureOf));
    expect(errors.map(({ code, message }) => [code, /Redis/.test(message)])).toEqual([["node-lost", true], [
      "timeout",
      true,
    ]]);
  }, 30_000);
});
