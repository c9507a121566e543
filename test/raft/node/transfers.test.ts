import { describe, expect, test } from "bun:test";
import { type Bytes, equalBytes } from "../../../src/lib/bytes.ts";
import { CONTROL, type SendResult, type Session, STREAMS } from "../../../src/peers/link/contract.ts";
import { decodeFrame, encodeFrame, type RaftFrame } from "../../../src/raft/peers/frames.ts";
import { PART_BYTES, Transfers } from "../../../src/raft/peers/transfers.ts";

const MIB = 1_048_576;

type Part = RaftFrame & { kind: "part" };

/** One end of a connection between two nodes. It records the frames that are sent. */
class FakeSession {
  readonly sent: RaftFrame[] = [];
  /** The value that `send()` returns on the `STREAMS` lane. */
  result: SendResult = "sent";

  get session(): Session {
    return this as unknown as Session;
  }

  send(lane: number, _port: number, frame: Bytes): SendResult {
    expect(frame.byteLength).toBeLessThan(PART_BYTES + 64);
    const decoded = decodeFrame(frame);
    expect(lane).toBe(decoded.kind === "part" ? STREAMS : CONTROL);
    if (lane === STREAMS && this.result !== "sent") return this.result;
    this.sent.push(decoded);
    return "sent";
  }
}

const codeOf = (call: () => unknown): string => {
  try {
    call();
    return "nothing was thrown";
  } catch (thrown) {
    return (thrown as { code: string }).code;
  }
};

describe("a frame that is sent in parts", () => {
  test("a large frame is split and reassembled, with at most 1 MiB in flight", () => {
    const sender = new Transfers(5), receiver = new Transfers(5);
    const there = new FakeSession(), back = new FakeSession();
    // This payload exceeds the maximum frame size of the links.
    const bytes = new Uint8Array(33 * MIB + 1);
    for (let at = 0; at < bytes.byteLength; at += 997) bytes[at] = at;
    sender.send(there.session, "welcome", bytes);
    let whole: Bytes | undefined;
    while (there.sent.length > 0) {
      expect(there.sent.length * PART_BYTES).toBeLessThanOrEqual(MIB);
      whole = receiver.receive(back.session, there.sent.shift() as Part);
      for (const taken of back.sent.splice(0)) {
        sender.taken(there.session, taken as RaftFrame & { kind: "taken" });
      }
    }
    expect(whole !== undefined && equalBytes(whole, bytes)).toBe(true);
  });

  test("a large frame that is waiting to be sent is not queued again by a second send()", () => {
    const sender = new Transfers(5), there = new FakeSession(), bytes = new Uint8Array(100_000);
    there.result = "full";
    sender.send(there.session, "welcome", bytes);
    sender.send(there.session, "welcome", bytes);
    expect(there.sent).toEqual([]);
    there.result = "sent";
    sender.resume();
    expect(there.sent.map((part) => (part as Part).content.byteLength)).toEqual([PART_BYTES, 34_464]);
    // After a reconnect, the transfer starts from the beginning.
    sender.down(there.session);
    sender.send(there.session, "welcome", bytes);
    expect(there.sent).toHaveLength(4);
  });

  test("the receiver of a split frame refuses empty parts, excess bytes and too many concurrent transfers", () => {
    const content = new Uint8Array(10), part = { kind: "part", total: 15, content } as const;
    const { session } = new FakeSession();
    const receiver = new Transfers(5);
    receiver.receive(session, { ...part, id: 1 });
    expect(codeOf(() => receiver.receive(session, { ...part, id: 1 }))).toBe("malformed");
    expect(codeOf(() => receiver.receive(session, { ...part, id: 2, content: new Uint8Array() }))).toBe(
      "malformed",
    );
    receiver.down(session);
    for (const id of [1, 2]) receiver.receive(session, { ...part, id });
    expect(codeOf(() => receiver.receive(session, { ...part, id: 3 }))).toBe("malformed");
    expect(codeOf(() => decodeFrame(encodeFrame({ ...part, id: 1, total: 2 ** 40 })))).toBe("malformed");
  });
});
