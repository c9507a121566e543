/** Tests how a node handles bursts if its listeners, request handlers or `authorize` are slow. Runs in virtual time. */
import { describe, expect, test } from "bun:test";
import { encodePublish, TOPIC } from "../../src/protocol/sdk/frames.ts";
import { copyIdentity } from "../../src/server/gateway/admission.ts";
import { SdkChannels } from "../support/sdk_channels.ts";
import { codeOf } from "../support/code_of.ts";
import { SimCluster, type SimClusterNode } from "../support/sim_cluster.ts";
import { longTest } from "../support/long_test.ts";

/** Records the calls of a listener or handler, and makes each of them take `callMs` on its node's clock. */
class SlowCode {
  readonly calls: string[] = [];
  /** The number of calls in each turn of the event loop. */
  readonly turns: number[] = [];
  /** May be changed only before the first call. */
  callMs = 10;
  readonly #node: SimClusterNode;
  #turnCalls = 0;

  constructor(node: SimClusterNode) {
    this.#node = node;
    const now = node.clock.now.bind(node.clock);
    node.clock.now = () => now() + this.callMs * this.calls.length;
  }

  readonly run = (data: string | Uint8Array): void => {
    this.calls.push(typeof data === "string" ? data : "bytes");
    if (this.#turnCalls++ > 0) return;
    this.#node.clock.timer(0, () => {
      this.turns.push(this.#turnCalls);
      this.#turnCalls = 0;
    });
  };
}

/** Starts two nodes. Node `b` runs the slow code for the channel `slow` and for requests named `slow`. */
async function world() {
  const sim = new SimCluster(5);
  const [a, b] = [await sim.node("a"), await sim.node("b")];
  const slow = new SlowCode(b);
  b.cluster.channel("slow").on("message", slow.run);
  b.cluster.onNodeRequest("slow", slow.run);
  await sim.clock.advance(6_000);
  return { sim, a, b, slow, [Symbol.asyncDispose]: () => sim.stop() };
}

const numbers = (length: number): string[] => Array.from({ length }, (_, index) => String(index));

describe("a slow `message` listener", () => {
  test.each(["a", "b"] as const)("gets a burst from node %s in order, over several turns", async (from) => {
    await using it = await world();
    const room = it[from].cluster.channel("slow");
    const results = await it.sim.settle(Promise.all(numbers(50).map((each) => room.publish(each))));
    expect(it.slow.calls).toEqual(numbers(50));
    expect(results.filter(({ unknown }) => unknown > 0)).toEqual([]);
    await it.sim.clock.advance(1);
    expect(Math.max(...it.slow.turns)).toBeLessThan(10);
  });

  test("does not delay the connections of its channel, or the listeners of other channels", async () => {
    await using it = await world();
    const { sim, b, slow } = it;
    const ann = b.connect("ann");
    await sim.settle(b.cluster.channel("slow").add("ann"));
    let callsBefore = NaN;
    b.cluster.channel("other").on("message", () => callsBefore = slow.calls.length);
    const burst = numbers(50).map((each) => b.cluster.channel("slow").publish(each));
    await sim.settle(Promise.all([...burst, b.cluster.channel("other").publish("")]));
    expect(callsBefore).toBeLessThan(15);
    expect(ann.received.length).toBe(50);
  });

  test("lets the fast listener of another channel catch up, even if that channel has more messages", async () => {
    await using it = await world();
    const { sim, b, slow } = it;
    const slowCallsBefore = new Set<number>();
    b.cluster.channel("other").on("message", () => void slowCallsBefore.add(slow.calls.length));
    const burst = (name: string) => numbers(50).map((each) => b.cluster.channel(name).publish(each));
    await sim.settle(Promise.all([...burst("slow"), ...burst("other")]));
    expect(Math.max(...slowCallsBefore)).toBeLessThan(15);
  });

  longTest(
    "does not cause message loss in another channel, even with 10,000 unanswered publications",
    async () => {
      await using it = await world();
      const { sim, a, b } = it;
      const ann = b.connect("ann");
      await sim.settle(b.cluster.channel("other").add("ann"));
      const burst = numbers(10_000).map((each) =>
        a.cluster.channel("slow").publish(each, { timeoutMs: 100 })
      );
      const other = a.cluster.channel("other").publish("hi");
      await sim.settle(Promise.all(burst));
      await sim.clock.advance(1_000);
      expect([await other, ann.received]).toEqual([{ connections: 0, unknown: 1 }, ["hi"]]);
    },
  );

  test("slows down a loop that awaits its publications, and misses none of them", async () => {
    await using it = await world();
    const loop = async (): Promise<void> => {
      for (const each of numbers(50)) {
        await it.b.cluster.channel("slow").publish(each);
        expect(it.slow.calls.at(-1)).toBe(each);
      }
    };
    await it.sim.settle(loop());
  });

  test("misses publications that time out in the queue, and publish() reports them as unknown", async () => {
    await using it = await world();
    const room = it.a.cluster.channel("slow");
    const burst = numbers(50).map((each) => room.publish(each, { timeoutMs: 250 }));
    const results = await it.sim.settle(Promise.all(burst));
    const { length } = it.slow.calls;
    expect(length).toBeLessThan(50);
    expect(it.slow.calls).toEqual(numbers(length));
    expect(results.map(({ unknown }) => unknown).join("")).toBe("0".repeat(length) + "1".repeat(50 - length));
  });

  test("misses messages once its share of the memory is full, but other channels can still queue theirs", async () => {
    await using it = await world();
    const { sim, b, slow } = it;
    b.cluster.channel("other").on("message", slow.run);
    const burst = numbers(60).map(() => b.cluster.channel("slow").publish(new Uint8Array(1_048_576)));
    const results = await sim.settle(Promise.all([...burst, b.cluster.channel("other").publish("other")]));
    expect(results.map(({ unknown }) => unknown).join("")).toMatch(/^0+1+0$/);
    expect([slow.calls.length < 60, slow.calls.includes("other")]).toEqual([true, true]);
  });

  test("is not called after its node has shut down, and the publisher learns what it has missed", async () => {
    await using it = await world();
    const { sim, a, b, slow } = it;
    b.cluster.channel("slow").on(
      "message",
      (data) => void (data === "5" && b.cluster.shutdown({ force: true })),
    );
    const results = await sim.settle(
      Promise.all(numbers(90).map((each) => a.cluster.channel("slow").publish(each))),
    );
    await sim.clock.advance(1_000);
    expect(slow.calls.length).toBeLessThan(90);
    expect(results.filter(({ unknown }) => unknown === 0)).toHaveLength(slow.calls.length);
  });
});

describe("a slow onNodeRequest handler", () => {
  test.each(["a", "b"] as const)("gets a burst from node %s in order, over several turns", async (from) => {
    await using it = await world();
    await it.sim.settle(
      Promise.all(numbers(50).map((each) => it[from].cluster.requestNode("b", "slow", each))),
    );
    expect(it.slow.calls).toEqual(numbers(50));
    await it.sim.clock.advance(1);
    expect(Math.max(...it.slow.turns)).toBeLessThan(10);
  });

  test("gets a request that a handler sends to its own node after the requests that are waiting", async () => {
    await using it = await world();
    const ask = (name: string, data: string) => it.b.cluster.requestNode("b", name, data);
    it.b.cluster.onNodeRequest("relay", () => ask("slow", "relayed"));
    const burst = numbers(15).map((each) => ask("slow", each));
    await it.sim.settle(Promise.all([...burst, ask("relay", ""), ask("slow", "waiting")]));
    expect(it.slow.calls.slice(-2)).toEqual(["waiting", "relayed"]);
  });

  test.each([
    ["one text", ["é".repeat(250_000)]],
    ["two texts", ["a".repeat(500_000), "b".repeat(500_000)]],
  ])("does not make its node encode long replies for which the queue has no room (%s)", async (_, texts) => {
    await using it = await world();
    let calls = 0;
    it.b.cluster.onNodeRequest("long", () => texts[calls++ % texts.length]);
    const { encode } = TextEncoder.prototype;
    let encoded = 0;
    try {
      TextEncoder.prototype.encode = function (input) {
        if (texts.includes(input ?? "")) encoded++;
        return encode.call(this, input);
      };
      const burst = numbers(200).map(() => codeOf(it.a.cluster.requestNode("b", "long", "")));
      const codes = await it.sim.settle(Promise.all(burst));
      expect(codes.at(-1)).toBe("backpressure");
      expect(encoded).toBeGreaterThan(0);
      expect(encoded).toBeLessThanOrEqual(codes.filter((code) => code !== "backpressure").length);
    } finally {
      TextEncoder.prototype.encode = encode;
    }
  });

  test("runs over several turns if it keeps sending requests to its own node", async () => {
    await using it = await world();
    const { sim, b: { cluster }, slow } = it;
    cluster.onNodeRequest("countdown", (left) => {
      slow.run(left);
      return left === "0" ? "done" : cluster.requestNode("b", "countdown", String(Number(left) - 1));
    });
    expect(await sim.settle(cluster.requestNode("b", "countdown", "50"))).toBe("done");
    await sim.clock.advance(1);
    expect(Math.max(...slow.turns)).toBeLessThanOrEqual(10);
  });

  test("is not called for requests that time out while they wait", async () => {
    await using it = await world();
    const burst = numbers(50).map((each) =>
      codeOf(it.a.cluster.requestNode("b", "slow", each, { timeoutMs: 250 }))
    );
    const codes = await it.sim.settle(Promise.all(burst));
    expect(it.slow.calls.length).toBeLessThanOrEqual(35);
    expect(codes.slice(35)).toEqual(numbers(15).map(() => "timeout"));
  });

  test("is not called for the waiting requests of a node that has left", async () => {
    await using it = await world();
    const { sim, a, b, slow } = it;
    let callsAtNodedown = 0;
    b.cluster.on("nodedown", () => callsAtNodedown = slow.calls.length);
    const options = { timeoutMs: 600_000 };
    for (const each of numbers(2_000)) void codeOf(a.cluster.requestNode("b", "slow", each, options));
    await sim.clock.runUntil(() => slow.calls.length > 0);
    await sim.settle(a.cluster.shutdown({ force: true }));
    await sim.clock.advance(10_000);
    expect(callsAtNodedown).toBeLessThan(2_000);
    expect(slow.calls.length).toBe(callsAtNodedown);
  });

  test("is not called after its node has shut down, and the callers get node-lost", async () => {
    await using it = await world();
    const { sim, a, b, slow } = it;
    b.cluster.onNodeRequest("stop", () => void b.cluster.shutdown({ force: true }));
    const stop = codeOf(a.cluster.requestNode("b", "stop", ""));
    const burst = numbers(90).map((each) => codeOf(a.cluster.requestNode("b", "slow", each)));
    const codes = await sim.settle(Promise.all([stop, ...burst]));
    await sim.clock.advance(1_000);
    expect(slow.calls.length).toBeLessThan(90);
    expect(codes.at(-1)).toBe("node-lost");
  });
});

describe("a slow `authorize`", () => {
  /** Connects a client to node `b`. The client may use all channels, but each check runs the slow code. */
  function clientOf({ b, slow }: Awaited<ReturnType<typeof world>>, id: string): SdkChannels {
    const authorize = ({ name }: { name: string }): boolean => (slow.run(name), true);
    return new SdkChannels(b.cluster.node, authorize, id, b.connect(id), copyIdentity({}));
  }

  function publish(client: SdkChannels, channel: string, text: string): Promise<string> {
    const request = { kind: "request", number: 1, ageMs: 0, sender: new Uint8Array(12) } as const;
    return client.answer({ ...request, topic: TOPIC.publish, data: encodePublish(channel, text) });
  }

  test("gets a burst of requests over several turns, and another client need not wait for all of them", async () => {
    await using it = await world();
    const [eve, ann] = [clientOf(it, "eve"), clientOf(it, "ann")];
    await it.sim.settle(
      Promise.all([...numbers(50).map((each) => eve.subscribe(each)), ann.subscribe("news")]),
    );
    await it.sim.clock.advance(1);
    expect(Math.max(...it.slow.turns)).toBeLessThan(10);
    expect(it.slow.calls.indexOf("news")).toBeLessThan(15);
  });

  test("still grants requests that have waited for more than 10 seconds", async () => {
    await using it = await world();
    const clients = [clientOf(it, "ann"), clientOf(it, "bob")];
    await it.sim.settle(
      Promise.all(clients.flatMap((client) => numbers(750).map((each) => client.subscribe(each)))),
    );
    expect(it.slow.calls.length).toBe(1_500);
  });

  test("checks the channels in a URL without waiting for another client's backlog", async () => {
    await using it = await world();
    it.slow.callMs = 1;
    const eve = clientOf(it, "eve");
    for (const each of numbers(900)) void codeOf(eve.subscribe(`eve ${each}`));
    await it.sim.clock.runUntil(() => it.slow.calls.length > 0);
    const clients = numbers(10).map((id) => clientOf(it, id));
    for (const client of clients) client.subscribeInitially([], numbers(60));
    await it.sim.clock.runUntil(() =>
      it.slow.calls.filter((name) => name === "59").length === clients.length
    );
    expect(it.slow.calls.filter((name) => name.startsWith("eve")).length).toBeLessThan(300);
  });

  test("lets all channels of a URL be subscribed while a crashed peer has not confirmed the first ones", async () => {
    await using it = await world();
    const { sim, b, slow } = it;
    slow.callMs = 1;
    const eve = clientOf(it, "eve");
    sim.hub.partition([["a"]], { cut: true });
    for (const each of numbers(900)) void codeOf(publish(eve, `eve ${each}`, ""));
    await sim.clock.runUntil(() => slow.calls.length > 0);
    clientOf(it, "ann").subscribeInitially([], numbers(100));
    await sim.clock.runUntil(() => b.cluster.node.channels.isSubscribed("ann", "99"));
    expect(slow.calls.length).toBeLessThan(500);
  });

  test("rechecks all channels after a renewal without waiting for a crashed peer", async () => {
    await using it = await world();
    const { sim, slow } = it;
    slow.callMs = 1;
    const [eve, ann] = [clientOf(it, "eve"), clientOf(it, "ann")];
    sim.hub.partition([["a"]], { cut: true });
    for (const each of numbers(100)) void codeOf(ann.subscribe(each));
    await sim.clock.runUntil(() => it.b.cluster.node.channels.isSubscribed("ann", "99"));
    for (const each of numbers(900)) void codeOf(publish(eve, `eve ${each}`, ""));
    await sim.clock.runUntil(() => slow.calls.length > 100);
    void ann.renewed(copyIdentity({}));
    await sim.clock.runUntil(() => slow.calls.lastIndexOf("99") >= 100);
    expect(slow.calls.length).toBeLessThan(600);
  });

  test("does not make a publication wait for the recheck of the client's subscription", async () => {
    await using it = await world();
    const { cluster } = it.b;
    let mustHang = false;
    const authorize = ({ action }: { action: string }): boolean | Promise<boolean> =>
      mustHang && action === "subscribe" ? new Promise(() => {}) : true;
    const ann = new SdkChannels(cluster.node, authorize, "ann", it.b.connect("ann"), copyIdentity({}));
    await it.sim.settle(ann.subscribe("room"));
    mustHang = true;
    void ann.renewed(copyIdentity({}));
    const startedAt = it.sim.clock.now();
    await it.sim.settle(publish(ann, "room", "hello"));
    expect(it.sim.clock.now() - startedAt).toBeLessThan(1_000);
  });

  test("rechecks a subscription after a renewal without waiting for the client's other requests", async () => {
    await using it = await world();
    const eve = clientOf(it, "eve");
    await it.sim.settle(eve.subscribe("secret"));
    for (const each of numbers(500)) void codeOf(publish(eve, each, ""));
    await it.sim.clock.runUntil(() => it.slow.calls.length > 1);
    await it.sim.settle(eve.renewed(copyIdentity({})));
    expect(it.slow.calls.lastIndexOf("secret")).toBeLessThan(50);
  });

  test("still grants the waiting requests of a client that renews its credentials", async () => {
    await using it = await world();
    const clients = [clientOf(it, "ann"), clientOf(it, "bob")];
    const codes = clients.flatMap((client) => numbers(750).map((each) => codeOf(publish(client, each, ""))));
    await it.sim.clock.runUntil(() => it.slow.calls.length > 0);
    for (const client of clients) void client.renewed(copyIdentity({}));
    expect(await it.sim.settle(Promise.all(codes))).not.toContain("handler-failed");
  });

  test("is not called for the publications of a closed client that have waited for 10 seconds", async () => {
    await using it = await world();
    const eve = clientOf(it, "eve");
    const codes = numbers(1_500).map((each) => codeOf(publish(eve, each, "")));
    eve.ended();
    expect((await it.sim.settle(Promise.all(codes))).at(-1)).toBe("closed");
    expect(it.slow.calls.length).toBeLessThan(1_100);
  });

  test("has its skipped calls refused over several turns if their client closes", async () => {
    await using it = await world();
    const eve = clientOf(it, "eve");
    let refused = 0;
    for (const each of numbers(3_000)) eve.subscribe(each).catch(() => refused++);
    await it.sim.clock.runUntil(() => it.slow.calls.length > 0);
    eve.ended();
    await it.sim.clock.runUntil(() => refused > 0);
    expect(refused).toBeLessThan(1_500);
  });

  test("is still called for the waiting publications of a closed client, but not for its subscriptions", async () => {
    await using it = await world();
    const ann = clientOf(it, "ann");
    const heard: unknown[] = [];
    it.b.cluster.channel("news").on("message", (data) => heard.push(data));
    const subscriptions = numbers(50).map((each) => codeOf(ann.subscribe(each)));
    const published = publish(ann, "news", "bye");
    await it.sim.clock.runUntil(() => it.slow.calls.length > 0);
    const earlier = [...it.slow.calls];
    ann.ended();
    await it.sim.settle(Promise.all([...subscriptions, published]));
    expect(earlier.length).toBeLessThan(50);
    expect([it.slow.calls, heard]).toEqual([[...earlier, "news"], ["bye"]]);
  });
});
