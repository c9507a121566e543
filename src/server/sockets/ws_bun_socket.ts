import type { Buffer } from "node:buffer";
import type { Socket as TcpSocket } from "node:net";
import type { WebSocket } from "ws";
import type { Bytes } from "../../lib/bytes.ts";
import type { Logger } from "../../lib/logger.ts";
import { warnOfMissingPart } from "../../lib/runtime/packages/private_parts.ts";
import { BATCH_BYTES_MAX, Corks } from "./corks.ts";
import { hiddenProperty } from "./hidden_property.ts";
import type { ServerSocket } from "./server_socket.ts";
import { WsSocket } from "./ws_socket.ts";

const corks = new Corks();

/**
 * A socket of the ws package on Bun. Bun replaces that package with native code that bypasses the TCP socket of
 * `node:http`. Frames written to that socket would be reordered or lost, and corking it has no effect.
 */
export class BunWsSocket extends WsSocket {
  readonly #native = nativeOf(this.webSocket);
  /** The messages to send in one system call at the end of this turn of the event loop. */
  readonly #held: (string | Bytes)[] = [];
  #heldBytes = 0;

  constructor(webSocket: WebSocket, tcp: TcpSocket, logger: Logger) {
    super(webSocket, tcp);
    if (this.#native !== undefined) return;
    warnOfMissingPart(logger, "the native socket of Bun's ws package", "bursts of messages are slower");
  }

  get discardsAfterClose(): boolean {
    return true;
  }

  override get bufferedBytes(): number {
    // Bun reports an empty buffer for a closing socket, even if bytes are unsent.
    return this.isOpen ? super.bufferedBytes + this.#heldBytes : Infinity;
  }

  override uncork(): void {
    if (this.#held.length === 0 || !this.isOpen) return;
    const { webSocket } = this;
    const sendHeld = (): void => {
      this.#heldBytes = 0;
      for (const data of this.#held.splice(0)) webSocket.send(data, this.written);
    };
    if (webSocket.bufferedAmount > 0) return sendHeld();
    this.#native?.cork(sendHeld);
    if (webSocket.bufferedAmount === 0) return;
    // Bun calls `written` for corked messages even if the kernel has not taken them, and has no drain event.
    // So this method queues a pong after the messages. Its callback runs when the buffer is empty.
    // Unlike a ping, a pong needs no reply (RFC 6455, 5.5.3). A reply could be stuck behind the client's upload.
    // A Deno client would then stop reading, and a client of the ws package disconnects after 60 stuck replies.
    webSocket.pong(undefined, false, () => this.drained());
  }

  protected override write(data: string | Bytes): void {
    if (this.#native === undefined) return this.webSocket.send(data, this.written);
    if (this.#held.push(data) === 1) corks.add(this);
    // A UTF-16 unit takes at most three bytes in UTF-8.
    this.#heldBytes += typeof data === "string" ? data.length * 3 : data.byteLength;
    if (this.#heldBytes >= BATCH_BYTES_MAX) this.uncork();
  }

  protected override watchInput(socket: ServerSocket): void {
    const count = (data: Buffer): void => socket.arrived(1, data.length);
    const heard = (): void => socket.heard();
    this.webSocket.on("message", count).on("ping", count).on("pong", count);
    this.webSocket.on("ping", () => socket.pinged()).on("pong", () => socket.ponged());
    this.webSocket.on("ping", heard).on("pong", heard);
  }
}

interface NativeSocket {
  cork(send: () => void): unknown;
}

/**
 * Returns the native socket behind `webSocket`. Bun keeps it under an undocumented symbol. If a version of Bun
 * lacks that symbol, this function returns undefined, and messages are sent one by one.
 */
function nativeOf(webSocket: WebSocket): NativeSocket | undefined {
  const native = hiddenProperty(webSocket, "kNative") as NativeSocket | undefined;
  return typeof native?.cork === "function" ? native : undefined;
}
