import { utf8 } from "../lib/bytes.ts";
import type { ServerConnection } from "./server_connection.ts";

/** The bytes that are added to each message's length when computing the size of the queue. */
const MESSAGE_OVERHEAD_BYTES = 64;

/** Sends one message. Returns false, and sends nothing, if the connection is not open. */
export type Send = (connection: ServerConnection) => boolean;

/** Queues messages and requests in order while the client is disconnected. Holds up to `bytesMax` bytes. */
export class SendQueue {
  readonly #bytesMax: number;
  #waiting: { readonly send: Send; readonly bytes: number }[] = [];
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Queues a message. `flush()` later calls `send` to send it. Returns false if the queue has no room for
   * `data`.
   */
  add(data: string | Uint8Array, send: Send): boolean {
    const { byteLength } = typeof data === "string" ? utf8(data) : data;
    const bytes = byteLength + MESSAGE_OVERHEAD_BYTES;
    if (this.#bytes + bytes > this.#bytesMax) return false;
    this.#bytes += bytes;
    this.#waiting.push({ send, bytes });
    return true;
  }

  /**
   * Sends everything in order. If the connection closes before that is done, the rest stays in the queue.
   */
  flush(connection: ServerConnection): void {
    const refused = this.#waiting.findIndex(({ send }) => !send(connection));
    this.#waiting = refused < 0 ? [] : this.#waiting.slice(refused);
    this.#bytes = this.#waiting.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  clear(): void {
    this.#waiting = [];
    this.#bytes = 0;
  }
}
