import { expect, test } from "bun:test";
import type { Bytes } from "../../../src/lib/bytes.ts";
import type { Clock } from "../../../src/lib/clock.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import type { Session } from "../../../src/peers/link/contract.ts";
import { Claims } from "../../../src/peers/replica/claims.ts";
import { Replication } from "../../../src/peers/replica/replication.ts";
import { decodeFrame, encodeFrame } from "../../../src/peers/replica/wire.ts";
import { SimClock } from "../../support/sim_clock.ts";

function sessionWith(nodeId: string): Session {
  return { nodeId, pendingBytes: () => 0, totalBytes: () => 0, send: () => "sent" } as unknown as Session;
}

function claimsOf(nodeId: string, clock: Clock): Claims {
  return new Claims({ nodeId, clock, logger: silentLogger, seed: 1, clockSkewMaxMs: 1_000 });
}

/** A session with node b. Each frame stays unacknowledged until the test calls `acknowledgeAll()`. */
function manualSession(onSend: (port: number, frame: Bytes) => void): Session & { acknowledgeAll(): void } {
  let [pendingBytes, totalBytes] = [0, 0];
  return {
    ...sessionWith("b"),
    pendingBytes: () => pendingBytes,
    totalBytes: () => totalBytes,
    send(_lane, port, frame) {
      pendingBytes += frame.byteLength;
      totalBytes += frame.byteLength;
      onSend(port, frame);
      return "sent";
    },
    acknowledgeAll: () => void (pendingBytes = 0),
  };
}

test("confirmed() resolves only when every peer has either confirmed or gone down", async () => {
  const clock = new SimClock().view();
  const claims = claimsOf("a", clock);
  const replication = new Replication(1, claims, clock, silentLogger);
  const [healthy, silent] = [sessionWith("b"), sessionWith("c")];
  replication.up(healthy);
  replication.up(silent);
  let confirmed = 0;
  for (let count = 0; count < 100; count++) {
    claims.put(`room:${count}`, 1);
    void replication.confirmed().then(() => confirmed++);
    replication.flush();
    replication.frame(healthy, encodeFrame({ kind: "confirmed", number: claims.log.number }));
  }
  await Promise.resolve();
  expect(confirmed).toBe(0);
  replication.down(silent);
  await Promise.resolve();
  expect(confirmed).toBe(100);
});

test("a fast link carries a snapshot at 40 MB a second, so that a new node can learn a large table while it joins", async () => {
  const clock = new SimClock();
  const claims = claimsOf("a", clock);
  const replication = new Replication(1, claims, clock, silentLogger);
  for (let count = 0; count < 2_000; count++) claims.put(`room:${count}`, 1, "x".repeat(1_000));
  let [sentBytes, acknowledgedBytes] = [0, 0];
  const send = (_lane: number, _port: number, frame: Uint8Array): string => {
    sentBytes += frame.byteLength;
    clock.timer(1, () => void (acknowledgedBytes += frame.byteLength));
    return "sent";
  };
  const pendingBytes = (): number => sentBytes - acknowledgedBytes;
  replication.up({ nodeId: "b", pendingBytes, totalBytes: () => sentBytes, send } as unknown as Session);
  await clock.advance(50);
  expect(acknowledgedBytes).toBeGreaterThan(2_000_000);
});

test("a peer is told once that changes are waiting, and gets a heartbeat as soon as they have been sent", async () => {
  const clock = new SimClock();
  const [claims, fromA] = [claimsOf("a", clock), sessionWith("a")];
  const peer = new Replication(1, claimsOf("b", clock), clock, silentLogger);
  peer.up(fromA);
  const kinds: string[] = [];
  const session = manualSession((_port, frame) => {
    kinds.push(decodeFrame(frame).kind);
    peer.frame(fromA, frame);
  });
  new Replication(1, claims, clock, silentLogger).up(session);
  for (let count = 0; count < 500; count++) claims.put(`room:${count}`, 1, "x".repeat(1_000));
  await clock.advance(100);
  expect(peer.receiverOf(fromA)?.isBehind).toBe(true);
  session.acknowledgeAll();
  await clock.advance(10);
  expect(peer.receiverOf(fromA)?.isBehind).toBe(false);
  expect(kinds.filter((kind) => kind === "behind" || kind === "heartbeat")).toEqual(["behind", "heartbeat"]);
});

test("three tables with a backlog take turns on a congested lane", async () => {
  const clock = new SimClock();
  const ports: number[] = [];
  const session = manualSession((port) => ports.push(port));
  for (const port of [1, 2, 3]) {
    const claims = claimsOf("a", clock);
    session.acknowledgeAll();
    new Replication(port, claims, clock, silentLogger).up(session);
    for (let count = 0; count < 4_000; count++) claims.put(`room:${count}`, 1, "x".repeat(1_000));
  }
  await clock.advance(40);
  for (let round = 0; round < 2; round++) {
    ports.length = 0;
    for (let acknowledgements = 0; acknowledgements < 3; acknowledgements++) {
      session.acknowledgeAll();
      await clock.advance(40);
    }
    expect([...new Set(ports)].sort()).toEqual([1, 2, 3]);
  }
});

test.each([24, 48])("a snapshot ends while another table changes by %i KB a millisecond", async (count) => {
  const clock = new SimClock();
  let [pendingBytes, totalBytes, sentAt, hasEnded] = [0, 0, 0, false];
  // The link carries 24.5 KB a millisecond, and acknowledges them 13 ms later.
  const session: Session = {
    ...sessionWith("b"),
    pendingBytes: () => pendingBytes,
    totalBytes: () => totalBytes,
    send(_lane, port, frame) {
      pendingBytes += frame.byteLength;
      totalBytes += frame.byteLength;
      sentAt = Math.max(sentAt, clock.now()) + frame.byteLength / 24_500;
      clock.timer(Math.ceil(sentAt - clock.now()) + 13, () => void (pendingBytes -= frame.byteLength));
      hasEnded ||= port === 2 && decodeFrame(frame).kind === "snapshot-end";
      return "sent";
    },
  };
  const context = { nodeId: "a", clock, logger: silentLogger, seed: 1, clockSkewMaxMs: 1_000 };
  const [busy, quiet] = [new Claims(context), new Claims(context)];
  const value = "x".repeat(1_000);
  for (let index = 0; index < 300; index++) quiet.put(`room:${index}`, 1, value);
  new Replication(1, busy, clock, silentLogger).up(session);
  for (let ms = 1; ms <= 200; ms++) {
    for (let index = 0; index < count; index++) busy.put(`${index}`, ms, value);
    if (ms === 50) new Replication(2, quiet, clock, silentLogger).up(session);
    await clock.advance(1);
  }
  expect(hasEnded).toBe(true);
});
