import { describe, expect, test } from "bun:test";
import type { FlotillaError } from "../../../src/lib/errors.ts";
import { decodeFrame } from "../../../src/delivery/directory/wire.ts";
import { QUESTIONS_MAX } from "../../../src/delivery/directory/options.ts";
import { LANE_PENDING_BYTES_MAX } from "../../../src/peers/replica/options.ts";
import { isReplicaFrame } from "../../../src/peers/replica/wire.ts";
import type { FakeSession } from "../../support/fake_links.ts";
import { agree, DETAILS, type Node, type World, world } from "./nodes.ts";

/**
 * Returns connected nodes. Node a does not announce its connections until the test calls `letGo()`. Before
 * that, a peer can find these connections only by querying node a.
 */
async function withLateAnnouncements(): Promise<{ it: World; a: Node; b: Node; letGo: () => void }> {
  const it = world([0, 0, 0]);
  const [a, b] = it.nodes as [Node, Node];
  it.network.joinAll();
  await it.clock.advance(5);
  const sessions = ["b", "c"].map((nodeId) => a.links.session(nodeId) as FakeSession);
  // From now on, each frame is large enough to fill the lane, and stays unacknowledged.
  for (const session of sessions) {
    session.pendingBytes = session.totalBytes = (lane) => session.sentFrames[lane] * LANE_PENDING_BYTES_MAX;
  }
  a.register("filler");
  await it.clock.advance(5);
  return { it, a, b, letGo: () => sessions.forEach((session) => session.pendingBytes = () => 0) };
}

/** Counts the `ask` frames (queries for a connection's owner) that `from` sends to `to`. */
function countQuestions(from: Node, to: Node): { asked: number } {
  const count = { asked: 0 };
  (from.links.session(to.nodeId) as FakeSession).tamper = (frame) => {
    if (!isReplicaFrame(frame) && decodeFrame(frame).kind === "ask") count.asked++;
    return frame;
  };
  return count;
}

/** Returns an object that shows whether and how `promise` has settled. */
function outcome<Value>(promise: Promise<Value>): { value?: Value; code?: string; done: boolean } {
  const result: { value?: Value; code?: string; done: boolean } = { done: false };
  promise.then(
    (value) => Object.assign(result, { value, done: true }),
    (error: FlotillaError) => Object.assign(result, { code: error.code, done: true }),
  );
  return result;
}

describe("unknown connections", () => {
  test("resolve() asks the peers about an unknown connection and stores the answer for lookup()", async () => {
    const { it, a, b, letGo } = await withLateAnnouncements();
    const { handle } = a.register("x");
    await it.clock.advance(5);
    expect(b.directory.lookup("x")).toBeUndefined();
    const found = outcome(b.directory.resolve("x"));
    await it.clock.advance(5);
    expect(found.value?.nodeId).toBe("a");
    expect(found.value?.handle).toBe(handle);
    expect(b.directory.lookup("x")?.handle).toBe(handle);
    letGo();
    await it.clock.runUntil(() => agree(it));
    await it.clock.advance(10_000);
    for (const { directory } of it.nodes) expect(directory.stats().repairs).toBe(0);
  });

  test("resolve() finds a connection even if another peer answers first that it does not have the connection", async () => {
    const { it, a, b } = await withLateAnnouncements();
    a.register("x");
    (a.links.session("b") as FakeSession).hold();
    const found = outcome(b.directory.resolve("x"));
    await it.clock.advance(100);
    expect(found.done).toBe(false);
    (a.links.session("b") as FakeSession).release();
    await it.clock.advance(0);
    expect(found.value?.nodeId).toBe("a");
  });

  test("if a peer connects while resolve() waits for answers, resolve() also waits for the answer of this peer", async () => {
    const it = world([0, 0, 0]);
    const [a, b, c] = it.nodes as [Node, Node, Node];
    c.register("x");
    it.network.join("a", "b");
    (b.links.session("a") as FakeSession).hold();
    const found = outcome(a.directory.resolve("x"));
    await it.clock.advance(5);
    it.network.join("a", "c");
    (c.links.session("a") as FakeSession).hold();
    (b.links.session("a") as FakeSession).release();
    await it.clock.advance(5);
    expect(found.done).toBe(false);
    (c.links.session("a") as FakeSession).release();
    await it.clock.advance(5);
    expect(found.value?.nodeId).toBe("c");
  });

  test("a connection that resolve() has found on a peer is forgotten when that peer unregisters it", async () => {
    const { it, a, b, letGo } = await withLateAnnouncements();
    a.register("x");
    const found = outcome(b.directory.resolve("x"));
    await it.clock.advance(5);
    expect(found.value?.nodeId).toBe("a");
    a.directory.unregister("x");
    letGo();
    await it.clock.runUntil(() => b.directory.lookup("x") === undefined && agree(it));
    await it.clock.advance(10_000);
    for (const { directory } of it.nodes) expect(directory.stats().repairs).toBe(0);
  });

  test("resolve() caches a negative result for one second", async () => {
    const it = world([0, 0, 0]);
    const [a, b] = it.nodes as [Node, Node];
    it.network.joinAll();
    await it.clock.advance(5);
    const count = countQuestions(a, b);
    const first = outcome(a.directory.resolve("x"));
    await it.clock.advance(3);
    expect(first).toEqual({ done: true, value: undefined });
    const second = outcome(a.directory.resolve("x"));
    await it.clock.advance(0);
    expect(second.done).toBe(true);
    expect(count.asked).toBe(1);
    await it.clock.advance(1_000);
    outcome(a.directory.resolve("x"));
    await it.clock.advance(3);
    expect(count.asked).toBe(2);
  });

  test("concurrent calls of resolve() for one id share one query to the peers", async () => {
    const it = world([0, 0]);
    const [a, b] = it.nodes as [Node, Node];
    it.network.joinAll();
    await it.clock.advance(5);
    const count = countQuestions(a, b);
    const all = Array.from({ length: 100 }, () => outcome(a.directory.resolve("x")));
    await it.clock.advance(5);
    expect(all.every(({ done }) => done)).toBe(true);
    expect(count.asked).toBe(1);
  });

  test("a pending resolve() returns as soon as the id is registered, even if an earlier lookup failed", async () => {
    const it = world([0, 0]);
    const [a, b] = it.nodes as [Node, Node];
    it.network.joinAll();
    await it.clock.advance(5);
    outcome(a.directory.resolve("x"));
    await it.clock.advance(5);
    b.register("x");
    await it.clock.advance(5);
    b.directory.unregister("x");
    await it.clock.advance(5);
    const count = countQuestions(a, b);
    const again = outcome(a.directory.resolve("x"));
    a.register("x");
    await it.clock.advance(0);
    expect(again.value?.local).toBe(true);
    await it.clock.advance(5);
    expect(count.asked).toBe(1);
  });

  test("resolve() stops waiting for a peer when the peer goes down, or after a second without an answer", async () => {
    const it = world([0, 0, 0]);
    const [a, b, c] = it.nodes as [Node, Node, Node];
    it.network.joinAll();
    await it.clock.advance(5);
    for (const peer of [b, c]) (a.links.session(peer.nodeId) as FakeSession).hold();
    const cut = outcome(a.directory.resolve("x"));
    await it.clock.advance(100);
    it.network.cut("a", "b");
    expect(cut.done).toBe(false);
    it.network.cut("a", "c");
    await it.clock.advance(0);
    expect(cut.done).toBe(true);
    it.network.join("a", "b");
    (a.links.session("b") as FakeSession).hold();
    const silent = outcome(a.directory.resolve("y"));
    await it.clock.advance(999);
    expect(silent.done).toBe(false);
    // Deadlines may fire up to 4 ms late.
    await it.clock.advance(5);
    expect(silent).toEqual({ done: true, value: undefined });
  });

  test("aborting a signal ends only the call to which the signal was passed", async () => {
    const it = world([0, 0]);
    const [a] = it.nodes as [Node];
    it.network.joinAll();
    (a.links.session("b") as FakeSession).hold();
    const abort = new AbortController();
    const [first, second] = [
      outcome(a.directory.resolve("x", abort.signal)),
      outcome(a.directory.resolve("x")),
    ];
    abort.abort();
    await it.clock.advance(10);
    expect([first.done, second.done]).toEqual([true, false]);
    (a.links.session("b") as FakeSession).release();
    await it.clock.advance(10);
    expect(second.done).toBe(true);
  });

  test("resolve() asks no peer if the option `unknownConnection` is `fail`, or if there are no peers", async () => {
    const it = world([0, 0], { unknownConnection: "fail" });
    const [a, b] = it.nodes as [Node, Node];
    it.network.joinAll();
    await it.clock.advance(5);
    const count = countQuestions(a, b);
    expect(await a.directory.resolve("x")).toBeUndefined();
    await it.clock.advance(5);
    expect(count.asked).toBe(0);
    const [alone] = world([0]).nodes as [Node];
    expect(await alone.directory.resolve("x")).toBeUndefined();
  });

  test("resolve() returns undefined at once, without asking peers, when too many queries are pending", async () => {
    const it = world([0, 0]);
    const [a] = it.nodes as [Node];
    it.network.joinAll();
    (a.links.session("b") as FakeSession).hold();
    const waits = Array.from(
      { length: QUESTIONS_MAX + 1 },
      (_, index) => outcome(a.directory.resolve(`x-${index}`)),
    );
    await it.clock.advance(0);
    expect(waits.filter(({ done }) => done).length).toBe(1);
    expect(a.directory.stats().questionsRefused).toBe(1);
    await it.clock.advance(1_004);
    expect(waits.every(({ done }) => done)).toBe(true);
  });
});

describe("describe", () => {
  test("describe() returns the details of connections of this node and of other nodes", async () => {
    const it = world([0, 0]);
    const [a, b] = it.nodes as [Node, Node];
    it.network.joinAll();
    const details = { ...DETAILS, endpoint: "/chat", tags: { room: "ü" } };
    a.register("x", details);
    const near = outcome(a.directory.describe("x"));
    await it.clock.advance(5);
    const far = outcome(b.directory.describe("x"));
    await it.clock.advance(5);
    expect(near.value).toEqual({ nodeId: "a", details });
    expect(far.value).toEqual({ nodeId: "a", details });
  });

  test("describe() returns undefined for unknown connections, and for connections that their owner has removed", async () => {
    const it = world([0, 0]);
    const [a, b] = it.nodes as [Node, Node];
    it.network.joinAll();
    a.register("x");
    await it.clock.advance(5);
    const nobody = outcome(b.directory.describe("y"));
    const gone = outcome(b.directory.describe("x"));
    a.directory.unregister("x");
    await it.clock.advance(10);
    expect(nobody).toEqual({ done: true, value: undefined });
    expect(gone).toEqual({ done: true, value: undefined });
  });

  test("describe() rejects with `timeout`, `aborted` or `node-lost` if it ends without the owner's answer", async () => {
    const it = world([0, 0]);
    const [a, b] = it.nodes as [Node, Node];
    it.network.joinAll();
    a.register("x");
    await it.clock.advance(5);
    (b.links.session("a") as FakeSession).hold();
    const abort = new AbortController();
    const late = outcome(b.directory.describe("x", { timeoutMs: 200 }));
    const aborted = outcome(b.directory.describe("x", { signal: abort.signal }));
    const cut = outcome(b.directory.describe("x"));
    await it.clock.advance(0);
    abort.abort();
    // Deadlines may fire up to 4 ms late.
    await it.clock.advance(204);
    it.network.cut("a", "b");
    await it.clock.advance(0);
    expect([late.code, aborted.code, cut.code]).toEqual(["timeout", "aborted", "node-lost"]);
    expect(it.clock.timers).toBeLessThan(4);
  });
});
