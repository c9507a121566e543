import { describe, expect, test } from "bun:test";
import { errorOf } from "../../support/code_of.ts";
import { pendingCrypto } from "../../support/pending_crypto.ts";
import { met, numbered, numberOf, SimLinks, TEST_PORT } from "../../support/sim_links.ts";
import type { Bytes } from "../../../src/lib/bytes.ts";
import { MESSAGES } from "../../../src/peers/link/contract.ts";

describe("links", () => {
  test("a node's links can be stopped during startup: start() rejects, no timer is left and no packet is sent", async () => {
    const sim = new SimLinks(1);
    const a = sim.node("a");
    const started = a.links.start().then(() => "started", (error) => error.code);
    const stopped = a.links.stop();
    expect(a.links.stop()).toBe(stopped);
    await sim.clock.advance(20_000);
    await stopped;
    expect(await started).toBe("not-running");
    expect(sim.clock.timers).toBe(0);
    let packets = 0;
    sim.hub.tap(() => void packets++);
    const b = sim.node("b");
    await sim.start(b);
    await sim.clock.advance(10_000);
    expect(b.links.stats().packetsReceived).toBe(0);
    await sim.stop();
    expect(sim.clock.timers).toBe(0);
  });

  test("start() rejects with a descriptive error if WebCrypto does not support X25519", async () => {
    const { generateKey } = crypto.subtle;
    const replace = (value: unknown): void =>
      void Object.defineProperty(crypto.subtle, "generateKey", { value, configurable: true, writable: true });
    replace(() => Promise.reject(new Error("not supported")));
    try {
      expect((await errorOf(new SimLinks(1).node("a").links.start())).message).toMatch("X25519");
    } finally {
      replace(generateKey);
    }
  });

  test("a node's links refuse options that no peer would accept", () => {
    const sim = new SimLinks(1);
    expect(() => sim.node("a", { laneWindowBytes: Infinity })).toThrow(
      "laneWindowBytes must be bytes from 1",
    );
    expect(() => sim.node("a", { frameBytesMax: 0 })).toThrow("frameBytesMax");
    sim.node("a", { secret: undefined });
  });

  test("a node's links refuse a transport whose maximum packet size is too small", () => {
    expect(() => new SimLinks(1, { packetBytesMax: 1_199 }).node("a")).toThrow("1199");
    new SimLinks(1, { packetBytesMax: 1_200 }).node("a");
  });

  test("a node's links allow stop() before start() and repeated stop() calls, but only one start()", async () => {
    const sim = new SimLinks(2);
    const [a, b] = [sim.node("a"), sim.node("b")];
    await a.links.stop();
    await a.links.stop();
    expect((await errorOf(a.links.start())).message).toMatch("already been started or stopped");
    await sim.start(b);
    expect((await errorOf(b.links.start())).message).toMatch("already been started or stopped");
    await sim.stop();
    await sim.stop();
    expect(sim.clock.timers).toBe(0);
  });

  test("stopping a node's links at any point in a handshake leaks no timers or sessions", async () => {
    for (const lossy of [false, true]) {
      for (let round = 0; round < 24; round++) {
        const sim = new SimLinks(100 + round, {
          features: lossy ? [] : ["lossless"],
          faults: { latencyMs: 10 },
        });
        const [a, b] = [sim.node("a"), sim.node("b")];
        await sim.start(a, b);
        // Varies the timing, so that the node sometimes stops halfway through a message's cryptographic
        // operations.
        for (let hops = 0; hops < round % 4; hops++) await Promise.resolve();
        await sim.clock.advance(round * 9);
        const pending = pendingCrypto();
        const stopped = (round % 2 === 0 ? a : b).links.stop();
        await sim.clock.advance(100);
        await stopped;
        const other = round % 2 === 0 ? b : a;
        expect({ round, pending, up: a.count("up") - a.count("down") + b.count("up") - b.count("down") })
          .toEqual({ round, pending: 0, up: [...other.links.sessions()].length });
        await sim.clock.advance(20_000);
        expect([...other.links.sessions()]).toEqual([]);
        await sim.stop();
        expect({ round, timers: sim.clock.timers }).toEqual({ round, timers: 0 });
      }
    }
  });

  test("no session starts if `goodbye` arrives before `confirm`, and a replayed `goodbye` does not affect the restarted peer", async () => {
    const sim = new SimLinks(6, { faults: { latencyMs: 10 } });
    const [a, b] = [sim.node("a"), sim.node("b")];
    await sim.start(a, b);
    // Holds back what `a` sends after its hello.
    await sim.clock.advance(15);
    const held: Bytes[] = [];
    const untap = sim.hub.tap(({ from, packet }) => {
      if (from === "a") held.unshift(packet.slice());
      return from !== "a";
    });
    await sim.clock.advance(10);
    await sim.settle(a.links.stop());
    untap();
    expect(held).toHaveLength(2);
    const deliver = async (): Promise<void> => {
      for (const packet of held) {
        sim.hub.inject("a", "b", packet);
        await sim.clock.advance(1);
      }
    };
    await deliver();
    expect(b.heard).toEqual([]);
    await sim.start(sim.node("a"));
    await deliver();
    await sim.clock.runUntil(() => b.count("up") === 1, 100);
    await deliver();
    expect(b.count("down")).toBe(0);
    await sim.stop();
  });

  test.each([
    ["after their handshake", 200],
    ["during their handshake", 5],
  ])("a node says goodbye to a restarted peer whose earlier run stopped %s", async (_, runsMs) => {
    const sim = new SimLinks(6, { faults: { latencyMs: 10 } });
    const [leaving, earlier, restarted] = [sim.node("b"), sim.node("a"), sim.node("a")];
    await sim.start(leaving, earlier);
    await sim.clock.advance(runsMs);
    await sim.settle(earlier.links.stop());
    await sim.clock.advance(50);
    await sim.start(restarted);
    await sim.clock.advance(15);
    expect(restarted.links.isDiscovering).toBe(true);
    await sim.settle(leaving.links.stop());
    await sim.clock.advance(50);
    expect(restarted.links.isDiscovering).toBe(false);
    await sim.stop();
  });

  test("stopping a node's links while they probe a peer leaves no timer running", async () => {
    const sim = new SimLinks(3);
    const [a, b] = [sim.node("a"), sim.node("b")];
    await sim.meet(a, b);
    await b.kill();
    const again = sim.node("b");
    await sim.start(again);
    await sim.clock.advance(300);
    const stopped = [a.links.stop(), again.links.stop()];
    await sim.clock.advance(0);
    await Promise.all(stopped);
    b.clock.resume();
    await sim.stop();
    expect(sim.clock.timers).toBe(0);
  });

  test("a node promptly accepts a peer that restarts after a clean shutdown", async () => {
    const sim = new SimLinks(4);
    const [a, b] = [sim.node("a"), sim.node("b")];
    await sim.meet(a, b);
    const stopped = b.links.stop();
    const again = sim.node("b");
    await sim.start(again);
    await stopped;
    await sim.clock.runUntil(() => met([a, again]), 1_000);
    a.links.session("b")?.send(MESSAGES, TEST_PORT, numbered(1));
    await sim.clock.advance(10);
    expect(again.frames().map(numberOf)).toEqual([1]);
    expect(a.heard.flatMap((event) => event.kind === "down" ? [event.reason] : [])).toEqual(["left"]);
    await sim.stop();
  });

  test("a node sends all queued frames before it announces that it is stopping", async () => {
    for (const seal of ["always", "never"] as const) {
      const sim = new SimLinks(5, { faults: { latencyMs: 1 }, features: ["lossless"] });
      const [a, b] = [sim.node("a", { seal }), sim.node("b", { seal })];
      await sim.meet(a, b);
      for (let index = 0; index < 50; index++) {
        a.links.session("b")?.send(MESSAGES, TEST_PORT, numbered(index, 20_000));
      }
      const stopped = a.links.stop();
      await sim.clock.advance(10);
      await stopped;
      expect(b.frames().map(numberOf)).toEqual(Array.from({ length: 50 }, (_, index) => index));
      expect(b.heard.at(-1)).toEqual({ kind: "down", from: "a", reason: "left" });
      await sim.stop();
    }
  });
});
