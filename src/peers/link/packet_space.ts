import { type Bytes, getUint32, getUint48 } from "../../lib/bytes.ts";
import { InOrder } from "./in_order.ts";
import { isPromise } from "../../lib/is_promise.ts";
import type { Path } from "../transport.ts";
import type { DropReason } from "./contract.ts";
import { DATA_HEADER_BYTES, type PacketPlan } from "./packet.ts";
import type { Protection } from "./protection.ts";
import { ReceivedNumbers } from "./ranges.ts";

/**
 * The maximum number of received bytes queued for decryption. Peers that respect their windows stay below
 * this limit.
 */
const OPENING_BYTES_MAX = 64 * 1_048_576;
/** Each packet that waits for decryption counts as its length plus this many bytes. */
const OPENING_OVERHEAD_BYTES = 512;

/** The subset of `LocalNode` that packet spaces depend on. */
export interface PacketSpaceNode {
  /** All open packet spaces, by `tagIn`. */
  readonly spaces: Map<number, PacketSpace>;
  send(nodeId: string, packet: Bytes, path: Path | undefined): void;
  dropped(reason: DropReason): void;
}

export interface PacketSpaceOptions {
  /** The number in an incoming packet that identifies this packet space. */
  readonly tagIn: number;
  /** The number in an outgoing packet that identifies this packet space. */
  readonly tagOut: number;
  readonly path: Path | undefined;
  readonly protection: Protection;
}

/** Called once for each packet received in `space`, with the packet's decrypted content. */
export type OpenedHandler = (space: PacketSpace, number: number, items: Bytes) => void;

/**
 * The state established by one handshake: keys, tags, a path, and packet numbers that start at 0. A session
 * that resumes gets a new packet space. Packets from the previous space are then dropped.
 */
export class PacketSpace {
  /** The peer's nodeId. */
  readonly peerId: string;
  readonly tagIn: number;
  readonly tagOut: number;
  readonly path: Path | undefined;
  readonly received: ReceivedNumbers = new ReceivedNumbers();
  readonly #protection: Protection;
  readonly #node: PacketSpaceNode;
  readonly #onOpened: OpenedHandler;
  readonly #outbound: InOrder<Bytes>;
  readonly #inbound: InOrder<{ number: number; weight: number; items: Bytes | undefined }>;
  #openingBytes = 0;
  #nextNumber = 0;
  #closed = false;

  /** Adds the new space to `node.spaces`, so that it receives packets from now on. */
  constructor(peerId: string, options: PacketSpaceOptions, node: PacketSpaceNode, onOpened: OpenedHandler) {
    this.peerId = peerId;
    this.tagIn = options.tagIn;
    this.tagOut = options.tagOut;
    this.path = options.path;
    this.#protection = options.protection;
    this.#node = node;
    this.#onOpened = onOpened;
    this.#outbound = new InOrder((packet) => node.send(peerId, packet, this.path));
    this.#inbound = new InOrder(({ number, weight, items }) => {
      this.#openingBytes -= weight;
      this.#opened(number, items);
    });
    node.spaces.set(this.tagIn, this);
  }

  get sealed(): boolean {
    return this.#protection.sealed;
  }

  /** The number that the next sent packet will have. */
  get nextNumber(): number {
    return this.#nextNumber;
  }

  transmit(plan: PacketPlan, mayUseChaCha: boolean = false): void {
    this.#outbound.push(
      this.#protection.seal(this.tagOut, this.#nextNumber++, plan, this.path, mayUseChaCha),
    );
  }

  receive(packet: Bytes): void {
    if (this.#closed) return this.#node.dropped("unknown-session");
    const number = getUint48(packet, 6);
    if (this.received.has(number)) return this.#node.dropped("replayed");
    const weight = packet.byteLength + OPENING_OVERHEAD_BYTES;
    if (this.#openingBytes + weight > OPENING_BYTES_MAX) return this.#node.dropped("flood");
    this.#openingBytes += weight;
    const opening = this.#protection.open(packet);
    if (this.sealed && !isPromise(opening)) this.path?.release?.(packet);
    if (isPromise(opening)) this.#inbound.push(opening.then((items) => ({ number, weight, items })));
    else this.#inbound.push({ number, weight, items: opening });
  }

  /**
   * Calls `next` when all packets received so far are decrypted. If they already are, calls it synchronously.
   */
  whenOpened(next: () => void): void {
    if (this.#openingBytes === 0) next();
    else void this.#inbound.idle().then(next);
  }

  /** Resolves when all packets given to `transmit()` have been passed to the transport. */
  flushed(): Promise<void> {
    return this.#outbound.idle();
  }

  /**
   * Closes this packet space, so that incoming packets are dropped from now on. Packets already passed to
   * `transmit()` are still sent.
   */
  close(): void {
    this.#closed = true;
    this.#node.spaces.delete(this.tagIn);
  }

  #opened(number: number, items: Bytes | undefined): void {
    if (this.#closed) this.#node.dropped("unknown-session");
    else if (items === undefined) this.#node.dropped("unsealed");
    else if (!this.received.add(number)) this.#node.dropped("replayed");
    else this.#onOpened(this, number, items);
  }
}

/**
 * Returns the tag of a data packet, which identifies its packet space. Returns undefined if the packet is too
 * short.
 */
export function tagOf(packet: Bytes): number | undefined {
  return packet.byteLength < DATA_HEADER_BYTES ? undefined : getUint32(packet, 2);
}
