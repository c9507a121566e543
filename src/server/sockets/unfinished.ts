/**
 * Tracks partially received client messages and limits their memory. Needs a runtime that exposes the
 * socket's raw bytes.
 */

import type { ByteBudget } from "../../lib/byte_budget.ts";
import { openAccount } from "../../lib/load/ledger.ts";

/** The approximate memory overhead of each WebSocket fragment and each TCP chunk of an unfinished message. */
const OVERHEAD_BYTES = 256;
const MASK_BYTES = 4;
const CONTROL = 8;

/** Tracks the frame boundaries in one client's byte stream (RFC 6455, 5.2), without decoding payloads. */
export class FrameMeter {
  /** How much memory the client's unfinished message takes. 0 if there is none. */
  unfinishedBytes = 0;
  /** Whether the latest call of `read()` has read the end of a message. */
  hasFinished = false;
  #first = 0;
  /** How many bytes of the current frame's header were read. The whole header has `#headerLength` bytes. */
  #headerBytes = 0;
  #headerLength = 2;
  #payloadLeft = 0;

  /** Scans the next chunk from the client. Returns the number of frames that start in this chunk. */
  read(bytes: Uint8Array): number {
    let frames = 0;
    this.hasFinished = false;
    for (let at = 0; at < bytes.length;) {
      if (this.#headerBytes < this.#headerLength) {
        if (this.#headerBytes === 0) frames++;
        this.#readHeader(bytes[at++] as number);
      } else {
        const length = Math.min(this.#payloadLeft, bytes.length - at);
        at += length;
        this.#payloadLeft -= length;
        if (this.#first % 16 < CONTROL) this.unfinishedBytes += length;
      }
      if (this.#headerBytes === this.#headerLength && this.#payloadLeft === 0) this.#endFrame();
    }
    if (this.unfinishedBytes > 0) this.unfinishedBytes += OVERHEAD_BYTES;
    return frames;
  }

  #readHeader(byte: number): void {
    const index = this.#headerBytes++;
    if (index === 0) this.#first = byte;
    else if (index === 1) {
      const length = byte % 128;
      const lengthBytes = length === 127 ? 8 : length === 126 ? 2 : 0;
      this.#headerLength = 2 + lengthBytes + MASK_BYTES;
      this.#payloadLeft = lengthBytes === 0 ? length : 0;
    } else if (index < this.#headerLength - MASK_BYTES) this.#payloadLeft = this.#payloadLeft * 256 + byte;
  }

  #endFrame(): void {
    this.#headerBytes = 0;
    this.#headerLength = 2;
    if (this.#first % 16 >= CONTROL) return;
    const isLast = this.#first >= 128;
    this.hasFinished ||= isLast;
    this.unfinishedBytes = isLast ? 0 : this.unfinishedBytes + OVERHEAD_BYTES;
  }
}

/** The unfinished messages of all clients of a listener. */
export class UnfinishedMessages<Client> {
  readonly #account: ByteBudget;
  readonly #drop: (client: Client) => void;
  /** How much memory each unfinished message takes. The oldest message comes first. */
  readonly #bytes = new Map<Client, number>();

  /**
   * While the unfinished messages together exceed `bytesMax`, `drop` is called for the client with the oldest
   * message. `drop` must close that client's socket at once.
   */
  constructor(bytesMax: number, drop: (client: Client) => void) {
    this.#account = openAccount("unfinished", bytesMax);
    this.#drop = drop;
  }

  /** Called whenever bytes have arrived from `client`, after `meter` has read them. */
  update(
    client: Client,
    { unfinishedBytes, hasFinished }: Pick<FrameMeter, "unfinishedBytes" | "hasFinished">,
  ): void {
    if (hasFinished) this.delete(client);
    if (unfinishedBytes === 0) return;
    this.#account.add(unfinishedBytes - (this.#bytes.get(client) ?? 0));
    this.#bytes.set(client, unfinishedBytes);
    while (this.#account.used > this.#account.bytesMax) {
      const [first] = this.#bytes.keys();
      if (first === undefined) return;
      this.delete(first);
      this.#drop(first);
    }
  }

  delete(client: Client): void {
    this.#account.give(this.#bytes.get(client) ?? 0);
    this.#bytes.delete(client);
  }
}
