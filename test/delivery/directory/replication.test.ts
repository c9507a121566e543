import { describe, expect, test } from "bun:test";
import { DIRECTORY_PORT } from "../../../src/peers/link/ports.ts";
import { LANE_PENDING_BYTES_MAX, LOG_BYTES_MAX } from "../../../src/peers/replica/options.ts";
import { decodeFrame, encodeFrame } from "../../../src/peers/replica/wire.ts";
import { CONTROL } from "../../../src/peers/link/contract.ts";
import { randomBelow, seededRandom } from "../../../src/lib/random.ts";
import type { FakeSession } from "../../support/fake_links.ts";
import { agree, type Node, type World, world } from "./nodes.ts";
import { longTest } from "../../support/long_test.ts";

/** Returns the session that node `from` uses to send to node `to`. */
function way(from: Node, to: Node): FakeSession {
  return from.links.session(to.nodeId) as FakeSession;
}

function fill(node: Node, count: number, prefix = "x"): void {
  for (let index = 0; index < count; index++) node.register(`${prefix}-${index}`);
}

/** For `ms` milliseconds, registers or unregisters five random connections per millisecond on `node`. */
async function churn(it: World, node: Node, ms: number, seed: number): Promise<void> {
  const random = seededRandom(seed);
  for (let passed = 0; passed < ms; passed++) {
    for (let count = 0; count < 5; count++) {
      const id = `x-${randomBelow(random, 30_000)}`;
      if (random.float() < 0.5) node.register(id);
      else node.directory.unregister(id);
    }
    await it.clock.advance(1);
  }
}

describe("announcements", () => {
  test("connections that register in the same turn of the event loop are announced in one frame", async () => {
    const it = world([0, 0]);
    const [a, b] = it.nodes as [Node, Node];
    it.network.joinAll();
    await it.clock.advance(5);
    const before = way(a, b).sentFrames[CONTROL];
    fill(a, 300);
    await it.clock.advance(5);
    expect(way(a, b).sentFrames[CONTROL]).toBe(before + 1);
    expect(b.directory.countOf("a")).toBe(300);
  });

  test("many registrations in one turn of the event loop are sent in frames of about 32 KiB, with few frames in flight", async () => {
    const it = world([0, 0]);
    const [a, b] = it.nodes as [Node, Node];
    it.network.joinAll();
    await it.clock.advance(5);
    fill(a, 20_000);
    await it.clock.runUntil(() => agree(it), 30_000);
    expect(way(a, b).sentBytes / way(a, b).sentFrames[CONTROL]).toBeGreaterThan(8_000);
    expect(way(a, b).mostPendingBytes).toBeLessThan(LANE_PENDING_BYTES_MAX + 40_000);
    expect(b.directory.stats().repairs).toBe(0);
  });
});

describe("snapshots", () => {
  test("a peer's copy of the routes is correct even if they change while the snapshot is being sent", async () => {
    const it = world([0, 0]);
    const [a, b] = it.nodes as [Node, Node];
    it.network.delayMs = () => 15;
    fill(a, 30_000);
    it.network.joinAll();
    await churn(it, a, 120, 1);
    await it.clock.runUntil(() => agree(it));
    const ids = Array.from({ length: 30_000 }, (_, index) => `x-${index}`);
    const handleOn = ({ directory }: Node) => (id: string) => directory.lookup(id)?.handle;
    expect(ids.map(handleOn(b))).toEqual(ids.map(handleOn(a)));
    expect(b.directory.stats().repairs).toBe(0);
    expect(a.directory.stats().snapshotsSent).toBe(1);
  });

  test("a node keeps a peer's routes while the peer resends its snapshot", async () => {
    const it = world([0, 0]);
    const [a, b] = it.nodes as [Node, Node];
    fill(a, 20_000);
    it.network.delayMs = () => 10;
    it.network.joinAll();
    await it.clock.runUntil(() => agree(it));
    way(b, a).send(CONTROL, DIRECTORY_PORT, encodeFrame({ kind: "snapshot-request" }));
    await it.clock.runUntil(() => a.directory.stats().snapshotsSent === 2);
    for (let round = 0; b.directory.stats().snapshotsReceived < 2; round++) {
      for (let index = round % 97; index < 20_000; index += 97) {
        expect(b.directory.lookup(`x-${index}`)?.nodeId).toBe("a");
      }
      expect(b.directory.countOf("a")).toBe(20_000);
      await it.clock.advance(3);
    }
    expect(agree(it)).toBe(true);
  });

  test("at the end of a resent snapshot, a node removes all routes that the snapshot did not contain", async () => {
    const it = world([0, 0]);
    const [a, b] = it.nodes as [Node, Node];
    it.network.joinAll();
    fill(a, 100);
    await it.clock.advance(5);
    way(a, b).tamper = () => undefined;
    for (let index = 0; index < 50; index++) a.directory.unregister(`x-${index}`);
    await it.clock.advance(5);
    way(a, b).tamper = (frame) => frame;
    expect(b.directory.lookup("x-0")?.nodeId).toBe("a");
    await it.clock.runUntil(() => agree(it));
    expect(b.directory.lookup("x-0")).toBeUndefined();
    expect(b.directory.lookup("x-50")?.nodeId).toBe("a");
  });

  test("a node keeps a peer's routes when the peer starts a new snapshot before finishing the previous one", async () => {
    const it = world([0, 0]);
    const [a, b] = it.nodes as [Node, Node];
    it.network.joinAll();
    fill(a, 100);
    await it.clock.advance(5);
    const begin = encodeFrame({ kind: "snapshot-begin", number: a.directory.ownState().number });
    for (let count = 0; count < 5; count++) way(a, b).send(CONTROL, DIRECTORY_PORT, begin);
    await it.clock.advance(5);
    expect(b.directory.countOf("a")).toBe(100);
    for (let count = 0; count < 1_000; count++) way(a, b).send(CONTROL, DIRECTORY_PORT, begin);
    await it.clock.advance(5);
    expect(b.directory.verify()).toBe(0);
  });
});

describe("falling behind", () => {
  test("a peer that received nothing for a short time catches up from the owner's change log, without a snapshot", async () => {
    const it = world([0, 0, 0]);
    const [a, b, c] = it.nodes as [Node, Node, Node];
    it.network.joinAll();
    fill(a, 1_000);
    await it.clock.advance(10);
    way(a, b).hold();
    for (let round = 0; round < 10; round++) {
      fill(a, 1_000, `round-${round}`);
      await it.clock.advance(10);
    }
    expect(way(a, b).pendingBytes(CONTROL)).toBeGreaterThan(100_000);
    expect(c.directory.countOf("a")).toBe(11_000);
    expect(b.directory.countOf("a")).toBe(1_000);
    way(a, b).release();
    await it.clock.runUntil(() => agree(it));
    expect(a.directory.stats().snapshotsSent).toBe(2);
  });

  longTest(
    "a peer that received nothing for a long time gets one snapshot, and the sender's queue stays bounded",
    async () => {
      const it = world([0, 0, 0]);
      const [a, b, c] = it.nodes as [Node, Node, Node];
      it.network.joinAll();
      await it.clock.advance(10);
      way(a, b).hold();
      const name = "a-long-name-fills-the-log-with-few-changes".repeat(5);
      for (let round = 0; round * 1_000 * name.length < 1.25 * LOG_BYTES_MAX; round++) {
        for (let index = 0; index < 1_000; index++) {
          if (index % 5 === 0) a.directory.unregister(`${name}-${(round + index) % 1_500}`);
          else a.register(`${name}-${(round * 700 + index) % 1_500}`);
        }
        await it.clock.advance(25);
      }
      expect(way(a, b).mostPendingBytes).toBeLessThan(LANE_PENDING_BYTES_MAX + 40_000);
      expect(c.directory.digestOf("a")).toEqual(a.directory.ownState().digest);
      way(a, b).release();
      await it.clock.runUntil(() => agree(it));
      expect(a.directory.stats().snapshotsSent).toBe(3);
      expect(b.directory.stats().repairs).toBe(0);
    },
  );
});

describe("repairing wrong routes", () => {
  test("a node detects a lost change when the next change arrives, and catches up with one snapshot", async () => {
    const it = world([0, 0]);
    const [a, b] = it.nodes as [Node, Node];
    it.network.joinAll();
    fill(a, 100);
    await it.clock.advance(5);
    way(a, b).tamper = () => undefined;
    a.register("lost");
    await it.clock.advance(5);
    way(a, b).tamper = (frame) => frame;
    for (let count = 0; count < 10; count++) {
      a.register(`later-${count}`);
      await it.clock.advance(0.5);
    }
    await it.clock.runUntil(() => agree(it));
    expect(b.directory.lookup("lost")?.nodeId).toBe("a");
    expect(b.directory.stats().repairs).toBe(1);
    expect(a.directory.stats().snapshotsSent).toBe(2);
  });

  test("a wrong route is found by the next heartbeat and repaired by one snapshot", async () => {
    const it = world([0, 0, 0]);
    const [a, b, c] = it.nodes as [Node, Node, Node];
    it.network.joinAll();
    fill(a, 100);
    await it.clock.advance(5);
    way(a, b).tamper = (frame) => {
      const decoded = decodeFrame(frame);
      if (decoded.kind !== "changes") return frame;
      return encodeFrame({
        ...decoded,
        changes: decoded.changes.map((change) =>
          change.kind === "put"
            ? { kind: "put", claim: { ...change.claim, handle: change.claim.handle + 7 } }
            : change
        ),
      });
    };
    a.register("wrong");
    await it.clock.advance(5);
    way(a, b).tamper = (frame) => frame;
    expect(b.directory.lookup("wrong")?.handle).not.toBe(a.directory.lookup("wrong")?.handle as number);
    await it.clock.runUntil(() => agree(it), 2_100);
    expect(b.directory.lookup("wrong")?.handle).toBe(a.directory.lookup("wrong")?.handle as number);
    await it.clock.advance(60_000);
    expect(b.directory.stats().repairs).toBe(1);
    expect(c.directory.stats().repairs).toBe(0);
    expect(a.directory.stats().snapshotsSent).toBe(3);
  });

  test("a node backs off its snapshot requests if its copy of a peer's routes never matches the peer's digest", async () => {
    const it = world([0, 0]);
    const [a, b] = it.nodes as [Node, Node];
    it.network.joinAll();
    fill(a, 10);
    await it.clock.advance(5);
    way(a, b).tamper = (frame) => {
      const decoded = decodeFrame(frame);
      if (decoded.kind !== "heartbeat" && decoded.kind !== "snapshot-end") return frame;
      const { number, digest } = decoded.state;
      return encodeFrame({
        kind: decoded.kind,
        state: { number, digest: { ...digest, low: digest.low ^ 1 } },
      });
    };
    await it.clock.advance(2_000 * 200);
    expect(b.directory.stats().repairs).toBeGreaterThan(3);
    expect(b.directory.stats().repairs).toBeLessThan(9);
    expect(b.directory.countOf("a")).toBe(10);
  });

  test("frequent changes do not make a node request a snapshot", async () => {
    const it = world([0, 0, 0]);
    const [a, b, c] = it.nodes as [Node, Node, Node];
    const random = seededRandom(9);
    it.network.delayMs = () => 5 + randomBelow(random, 50);
    it.network.joinAll();
    await churn(it, a, 4_500, 2);
    await it.clock.runUntil(() => agree(it));
    for (const { directory } of [a, b, c]) expect(directory.stats().repairs).toBe(0);
  });
});
