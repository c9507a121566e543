/** Sockets of the ws package on Node and Deno, where all data pass through the TCP socket of `node:http`. */
import { Buffer } from "node:buffer";
import type { Socket as TcpSocket } from "node:net";
import type { WebSocket } from "ws";
import { type Bytes, compactBytes } from "../lib/bytes.ts";
import { CLOSE } from "../net/close_codes.ts";
import type { WantedUpgrade } from "./exchange.ts";
import { Corks } from "./corks.ts";
import type { ServerSocket } from "./server_socket.ts";
import { FrameMeter, UnfinishedMessages } from "./unfinished.ts";
import { WsSocket } from "./ws_socket.ts";

/** Each time this many more bytes of a long message arrive, the client's heartbeat timeout is reset. */
const PROGRESS_BYTES = 16_384;

/** The state shared by all sockets of one listener. */
interface Shared {
  readonly corks: Corks;
  readonly frames: Frames;
  readonly unfinished: UnfinishedMessages<ServerSocket>;
}

/** Returns a function that wraps the sockets of one listener. */
export function tcpSockets(unfinishedBytesMax: number): (webSocket: WebSocket, tcp: TcpSocket) => WsSocket {
  const shared: Shared = {
    corks: new Corks(),
    frames: new Frames(),
    unfinished: new UnfinishedMessages<ServerSocket>(
      unfinishedBytesMax,
      (socket) => socket.expel(CLOSE.unfinished, "unfinished messages take too much memory"),
    ),
  };
  return (webSocket, tcp) => new TcpWsSocket(webSocket, tcp, shared);
}

/** Writes batches of frames directly to the TCP socket, and measures the bytes that arrive on it. */
class TcpWsSocket extends WsSocket {
  readonly #shared: Shared;
  #corked = false;
  /** Whether the TCP socket's write buffer already contained data when the socket was last corked. */
  #hasBacklog = false;

  constructor(webSocket: WebSocket, tcp: TcpSocket, shared: Shared) {
    super(webSocket, tcp);
    this.#shared = shared;
  }

  override uncork(): void {
    if (!this.#corked) return;
    this.#corked = false;
    this.#shared.frames.forget();
    this.tcp.uncork();
  }

  protected override write(data: string | Bytes): void {
    if (!this.#corked) {
      this.#corked = true;
      this.#hasBacklog = this.tcp.writableLength > 0;
      this.tcp.cork();
      this.#shared.corks.add(this);
    }
    const frame = this.#shared.frames.of(data, this.#hasBacklog);
    // Mixing `send()` and `write()` cannot reorder messages, because the ws package writes to `tcp`
    // synchronously.
    if (frame !== undefined) this.tcp.write(frame, this.written);
    else this.webSocket.send(this.#hasBacklog ? this.#shared.frames.compact(data) : data, this.written);
  }

  protected override watchControlFrames(): boolean {
    if (!this.isOpen || this.tcp.writableLength === 0) return false;
    // The automatic pongs have no callback. An empty write does not work in place of this ping with TLS on Deno.
    this.webSocket.ping(undefined, false, this.written);
    return true;
  }

  protected override watchInput(socket: ServerSocket, wanted: WantedUpgrade): void {
    const { webSocket, tcp } = this;
    const { unfinished } = this.#shared;
    const meter = new FrameMeter();
    /** How many bytes of the unfinished message had arrived at the last call of `socket.heard()`. */
    let heardBytes = 0;
    if (wanted.isNode !== true) {
      tcp.on("data", (bytes: Uint8Array) => {
        socket.arrived(meter.read(bytes), bytes.length);
        unfinished.update(socket, meter);
        const { unfinishedBytes } = meter;
        if (unfinishedBytes < heardBytes) heardBytes = 0;
        if (unfinishedBytes - heardBytes < PROGRESS_BYTES) return;
        heardBytes = unfinishedBytes;
        socket.heard();
      });
    }
    // While a message is only partly received, pings and pongs do not reset the heartbeat timeout. Otherwise a
    // client could stall in the middle of a message and stay connected forever.
    const heard = (): void => {
      if (meter.unfinishedBytes === 0) socket.heard();
    };
    webSocket.on("ping", heard);
    webSocket.on("pong", heard);
    webSocket.on("close", () => unfinished.delete(socket));
  }
}

/** Binary messages above this size bypass `Frames`, which would have to copy them. */
const FRAMED_BYTES_MAX = 16_384;

/** How many messages up to this length `Frames` remembers besides the latest two. */
const RECENT_MAX = 1_000;
const RECENT_LENGTH_MAX = 4_096;

interface Framed {
  readonly data: string | Bytes;
  frame: Bytes;
}

/**
 * Encodes messages as WebSocket frames. The ws package would do this again for each socket that gets the same
 * message, and would write the header and the payload separately.
 */
class Frames {
  /** The cache has two entries, because a publication has one form for SDK clients and one for plain clients. */
  #latest: Framed | undefined = undefined;
  #previous: Framed | undefined = undefined;
  /** A history sends a whole run of messages to one plain client, and then the same run to the next. */
  #recent = new Map<string | Bytes, Framed>();
  /** Maps each long message to the copy that `compact()` has made of it. */
  readonly #copies = new Map<Bytes, Bytes>();

  /**
   * Returns the frame of a message. Returns undefined if the ws package should encode it.
   *
   * If the frame `mayStayQueued`, copies it out of Node's buffer pool, because a view into the pool would keep
   * up to 64 KiB in memory.
   */
  of(data: string | Bytes, mayStayQueued: boolean): Bytes | undefined {
    if (typeof data !== "string" && data.byteLength > FRAMED_BYTES_MAX) return undefined;
    const framed = this.#framed(data);
    if (mayStayQueued) framed.frame = compactBytes(framed.frame);
    return framed.frame;
  }

  /** Like `compactBytes()`, but all sockets that get the message share one copy. */
  compact(data: string | Bytes): string | Bytes {
    if (typeof data === "string") return data;
    const copy = this.#copies.get(data) ?? compactBytes(data);
    this.#copies.set(data, copy);
    return copy;
  }

  /**
   * Clears the cache. Must be called before a socket is flushed: after the flush, the sender may
   * refill the same array, and the cache would return a stale frame for it.
   */
  forget(): void {
    this.#latest = this.#previous = undefined;
    if (this.#recent.size > 0) this.#recent = new Map();
    if (this.#copies.size > 0) this.#copies.clear();
  }

  #framed(data: string | Bytes): Framed {
    if (this.#latest?.data === data) return this.#latest;
    if (this.#previous?.data === data) return this.#previous;
    this.#previous = this.#latest;
    const isShort = data.length <= RECENT_LENGTH_MAX, known = isShort ? this.#recent.get(data) : undefined;
    const framed = this.#latest = known ?? { data, frame: frameOf(data) };
    if (isShort && known === undefined && this.#recent.size < RECENT_MAX) this.#recent.set(data, framed);
    return framed;
  }
}

/** Encodes a message as one frame (RFC 6455, 5.2). Servers do not mask frames. */
function frameOf(data: string | Bytes): Bytes {
  const isText = typeof data === "string";
  const length = isText ? Buffer.byteLength(data) : data.byteLength;
  const at = length < 126 ? 2 : length < 65_536 ? 4 : 10;
  const frame = Buffer.allocUnsafe(at + length);
  frame[0] = isText ? 0x81 : 0x82;
  frame[1] = at === 2 ? length : at === 4 ? 126 : 127;
  if (at === 4) frame.writeUInt16BE(length, 2);
  if (at === 10) frame.writeBigUInt64BE(BigInt(length), 2);
  if (isText) frame.write(data, at);
  else frame.set(data, at);
  return frame;
}
