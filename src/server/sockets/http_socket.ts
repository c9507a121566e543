/** A socket without a WebSocket: it writes to one streaming response or to `Polls`, and reads from an `Inlet`. */
import { type Bytes, compactBytes, joinBytes } from "../../lib/bytes.ts";
import type { Timer } from "../../lib/clock.ts";
import { Deque } from "../../lib/collections/deque.ts";
import type { HttpFraming } from "../../protocol/http.ts";
import type { ClientSettings, OpenHttpSocket, PostTaker, UpgradeOptions } from "./contract.ts";
import type { Visit } from "./connection_limiter.ts";
import { Inlet } from "./inlet.ts";
import type { OpenSockets } from "./open_sockets.ts";
import { POLL_BYTES_MAX, Polls } from "./polls.ts";
import type { RawSocket, ServerSocket } from "./server_socket.ts";

/** The runtime gets at most this many bytes at a time, so that a slow download shows its progress. */
const WRITE_BYTES_MAX = 65_536;
/** If a client that can poll has posted nothing after so many ms, a proxy seems to hold its response back. */
const POLL_AFTER_MS = 1_500;

/** The headers of a response that proxies and caches must pass on at once, and unchanged. */
export const STREAM_HEADERS: Readonly<Record<string, string>> = {
  "cache-control": "no-cache, no-store, no-transform",
  "x-accel-buffering": "no",
  "x-content-type-options": "nosniff",
};

/** What an adapter can do with the connection of one request. */
export interface Carrier {
  readonly sockets: OpenSockets;
  /** Drops the connection, even if its client does not read. Without it, the response ends with the runtime's next read. */
  cut?(): void;
  /** Calls `listener` when the connection has closed, for a runtime that does not always cancel the response then. */
  onClose?(listener: () => void): void;
  /** Called when the runtime has got the end of the response. */
  finished?(): void;
}

/**
 * Bytes count as buffered until the runtime asks for more, which it does when the kernel has taken most of them. Once the
 * client polls, they count until its next poll.
 */
export class HttpSocket implements RawSocket {
  readonly body: ReadableStream<Bytes>;
  bufferedBytes = 0;
  readonly #framing: HttpFraming;
  #carrier: Carrier;
  readonly #parts = new Deque<Bytes>();
  #controller: ReadableStreamDefaultController<Bytes> | undefined;
  /** Takes the place of `#controller` when the response has ended for a client that polls. */
  #polls: Polls | undefined;
  #firstPost: Timer | undefined;
  #sentBytes = 0;
  #server: ServerSocket | undefined;
  #inlet: Inlet | undefined;
  /** The length of the chunk that the runtime is writing. */
  #writingBytes = 0;
  #isAsked = false;
  #isFlushDue = false;
  #close: { readonly code: number; readonly reason: string } | undefined;
  #isOver = false;

  constructor(framing: HttpFraming, carrier: Carrier) {
    this.#framing = framing;
    this.#carrier = carrier;
    this.body = new ReadableStream<Bytes>({
      start: (controller) => void (this.#controller = controller),
      pull: () => this.#asked(),
      cancel: () => this.#dropped(),
    }, { highWaterMark: 0 });
    if (framing.opening !== undefined) this.#write(framing.opening);
  }

  /** Must be called once it is certain that `body` is sent. */
  start(
    open: OpenHttpSocket,
    options: UpgradeOptions & { readonly visit: Visit | undefined },
    { clock }: ClientSettings,
  ): void {
    const { sockets } = this.#carrier, { decoder } = this.#framing;
    this.#carrier.onClose?.(this.#dropped);
    const upgrade = {
      ...options,
      open: (socket: Parameters<OpenHttpSocket>[0]) =>
        open(socket, this.#inlet && this.#takerOf(this.#inlet)),
    };
    if (this.#isOver) return sockets.abandon(upgrade);
    const server = this.#server = sockets.adopt(this, upgrade);
    if (decoder !== undefined && this.#close === undefined) {
      this.#inlet = new Inlet(server, decoder, sockets.bodies, clock, options.messageBytesMax);
    }
    if (this.#framing.canPoll === true) {
      this.#firstPost = clock.timer(POLL_AFTER_MS, () => {
        this.#finish();
        this.#carrier = { sockets };
        this.#isAsked = false;
        this.#polls = new Polls(this.#sentBytes, clock, () => this.#asked());
      });
    }
    server.start();
  }

  #takerOf(inlet: Inlet): PostTaker {
    return {
      post: (body, sequence) => {
        this.#firstPost?.cancel();
        return inlet.post(body, sequence);
      },
      poll: (receivedBytes) => this.#polls?.poll(receivedBytes) ?? "gone",
    };
  }

  send(data: string | Bytes): boolean {
    if (this.#isOver || this.#close !== undefined) return false;
    for (const part of this.#framing.message(data)) this.#write(part);
    return true;
  }

  close(code: number, reason: string): void {
    if (this.#isOver || this.#close !== undefined) return;
    this.#close = { code, reason };
    this.#inlet?.end();
    this.#write(this.#framing.closing(code, reason));
  }

  terminate(): void {
    if (this.#isOver) return;
    // A client that keeps up still learns why it is expelled.
    const isShort = this.#isAsked && this.#close !== undefined && this.bufferedBytes <= WRITE_BYTES_MAX;
    if (isShort) this.#flush();
    this.#end();
    if (!isShort && this.#carrier.cut !== undefined) this.#carrier.cut();
    this.#finish();
  }

  #finish(): void {
    (this.#polls ?? this.#controller)?.close();
    this.#carrier.finished?.();
  }

  ping(): boolean {
    this.#write(this.#framing.ping);
    return true;
  }

  pause(): boolean {
    this.#inlet?.pause();
    return true;
  }

  resume(): void {
    this.#inlet?.resume();
  }

  /** The messages of one turn leave together. */
  #write(part: Bytes): void {
    if (this.#isOver || part.length === 0) return;
    this.#parts.pushBack(this.#isAsked && this.bufferedBytes < WRITE_BYTES_MAX ? part : compactBytes(part));
    this.bufferedBytes += part.length;
    if (!this.#isAsked || this.#isFlushDue) return;
    this.#isFlushDue = true;
    queueMicrotask(() => {
      this.#isFlushDue = false;
      this.#flush();
    });
  }

  #flush(): void {
    if (!this.#isAsked || this.#parts.size === 0) return;
    const parts: Bytes[] = [];
    for (let room = this.#polls ? POLL_BYTES_MAX : WRITE_BYTES_MAX; room > 0 && this.#parts.size > 0;) {
      const part = this.#parts.popFront() as Bytes;
      if (part.length > room) this.#parts.pushFront(part.subarray(room));
      parts.push(part.length > room ? part.subarray(0, room) : part);
      room -= part.length;
    }
    const chunk = joinBytes(parts);
    this.#writingBytes = chunk.length;
    this.#sentBytes += chunk.length;
    this.#isAsked = false;
    (this.#polls ?? this.#controller)?.enqueue(chunk);
  }

  #asked(): void {
    if (this.#isOver) return;
    const writtenBytes = this.#writingBytes, close = this.#close;
    this.bufferedBytes -= writtenBytes;
    this.#writingBytes = 0;
    this.#isAsked = true;
    if (close !== undefined && this.bufferedBytes === 0) {
      this.terminate();
      return this.#server?.ended(close.code, close.reason);
    }
    if (writtenBytes > 0) {
      if (this.#framing.decoder === undefined) this.#server?.heard();
      this.#server?.drained();
    }
    this.#flush();
  }

  readonly #dropped = (): void => {
    if (this.#isOver || this.#polls !== undefined) return;
    this.#end();
    const { code, reason } = this.#close ?? { code: this.#framing.droppedCode, reason: "" };
    this.#server?.ended(code, reason);
  };

  /** Leaves `bufferedBytes` as it is, because these bytes were never sent. */
  #end(): void {
    this.#isOver = true;
    this.#firstPost?.cancel();
    this.#parts.clear();
    this.#inlet?.end();
  }
}
