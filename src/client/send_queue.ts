import { utf8 } from "../lib/bytes.ts";
import type { ServerConnection } from "./server_connection.ts";

/** The bytes that are added to each message's length when computing the size of the queue. */
const MESSAGE_OVERHEAD_BYTES = 64;

/** Sends one message. Returns false, and sends nothing, if the connection is not open. */
export type Send = (connection: ServerConnection) => boolean;

/** Queues messages and requests in order while the client is disconnected. Holds up to `bytesMax` bytes. */
export class SendQueue {
  readonly #bytesMax: number;
  /** The queued messages and their sizes in bytes, oldest first. */
  readonly #waiting = new Map<Send, number>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Queues a message. `flush()` later calls `send` to send it. Returns false if the queue has no room for
   * `data`. With `isBounded: false`, the caller must limit how much it adds.
   */
  add(data: string | Uint8Array, send: Send, isBounded = true): boolean {
    const { byteLength } = typeof data === "string" ? utf8(data) : data;
    const bytes = byteLength + MESSAGE_OVERHEAD_BYTES;
    if (isBounded && this.#bytes + bytes > this.#bytesMax) return false;
    this.#bytes += bytes;
    this.#waiting.set(send, bytes);
    return true;
  }

  /**
   * Sends everything in order. If the connection closes before that is done, the rest stays in the queue.
   */
  flush(connection: ServerConnection): void {
    for (const send of this.#waiting.keys()) {
      if (!send(connection)) return;
      this.remove(send);
    }
  }

  /** Removes a message and frees its space. Does nothing if the message is not queued. */
  remove(send: Send): void {
    this.#bytes -= this.#waiting.get(send) ?? 0;
    this.#waiting.delete(send);
  }

  clear(): void {
    this.#waiting.clear();
    this.#bytes = 0;
  }
}
