/** Records what the nodes send and receive in their sessions, and checks the guarantees of sessions. */
import type { Bytes } from "../../src/lib/bytes.ts";
import { type Lane, LANES, type SendResult, type Session } from "../../src/peers/link/contract.ts";
import type { LinkSession } from "../../src/peers/link/session.ts";
import { type SimNode, TEST_PORT } from "./sim_links.ts";

/** One end of a session, with the frames that it has sent and received. */
interface End {
  readonly sessionId: string;
  /** The id of the node's incarnation. A restarted node gets a new one. */
  readonly own: string;
  /** For each lane, the numbers that identify the frames sent on it. */
  readonly sent: number[][];
  readonly received: number[][];
  ended: boolean;
  /** Whether the node was killed. A killed node does not notice that its session ends. */
  killed: boolean;
}

/**
 * Records the frames of all sessions. Each frame carries a number that is unique in the history, so that
 * misdirected frames are recognized.
 */
export class LinkHistory {
  /** Descriptions of all violations found so far. */
  readonly breaches: string[] = [];
  readonly #ends = new Map<Session, End>();
  #number = 0;

  /** Starts to record a node. Must be called before the node's links start. */
  watch(node: SimNode): void {
    const { incarnation } = node.links;
    node.onUp = (session) => {
      if (this.#ends.has(session)) this.breaches.push("`up` was called twice for one session");
      if (!session.live) this.breaches.push("`up` was called for a session that is not live");
      this.#ends.set(session, {
        sessionId: (session as LinkSession).id,
        own: incarnation,
        sent: LANES.map(() => []),
        received: LANES.map(() => []),
        ended: false,
        killed: false,
      });
    };
    node.onDown = (session) => {
      const end = this.#ends.get(session);
      if (end === undefined) this.breaches.push("`down` was called for a session without an `up`");
      else if (end.ended) this.breaches.push("`down` was called twice for one session");
      else end.ended = true;
      if (session.live) this.breaches.push("`down` was called for a session that is still live");
    };
    node.onFrame = (session, lane, payload) => {
      const end = this.#ends.get(session);
      if (end === undefined || end.ended) {
        this.breaches.push("a frame arrived before `up` or after `down` of its session");
        return;
      }
      end.received[lane]?.push(readNumber(payload));
    };
  }

  /** Notes that `node` was killed. */
  killed(node: SimNode): void {
    for (const end of this.#ends.values()) end.killed ||= end.own === node.links.incarnation;
  }

  /** Sends a frame with a payload of `bytes` bytes, at least 4, and records it. */
  send(session: Session, lane: Lane, bytes: number): SendResult {
    const number = ++this.#number;
    const result = session.send(lane, TEST_PORT, framed(number, bytes));
    if (result === "sent") this.#ends.get(session)?.sent[lane]?.push(number);
    if (lane === 0 && result === "full") {
      this.breaches.push("the control lane refused a frame because it was full");
    }
    return result;
  }

  /**
   * Checks the guarantees of sessions and returns all violations. Frames must arrive only at the other end of
   * their session, at most once, and in the order of their lane without gaps. Set `settled` when no frame is
   * in flight any more. Then all frames must have arrived, except in sessions that have ended.
   */
  check(settled: boolean): string[] {
    const ends = [...this.#ends.values()];
    for (const receiver of ends) {
      const senders = ends.filter(({ sessionId, own }) =>
        sessionId === receiver.sessionId && own !== receiver.own
      );
      for (const lane of LANES) {
        const got = receiver.received[lane] as number[];
        const sent = senders[0]?.sent[lane] ?? [];
        const whole = settled && [receiver, ...senders].every(({ ended, killed }) => !ended && !killed);
        const expected = whole ? sent : sent.slice(0, got.length);
        if (got.length !== expected.length || got.some((number, index) => number !== expected[index])) {
          this.breaches.push(`lane ${lane}: sent ${sent.join()}, delivered ${got.join()}`);
        }
      }
      if (senders.length > 1) this.breaches.push("one session has more than two ends");
    }
    return this.breaches;
  }

  /** The number of open sessions, counted once on each of their two nodes. */
  get live(): number {
    return [...this.#ends.values()].filter(({ ended }) => !ended).length;
  }

  /** How many frames were delivered in all sessions. */
  get delivered(): number {
    let frames = 0;
    for (const { received } of this.#ends.values()) for (const lane of received) frames += lane.length;
    return frames;
  }
}

/** Returns a payload that starts with `number`, followed by filler bytes that `readNumber()` can check. */
function framed(number: number, bytes: number): Bytes {
  const out = new Uint8Array(Math.max(4, bytes)).fill(number & 0xff);
  new DataView(out.buffer).setUint32(0, number);
  return out;
}

/** Returns the frame number stored in a payload, negated if the filler bytes are wrong. */
function readNumber(payload: Bytes): number {
  const number = new DataView(payload.buffer, payload.byteOffset).getUint32(0);
  return payload.subarray(4).every((byte) => byte === (number & 0xff)) ? number : -number;
}
