import { expect, test } from "bun:test";
import { Audiences } from "../../src/channel/audiences.ts";
import { CHANNELS_DEFAULTS } from "../../src/channel/contract.ts";
import { RecentCloses } from "../../src/channel/recent_closes.ts";
import { UserCloser } from "../../src/channel/user_closer.ts";
import type { Bytes } from "../../src/lib/bytes.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import { seededRandom } from "../../src/lib/random.ts";
import { CONTROL, type LinkService, type Session } from "../../src/link/contract.ts";
import { SUBSCRIPTIONS_PORT } from "../../src/link/ports.ts";
import { emptyDigest } from "../../src/replica/digest.ts";
import { UNFINISHED_SNAPSHOTS_MAX } from "../../src/replica/options.ts";
import { encodeFrame, type ReplicaFrame } from "../../src/replica/wire.ts";
import { codeOf } from "../support/code_of.ts";
import { SimClock } from "../support/sim_clock.ts";
import { longTest } from "../support/long_test.ts";

/** Returns the parts of node a. Its only peer, node b, has claimed `audience`, and answers nothing. */
function world(audience: string) {
  const services = new Map<number, LinkService>();
  const sent: Bytes[] = [];
  const send = (_lane: number, _port: number, frame: Bytes): string => (sent.push(frame), "sent");
  const session = {
    nodeId: "b",
    live: true,
    pendingBytes: () => 0,
    totalBytes: () => 0,
    send,
  } as unknown as Session;
  const context = {
    links: {
      nodeId: "a",
      register: (port: number, service: LinkService) => void services.set(port, service),
      sessions: () => [session],
    },
    directory: { localConnection: () => undefined },
    clock: new SimClock(),
    random: seededRandom(1),
    logger: silentLogger,
    options: {
      ...CHANNELS_DEFAULTS,
      clockSkewMaxMs: 1_000,
      deliveryTimeoutMs: 5_000,
      waitingBytesMax: 1_000,
    },
    joined: () => Promise.resolve(undefined),
  };
  const audiences = new Audiences(context, () => {});
  const closer = new UserCloser(context, audiences, new RecentCloses());
  const receive = (frame: ReplicaFrame): void =>
    services.get(SUBSCRIPTIONS_PORT)?.frame?.(session, CONTROL, encodeFrame(frame));
  for (const service of services.values()) service.up?.(session);
  receive({ kind: "snapshot-begin", number: 1 });
  receive({ kind: "claims", claims: [{ id: audience, handle: 1, stamp: 1, value: "" }] });
  receive({ kind: "snapshot-end", state: { number: 1, digest: emptyDigest() } });
  const close = (userId: string): Promise<number> => closer.close({ userId, code: 1_000, reason: "" });
  return { clock: context.clock, audiences, close, receive, sent };
}

/** Calls `close` 10,000 times, which is the limit of requests to one node. No two calls share a batch. */
async function fillRequests(close: (index: number) => Promise<number>): Promise<void> {
  for (let index = 0; index < 10_000; index++) {
    void close(index);
    // A batch stays open for one microtask.
    await Promise.resolve();
    await Promise.resolve();
  }
}

test("a peer keeps getting publications while its snapshot keeps restarting", () => {
  const { audiences, receive } = world("cnews");
  expect([audiences.nodesOf("cnews"), audiences.nodesOf("csports")]).toEqual([["b"], []]);
  // A peer does this if its channels change faster than the link can carry the changes.
  for (let count = 0; count < UNFINISHED_SNAPSHOTS_MAX; count++) {
    receive({ kind: "snapshot-begin", number: 1 });
  }
  expect(audiences.nodesOf("cnews")).toEqual(["b"]);
});

longTest(
  "closing 10,000 offline users does not prevent closing a user of a peer that is sending a snapshot",
  async () => {
    const { clock, close, receive, sent } = world("ueve");
    receive({ kind: "snapshot-begin", number: 1 });
    await fillRequests((index) => close(`${index}`));
    void close("eve");
    await clock.advance(1);
    const decoder = new TextDecoder();
    expect(sent.filter((frame) => decoder.decode(frame).includes('"eve"')).length).toBe(1);
  },
);

test("user().close() waits longer than 500 ms for a peer that is sending a snapshot, but not for other peers", async () => {
  const { clock, close, receive } = world("ueve");
  const resolved: string[] = [];
  void close("ann").then(() => resolved.push("ann"));
  await clock.advance(1);
  receive({ kind: "snapshot-begin", number: 1 });
  void close("bob").then(() => resolved.push("bob"));
  await clock.advance(1_000);
  expect(resolved).toEqual(["ann"]);
});

test("a burst of 10,000 closes of offline users takes 100 requests to a peer", async () => {
  const { clock, close, sent } = world("ueve");
  await clock.advance(1);
  sent.length = 0;
  for (let id = 0; id < 10_000; id++) void close(`${id}`);
  await clock.advance(1);
  const decoder = new TextDecoder();
  const closes = sent.map((frame) => decoder.decode(frame).split('"userId"').length - 1);
  expect(closes).toEqual(Array(100).fill(100));
});

longTest(
  "user().close() rejects with `backpressure` if it cannot send its request to the user's node",
  async () => {
    const { close } = world("ueve");
    for (let count = 0; count < 10_000; count++) void close("eve");
    expect(await codeOf(close("eve"))).toBe("backpressure");
  },
);

longTest(
  "user().close() rejects with `backpressure` if it cannot tell a node that may be in a handshake with the user",
  async () => {
    const { close } = world("ueve");
    await fillRequests((index) => close(`${index}`));
    expect(await codeOf(close("ann"))).toBe("backpressure");
  },
);

test("a node remembers a user's second close after it has forgotten the first", () => {
  const closes = new RecentCloses();
  closes.add("eve", { code: 4_000, reason: "" });
  closes.add("eve", { code: 4_001, reason: "" });
  for (let id = 0; id < 9_999; id++) closes.add(`${id}`, { code: 1_000, reason: "" });
  expect([closes.since(0, "eve")?.code, closes.since(0, "ann")]).toEqual([4_001, undefined]);
  closes.add("9999", { code: 1_000, reason: "" });
  expect([closes.since(1, "eve")?.code, closes.since(2, "eve")]).toEqual([1_011, undefined]);
});
