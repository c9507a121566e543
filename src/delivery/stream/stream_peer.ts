import { type Bytes, compactBytes } from "../../lib/bytes.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { CONTROL, type Session, STREAMS } from "../../peers/link/contract.ts";
import { STREAM_PORT } from "../../peers/link/ports.ts";
import {
  type Abortion,
  type Credit,
  dataHead,
  decodeFromCaller,
  decodeFromOwner,
  encodeAbort,
  encodeCredits,
  encodeEnd,
  encodeOpen,
  encodeSettled,
  type Ending,
  type Opening,
  type Settlement,
} from "./frames.ts";
import type { Leg, OwnerNode } from "./leg.ts";
import type { LocalStreams } from "./local_streams.ts";
import { Receiver, type Upstream } from "./receiver.ts";

/**
 * The maximum number of outcomes per frame. Even with maximum-length reasons, a frame is then only about 1
 * MiB, a size that every peer accepts.
 */
const SETTLEMENTS_MAX = 1_024;

/** The streams between this node and one peer, in both directions, during one session. */
export class StreamPeer implements OwnerNode, Upstream {
  readonly session: Session;
  readonly #local: LocalStreams;
  /** The streams that this node sends to the peer's connections, keyed by stream number. */
  readonly #legs = new Map<number, Leg>();
  #nextNumber = 0;
  /** The outgoing streams that are waiting for room in the lane, in the order in which they began to wait. */
  readonly #waiting = new Set<Leg>();
  /** The peer's streams to this node's connections, keyed by the stream number that the peer assigned. */
  readonly #receivers = new Map<number, Receiver>();
  #nextExpected = 0;
  /** The latest credit of each stream. The credits are sent together in a microtask. */
  #credits = new Map<number, Credit>();
  #settlements: Settlement[] = [];
  #isTellScheduled = false;

  constructor(session: Session, local: LocalStreams) {
    this.session = session;
    this.#local = local;
  }

  get nodeId(): string {
    return this.session.nodeId;
  }

  /** How many streams are in flight, in both directions. */
  get size(): number {
    return this.#legs.size + this.#receivers.size;
  }

  /** Ends all streams, because the session has ended. */
  down(): void {
    for (const leg of new Set([...this.#legs.values(), ...this.#waiting])) leg.lost();
    const abortion: Abortion = { code: "node-lost", reason: `the session with node ${this.nodeId} ended` };
    for (const receiver of [...this.#receivers.values()]) receiver.abort(abortion);
    this.#waiting.clear();
  }

  // --- The interface `OwnerNode`: this node's streams to the peer's connections ---

  open(leg: Leg, opening: Opening): boolean {
    const number = this.#nextNumber;
    // The peer expects consecutive stream numbers, so the counter advances only after a successful send.
    // After a failed send, the next stream to open gets this number.
    if (!this.#send(leg, encodeOpen(number, opening))) return false;
    this.#nextNumber = (number + 1) >>> 0;
    leg.number = number;
    this.#legs.set(number, leg);
    return true;
  }

  data(leg: Leg, payload: Bytes): boolean {
    // If other streams are waiting for room in the lane, this stream queues behind them.
    return this.#waiting.size > 0 ? this.#wait(leg) : this.#send(leg, payload, dataHead(leg.number));
  }

  end(leg: Leg, ending: Ending): boolean {
    return this.#send(leg, encodeEnd(leg.number, ending));
  }

  abort(leg: Leg, abortion: Abortion): boolean {
    return this.#send(leg, encodeAbort(leg.number, abortion));
  }

  close(leg: Leg): void {
    this.#legs.delete(leg.number);
    this.#waiting.delete(leg);
  }

  /** Called when the lane accepts frames again. */
  writable(): void {
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    // If the lane fills up again, `#send()` puts the leg back into `#waiting`.
    for (const leg of waiting) leg.writable();
  }

  #send(leg: Leg, frame: Bytes, head?: Bytes): boolean {
    if (this.session.send(STREAMS, STREAM_PORT, frame, head) !== "full") return true;
    return this.#wait(leg);
  }

  #wait(leg: Leg): false {
    this.#waiting.add(leg);
    return false;
  }

  // --- The interface `Upstream`: the peer's streams to this node's connections ---

  credit(credit: Credit): void {
    this.#credits.set(credit.stream, credit);
    this.#tellSoon();
  }

  settled(settlement: Settlement): void {
    if (this.#settlements.push(settlement) === SETTLEMENTS_MAX) this.#tellSettled();
    else this.#tellSoon();
  }

  closed(stream: number): void {
    this.#receivers.delete(stream);
  }

  #tellSoon(): void {
    if (this.#isTellScheduled) return;
    this.#isTellScheduled = true;
    queueMicrotask(() => this.#tell());
  }

  #tell(): void {
    this.#isTellScheduled = false;
    // Outcomes are sent before credits. The first credit tells the sending node that the stream is open. If a
    // `not-found` outcome arrived after that credit, the sending node would no longer look for the connection
    // on other nodes.
    if (this.#settlements.length > 0) this.#tellSettled();
    const credits = this.#credits;
    this.#credits = new Map();
    if (credits.size > 0) this.session.send(CONTROL, STREAM_PORT, encodeCredits(credits.values()));
  }

  #tellSettled(): void {
    const settlements = this.#settlements;
    this.#settlements = [];
    this.session.send(CONTROL, STREAM_PORT, encodeSettled(settlements));
  }

  // --- Frames from the peer ---

  /** Handles a frame about one of the peer's streams. Throws `malformed` if the frame is invalid. */
  fromCaller(received: Bytes): void {
    const frame = compactBytes(received);
    const said = decodeFromCaller(frame);
    if (said.kind === "open") return this.#opened(said.stream, said.opening);
    const receiver = this.#receivers.get(said.stream);
    if (receiver === undefined) {
      // Ignores late frames of a stream that has already ended on this node.
      if (said.stream < this.#nextExpected) return;
      throw new FlotillaError(
        "malformed",
        `cannot read a stream's frame: stream ${said.stream} was never opened`,
      );
    }
    switch (said.kind) {
      case "data":
        return receiver.data(said.payload, frame);
      case "end":
        return receiver.end(said.ending);
      case "abort":
        return receiver.abort(said.abortion);
    }
  }

  /**
   * Handles the peer's credits and outcomes for this node's streams. Throws `malformed` if the frame is
   * invalid.
   */
  fromOwner(frame: Bytes): void {
    const said = decodeFromOwner(frame);
    if (said.kind === "credit") {
      for (const credit of said.credits) this.#legs.get(credit.stream)?.credited(credit);
    } else {
      for (const settlement of said.settlements) this.#legs.get(settlement.stream)?.settled(settlement);
    }
  }

  #opened(stream: number, opening: Opening): void {
    if (stream !== this.#nextExpected) {
      throw new FlotillaError(
        "malformed",
        `cannot read a stream's frame: it opens stream ${stream}, but the next number is ${this.#nextExpected}`,
      );
    }
    this.#nextExpected = (stream + 1) >>> 0;
    const receiver = new Receiver(stream, opening, this.#local, this);
    this.#receivers.set(stream, receiver);
    receiver.open();
  }
}
