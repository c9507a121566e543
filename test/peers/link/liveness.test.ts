import { describe, expect, test } from "bun:test";
import { errorOf } from "../../support/code_of.ts";
import { numbered, numberOf, SimLinks, TEST_PORT } from "../../support/sim_links.ts";
import { MESSAGES } from "../../../src/peers/link/contract.ts";
import { report } from "../../support/measure.ts";

describe("the detection of lost peers", () => {
  test("a silent peer is first suspected, then declared down after the peer timeout", async () => {
    const sim = new SimLinks(1);
    const [a, b] = [sim.node("a"), sim.node("b")];
    await sim.meet(a, b);
    await sim.clock.advance(10_000);
    const silentFrom = sim.clock.now();
    sim.hub.block("b", "a");
    await sim.clock.runUntil(() => a.count("suspect") === 1, 5_000);
    expect(sim.clock.now() - silentFrom).toBeLessThanOrEqual(4_000);
    await sim.clock.runUntil(() => a.count("down") === 1, 5_000);
    expect(sim.clock.now() - silentFrom).toBeGreaterThanOrEqual(4_000);
    // The timeout is counted from the last packet of the peer, which arrived before `silentFrom`.
    expect(sim.clock.now() - silentFrom).toBeLessThanOrEqual(5_000);
    await sim.stop();
  });

  test("a node stops suspecting a peer as soon as any packet arrives from it", async () => {
    const sim = new SimLinks(2);
    const [a, b] = [sim.node("a"), sim.node("b")];
    await sim.meet(a, b);
    sim.hub.block("b", "a");
    await sim.clock.runUntil(() => a.count("suspect") === 1, 5_000);
    expect(a.links.peer("b")?.status).toBe("suspect");
    sim.hub.heal();
    await sim.clock.advance(1_500);
    expect(a.links.peer("b")?.status).toBe("up");
    expect(a.count("down")).toBe(0);
    await sim.stop();
  });

  test("a node that resumes after a long pause reconnects to its peers without reporting them as timed out", async () => {
    const sim = new SimLinks(3);
    const [a, b, c] = [sim.node("a"), sim.node("b"), sim.node("c")];
    await sim.meet(a, b, c);
    await sim.clock.advance(3_000);
    b.clock.pause();
    await sim.clock.advance(20_000);
    expect([a.count("down", "b"), c.count("down", "b")]).toEqual([1, 1]);
    b.clock.resume();
    await sim.clock.runUntil(() => a.count("up", "b") === 2 && c.count("up", "b") === 2, 10_000);
    await sim.clock.advance(3_000);
    const reasons = b.heard.flatMap((event) => event.kind === "down" ? [event.reason] : []);
    expect(reasons).toEqual(["session-unknown", "session-unknown"]);
    expect(a.count("down", "c")).toBe(0);
    a.links.session("b")?.send(MESSAGES, TEST_PORT, numbered(1));
    await sim.clock.advance(100);
    expect(b.frames().map(numberOf)).toEqual([1]);
    await sim.stop();
  });

  test("a node that pauses for less than the peer timeout keeps its sessions", async () => {
    const sim = new SimLinks(4);
    const [a, b] = [sim.node("a"), sim.node("b")];
    await sim.meet(a, b);
    b.clock.pause();
    await sim.clock.advance(3_500);
    b.clock.resume();
    await sim.clock.advance(10_000);
    expect([a.count("down"), b.count("down")]).toEqual([0, 0]);
    await sim.stop();
  });

  test("a node that pauses again and again still declares a silent peer down", async () => {
    const sim = new SimLinks(4);
    const [a, b, c] = [sim.node("a"), sim.node("b"), sim.node("c")];
    await sim.meet(a, b, c);
    sim.hub.block("c", "a");
    for (let pauses = 0; pauses < 3; pauses++) {
      await sim.clock.advance(2_000);
      a.clock.pause();
      await sim.clock.advance(2_000);
      a.clock.resume();
    }
    expect([a.count("down", "b"), a.count("down", "c")]).toEqual([0, 1]);
    await sim.stop();
  });

  test.each([4_000, 3_600_000])(
    "a pause of the process for %d ms does not count as latency",
    async (pauseMs) => {
      const sim = new SimLinks(4, { faults: { latencyMs: 1 } });
      const [a, b] = [sim.node("a"), sim.node("b")];
      await sim.meet(a, b);
      b.links.session("a")?.send(MESSAGES, TEST_PORT, numbered(1));
      await sim.clock.advance(0);
      b.clock.pause();
      await sim.clock.advance(pauseMs);
      b.clock.resume();
      await sim.clock.advance(2_000);
      expect(b.links.peer("a")).toMatchObject({ status: "up", latencyMs: 2 });
      await sim.stop();
    },
  );

  test("a session ends at once when the peer stops", async () => {
    const sim = new SimLinks(5);
    const [a, b] = [sim.node("a"), sim.node("b")];
    await sim.meet(a, b);
    const stopped = b.links.stop();
    await sim.clock.advance(5);
    await stopped;
    expect(a.heard.at(-1)).toEqual({ kind: "down", from: "b", reason: "left" });
    await sim.stop();
  });

  test("a node lists a lost peer as down for an hour", async () => {
    const sim = new SimLinks(11);
    const [a, b] = [sim.node("a"), sim.node("b")];
    await sim.meet(a, b);
    // Because of the partition, node a does not learn that node b stops.
    sim.hub.partition([["a"], ["b"]]);
    const stopped = b.links.stop();
    await sim.clock.advance(10_000);
    await stopped;
    await sim.clock.advance(3_490_000);
    expect(a.links.peer("b")?.status).toBe("down");
    await sim.clock.advance(200_000);
    expect(a.links.peers()).toEqual([]);
    await sim.stop();
  });

  test("measureLatency() returns the round-trip time, or rejects if the node is unreachable or unknown", async () => {
    const sim = new SimLinks(6, { features: ["lossless"], faults: { latencyMs: 7 } });
    const [a, b] = [sim.node("a"), sim.node("b")];
    await sim.meet(a, b);
    const measured = a.links.measureLatency("b");
    await sim.clock.advance(100);
    expect(await measured).toBeGreaterThanOrEqual(14);
    expect(await measured).toBeLessThan(16);
    expect((await errorOf(a.links.measureLatency("nobody"))).message).toMatch("nobody");
    sim.hub.cut("a", "b");
    const lost = a.links.measureLatency("b").catch((error) => error.code);
    await sim.clock.advance(10_000);
    expect(["node-lost", "timeout"]).toContain(await lost);
    await sim.stop();
  });
});

describe("the quality of a link", () => {
  /**
   * Runs a link with `faults` for a minute, and interrupts it `cuts` times for 200 ms each. Returns the
   * quality of the link at the end of this minute, and a function that returns the quality 5 minutes later.
   */
  async function qualityOver(
    faults: { latencyMs?: number; jitterMs?: number },
    cuts = 0,
  ): Promise<{ now: number; later: () => Promise<number> }> {
    const sim = new SimLinks(7, { features: ["lossless"], faults });
    const [a, b] = [sim.node("a"), sim.node("b")];
    await sim.meet(a, b);
    await sim.clock.advance(60_000 - cuts * 10_000);
    for (let cut = 0; cut < cuts; cut++) {
      await sim.clock.advance(9_800);
      sim.hub.cut("a", "b");
      await sim.clock.advance(200);
      sim.hub.heal();
    }
    const quality = (): number => a.links.peer("b")?.quality as number;
    const later = async (): Promise<number> => {
      await sim.clock.advance(300_000);
      return quality();
    };
    return { now: quality(), later };
  }

  test("the quality of a link reflects latency, jitter and recent interruptions", async () => {
    const near = await qualityOver({ latencyMs: 0.5 });
    const far = await qualityOver({ latencyMs: 25 });
    const jittery = await qualityOver({ latencyMs: 5, jitterMs: 60 });
    const cut = await qualityOver({ latencyMs: 25 }, 3);
    report("link quality", { near: near.now, far: far.now, jittery: jittery.now, flapping: cut.now });
    expect(near.now - far.now).toBeGreaterThanOrEqual(10);
    expect(far.now - jittery.now).toBeGreaterThanOrEqual(10);
    expect(jittery.now - cut.now).toBeGreaterThanOrEqual(10);
    expect(await cut.later()).toBeGreaterThanOrEqual(far.now - 2);
  });

  test("the quality of a link is 0 without a session", async () => {
    const sim = new SimLinks(8);
    const [a, b] = [sim.node("a"), sim.node("b")];
    await sim.meet(a, b);
    sim.hub.cut("a", "b");
    await sim.clock.advance(10_000);
    expect(a.links.peer("b")?.quality).toBe(0);
    await sim.stop();
  });
});
