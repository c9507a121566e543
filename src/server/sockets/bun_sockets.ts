/**
 * Passes the events of Bun's ServerWebSockets to the runtime-independent code. `Bun.serve` takes one set of
 * event handlers for all sockets of a server.
 */
import { ownBytes } from "../../lib/bytes.ts";
import { systemClock } from "../../lib/clock.ts";
import { ABNORMAL, CLOSE } from "../../lib/net/close_codes.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { PACKET_BYTES_MAX } from "../../peers/transport.ts";
import type { LingeringBuffers } from "./bun_lingering.ts";
import { compressing, inflatesTooMuch } from "./compression.ts";
import { BATCH_BYTES_MAX, Corks } from "./corks.ts";
import type { TcpEnd, WantedUpgrade } from "./exchange.ts";
import type { OpenSockets } from "./open_sockets.ts";
import type { RawSocket, ServerSocket } from "./server_socket.ts";

/** When Bun has closed a socket with 1009, it reports the code 1006 and this reason. */
const TOO_BIG = "Received too big message";
/** The maximum interval between polls of a send buffer that is not empty. */
const POLL_MS_MAX = 100;
/** How long after an upgrade the event `open` may reach the handlers of `bunSockets()`. */
const OPEN_MS_MAX = 1_000;

/**
 * The parts of Bun's ServerWebSocket that this file uses. Bun's own types are not available when Deno
 * type-checks this file.
 */
export interface BunWebSocket {
  readonly data: unknown;
  readonly readyState: number;
  getBufferedAmount(): number;
  send(data: string | Uint8Array<ArrayBuffer>, compress?: boolean): number;
  /** Calls `callback`, and combines all of its `send()` calls into one system call. */
  cork(callback: () => void): unknown;
  close(code: number, reason: string): void;
  terminate(): void;
  ping(): void;
  pause(): void;
  resume(): void;
}

/** The event handlers in the option `websocket` of `Bun.serve`. */
export interface BunSocketHandlers {
  open?(ws: BunWebSocket): void | Promise<void>;
  message(ws: BunWebSocket, data: string | Uint8Array<ArrayBuffer>): void | Promise<void>;
  drain?(ws: BunWebSocket): void | Promise<void>;
  ping?(ws: BunWebSocket, data: Uint8Array): void | Promise<void>;
  pong?(ws: BunWebSocket, data: Uint8Array): void | Promise<void>;
  close?(ws: BunWebSocket, code: number, reason: string): void | Promise<void>;
}

/** The methods of Bun's server that are needed for a WebSocket upgrade. */
export interface BunUpgrader {
  requestIP(request: Request): TcpEnd | null;
  upgrade(
    request: Request,
    options: { readonly data: unknown; readonly headers?: Readonly<Record<string, string>> },
  ): boolean;
}

/**
 * Upgrades a request. The server must use the handlers of `bunSockets()`. Returns false if the request cannot be
 * upgraded, for example because the client has gone. `unopened` is called if the server has other handlers.
 */
export function upgradeRequest(
  server: BunUpgrader,
  request: Request,
  wanted: WantedUpgrade,
  sockets: OpenSockets,
  unopened?: () => void,
): boolean {
  const headers: Record<string, string> = wanted.protocol === undefined
    ? {}
    : { "sec-websocket-protocol": wanted.protocol };
  const data = new Attached(wanted, sockets);
  if (!server.upgrade(request, { data, headers })) return false;
  // Bun calls `open` during the upgrade. The wait is for an application that passes the event on later.
  if (data.raw === undefined) systemClock.timer(OPEN_MS_MAX, () => data.abandon() && unopened?.());
  return true;
}

const ATTACHED: unique symbol = Symbol.for("flotilla.attached");
const GIVEN: unique symbol = Symbol.for("flotilla.given");

/** Unlike `instanceof`, also true for a socket that opened before `bun --hot` ran this module again. */
function isAttached(data: unknown): data is Attached {
  return (data as Partial<Attached> | null | undefined)?.[ATTACHED] === true;
}

/** The `data` of a socket that this library has upgraded. */
class Attached {
  readonly [ATTACHED] = true;
  /** The pending upgrade. Cleared once the socket opens, so that the request can be garbage-collected. */
  #wanted: WantedUpgrade | undefined;
  readonly #sockets: OpenSockets;
  raw: BunSocket | undefined;

  constructor(wanted: WantedUpgrade, sockets: OpenSockets) {
    this.#wanted = wanted;
    this.#sockets = sockets;
  }

  /** Gives up a socket that has not opened. Returns false if it has. */
  abandon(): boolean {
    if (this.#wanted === undefined) return false;
    this.#sockets.abandon(this.#wanted);
    this.#wanted = undefined;
    return true;
  }

  /** Must not be named `open`: Elysia's handlers would call it, and the socket would seem to work. */
  start(ws: BunWebSocket): void {
    if (this.#wanted === undefined) return;
    this.raw = new BunSocket(ws, this.#wanted, this.#sockets);
    this.#wanted = undefined;
    this.raw.owner.start();
  }
}

/** The sockets that the application has upgraded and then given to the cluster. Survives `bun --hot`. */
const given = (globalThis as { [GIVEN]?: WeakMap<BunWebSocket, BunSocket> })[GIVEN] ??= new WeakMap();

/**
 * Takes over a socket that the application has upgraded. The application must have passed the handlers of
 * `bunSockets()` to `Bun.serve`.
 */
export function openGiven(ws: BunWebSocket, wanted: WantedUpgrade, sockets: OpenSockets): void {
  // The client may have left while the application checked its identity. No close event would follow.
  if (ws.readyState !== WebSocket.OPEN) return sockets.abandon(wanted);
  const raw = new BunSocket(ws, wanted, sockets);
  given.set(ws, raw);
  raw.owner.start();
}

function rawOf(ws: BunWebSocket): BunSocket | undefined {
  return isAttached(ws.data) ? ws.data.raw : given.get(ws);
}

function socketOf(ws: BunWebSocket): ServerSocket | undefined {
  return rawOf(ws)?.owner;
}

/**
 * Returns the option `websocket` for `Bun.serve`, so that clients can connect to the routes of a node. Events
 * of all other sockets go to the handlers in `own`. The other properties of `own`, such as
 * `maxPayloadLength`, are kept.
 *
 * The exception is `backpressureLimit`: it is turned off for all sockets, so `closeOnBackpressureLimit` has no
 * effect. Check `getBufferedAmount()` of your own sockets, or a client that does not read can fill the memory.
 *
 * @example
 * ```ts
 * app.route("/", flotillaRoutes(cluster, { authenticate }));
 * Bun.serve({ port: 8080, fetch: app.fetch, websocket: bunSockets() });
 * ```
 * @throws FlotillaError `invalid-option` if `maxPayloadLength` is below 262,144.
 */
export function bunSockets<Own extends Partial<BunSocketHandlers> & object>(
  own?: Own,
): Own & Required<BunSocketHandlers> & { readonly backpressureLimit: number } {
  const { maxPayloadLength = Infinity } = (own ?? {}) as { maxPayloadLength?: number };
  if (maxPayloadLength < PACKET_BYTES_MAX) {
    throw new FlotillaError(
      "invalid-option",
      `cannot use the maxPayloadLength ${maxPayloadLength}: other nodes send up to ${PACKET_BYTES_MAX} bytes; ` +
        "allow at least that many, and limit the messages of clients with limits.messageBytes",
    );
  }
  return {
    ...own as Own,
    // 0 disables Bun's backpressure limit. With a limit, Bun silently drops messages when the send buffer is
    // full.
    backpressureLimit: 0,
    open: (ws) => isAttached(ws.data) ? ws.data.start(ws) : own?.open?.(ws),
    message(ws, data) {
      const raw = rawOf(ws);
      if (raw === undefined) return own?.message?.(ws, data);
      const socket = raw.owner;
      if (raw.compresses && inflatesTooMuch(raw, data.length)) {
        return socket.expel(CLOSE.unfinished, "too many inflated bytes at once; send them more slowly");
      }
      socket.arrived(1, data.length);
      socket.received(typeof data === "string" ? data : ownBytes(data));
    },
    drain(ws) {
      const raw = rawOf(ws);
      return raw === undefined ? own?.drain?.(ws) : raw.drained();
    },
    ping: (ws, data) => heard(ws) ? socketOf(ws)?.pinged() : own?.ping?.(ws, data),
    pong: (ws, data) => heard(ws) ? rawOf(ws)?.ponged() : own?.pong?.(ws, data),
    close(ws, code, reason) {
      const raw = rawOf(ws);
      if (raw === undefined) return own?.close?.(ws, code, reason);
      raw.ended(reason === TOO_BIG ? CLOSE.tooLarge : code, reason);
    },
  };
}

/** Records a ping or pong from the client. Returns false if the socket belongs to the application. */
function heard(ws: BunWebSocket): boolean {
  const socket = socketOf(ws);
  socket?.arrived(1, 0);
  socket?.heard();
  return socket !== undefined;
}

const turnCorks = new Corks();
/** Flushes in a microtask, because the application may close its own socket right after `await publish()`. */
const microtaskCorks = new Corks(queueMicrotask);

/**
 * Adapts a Bun WebSocket for `ServerSocket`. This is a class because closures would need more memory for each
 * socket.
 *
 * Bun makes a system call for each message. To save calls, this class sends only the first message of an
 * event loop turn immediately, and sends the rest as one batch at the end of the turn. After a batch of two
 * or more messages, the first message of the next turn is batched too, and so it is in a busy turn.
 */
class BunSocket implements RawSocket {
  readonly owner: ServerSocket;
  readonly compresses: boolean;
  readonly #ws: BunWebSocket;
  readonly #isNode: boolean;
  readonly #corks: Corks;
  readonly #lingering: LingeringBuffers;
  /**
   * The batch of messages to send at the end of this event loop turn. Undefined while the socket is not
   * batching. Batching starts with the second message in one turn.
   */
  #held: (string | Uint8Array<ArrayBuffer>)[] | undefined = undefined;
  #heldBytes = 0;
  /** Whether `#corks` will send the batch. */
  #isCorked = false;
  /** The latest event loop turn in which this socket sent a message immediately, without batching. */
  #turn = -1;
  /** The size of the send buffer when it was last read. */
  #seenBytes = 0;
  /** The largest size of the send buffer that was seen since the last poll. 0 if no poll is scheduled. */
  #peakBytes = 0;
  /** The close frame that `close()` has postponed. */
  #closeFrame: { readonly code: number; readonly reason: string; awaitsPong: boolean } | undefined =
    undefined;

  constructor(ws: BunWebSocket, wanted: WantedUpgrade, sockets: OpenSockets) {
    this.#ws = ws;
    this.#isNode = wanted.isNode === true;
    this.#corks = isAttached(ws.data) ? turnCorks : microtaskCorks;
    this.compresses = sockets.compress && !this.#isNode;
    this.#lingering = sockets.lingeringBuffers;
    this.owner = sockets.adopt(this, wanted);
  }

  get discardsAfterClose(): boolean {
    return true;
  }

  get bufferedBytes(): number {
    // Bun reports an empty buffer for a closing socket, even if bytes are unsent.
    return this.#ws.readyState === WebSocket.OPEN ? this.#watchBuffer() + this.#heldBytes : Infinity;
  }

  send(data: string | Uint8Array<ArrayBuffer>): boolean {
    if (this.#ws.readyState !== WebSocket.OPEN) return false;
    if (!this.#isNode && !this.#lingering.allows(this.#seenBytes + data.length)) {
      throw new FlotillaError("backpressure", "the send buffers of closed sockets fill the memory");
    }
    const turn = this.#corks.turn();
    if (this.#held === undefined && this.#turn !== turn && this.#corks.allowsSingleWrite()) {
      this.#turn = turn;
      this.#write(data);
      return true;
    }
    this.#held ??= [];
    this.#held.push(data);
    this.#cork();
    // Measuring a string's UTF-8 size is slow, so this uses the upper bound of three bytes per UTF-16 unit.
    this.#heldBytes += typeof data === "string" ? data.length * 3 : data.byteLength;
    if (this.#heldBytes >= BATCH_BYTES_MAX) this.uncork();
    return true;
  }

  offer(data: string | Uint8Array<ArrayBuffer>, bytes: number): boolean {
    if (this.#seenBytes > 0) return false;
    if (this.#held === undefined) this.#held = [data];
    else this.#held.push(data);
    if (this.#corks === microtaskCorks) this.#cork();
    this.#heldBytes += bytes;
    return true;
  }

  #cork(): void {
    if (!this.#isCorked) this.#corks.add(this.owner);
    this.#isCorked = true;
  }

  uncork(): void {
    const held = this.#held;
    this.#isCorked = false;
    if (held === undefined || held.length === 0) return;
    // The application may have closed its own socket during this turn. Bun would then discard the batch silently.
    if (this.#ws.readyState !== WebSocket.OPEN) return this.owner.closing();
    this.#held = held.length > 1 ? [] : undefined;
    this.#heldBytes = 0;
    if (held.length === 1) return this.#write(held[0] as string | Uint8Array<ArrayBuffer>);
    this.#ws.cork(() => {
      for (const data of held) this.#write(data);
    });
  }

  #write(data: string | Uint8Array<ArrayBuffer>): void {
    const status = this.compresses ? compressing(data, () => this.#ws.send(data, true)) : undefined;
    if (status === undefined) this.#ws.send(data);
  }

  /**
   * Waits until the buffer is empty, because Bun reports a socket as closed as soon as `close()` is called.
   * The node could then neither wait for the buffered messages nor terminate a client that does not read them.
   *
   * A leaving node also waits until the peer has answered a ping, and so has read the last packet. If the
   * process ended earlier, the peer's next write would fail, and the peer would discard that packet unread.
   */
  close(code: number, reason: string): void {
    this.uncork();
    this.#closeFrame = { code, reason, awaitsPong: this.#isNode && code === CLOSE.leaving };
    if (this.#closeFrame.awaitsPong) this.#ws.ping();
    this.#closeIfDue();
  }

  ended(code: number, reason: string): void {
    // Code 1006 without a reason means that the TCP connection has ended, so Bun has freed the send buffer.
    const isBroken = code === ABNORMAL && reason === "";
    if (!isBroken && this.#seenBytes > 0) this.#lingering.add(this.#seenBytes);
    this.owner.ended(code, reason);
  }

  drained(): void {
    this.#closeIfDue();
    this.owner.drained();
  }

  /**
   * Returns the number of bytes in Bun's send buffer. Polls a buffer that is not empty, because Bun emits no
   * `drain` event if the buffer shrinks during a send, a ping, a pong or a read.
   */
  #watchBuffer(pollMs = 1): number {
    const bytes = this.#seenBytes = this.#ws.getBufferedAmount();
    if (bytes > 0 && this.#peakBytes === 0) this.#pollAfter(pollMs);
    this.#peakBytes = Math.max(this.#peakBytes, bytes);
    return bytes;
  }

  #pollAfter(delayMs: number): void {
    systemClock.timer(delayMs, () => {
      const peakBytes = this.#peakBytes;
      this.#peakBytes = 0;
      if (this.#ws.readyState !== WebSocket.OPEN) return;
      if (this.#watchBuffer(Math.min(delayMs * 2, POLL_MS_MAX)) < peakBytes) this.drained();
    });
  }

  ponged(): void {
    if (this.#closeFrame !== undefined) this.#closeFrame.awaitsPong = false;
    this.#closeIfDue();
    this.owner.ponged();
  }

  #closeIfDue(): void {
    const frame = this.#closeFrame;
    if (frame === undefined || frame.awaitsPong || this.#watchBuffer() > 0) return;
    this.#closeFrame = undefined;
    this.#ws.close(frame.code, frame.reason);
  }

  terminate(): void {
    this.#ws.terminate();
  }

  ping(): boolean {
    this.#ws.ping();
    return true;
  }

  pause(): boolean {
    this.#ws.pause();
    return true;
  }

  resume(): void {
    this.#ws.resume();
  }
}
