/**
 * One socket between two nodes. The first message is a hello. Later text messages are further hellos or
 * `LEAVING`, and binary messages are packets.
 */
import { type Bytes, discard } from "../src/lib/bytes.ts";
import type { Clock, Timer } from "../src/lib/clock.ts";
import { CLOSE } from "../src/lib/net/close_codes.ts";
import { reasonOf } from "../src/lib/errors.ts";
import type { Socket, SocketEvents } from "../src/lib/net/socket.ts";
import type { Path, RemoteEnd } from "../src/peers/transport.ts";
import { decodeHello, type Hello, HELLO_LENGTH_MAX } from "./ws_hello.ts";
import { FREE_BUFFERS_MAX, type PacketPool } from "./ws_packet_pool.ts";
import { closeTag } from "./ws_refusals.ts";

/** The time limit for the link layer to verify a new socket's peer. */
const PROOF_TIMEOUT_MS = 10_000;
/**
 * The limits on a socket's send queue, in bytes, before and after the peer is verified. Links keep far fewer
 * bytes in flight, so a longer queue means that the peer has stopped reading.
 */
const UNPROVEN_QUEUE_BYTES_MAX = 1_048_576;
const QUEUE_BYTES_MAX = 67_108_864;
/** The last message of a node that stops. The receiver closes the socket. */
export const LEAVING = "the node is leaving";

/** The reason this node closed a path. `WsTransport.counters` has a counter for each reason. */
export type Refusal =
  /** A message was invalid or came in the wrong order. */
  | "malformed"
  /** A packet was longer than `packetBytesMax`. */
  | "too-large"
  /** The peer did not prove its identity in time. */
  | "unproven"
  /** There were too many sockets with unverified peers, and this was the oldest one. */
  | "crowded"
  /** The peer claimed to have this node's own nodeId. */
  | "own-id"
  /** The peer stopped reading from the socket. */
  | "stalled";

/** The events of a path. */
export interface PathHandlers {
  hello(path: WsPath, hello: Hello): void;
  packet(path: WsPath, packet: Bytes): void;
  refused(path: WsPath, why: Refusal): void;
  /** Called once, when the path stops sending and receiving. */
  left(path: WsPath, reason: string): void;
  /** Called when the socket has closed completely. `left()` is always called first. */
  closed(path: WsPath): void;
}

export interface WsPathOptions {
  readonly socket: Socket;
  readonly handlers: PathHandlers;
  readonly pool: PacketPool;
  readonly clock: Clock;
  readonly remote: RemoteEnd;
  readonly outbound: boolean;
  readonly packetBytesMax: number;
  readonly holdsSmallWrites: boolean;
}

export class WsPath implements Path {
  readonly private: boolean;
  readonly sameHost: boolean;
  readonly holdsSmallWrites: boolean;
  /** For logs. */
  readonly address: string;
  readonly outbound: boolean;
  readonly events: SocketEvents;
  /**
   * The nodeId that the peer claims. It is verified if `proven` is true. Undefined before the first hello.
   */
  nodeId: string | undefined;
  /** The latest hello of the peer. */
  hello: Hello | undefined;
  /**
   * Whether the peer has sent its second hello, which contains its peer list. The peer sends that hello once
   * it has verified this node.
   */
  hasNamedPeers = false;
  /** The version of this node's hello that was last sent to the peer; see `WsTransport`. */
  toldVersion = 0;
  readonly #socket: Socket;
  readonly #handlers: PathHandlers;
  readonly #pool: PacketPool;
  /**
   * The packets that the socket may still be writing. They return to the pool once the socket has written
   * everything to the kernel.
   */
  readonly #unwritten: Bytes[] = [];
  readonly #packetBytesMax: number;
  readonly #deadline: Timer;
  #open = true;
  #proven = false;
  /**
   * If an unverified peer sends more than one hello, the latest is kept here and parsed once the peer is
   * verified.
   */
  #laterHello: string | undefined;

  constructor(options: WsPathOptions) {
    this.private = options.remote.private;
    this.sameHost = options.remote.sameHost;
    this.holdsSmallWrites = options.holdsSmallWrites;
    this.address = options.remote.address;
    this.outbound = options.outbound;
    this.#socket = options.socket;
    this.#handlers = options.handlers;
    this.#pool = options.pool;
    this.#packetBytesMax = options.packetBytesMax;
    this.#deadline = options.clock.timer(PROOF_TIMEOUT_MS, () => {
      this.refuse("unproven", `no proof of identity within ${PROOF_TIMEOUT_MS} ms`);
    });
    this.events = {
      message: (data) => this.#onMessage(data),
      close: (code, reason) => this.#onClose(code, reason),
    };
  }

  get open(): boolean {
    return this.#open;
  }

  get proven(): boolean {
    return this.#proven;
  }

  get queuedBytes(): number {
    return this.#socket.bufferedBytes;
  }

  /** Called when the link layer has verified the identity of the peer. */
  prove(): void {
    this.#proven = true;
    this.#deadline.cancel();
    if (this.#laterHello !== undefined) this.#onHello(this.#laterHello);
    this.#laterHello = undefined;
  }

  allocate(length: number): Bytes {
    if (this.#open && this.#unwritten.length > 0 && this.#socket.bufferedBytes === 0) {
      for (const packet of this.#unwritten.splice(0)) this.#pool.give(packet);
    }
    return this.#pool.take(length);
  }

  release(packet: Bytes): void {
    discard(packet);
  }

  send(data: string | Bytes): void {
    if (!this.#open) return;
    const limit = this.#proven ? QUEUE_BYTES_MAX : UNPROVEN_QUEUE_BYTES_MAX;
    const { bufferedBytes } = this.#socket;
    // A broken socket reports Infinity until its close event.
    if (bufferedBytes > limit && bufferedBytes < Infinity) {
      return this.refuse("stalled", `the peer left more than ${limit} bytes unread`);
    }
    this.#socket.send(data);
    const isPooled = typeof data !== "string" && this.#pool.hasLent(data);
    if (isPooled && this.#unwritten.length < FREE_BUFFERS_MAX) this.#unwritten.push(data);
  }

  close(reason: string): void {
    this.#end(CLOSE.peerRefused, reason);
  }

  refuse(why: Refusal, reason: string): void {
    if (!this.#open) return;
    this.#handlers.refused(this, why);
    this.#end(why === "too-large" ? CLOSE.tooLarge : CLOSE.peerRefused, reason);
  }

  /**
   * Stops using the path, and asks the peer to close the socket. If this node closed the socket itself, its last
   * packets could be lost: Deno's own WebSocket drops a closing socket as soon as another message arrives.
   */
  askToClose(): void {
    this.send(LEAVING);
    this.#leave(LEAVING);
  }

  terminate(): void {
    this.#socket.terminate();
  }

  #onMessage(data: string | Bytes): void {
    if (data === LEAVING) {
      // Also closes the socket after `askToClose()`, because both nodes may stop at the same time.
      this.#socket.close(CLOSE.leaving, LEAVING);
      this.#leave(LEAVING);
    }
    if (!this.#open) return;
    if (typeof data === "string") this.#onHello(data);
    else if (this.hello === undefined) this.refuse("malformed", "a packet came before the hello");
    else if (data.byteLength > this.#packetBytesMax) {
      this.refuse(
        "too-large",
        `a packet of ${data.byteLength} bytes exceeds the limit of ${this.#packetBytesMax} bytes`,
      );
    } else this.#handlers.packet(this, data);
  }

  #onHello(text: string): void {
    if (!this.#proven && this.hello !== undefined && text.length <= HELLO_LENGTH_MAX) {
      // Do not parse further hellos of an unverified peer, which may be an outsider. Keep the latest hello
      // until the peer is verified.
      this.#laterHello = text;
      return;
    }
    let hello: Hello;
    try {
      hello = decodeHello(text);
    } catch (thrown) {
      return this.refuse("malformed", reasonOf(thrown));
    }
    if (this.hello !== undefined && this.hello.nodeId !== hello.nodeId) {
      return this.refuse("malformed", "the hello has another nodeId than the previous one");
    }
    this.hasNamedPeers = this.hello !== undefined;
    this.hello = hello;
    this.#handlers.hello(this, hello);
  }

  #onClose(code: number, reason: string): void {
    this.#leave(`the peer closed the socket: ${closeTag(code)} ${reason}`.trim());
    queueMicrotask(() => this.#handlers.closed(this));
  }

  #end(code: number, reason: string): void {
    if (!this.#open) return;
    this.#socket.close(code, reason);
    this.#leave(reason);
  }

  #leave(reason: string): void {
    if (!this.#open) return;
    this.#open = false;
    this.#deadline.cancel();
    this.#handlers.left(this, reason);
  }
}
