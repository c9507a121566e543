/** Sockets of the ws package on Node and Deno, where all data pass through the TCP socket of `node:http`. */
import type { Socket as TcpSocket } from "node:net";
import type { WebSocket } from "ws";
import type { Bytes } from "../../lib/bytes.ts";
import { type Logger, silentLogger } from "../../lib/logger.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import type { WantedUpgrade } from "./exchange.ts";
import { Corks } from "./corks.ts";
import type { ServerSocket } from "./server_socket.ts";
import { FrameMeter, UnfinishedMessages } from "./unfinished.ts";
import { Frames } from "./ws_frames.ts";
import { inflateFor } from "./ws_inflater.ts";
import { adapt, adapterOf, WsSocket } from "./ws_socket.ts";

/** Each time this many more bytes of a long message arrive, the client's heartbeat timeout is reset. */
const PROGRESS_BYTES = 16_384;

/** The state shared by all sockets of one listener. */
interface Shared {
  readonly corks: Corks;
  readonly frames: Frames;
  readonly logger: Logger;
  readonly unfinished: UnfinishedMessages<ServerSocket>;
}

/** Returns a function that wraps the sockets of one listener. */
export function tcpSockets(
  unfinishedBytesMax: number,
  logger: Logger = silentLogger,
): (webSocket: WebSocket, tcp: TcpSocket) => WsSocket {
  const shared: Shared = {
    corks: new Corks(),
    frames: new Frames(false),
    logger,
    unfinished: new UnfinishedMessages<ServerSocket>(
      unfinishedBytesMax,
      (socket) => socket.expel(CLOSE.unfinished, "unfinished messages take too much memory"),
    ),
  };
  const compressing: Shared = { ...shared, frames: new Frames(true) };
  return (webSocket, tcp) => new TcpWsSocket(webSocket, tcp, webSocket.extensions ? compressing : shared);
}

/** Writes batches of frames directly to the TCP socket, and measures the bytes that arrive on it. */
class TcpWsSocket extends WsSocket {
  readonly #shared: Shared;
  #corked = false;
  /** Whether the TCP socket's write buffer already contained data when the socket was last corked. */
  #hasBacklog = false;
  /** The frames of offered messages, which the TCP socket has not got yet. */
  #offered: Bytes[] | undefined = undefined;
  #offeredBytes = 0;
  #meter: FrameMeter | undefined = undefined;
  /** How many bytes of the unfinished message had arrived at the last call of `heard()`. */
  #heardBytes = 0;

  constructor(webSocket: WebSocket, tcp: TcpSocket, shared: Shared) {
    super(webSocket, tcp);
    this.#shared = shared;
  }

  get compresses(): boolean {
    return this.#shared.frames.compresses;
  }

  override get bufferedBytes(): number {
    return super.bufferedBytes + this.#offeredBytes;
  }

  offer(data: string | Bytes): boolean {
    const offered = this.#offered;
    if (offered === undefined && !this.isIdle) return false;
    const frame = this.#shared.frames.of(data, false, this) as Bytes;
    this.#offeredBytes += frame.byteLength;
    if (offered === undefined) this.#offered = [frame];
    else offered.push(frame);
    return true;
  }

  #writeOffered(): void {
    const offered = this.#offered, { frames } = this.#shared;
    // Nothing may follow the close frame, which the ws package sends by itself in answer to the client's.
    if (offered === undefined || !this.isOpen) return;
    const joined = frames.join(offered, this.#offeredBytes);
    this.#offered = undefined;
    this.#offeredBytes = 0;
    this.writeFrames(joined);
  }

  override uncork(): void {
    this.#shared.frames.forget();
    this.#writeOffered();
    if (!this.#corked) return;
    this.#corked = false;
    this.tcp.uncork();
  }

  protected override write(data: string | Bytes): void {
    if (!this.#corked) {
      this.#corked = true;
      this.#hasBacklog = this.tcp.writableLength > 0;
      this.tcp.cork();
      this.#shared.corks.add(this);
    }
    this.#writeOffered();
    const frame = this.#shared.frames.of(data, this.#hasBacklog, this);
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
    if (this.compresses) inflateFor(socket, this.webSocket, wanted.messageBytesMax, this.#shared.logger);
    if (wanted.isNode !== true) adapt(this.tcp, this).on("data", TcpWsSocket.#onData);
    this.webSocket.on("ping", TcpWsSocket.#onControlFrame).on("pong", TcpWsSocket.#onControlFrame);
  }

  protected override ended(code: number, reason: string): void {
    this.#shared.unfinished.delete(this.owner as ServerSocket);
    super.ended(code, reason);
  }

  static #onData(this: object, bytes: Uint8Array): void {
    const adapter = adapterOf<TcpWsSocket>(this), socket = adapter.owner as ServerSocket;
    const meter = adapter.#meter ??= new FrameMeter();
    socket.arrived(meter.read(bytes), bytes.length);
    adapter.#shared.unfinished.update(socket, meter);
    const { unfinishedBytes } = meter;
    if (unfinishedBytes < adapter.#heardBytes) adapter.#heardBytes = 0;
    if (unfinishedBytes - adapter.#heardBytes < PROGRESS_BYTES) return;
    adapter.#heardBytes = unfinishedBytes;
    socket.heard();
  }

  /**
   * While a message is only partly received, pings and pongs do not reset the heartbeat timeout. Otherwise a client
   * could stall in the middle of a message and stay connected forever.
   */
  static #onControlFrame(this: object): void {
    const adapter = adapterOf<TcpWsSocket>(this);
    if ((adapter.#meter?.unfinishedBytes ?? 0) === 0) adapter.owner?.heard();
  }
}
