import { afterAll, describe, expect, test } from "bun:test";
import { Hocuspocus } from "@hocuspocus/server";
import { createCluster, silentLogger } from "../../mod.ts";
import { Actor, actors } from "../../src/addons/actors/mod.ts";
import { documents } from "../../src/addons/hocuspocus/mod.ts";
import { MemoryHub, seededRandom, systemClock } from "../../src/testing.ts";
import { emptyFolder, removeFolders } from "../raft/storage/folders.ts";
import { failureOf } from "../support/log_nodes.ts";
import { someRedis, withoutBrokers } from "../support/redis.ts";
import { serveNode } from "../support/served_node.ts";
import { backupOf } from "../support/sim_stores.ts";
import { until } from "../support/until.ts";

const BASE = { secret: "only the nodes know this", logger: silentLogger, allowInMemory: false };
const HISTORY = { channels: { "room:*": { history: { entries: 10 } } } };
const REFUSAL = { code: "invalid-option", message: expect.stringMatching(/dataDir.*engine.*allowInMemory/) };

const create = (options = {}) => createCluster({ ...BASE, ...options });
const refusalOf = async (action) => {
  const error = await failureOf((async () => await action())());
  return error && { code: error.code, message: error.message };
};

async function start(options = {}) {
  const node = await serveNode({ ...BASE, ...options });
  if (options.guest !== true) await until("the node to be ready", () => node.cluster.ready);
  return node;
}

afterAll(removeFolders);

const USES = {
  histories: (options) => create({ ...HISTORY, ...options }),
  inboxes: (options) => create({ users: { history: { entries: 10 } }, ...options }),
  "latest values": (options) => create({ channels: { gauge: { latest: true } }, ...options }),
  consumers: (options) => create(options).consume("archive", { events: ["message"] }, () => {}),
  documents: (options) => documents(create(options), new Hocuspocus()),
  actors: (options) => actors(create(options), { game: class extends Actor {} }),
};

describe.each(Object.keys(USES))("a node with %s", (name) => {
  test("does not start without a store", async () => {
    expect(await refusalOf(() => USES[name]())).toEqual(REFUSAL);
    expect(await refusalOf(() => USES[name]({ logs: { store: "embedded" } }))).toEqual(REFUSAL);
  });

  test("needs no more than a store, a peer's store, or leave to use memory", async () => {
    const hub = new MemoryHub({ clock: systemClock, random: seededRandom(1) });
    const ways = [
      { nodeId: "a", dataDir: emptyFolder() },
      { engine: "redis://127.0.0.1:1" },
      { logs: { store: "redis://127.0.0.1:1" } },
      { raft: false },
      { guest: true, nodes: ["ws://127.0.0.1:1"] },
      { nodeId: "a", witness: "a" },
      { dev: true },
      { allowInMemory: true },
      { nodeId: "a", transportType: hub.transport("a") },
    ];
    for (const options of ways) expect(await refusalOf(() => USES[name](options))).toBeUndefined();
  });
});

test("the refusal names the pattern that needs a store", () => {
  expect(() => create({ channels: { lobby: { presence: true }, ...HISTORY.channels } })).toThrow('"room:*"');
});

test("engine: undefined throws on a node that would then be alone", async () => {
  expect(await refusalOf(() => create({ engine: undefined }))).toEqual({
    code: "invalid-option",
    message: expect.stringMatching(/engine is undefined.*allowInMemory/),
  });
  for (const options of [{ dev: true }, { allowInMemory: true }, { nodes: ["ws://127.0.0.1:1"] }]) {
    await using node = await serveNode({ ...BASE, engine: undefined, ...options });
    expect(node.cluster.warnings.join()).not.toContain("engine");
  }
});

test("a node without a store rejects writes to logs and keys, but has channels, leases and a leader", async () => {
  await using node = await start();
  const { cluster } = node;
  const writes = [
    () => cluster.log("answer").create(),
    () => cluster.log("answer").append("a"),
    () => new Blob(["a"]).stream().pipeTo(cluster.log("answer").writable()),
    () => cluster.state.set("key", "a"),
    () => cluster.state.compareAndSet("key", 0, "a"),
    () => cluster.state.delete("key"),
  ];
  for (const write of writes) expect(await refusalOf(write)).toEqual(REFUSAL);
  expect(await cluster.state.acquireLease("job", { ttlMs: 1_000 })).toBeDefined();
  expect(await cluster.channel("room:1").publish("a")).toMatchObject({ connections: 0 });
  expect([await cluster.logs(), cluster.isLeader, cluster.warnings]).toEqual([[], true, []]);
});

test("a guest cannot write logs into the memory of a node without a store", async () => {
  await using host = await start();
  await using guest = await start({ guest: true, nodes: [host.url] });
  expect(await refusalOf(() => guest.cluster.log("answer").append("a"))).toEqual(REFUSAL);
});

test("a backup is not restored into memory", async () => {
  await using source = await start({ allowInMemory: true });
  await source.cluster.log("answer").append("a");
  await source.cluster.state.set("key", "a");
  const backup = await backupOf(source.cluster);
  await using target = await start();
  for (const only of [undefined, "logs", "state"]) {
    const restoring = () => target.cluster.restore(new Blob([backup]).stream(), { only });
    expect(await refusalOf(restoring)).toEqual(REFUSAL);
  }
});

describe.skipIf(withoutBrokers)("with Redis", () => {
  test("keys need dataDir while Raft has the shared state", async () => {
    const { url } = await someRedis();
    const named = () => ({ clusterName: `in-memory-${crypto.randomUUID()}` });
    for (const options of [{ logs: { store: url } }, { engine: url, raft: true }]) {
      await using node = await start({ ...options, ...named() });
      await node.cluster.log("answer").append("a");
      expect(await refusalOf(() => node.cluster.state.set("key", "a"))).toEqual(REFUSAL);
    }
    await using node = await start({ engine: url, ...named() });
    expect(await refusalOf(() => node.cluster.state.set("key", "a"))).toBeUndefined();
  });
});
