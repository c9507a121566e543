import { describe, expect, test } from "bun:test";
import { fromUtf8 } from "../../../src/lib/bytes.ts";
import type { Session } from "../../../src/peers/link/contract.ts";
import type { StateChange } from "../../../src/raft/contract.ts";
import { decodeMessage } from "../../../src/raft/peers/message_codec.ts";
import { SimRaft, type SimRaftNode } from "../../support/sim_raft.ts";

/** Length of the cluster's id, which comes before the Raft message in each datagram. */
const CLUSTER_ID_BYTES = 8;

async function three(seed: number, options = {}): Promise<[SimRaft, SimRaftNode, SimRaftNode, SimRaftNode]> {
  const sim = new SimRaft(seed);
  const [a, b, c] = await sim.listed(["a", "b", "c"], options) as [SimRaftNode, SimRaftNode, SimRaftNode];
  await sim.led();
  return [sim, a, b, c];
}

const codeOf = (promise: Promise<unknown>): Promise<string> =>
  promise.then(() => "fulfilled", (error) => error.code);

/** Delays the appends from `from` to `to` by `ms` milliseconds. */
function delayAppends(from: SimRaftNode, to: SimRaftNode, ms: number): void {
  const session = from.links.session(to.nodeId) as Session, datagram = session.datagram.bind(session);
  session.datagram = (port, payload) => {
    if (decodeMessage(payload.subarray(CLUSTER_ID_BYTES)).type !== "append") return datagram(port, payload);
    from.clock.timer(ms, () => void datagram(port, payload));
    return true;
  };
}

describe("the replicated map", () => {
  test("on every node, compareAndSet() changes a key only if the key has the expected revision", async () => {
    const [sim, a, b, c] = await three(31);
    expect(await sim.settle(a.map.compareAndSet("k", 0, "1"))).toEqual({ done: true, revision: 1 });
    expect(await sim.settle(b.map.compareAndSet("k", 0, "2"))).toEqual({ done: false, revision: 1 });
    expect(await sim.settle(c.map.compareAndSet("k", 1, "3"))).toEqual({ done: true, revision: 2 });
    expect(await sim.settle(a.map.compareAndSet("k", 2, null))).toEqual({ done: true, revision: 3 });
    expect(await sim.settle(b.map.get("k"))).toBeUndefined();
    expect(await sim.settle(b.map.delete("k"))).toBeUndefined();
    await sim.stop();
  });

  test("a read after a leader change completes once the new leader's empty first entry is applied", async () => {
    const [sim, ...nodes] = await three(30);
    const leader = await sim.led();
    const [next, reader] = nodes.filter((node) => node !== leader) as [SimRaftNode, SimRaftNode];
    delayAppends(next, reader, 200);
    await sim.settle(leader.raft.transferLeadership(next.nodeId));
    await sim.clock.runUntil(() => reader.raft.leaderId === next.nodeId, 5_000);
    // The new leader's first entry is empty. It is committed, but has not reached `reader` yet.
    expect(reader.raft.view().commitIndex).toBeLessThan(next.raft.view().commitIndex ?? 0);
    expect(await sim.settle(reader.map.get("k"))).toBeUndefined();
    await sim.stop();
  });

  test("reads are answered even if the round trip to the leader takes longer than an election timeout", async () => {
    const sim = new SimRaft(29, { faults: { latencyMs: 200 } });
    const nodes = await sim.listed(["a", "b", "c"]);
    const leader = await sim.led();
    await sim.settle(leader.map.set("k", "v"));
    const reader = nodes.find((node) => node !== leader) as SimRaftNode;
    expect(fromUtf8((await sim.settle(reader.map.get("k")))?.value ?? new Uint8Array())).toBe("v");
    await sim.stop();
  });

  test("keys() returns keys in order, by prefix and in pages", async () => {
    const [sim, a, b] = await three(32);
    for (const key of ["b/2", "a", "b/1", "b/3", "c"]) await sim.settle(a.map.set(key, key));
    expect(await sim.settle(b.map.keys())).toEqual(["a", "b/1", "b/2", "b/3", "c"]);
    expect(await sim.settle(b.map.keys({ prefix: "b/", limit: 2 }))).toEqual(["b/1", "b/2"]);
    expect(await sim.settle(b.map.keys({ prefix: "b/", after: "b/2" }))).toEqual(["b/3"]);
    await sim.stop();
  });

  test("set() rejects keys and values that are invalid or too large, and changes nothing", async () => {
    const [sim, a] = await three(33);
    const refusals: [string, Uint8Array][] = [
      ["k".repeat(513), new Uint8Array(1)],
      ["k", new Uint8Array(1_048_577)],
      ["", new Uint8Array(1)],
      ["\ud800", new Uint8Array(1)],
    ];
    const codes: string[] = [];
    for (const [key, value] of refusals) codes.push(await sim.settle(codeOf(a.map.set(key, value))));
    expect(codes).toEqual(["too-large", "too-large", "malformed", "malformed"]);
    for (const value of [5, undefined, {}, new ArrayBuffer(3)] as unknown[]) {
      const wrong = value as string;
      expect(await sim.settle(codeOf(a.map.set("k", wrong)))).toBe("malformed");
      expect(await sim.settle(codeOf(a.map.compareAndSet("k", 0, wrong)))).toBe("malformed");
    }
    expect(a.map.revision).toBe(0);
    await sim.stop();
  });

  test("the replicated map's methods reject invalid options", async () => {
    const [sim, a] = await three(35);
    for (const timeoutMs of [0, -1, NaN, 2 ** 31]) {
      expect(await sim.settle(codeOf(a.map.set("k", "v", { timeoutMs })))).toBe("invalid-option");
      expect(await sim.settle(codeOf(a.map.get("k", { timeoutMs })))).toBe("invalid-option");
    }
    for (const limit of [-1, 0.5, NaN]) {
      expect(await sim.settle(codeOf(a.map.keys({ limit })))).toBe("invalid-option");
      expect(() => a.map.watch({ afterRevision: limit })).toThrow("afterRevision must be a whole number");
    }
    const lease = a.map.acquireLease("job", undefined as unknown as { ttlMs: number });
    expect(await sim.settle(codeOf(lease))).toBe("invalid-option");
    expect(a.map.revision).toBe(0);
    await sim.stop();
  });

  test("a finished call leaves no listener on the caller's AbortSignal", async () => {
    const sim = new SimRaft(50);
    const a = await sim.node("a");
    const { signal } = new AbortController();
    const listeners = new Set<unknown>();
    signal.addEventListener = (_type: string, listener: unknown) => void listeners.add(listener);
    signal.removeEventListener = (_type: string, listener: unknown) => void listeners.delete(listener);
    const call = a.map.set("k", "v", { signal });
    expect(listeners.size).toBe(1);
    await sim.settle(call);
    expect(listeners.size).toBe(0);
    await sim.stop();
  });

  test("watch() reports, in order, all changes that are newer than `afterRevision`", async () => {
    const [sim, a, b, c] = await three(34);
    await sim.settle(a.map.set("x", "1"));
    await sim.settle(a.map.set("y", "2"));
    await sim.settle(b.map.get("x"));
    const stop = new AbortController();
    const seen: string[] = [];
    const note = ({ revision, key, value }: StateChange): void =>
      void seen.push(`${revision} ${key} ${value === null ? "-" : fromUtf8(value)}`);
    const watching = (async () => {
      for await (const change of b.map.watch({ afterRevision: 0, signal: stop.signal })) note(change);
    })();
    await sim.settle(c.map.set("x", "3"));
    await sim.settle(c.map.delete("y"));
    await sim.clock.runUntil(() => seen.length === 4, 5_000);
    stop.abort();
    await sim.settle(watching);
    expect(seen).toEqual(["1 x 1", "2 y 2", "3 x 3", "4 y -"]);
    await sim.stop();
    expect(sim.clock.timers).toBe(0);
  });

  test("the map does not change if an application modifies the bytes that it got from a read, a watch or an event", async () => {
    const [sim, a, b] = await three(43);
    const listened = Promise.withResolvers<StateChange>();
    b.raft.events.on("statechange", listened.resolve);
    const watch = b.map.watch({ afterRevision: 0 });
    await sim.settle(a.map.set("k", "v"));
    const watched = await sim.settle(watch.next());
    const read = await sim.settle(b.map.get("k"));
    const given = [read?.value, watched.value?.value, (await listened.promise).value];
    expect(given.map((value) => fromUtf8(value ?? new Uint8Array()))).toEqual(["v", "v", "v"]);
    for (const value of given) {
      value?.fill(0x78);
      expect(fromUtf8((await sim.settle(b.map.get("k")))?.value ?? new Uint8Array())).toBe("v");
    }
    // Overwriting the returned arrays must not change the value that a new watch reports.
    const again = await sim.settle(b.map.watch({ afterRevision: 0 }).next());
    expect(fromUtf8(again.value?.value ?? new Uint8Array())).toBe("v");
    await sim.stop();
  });

  test("return() ends a watch at once, even while it waits for a change", async () => {
    const [sim, a] = await three(44);
    const watch = a.map.watch();
    const waiting = watch.next();
    await sim.clock.advance(10);
    const from = sim.clock.now();
    await sim.settle(watch.return?.() ?? Promise.reject(new Error("the iterator has no return()")));
    expect([await waiting, sim.clock.now()]).toEqual([{ done: true, value: undefined }, from]);
    await sim.stop();
  });

  test("watch() throws `compacted` if its node received the requested changes only as part of a snapshot", async () => {
    const [sim, a, b, c] = await three(35);
    await c.kill();
    await sim.led([a, b]);
    await sim.settle(a.map.set("x", "1"));
    await c.start();
    await sim.led();
    await sim.settle(c.map.get("x"));
    const watch = c.map.watch({ afterRevision: 0 });
    const first = await sim.settle(watch.next().then(() => "change", (error) => error.code));
    expect(["change", "compacted"]).toContain(first);
    // Node c caught up from a snapshot after its restart, so it does not have the individual changes.
    expect(first).toBe("compacted");
    await sim.stop();
  });

  test("if a node has no cluster, its reads reject instead of reporting that keys do not exist", async () => {
    const sim = new SimRaft(45);
    const a = await sim.node("a", { nodes: ["b"] });
    expect(await sim.settle(codeOf(a.map.get("k", { stale: true })))).toBe("no-leader");
    expect(await sim.settle(codeOf(a.map.keys({ stale: true })))).toBe("no-leader");
    expect(a.map.clusterId).toBeNull();
    await sim.node("b", { nodes: ["a"] });
    await sim.led();
    expect(await a.map.get("k", { stale: true })).toBeUndefined();
    expect(a.map.clusterId).toBe(a.clusterId ?? "none");
    await sim.stop();
  });

  test("without a leader, all reads and writes reject with `no-leader`, except for stale reads", async () => {
    const [sim, a, b, c] = await three(36);
    await sim.settle(a.map.set("k", "v"));
    await sim.settle(b.map.get("k"));
    sim.hub.partition([["a"], ["b"], ["c"]]);
    await sim.clock.runUntil(() => [a, b, c].every(({ raft }) => raft.leaderId === null), 20_000);
    const before = sim.clock.now();
    expect(await codeOf(b.map.set("k", "w", { waitForLeader: false }))).toBe("no-leader");
    expect(await codeOf(b.map.get("k", { waitForLeader: false }))).toBe("no-leader");
    expect(sim.clock.now()).toBe(before);
    expect(await sim.settle(codeOf(b.map.set("k", "w", { timeoutMs: 700 })))).toBe("no-leader");
    expect(await sim.settle(codeOf(b.map.get("k", { timeoutMs: 700 })))).toBe("no-leader");
    const found = await b.map.get("k", { stale: true });
    expect(fromUtf8(found?.value ?? new Uint8Array())).toBe("v");
    const abort = new AbortController();
    const aborted = codeOf(b.map.set("k", "w", { signal: abort.signal }));
    abort.abort();
    expect(await aborted).toBe("aborted");
    sim.hub.heal();
    await sim.led();
    expect(await sim.settle(c.map.get("k")).then((value) => fromUtf8(value?.value ?? new Uint8Array()))).toBe(
      "v",
    );
    await sim.stop();
    expect(await codeOf(Promise.resolve().then(() => sim.nodes[0]?.map.get("k")))).toBe("not-running");
  });

  test("neither the leader nor a follower proposes a write twice, even if committing it takes seconds under load", async () => {
    const faults = { latencyMs: 1, bytesPerSecond: 200_000 };
    const sim = new SimRaft(39, { features: ["lossless"], packetBytesMax: 8_192, faults });
    const nodes = await sim.listed(["a", "b", "c"]);
    const leader = await sim.led();
    await sim.settle(leader.map.set("k", "v"));
    for (const writer of [leader, nodes.find((node) => node !== leader) as SimRaftNode]) {
      await sim.settle(writer.map.set("k", "v"));
      const { revision } = writer.map, before = writer.raft.view().commitIndex ?? 0, from = sim.clock.now();
      const writes = Array.from({ length: 300 }, () => writer.map.set("k", new Uint8Array(1_000)));
      await sim.settle(Promise.all(writes));
      expect(sim.clock.now() - from).toBeGreaterThan(1_000);
      // One more write makes sure that any duplicate proposals are committed before the test checks the
      // commit index.
      await sim.settle(writer.map.set("k", "v"));
      expect(writer.map.revision).toBe(revision + 301);
      expect(writer.raft.view().commitIndex).toBe(before + 301);
    }
    await sim.stop();
  });

  test("a burst of writes that is too large for the link's queue reaches the leader without retries", async () => {
    const faults = { latencyMs: 1, bytesPerSecond: 100_000_000 };
    const sim = new SimRaft(47, { features: ["lossless"], faults });
    const nodes = await sim.listed(["a", "b", "c"]);
    const leader = await sim.led();
    const writer = nodes.find((node) => node !== leader) as SimRaftNode;
    await sim.settle(writer.map.set("k", "v"));
    const before = leader.raft.view().commitIndex ?? 0, from = sim.clock.now();
    await sim.settle(
      Promise.all(Array.from({ length: 10 }, () => writer.map.set("k", new Uint8Array(900_000)))),
    );
    // A lost proposal is retried after 500 ms, so finishing sooner shows that none was lost.
    expect(sim.clock.now() - from).toBeLessThan(500);
    expect(leader.raft.view().commitIndex).toBe(before + 10);
    await sim.stop();
  });

  test("a leader does not resend a large entry that is in flight when small writes follow", async () => {
    const sim = new SimRaft(48, { packetBytesMax: 8_192, faults: { latencyMs: 20 } });
    const nodes = await sim.listed(["a", "b", "c"]);
    const leader = await sim.led();
    await sim.settle(leader.map.set("k", "v"));
    const sentTo: string[] = [];
    for (const { nodeId } of nodes.filter((node) => node !== leader)) {
      const session = leader.links.session(nodeId) as Session, send = session.send.bind(session);
      session.send = (lane, port, frame, head) => {
        if (frame.byteLength > 200_000) sentTo.push(nodeId);
        return send(lane, port, frame, head);
      };
    }
    const writes = [leader.map.set("large", new Uint8Array(200_000))];
    for (let write = 0; write < 5; write++) {
      await sim.clock.advance(2);
      writes.push(leader.map.set("small", "v"));
    }
    await sim.settle(Promise.all(writes));
    await sim.clock.advance(500);
    expect(sentTo.sort()).toEqual(nodes.filter((node) => node !== leader).map(({ nodeId }) => nodeId));
    await sim.stop();
  });

  test("writes take effect exactly once, even if they were sent to a disconnected leader", async () => {
    const [sim, a, b, c] = await three(37);
    const leader = await sim.led();
    const [follower, other] = [a, b, c].filter((node) => node !== leader) as [SimRaftNode, SimRaftNode];
    const writes = [1, 2, 3, 4, 5].map((each) => follower.map.set(`k${each}`, "v"));
    sim.hub.partition([[leader.nodeId], [follower.nodeId, other.nodeId]]);
    await sim.settle(Promise.all(writes));
    expect(follower.map.revision).toBe(5);
    sim.hub.heal();
    await sim.led();
    await sim.settle(leader.map.get("k1"));
    expect(leader.map.revision).toBe(5);
    await sim.stop();
  });
});

describe("leases", () => {
  test("another node can acquire a lease only after the lease has expired or been released", async () => {
    const [sim, a, b] = await three(41);
    const first = await sim.settle(a.map.acquireLease("job", { ttlMs: 2_000 }));
    expect(await sim.settle(b.map.acquireLease("job", { ttlMs: 2_000 }))).toBeUndefined();
    await sim.clock.advance(1_500);
    expect(await sim.settle(first?.renew() ?? Promise.resolve(false))).toBe(true);
    await sim.clock.advance(1_500);
    expect(await sim.settle(b.map.acquireLease("job", { ttlMs: 2_000 }))).toBeUndefined();
    await sim.clock.advance(2_000);
    const second = await sim.settle(b.map.acquireLease("job", { ttlMs: 2_000 }));
    expect(second?.token ?? 0).toBeGreaterThan(first?.token ?? Infinity);
    expect(await sim.settle(first?.renew() ?? Promise.resolve(true))).toBe(false);
    expect(await sim.settle(first?.release() ?? Promise.resolve(true))).toBe(false);
    expect(await sim.settle(second?.release() ?? Promise.resolve(false))).toBe(true);
    expect(await sim.settle(a.map.acquireLease("job", { ttlMs: 2_000 }))).toBeDefined();
    await sim.stop();
  });

  test("a leader proposes a lease's expiry only once, even if the other nodes answer slowly", async () => {
    const sim = new SimRaft(49, { faults: { latencyMs: 200 } });
    await sim.listed(["a", "b", "c"]);
    const leader = await sim.led();
    await sim.clock.advance(2_000);
    await sim.settle(leader.map.acquireLease("job", { ttlMs: 2_000 }));
    const before = leader.raft.view().commitIndex ?? 0;
    await sim.clock.advance(4_000);
    expect(leader.raft.view().commitIndex).toBe(before + 1);
    await sim.stop();
  });

  test("a node does not inherit the lease that it held before a restart", async () => {
    const [sim, a] = await three(46, { disk: true });
    const first = await sim.settle(a.map.acquireLease("job", { ttlMs: 3_000 }));
    await a.kill();
    await a.start();
    await sim.led();
    expect(await sim.settle(a.map.acquireLease("job", { ttlMs: 3_000 }))).toBeUndefined();
    await sim.clock.advance(4_000);
    const second = await sim.settle(a.map.acquireLease("job", { ttlMs: 3_000 }));
    expect(second?.token ?? 0).toBeGreaterThan(first?.token ?? Infinity);
    await sim.stop();
  });

  test("thousands of leases can expire at the same time", async () => {
    const sim = new SimRaft(37), a = await sim.node("a");
    await sim.led();
    for (const half of ["a", "b"]) {
      const names = Array.from({ length: 2_100 }, (_, at) => `${half}${at}`);
      await sim.settle(Promise.all(names.map((name) => a.map.acquireLease(name, { ttlMs: 3_000 }))));
    }
    await sim.clock.advance(4_000);
    expect(await sim.settle(a.map.acquireLease("a0", { ttlMs: 3_000, holder: "other" }))).toBeDefined();
    await sim.stop();
  });

  test("a lease's TTL restarts after a leader change", async () => {
    const [sim, a, b, c] = await three(42, { disk: true });
    const leader = await sim.led();
    const [holder, other] = [a, b, c].filter((node) => node !== leader) as [SimRaftNode, SimRaftNode];
    const lease = await sim.settle(holder.map.acquireLease("job", { ttlMs: 3_000 }));
    await sim.clock.advance(1_000);
    await leader.kill();
    await sim.led([holder, other]);
    expect(await sim.settle(other.map.acquireLease("job", { ttlMs: 3_000 }))).toBeUndefined();
    expect(await sim.settle(lease?.renew() ?? Promise.resolve(false))).toBe(true);
    await sim.clock.advance(4_000);
    expect(await sim.settle(other.map.acquireLease("job", { ttlMs: 3_000 }))).toBeDefined();
    await sim.stop();
  });
});
