/** A path to a peer that leads through a third node or through a broker. */
import { type Bytes, concatBytes } from "../src/lib/bytes.ts";
import type { Path } from "../src/peers/transport.ts";
import { DETOUR_HEADER_BYTES_MAX, type DetourMessage, encodeDetour } from "./detour_wire.ts";

const NO_BYTES: Bytes = new Uint8Array(0);

/** What carries the packets of detours. It may lose them. */
export interface Way {
  /** The node that passes them on, or undefined for the broker. */
  readonly relayId: string | undefined;
  readonly packetBytesMax: number;
  send(nodeId: string, packet: Bytes): void;
}

export interface DetourOptions {
  readonly id: number;
  readonly ownId: string;
  readonly nodeId: string;
  readonly way: Way;
  readonly outbound: boolean;
  /** The length of the longest packet of the links. */
  readonly packetBytesMax: number;
  packet(packet: Bytes): void;
  closed(): void;
}

/** Like a socket, a detour loses nothing while it is open: it closes when a piece is missing. */
export class Detour implements Path {
  readonly isDetour = true;
  /** So the links seal all packets, and the relay can read none. */
  readonly private = false;
  readonly sameHost = false;
  readonly holdsSmallWrites = false;
  readonly outbound: boolean;
  readonly id: number;
  readonly nodeId: string;
  readonly way: Way;
  readonly #options: DetourOptions;
  #isOpen = true;
  #sent = 0;
  #received = 0;
  /** The beginning of the next packet. */
  #pieces: Bytes[] = [];

  constructor(options: DetourOptions) {
    this.#options = options;
    this.outbound = options.outbound;
    this.id = options.id;
    this.nodeId = options.nodeId;
    this.way = options.way;
  }

  say(kind: DetourMessage["kind"], number = 0, piece: Bytes = NO_BYTES): void {
    const { id, nodeId: to, ownId: from } = this.#options;
    if (this.#isOpen) this.way.send(to, encodeDetour({ kind, from, to, id, number, piece }));
  }

  send(packet: Bytes): void {
    const pieceBytes = this.way.packetBytesMax - DETOUR_HEADER_BYTES_MAX;
    for (let at = 0; at < packet.byteLength; at += pieceBytes) {
      const end = at + pieceBytes;
      this.say(end < packet.byteLength ? "piece" : "last-piece", this.#sent++, packet.subarray(at, end));
    }
  }

  receive({ kind, number, piece }: DetourMessage): void {
    if (number < this.#received) return;
    const bytes = this.#pieces.reduce((sum, each) => sum + each.byteLength, piece.byteLength);
    if (number > this.#received++ || bytes > this.#options.packetBytesMax) return this.close();
    this.#pieces.push(piece);
    if (kind === "last-piece") this.#options.packet(concatBytes(...this.#pieces.splice(0)));
  }

  close(): void {
    this.say("close");
    this.end();
  }

  /** Closes the detour without telling the other end. */
  end(): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#options.closed();
  }
}
