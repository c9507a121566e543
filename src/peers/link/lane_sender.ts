import { type Bytes, concatBytes } from "../../lib/bytes.ts";
import { Deque } from "../../lib/collections/deque.ts";
import type { Lane } from "./contract.ts";
import { type Fragment, FRAGMENT_BYTES_MAX, weightOf } from "./packet.ts";

/** A fragment and the state of its delivery. */
export interface OutboundFragment extends Fragment {
  /** The byte offset in the lane at which this fragment ends, with sizes counted by `weightOf`. */
  readonly endOffset: number;
  acknowledged: boolean;
  /** The number of the last packet that carried this fragment. -1 while the fragment waits to be sent. */
  packet: number;
}

/**
 * The sending end of a lane. Cuts frames into numbered fragments and keeps them until the peer acknowledges
 * them. New fragments must fit into the peer's receive window, which starts at the oldest unacknowledged
 * fragment.
 */
export class LaneSender {
  readonly #lane: Lane;
  readonly #fragmentBytesMax: number;
  /** The peer's window in bytes. */
  windowBytes: number;
  /** The port of the frame that was queued last. */
  lastPort = 0;
  /** Fragments that have not been sent yet. */
  readonly #queue = new Deque<OutboundFragment>();
  /**
   * Fragments that were sent, in order. An acknowledged fragment stays here until all earlier ones are
   * acknowledged too.
   */
  readonly #sent = new Deque<OutboundFragment>();
  /** Fragments that must be sent again. */
  readonly #lost = new Deque<OutboundFragment>();
  #nextSequence = 0;
  /**
   * `#queuedOffset` is the `endOffset` of the last fragment that was queued. `#sentOffset` is the `endOffset`
   * of the last fragment that was sent. All fragments up to `#ackedOffset` are acknowledged.
   */
  #queuedOffset = 0;
  #sentOffset = 0;
  #ackedOffset = 0;

  constructor(lane: Lane, windowBytes: number, fragmentBytesMax: number = FRAGMENT_BYTES_MAX) {
    this.#lane = lane;
    this.windowBytes = windowBytes;
    this.#fragmentBytesMax = fragmentBytesMax;
  }

  /** How many queued bytes have not been sent yet. */
  get queuedBytes(): number {
    return this.#queuedOffset - this.#sentOffset;
  }

  /** The number of unacknowledged bytes, including those not sent yet. */
  get pendingBytes(): number {
    return this.#queuedOffset - this.#ackedOffset;
  }

  /** How many bytes have been queued since the session began. */
  get totalBytes(): number {
    return this.#queuedOffset;
  }

  /** How many fragments have been queued since the session began. */
  get fragments(): number {
    return this.#nextSequence;
  }

  get hasLost(): boolean {
    return this.#lost.size > 0;
  }

  /** Queues a frame. If `head` is given, it is prepended to the frame. */
  push(port: number, frame: Bytes, head?: Bytes): void {
    const headBytes = head === undefined ? 0 : head.byteLength;
    if (headBytes >= this.#fragmentBytesMax) return this.push(port, concatBytes(head as Bytes, frame));
    this.lastPort = port;
    const length = frame.byteLength;
    let at = 0;
    do {
      const before = at === 0 ? headBytes : 0;
      const end = Math.min(length, at + this.#fragmentBytesMax - before);
      const payload = at === 0 && end === length ? frame : frame.subarray(at, end);
      this.#queuedOffset += weightOf(before + payload.byteLength);
      this.#queue.pushBack({
        lane: this.#lane,
        sequence: this.#nextSequence++,
        port,
        total: headBytes + length,
        first: at === 0,
        last: end === length,
        head: at === 0 ? head : undefined,
        payload,
        endOffset: this.#queuedOffset,
        acknowledged: false,
        packet: -1,
      });
      at = end;
    } while (at < length);
  }

  /**
   * Returns the next fragment to send: a lost one if there is any, otherwise a new one if the window allows
   * it.
   */
  peek(): OutboundFragment | undefined {
    for (let lost = this.#lost.front(); lost !== undefined; lost = this.#lost.front()) {
      if (!lost.acknowledged) return lost;
      this.#lost.popFront();
    }
    const next = this.#queue.front();
    if (next === undefined) return undefined;
    const fits = next.endOffset - this.#ackedOffset <= this.windowBytes;
    return fits || this.#sent.size === 0 ? next : undefined;
  }

  /** Records that packet number `packet` carries `fragment`, which `peek()` has returned. */
  take(fragment: OutboundFragment, packet: number): void {
    fragment.packet = packet;
    if (this.#lost.front() === fragment) {
      this.#lost.popFront();
      return;
    }
    this.#queue.popFront();
    this.#sentOffset = fragment.endOffset;
    this.#sent.pushBack(fragment);
  }

  acknowledge(fragment: OutboundFragment): void {
    fragment.acknowledged = true;
    for (let oldest = this.#sent.front(); oldest?.acknowledged === true; oldest = this.#sent.front()) {
      this.#ackedOffset = oldest.endOffset;
      this.#sent.popFront();
    }
  }

  /**
   * Records that packet number `packet`, which carried `fragment`, is lost. Returns false if the fragment
   * need not be sent again, because it is acknowledged or a later packet carries it.
   */
  lose(fragment: OutboundFragment, packet: number): boolean {
    if (fragment.acknowledged || fragment.packet !== packet) return false;
    fragment.packet = -1;
    this.#lost.pushBack(fragment);
    return true;
  }

  /**
   * Queues up to `count` of the oldest fragments in flight, to send them again as a probe (RFC 9002, 6.2.4).
   * Returns how many it has queued.
   */
  probe(count: number): number {
    let probed = 0;
    for (const fragment of this.#sent) {
      if (probed === count) break;
      if (fragment.acknowledged || fragment.packet === -1) continue;
      fragment.packet = -1;
      this.#lost.pushBack(fragment);
      probed++;
    }
    return probed;
  }

  /**
   * Continues in a new packet space. The peer has received all fragments before `peerNext`; the others are
   * sent again. Returns how many fragments are sent again, or undefined if the peer says that it has received
   * fragments that were never sent.
   */
  resume(peerNext: number): number | undefined {
    const unsent = this.#queue.front();
    if (peerNext > (unsent === undefined ? this.#nextSequence : unsent.sequence)) return undefined;
    this.#lost.clear();
    let again = 0;
    for (const fragment of [...this.#sent]) {
      if (fragment.sequence < peerNext || fragment.acknowledged) {
        this.acknowledge(fragment);
      } else {
        fragment.packet = -1;
        this.#lost.pushBack(fragment);
        again++;
      }
    }
    return again;
  }
}
