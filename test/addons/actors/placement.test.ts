/** Where actors go in a handover, and who they find there. In virtual time. */
import { describe, expect, test } from "bun:test";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { ActorNode } from "../../../src/addons/actors/node.ts";
import { defineEvents } from "../../../src/addons/events/mod.ts";
import { ViewReader } from "../../../src/addons/events/views.ts";
import { sleep } from "../../../src/lib/clock.ts";
import { testActors } from "../../../src/testing.ts";
import { Site } from "../../operations/site.ts";

class Fleet extends Site {
  /** What the actors' handlers have noted. */
  log = [];
  #connections = 0;

  /** `versions` has the version of each node's class, or null for a node without it. */
  static async of(versions, { rebalances = true, handlers = {} } = {}) {
    const fleet = new Fleet();
    for (const machine of await fleet.formWithDisks(...Object.keys(versions))) {
      const { run, nodeId } = machine;
      const kinds = versions[nodeId] === null
        ? []
        : [["game", fleet.#gameFor(nodeId, versions[nodeId], handlers)]];
      run.node = new ActorNode(
        run.cluster,
        new Map(kinds),
        30_000,
        { userBytesPerHour: 1e9 },
        undefined,
        rebalances,
      );
    }
    await fleet.clock.advance(3_000);
    return fleet;
  }

  #gameFor(nodeId, version, handlers) {
    const { log } = this;
    class Game extends Actor {
      static events = defineEvents({ calls: { wait: {}, ping: {} }, serverCalls: { ping: {} } });
      static version = version;
      calls = { wait: () => new Promise(() => {}), ping: () => {} };
      serverCalls = this.calls;
      onRequest(delayMs) {
        this.setAlarm(this.now() + Number(delayMs));
      }
      async onAlarm({ signal }) {
        log.push(`${this.name} rings on ${nodeId}`);
        await new Promise((resolve) => signal.addEventListener("abort", resolve));
      }
    }
    Object.assign(Game.prototype, handlers);
    return Game;
  }

  get counts() {
    return this.running.map(({ run }) => run.node.instances.all.size);
  }

  handle({ run }, name) {
    return run.node.finder.get("game", name);
  }

  connect({ run }, name, userId = null) {
    const connectionId = `c${++this.#connections}`;
    const client = { heard: [], closing: undefined };
    const sink = {
      bufferedBytes: 0,
      send: (text) => client.heard.push(text) > 0,
      close: (...closing) => client.closing = closing,
    };
    run.cluster.registerConnection(connectionId, {}, sink);
    const hello = { connectionId, userId, url: "http://localhost/", headers: [], hasMoved: false };
    client.attachment = run.node.attachments.open({ ...hello, key: `game/${name}`, sink });
    return client;
  }

  async fill(machine, count) {
    for (let at = 0; at < count; at++) this.connect(machine, `${machine.nodeId}${at}`);
    await this.clock.advance(500);
  }
}

describe("a leaving node", () => {
  test("hands its actors to the nodes with the fewest, wherever their clients are", async () => {
    await using fleet = await Fleet.of({ a: 1, b: 1, c: 1 }, { rebalances: false });
    const [a, b] = fleet.machines;
    await fleet.fill(a, 30);
    await fleet.fill(b, 10);
    for (let at = 0; at < 30; at++) fleet.connect(b, `a${at}`);
    await fleet.clock.advance(20_000);
    expect(fleet.counts).toEqual([30, 10, 0]);
    await fleet.stop(a);
    expect(fleet.counts).toEqual([20, 20]);
  });

  test("passes over nodes without the kind or the version, and a job goes on at once", async () => {
    await using fleet = await Fleet.of({ a: 2, b: 1, c: null, d: 2 });
    const [a, , , d] = fleet.machines;
    await fleet.fill(d, 3);
    await fleet.settle(fleet.handle(a, "job").request("0"));
    await fleet.clock.advance(5_000);
    await fleet.settle(a.cluster.drain());
    await fleet.clock.advance(50);
    expect(fleet.log).toEqual(["job rings on a", "job rings on d"]);
  });
});

test("a node with too many actors hands some over, but not those with a job", async () => {
  await using fleet = await Fleet.of({ a: 1, b: 1, c: 1 });
  const [a] = fleet.machines;
  await fleet.settle(fleet.handle(a, "job").request("0"));
  await fleet.fill(a, 59);
  await fleet.clock.advance(30_000);
  expect([fleet.counts, fleet.log]).toEqual([[20, 20, 20], ["job rings on a"]]);
});

test("a job goes on at once after a repair, and never after an erasure", async () => {
  await using fleet = await Fleet.of({ a: 1 });
  const handle = fleet.handle(fleet.machines[0], "job");
  await fleet.settle(handle.request("0"));
  await fleet.clock.advance(100);
  await fleet.settle(handle.repair({ set: { round: 1 } }));
  await fleet.clock.advance(100);
  expect(fleet.log).toHaveLength(2);
  await fleet.settle(Promise.all([handle.repair({ set: { round: 2 } }), handle.erase()]));
  await fleet.clock.advance(60_000);
  expect([fleet.counts, await fleet.settle(handle.inspect())]).toEqual([[0], undefined]);
});

test("a client that has missed an erasure does not bring the actor back", async () => {
  const onStart = function () {
    this.storage.set("started", true);
  };
  await using fleet = await Fleet.of({ a: 1, b: 1, c: 1 }, { handlers: { onStart } });
  const [a, , c] = fleet.machines;
  await fleet.fill(a, 1);
  const client = fleet.connect(c, "a0");
  await fleet.clock.advance(500);
  fleet.hub.partition([["a", "b"], ["c"]]);
  await fleet.clock.advance(8_000);
  expect(await fleet.settle(fleet.handle(a, "a0").erase())).toBe(true);
  fleet.hub.heal();
  await fleet.until("the close", () => client.closing !== undefined);
  expect([client.closing[0], await fleet.settle(fleet.handle(a, "a0").storage())]).toEqual([1000, undefined]);
});

describe("after a crash", () => {
  const usersOf = (actor) => actor.getConnections().map(({ userId }) => userId).sort().join();

  async function crashed(handlers) {
    const fleet = await Fleet.of({ a: 1, b: 1, c: 1 }, { handlers });
    const [a, b, c] = fleet.machines;
    fleet.connect(a, "1", "gone");
    await fleet.clock.advance(500);
    const bob = fleet.connect(b, "1", "bob");
    await fleet.clock.advance(500);
    await a.kill();
    return { fleet, bob, newcomer: fleet.connect(c, "1", "eve") };
  }

  test("onStart sees all who are there, but a newcomer hears nothing before onConnect", async () => {
    const { fleet, bob, newcomer } = await crashed({
      onStart() {
        for (const connection of this.getConnections()) connection.send(usersOf(this));
      },
      onConnect(connection, { resumed }) {
        if (connection.userId === "eve") connection.close(4001, `resumed: ${resumed}`);
        else if (resumed) this.broadcast("secret");
      },
    });
    await using _ = fleet;
    await fleet.until("the next start", () => bob.heard.length === 2 && newcomer.closing !== undefined);
    expect([bob.heard, newcomer.heard, newcomer.closing]).toEqual([["bob,eve", "secret"], [], [
      4001,
      "resumed: false",
    ]]);
  });

  test("the first message sees those who have come during onStart", async () => {
    const { fleet, bob } = await crashed({
      async onStart() {
        if (usersOf(this).includes("bob")) await sleep(this.cluster.node.clock, 2_000);
      },
      onMessage(connection) {
        connection.send(usersOf(this));
      },
    });
    await using _ = fleet;
    void bob.attachment.send("vote");
    await fleet.until("the next start", () => fleet.counts.includes(1));
    await fleet.clock.advance(1_000);
    fleet.connect(fleet.machines[2], "1", "late");
    await fleet.until("the vote", () => bob.heard.length > 0);
    expect(bob.heard).toEqual(["bob,eve,late"]);
  });
});

test.each([[1, /higher version/], [null, /no running node/]])(
  "a client soon learns that no node can run its actor, and may try again (%p)",
  async (version, reason) => {
    await using fleet = await Fleet.of({ a: 2, b: version, c: version });
    const [a, b] = fleet.machines;
    await fleet.settle(fleet.handle(a, "1").request("3600000"));
    await fleet.stop(a);
    const client = fleet.connect(b, "1");
    await fleet.until("the close", () => client.closing !== undefined, 2_000);
    expect(client.closing).toEqual([1013, expect.stringMatching(reason)]);
  },
);

test("a view that arrives late from an earlier host does not replace that of the next", async () => {
  const handlers = {
    onRequest(round) {
      this.storage.set("round", round);
    },
    view() {
      return this.storage.get("round");
    },
  };
  await using fleet = await Fleet.of({ a: 1, b: 1, c: 1 }, { handlers });
  const a = fleet.machines.find(({ cluster }) => cluster.view().role === "leader");
  const [b, c] = fleet.machines.filter((machine) => machine !== a);
  await fleet.settle(fleet.handle(b, "1").request("first"));
  const client = fleet.connect(c, "1");
  await fleet.clock.advance(500);
  fleet.hub.block(b.nodeId, c.nodeId);
  await fleet.settle(fleet.handle(b, "1").request("late"));
  await fleet.settle(fleet.handle(a, "1").repair({}));
  await fleet.settle(fleet.handle(a, "1").request("newest"));
  await fleet.clock.advance(100);
  fleet.hub.heal();
  await fleet.clock.advance(10_000);
  const reader = new ViewReader();
  for (const message of client.heard) reader.read(message);
  expect([reader.view, client.closing]).toEqual(["newest", undefined]);
});

test("a call that a crash interrupts before its first write fails, and does not hang", async () => {
  await using fleet = await Fleet.of({ a: 1, b: 1, c: 1 });
  const [a, b] = fleet.machines;
  await fleet.fill(a, 1);
  const call = fleet.connect(b, "a0").attachment.call('{"call":"wait"}').catch(({ code }) => code);
  await fleet.clock.advance(500);
  await a.kill();
  expect(await fleet.settle(call)).toBe("node-lost");
});

test("a peer that has not named its capabilities yet does not count as release 0.6", async () => {
  await using fleet = await Fleet.of({ a: 1, b: 1 });
  const [a, b] = fleet.machines;
  const ping = (machine, options) =>
    machine.run.node.finder.get("game", "1").call("ping", undefined, options);
  await fleet.settle(ping(b));
  await fleet.settle(ping(a));
  const session = a.cluster.node.links.session("b");
  const { capabilities } = session;
  session.capabilities = new Set();
  const reply = ping(a, { id: "1" });
  session.capabilities = capabilities;
  expect(await fleet.settle(reply)).toBe(undefined);
});

test("a client of testActors() creates an erased actor again", async () => {
  await using site = await testActors({ game: class extends Actor {} });
  await site.connect("game", "1");
  expect(await site.get("game", "1").erase()).toBe(true);
  await site.connect("game", "1");
  expect((await site.list()).actors).toHaveLength(1);
});
