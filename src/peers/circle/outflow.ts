import type { Bytes } from "../../lib/bytes.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import { ByteWriter } from "../../lib/codec/varint.ts";
import { Deque } from "../../lib/collections/deque.ts";
import type { Session } from "../link/contract.ts";
import { CIRCLES_PORT } from "../link/ports.ts";
import { BEHIND_POLL_MS, FRAME_BYTES_MAX, LANE_PENDING_BYTES_MAX } from "../replica/options.ts";
import { SharedLane } from "../replica/shared_lane.ts";
import { type Item, writeItem } from "./wire.ts";

/** A session ends if so many bytes of items wait for its peer. The next one begins with what is true by then. */
export const CIRCLE_BACKLOG_BYTES_MAX: number = 128 * 1_048_576;

/** A request to confirm the items up to `position`, which is Infinity until the request is written. */
interface Round {
  position: number;
  patient?: PromiseWithResolvers<void>;
  /** Also resolves when the peer becomes suspect. */
  impatient?: PromiseWithResolvers<void>;
}

/** Sends items to one peer, in order and at the pace of its link, and tells when the peer has applied them. */
export class Outflow {
  /** How many items were written. */
  position = 0;
  /** Called before the items of a turn leave, to add some. */
  beforeFlush: (() => void) | undefined;
  readonly #session: Session;
  readonly #clock: Clock;
  readonly #lane: SharedLane;
  readonly #writer = new ByteWriter();
  readonly #frames = new Deque<Bytes>();
  readonly #rounds = new Deque<Round>();
  #bytes = 0;
  #confirmed = 0;
  #isOpen = false;
  #isSuspect = false;
  #isPlanned = false;
  #retry: Timer | undefined;

  /** Nothing is sent before `open()`. */
  constructor(session: Session, clock: Clock) {
    this.#session = session;
    this.#clock = clock;
    this.#lane = new SharedLane(session);
  }

  get isSuspect(): boolean {
    return this.#isSuspect;
  }

  open(): void {
    this.#isOpen = true;
    this.flushSoon();
  }

  /** Returns the item's position. An item that `isJoined` has the frame of the one before it. */
  write(item: Item, isJoined = false): number {
    if (!isJoined && this.#writer.length >= FRAME_BYTES_MAX) this.#seal();
    writeItem(this.#writer, item);
    this.flushSoon();
    return ++this.position;
  }

  flushSoon(): void {
    if (this.#isPlanned || !this.#isOpen) return;
    this.#isPlanned = true;
    queueMicrotask(() => this.#flush());
  }

  /** Asks the peer to confirm all items that were written. */
  ask(): void {
    this.#roundFor(this.position);
  }

  /** Resolves when the peer has applied the items up to `position`, or is gone. Undefined if there is nothing to wait for. */
  confirmed(position: number, isPatient: boolean): Promise<void> | undefined {
    if (position <= this.#confirmed || (this.#isSuspect && !isPatient)) return undefined;
    return (this.#roundFor(position)[isPatient ? "patient" : "impatient"] ??= Promise.withResolvers())
      .promise;
  }

  /** Must be called when the peer has confirmed `position`. */
  heard(position: number): void {
    this.#confirmed = position;
    while (this.#rounds.size > 0 && (this.#rounds.front() as Round).position <= position) {
      const { patient, impatient } = this.#rounds.popFront() as Round;
      patient?.resolve();
      impatient?.resolve();
    }
  }

  suspect(isSuspect: boolean): void {
    this.#isSuspect = isSuspect;
    for (let at = 0; isSuspect && at < this.#rounds.size; at++) {
      const round = this.#rounds.at(at) as Round;
      round.impatient?.resolve();
      delete round.impatient;
    }
  }

  end(): void {
    this.#isOpen = false;
    this.#retry?.cancel();
    this.heard(Infinity);
  }

  #roundFor(position: number): Round {
    const latest = this.#rounds.at(this.#rounds.size - 1);
    if (latest !== undefined && latest.position >= position) return latest;
    const round: Round = { position: Infinity };
    this.#rounds.pushBack(round);
    this.flushSoon();
    return round;
  }

  #flush(): void {
    if (!this.#isOpen) return;
    this.beforeFlush?.();
    const latest = this.#rounds.at(this.#rounds.size - 1);
    if (latest?.position === Infinity) {
      latest.position = this.position;
      this.write({ kind: "confirm", position: this.position });
    }
    this.#isPlanned = false;
    if (this.#writer.length > 0) this.#seal();
    if (this.#retry === undefined) this.#send();
  }

  #seal(): void {
    this.#bytes += this.#writer.length;
    this.#frames.pushBack(this.#writer.take());
  }

  #send(): void {
    this.#retry = undefined;
    while (this.#frames.size > 0 && this.#lane.pendingBytes < LANE_PENDING_BYTES_MAX) {
      const frame = this.#frames.popFront() as Bytes;
      this.#bytes -= frame.byteLength;
      this.#lane.send(CIRCLES_PORT, frame);
    }
    if (this.#frames.size > 0) this.#retry = this.#clock.timer(BEHIND_POLL_MS, () => this.#send());
    if (this.#bytes > CIRCLE_BACKLOG_BYTES_MAX) this.#session.fail?.();
  }
}
