import type { Outbox, SendOutcome } from "../../delivery/connection/outbox.ts";
import type { ConnectionDetails, ConnectionSink } from "../../delivery/connection/sink.ts";
import { BoundedMap } from "../../lib/collections/bounded_map.ts";
import { DECISION_MS_MAX } from "../../server/gateway/with_deadline.ts";
import { type Bytes, concatBytes, hex } from "../../lib/bytes.ts";
import { every, type Timer } from "../../lib/clock.ts";
import { reasonOf } from "../../lib/errors.ts";
import { within } from "../../lib/within.ts";
import { Semaphore } from "../../lib/semaphore.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import type { Socket, SocketEvents } from "../../lib/net/socket.ts";
import type { Connection } from "../../lib/runtime/packages/yjs.ts";
import type { Context } from "./context.ts";
import { type Reason, REASONS } from "./reasons.ts";
import type { Copies, Watcher } from "./copies.ts";
import type { Copy } from "./copy.ts";
import {
  AUTH,
  decodeFrame,
  type Frame,
  frameOf,
  isFirstRequest,
  requestAfter,
  stateVectorIn,
  SYNC,
  textIn,
  TYPES,
} from "./frames.ts";
import type { Gate } from "./gate.ts";
import type { Client } from "./hocuspocus_adapter.ts";
import type { Visitor } from "./pass.ts";

/** How many documents of a socket sign in and load at once. The others wait, because Hocuspocus would close the socket. */
export const OPENING_MAX = 64;
/** How many tokens of a socket may be refused, beyond as many as were accepted. */
export const REFUSALS_MAX = 100;
const ENDED_MAX = 1_000;
/** How much a socket may send ahead of its documents' tokens. Hocuspocus would keep 5 MiB for any stranger. */
export const EARLY_BYTES_MAX = 65_536;
/** y-websocket gives up after a close code from 4400 to 4499. */
const FORBIDDEN = 4403;
/** The codes with which Hocuspocus itself closes a socket in these cases. */
const UNREADABLE = 4401, RESET = 4205;
const OPEN = 1, CLOSED = 3;

/** A client of y-websocket names its one document and its token in the URL. */
export interface PlainClient {
  readonly name: string;
  readonly token: string;
}

/** The handshake of a socket, and what decides on its rights. */
export interface Arrival extends Pick<Visitor, "remote" | "network" | "options"> {
  readonly request: Request;
  readonly details: Partial<ConnectionDetails>;
  readonly plain: PlainClient | undefined;
  readonly onClose: (code: number) => void;
}

/** One document of a socket. */
interface Part {
  /** Resolves when the document is open, or has ended. */
  readonly settled: PromiseWithResolvers<void>;
  /** The client's frames, until Hocuspocus gets this document. */
  waiting: Bytes[] | undefined;
  /** Gets the state vector of the client's first request. Undefined once the client is accepted. */
  request: PromiseWithResolvers<Uint8Array> | undefined;
  hasToken?: boolean;
  isAccepted?: boolean;
  open?: { readonly connection: Connection; readonly copy: Copy };
  /** The cursors that Hocuspocus sends right before the document is open. An order may have come during its load. */
  cursors?: Bytes | undefined;
  /** The whole document, which must precede Hocuspocus's next answer. */
  head?: Bytes | undefined;
  /** Set while the client is asked for a new token. */
  takeToken?: ((token: string | undefined) => void) | undefined;
  hasAnswered?: boolean;
  isSynced?: boolean;
  /** How many "saved" frames Hocuspocus has sent, and how many of them the client has got. */
  applied: number;
  confirmed: number;
}

/** Stands between one socket and Hocuspocus. It holds back each "saved" until the store has the edit. */
export class Session implements SocketEvents, Visitor, Watcher {
  readonly id: string;
  readonly remote: Visitor["remote"];
  readonly network: Visitor["network"];
  readonly options: Visitor["options"];
  readonly #context: Context;
  readonly #socket: Socket;
  readonly #plain: PlainClient | undefined;
  readonly #onClose: Arrival["onClose"];
  readonly #sink: ConnectionSink;
  readonly #outbox: Outbox | undefined;
  readonly #client: Client;
  /** What Hocuspocus takes for the socket. */
  readonly #wire = {
    readyState: OPEN,
    send: (frame: Bytes): void => this.#fromServer(frame),
    // The codes of Hocuspocus, such as that of its timeout, would be final for y-websocket.
    close: (code: number = CLOSE.normal, reason: string = ""): void =>
      this.#hangUp(this.#plain === undefined ? code : CLOSE.tryAgainLater, reason),
  };
  /** By address. */
  readonly #parts = new Map<string, Part>();
  /** A provider goes on sending to these addresses. Hocuspocus would collect that, and then close the socket. */
  readonly #ended = new BoundedMap<true>(ENDED_MAX);
  readonly #opening: Semaphore;
  readonly #life: Timer;
  #earlyBytes = 0;
  #refusalsLeft = REFUSALS_MAX;

  constructor(
    context: Context,
    copies: Copies,
    gate: Gate,
    socket: Socket,
    { request, details, plain, remote, network, options, onClose }: Arrival,
  ) {
    const { cluster, hocuspocus } = context, { clock, random, connections, tally } = cluster.node;
    this.#context = context;
    this.#socket = socket;
    this.#plain = plain;
    this.#onClose = onClose;
    this.id = hex(random.bytes(16));
    this.remote = remote;
    this.network = network;
    this.options = options;
    this.#sink = {
      takes: "nothing",
      onDrain: undefined,
      get bufferedBytes() {
        return socket.bufferedBytes;
      },
      send: (data) => socket.send(data),
      close: (code, reason) => socket.close(code, reason),
      terminate: () => socket.terminate(),
    };
    cluster.registerConnection(this.id, details, this.#sink);
    tally.opened++;
    this.#outbox = connections.of(this.id, this.#sink).outbox;
    copies.watchers.set(this.#wire, this);
    gate.visitors.set(request, this);
    this.#client = hocuspocus.accept(this.#wire, request);
    this.#opening = new Semaphore(Math.min(OPENING_MAX, hocuspocus.pendingDocumentsMax));
    // The listener's heartbeat closes a socket that sends no pongs, so Hocuspocus need not close a quiet one.
    this.#life = every(clock, Math.ceil(hocuspocus.idleTimeoutMs / 2), () => this.#client.touch());
    this.#signIn();
  }

  #signIn(): void {
    const plain = this.#plain;
    if (plain !== undefined) void this.#fromClient(frameOf(plain.name, TYPES.auth, AUTH.token, plain.token));
  }

  // --- From the client ---

  /** Returns a promise, so that the frame counts in the ledger until the store has its edit. */
  message(data: string | Bytes): Promise<unknown> | undefined {
    const { tally } = this.#context.cluster.node, plain = this.#plain;
    tally.messagesIn++;
    tally.bytesIn += data.length;
    if (this.#wire.readyState !== OPEN) return undefined;
    if (plain === undefined) return this.#fromClient(typeof data === "string" ? new Uint8Array() : data);
    // y-partyserver's provider sends texts of its own.
    if (typeof data === "string") return undefined;
    const isKnown = data[0] === TYPES.sync || data[0] === TYPES.awareness;
    return isKnown ? this.#fromClient(concatBytes(frameOf(plain.name), data)) : undefined;
  }

  #fromClient(data: Bytes): Promise<unknown> | undefined {
    let frame: Frame;
    let stateVector: Uint8Array | undefined;
    try {
      frame = decodeFrame(data);
      stateVector = stateVectorIn(frame);
      if (this.#takesToken(frame)) return undefined;
    } catch (thrown) {
      return void this.#hangUp(UNREADABLE, reasonOf(thrown));
    }
    const { address, type } = frame;
    let part = this.#parts.get(address);
    if (part === undefined) {
      if (type !== TYPES.auth && this.#ended.has(address)) return undefined;
      const request = Promise.withResolvers<Uint8Array>();
      part = { settled: Promise.withResolvers(), request, waiting: [], applied: 0, confirmed: 0 };
      this.#parts.set(address, part);
    }
    if (stateVector !== undefined) part.request?.resolve(stateVector);
    if (part.hasToken && isFirstRequest(frame)) return this.#greet(address, part, data);
    if (part.waiting === undefined) this.#client.handleMessage(data);
    else this.#keepWaiting(part, part.waiting, data, type === TYPES.auth);
    return part.hasToken ? this.#handled(part, type === TYPES.sync) : undefined;
  }

  /** Passes on the request of a client that has nothing yet. Newcomers share the encoding of a large document. */
  async #greet(address: string, part: Part, request: Bytes): Promise<void> {
    await this.#handled(part, false);
    if (part.open === undefined) return;
    const { connection, copy } = part.open;
    const head = await copy.encoding.headFor(address, this.#context.budget.holders.get(connection));
    if (this.#parts.get(address) !== part || this.#wire.readyState !== OPEN) return;
    part.head = head?.frame ?? part.head;
    this.#client.handleMessage(head === undefined ? request : requestAfter(address, head.stateVector));
    await connection.waitForPendingMessages();
  }

  #keepWaiting(part: Part, waiting: Bytes[], data: Bytes, isToken: boolean): void {
    if (part.hasToken) return void waiting.push(data);
    if (isToken) {
      for (const early of waiting) this.#earlyBytes -= early.length;
      part.hasToken = true;
      waiting.push(data);
      return void this.#open(part, waiting);
    }
    waiting.push(data);
    this.#earlyBytes += data.length;
    if (this.#earlyBytes > EARLY_BYTES_MAX) this.#hangUp(RESET, "Reset Connection");
  }

  async #open(part: Part, waiting: readonly Bytes[]): Promise<void> {
    await this.#opening.take(1);
    part.waiting = undefined;
    for (const frame of waiting) {
      if (this.#wire.readyState === OPEN) this.#client.handleMessage(frame);
    }
    await part.settled.promise;
    this.#opening.give(1);
  }

  /** Returns true if the frame has the token that a pass waits for. Throws `malformed`. */
  #takesToken(frame: Frame): boolean {
    const takeToken = this.#parts.get(frame.address)?.takeToken;
    // A provider that is leaving the document would never answer.
    if (frame.type === TYPES.close) takeToken?.(undefined);
    if (frame.type !== TYPES.auth || takeToken === undefined) return false;
    takeToken(textIn(frame));
    return true;
  }

  async #handled(part: Part, mayEdit: boolean): Promise<void> {
    if (part.open === undefined) await part.settled.promise;
    await part.open?.connection.waitForPendingMessages();
    if (mayEdit) await part.open?.copy.writer.kept.catch(() => {});
  }

  drain(): void {
    this.#sink.onDrain?.();
  }

  close(code: number, reason: string): void {
    const { cluster } = this.#context;
    this.#wire.readyState = CLOSED;
    cluster.node.tally.countClose(code);
    cluster.unregisterConnection(this.id, this.#sink);
    this.#life.cancel();
    this.#onClose(code);
    this.#client.handleClose({ code, reason });
    for (const { settled, takeToken } of this.#parts.values()) {
      settled.resolve();
      takeToken?.(undefined);
    }
  }

  // --- For the passes ---

  hold(): () => void {
    return this.#outbox?.hold() ?? (() => {});
  }

  get canRenew(): boolean {
    return this.#plain === undefined;
  }

  async renew(address: string): Promise<string | undefined> {
    const part = this.#parts.get(address);
    // The outbox is held.
    if (part === undefined || !this.#socket.send(frameOf(address, TYPES.auth, AUTH.token))) return undefined;
    const answered = new Promise<string | undefined>((resolve) => part.takeToken = resolve);
    const { clock } = this.#context.cluster.node;
    const token = await within(clock, DECISION_MS_MAX, answered, () => undefined, { unref: true });
    part.takeToken = undefined;
    return token;
  }

  async stateVectorFor(name: string): Promise<Uint8Array | undefined> {
    const isSigningIn = ([address, { request }]: [string, Part]): boolean =>
      request !== undefined && address.split("\0", 1)[0] === name;
    const part = this.#parts.entries().find(isSigningIn)?.[1];
    if (part?.request === undefined) return undefined;
    const sent = Promise.race([part.request.promise, part.settled.promise.then(() => undefined)]);
    return await within(this.#context.cluster.node.clock, DECISION_MS_MAX, sent, () => undefined, {
      unref: true,
    });
  }

  // --- From Hocuspocus ---

  connected(connection: Connection, copy: Copy): void {
    const part = this.#parts.get(connection.messageAddress);
    // The document was unloaded while this client was joining it.
    if (copy.signal.aborted) return this.sendAway();
    if (part === undefined) return;
    part.open = { connection, copy };
    part.settled.resolve();
    if (part.cursors !== undefined) this.#fromServer(part.cursors);
    part.cursors = undefined;
  }

  answered(connection: Connection): void {
    const part = this.#parts.get(connection.messageAddress);
    if (part !== undefined) part.hasAnswered = true;
  }

  #fromServer(data: Bytes): void {
    const frame = decodeFrame(data), { address, type, body } = frame, plain = this.#plain;
    if (type === TYPES.close || (type === TYPES.auth && body[0] === AUTH.denied)) {
      return this.#end(frame, data);
    }
    const part = this.#parts.get(address);
    if (type === TYPES.auth && body[0] === AUTH.accepted && part !== undefined) {
      part.isAccepted = true;
      part.request = undefined;
      this.#refusalsLeft++;
    }
    if (type === TYPES.awareness && part !== undefined && part.open === undefined) {
      return void (part.cursors = data);
    }
    if (type === TYPES.sync && body[0] === SYNC.answer && part?.head !== undefined) {
      this.#fromServer(part.head);
      part.head = undefined;
    }
    if (plain === undefined) {
      return type === TYPES.saved && body[0] === 1 ? this.#confirm(part, data) : this.#send(data, address);
    }
    if (type === TYPES.sync || type === TYPES.awareness) {
      this.#send(data.subarray(data.length - body.length - 1), address);
    } else if (type === TYPES.auth && body[0] === AUTH.token) this.#signIn();
  }

  /**
   * A returning provider first sends the edits that it has queued. These may build on edits that only its answer brings,
   * and it does not count them. So the first confirmations wait for the answer, and for a moment when all is kept.
   */
  #confirm(part: Part | undefined, saved: Bytes): void {
    if (part?.open === undefined) return;
    const applied = ++part.applied;
    if (part.hasAnswered !== true) return;
    part.open.copy.writer.kept.then(() => {
      part.isSynced ||= applied === part.applied;
      for (; part.isSynced && part.open !== undefined && part.confirmed < applied; part.confirmed++) {
        this.#send(saved);
      }
    }, () => part.open === undefined || this.sendAway());
  }

  #end(frame: Frame, data: Bytes): void {
    const { address } = frame, reason = textIn(frame), part = this.#parts.get(address);
    const code = Object.hasOwn(REASONS, reason) ? REASONS[reason as Reason] : undefined;
    this.#parts.delete(address);
    this.#ended.set(address, true);
    part?.settled.resolve();
    if (part !== undefined) delete part.open;
    part?.takeToken?.(undefined);
    // What is held for this document will never be allowed now.
    this.#outbox?.discard(address);
    // So that the limits for new connections also hold for guessing tokens.
    if (part?.isAccepted !== true) this.#refusalsLeft--;
    if (this.#refusalsLeft < 0) {
      this.#hangUp(RESET, "Reset Connection");
    } else if (this.#plain === undefined && code !== CLOSE.tryAgainLater) this.#send(data);
    else this.#hangUp(code ?? (part?.isAccepted === true ? CLOSE.tryAgainLater : FORBIDDEN), reason);
  }

  // --- To the client ---

  /** A frame with the content of a document names its `address`, so that it can be discarded. */
  #send(frame: Bytes, address?: string): void {
    this.#outbox?.sendOnce(frame, frame.length, this.#sent, "burst", false, address);
  }

  /** A client cannot do without any frame, whatever the option `slowConsumer` says. */
  readonly #sent = (outcome: SendOutcome): void => {
    if (outcome === "backpressure") this.#hangUp(CLOSE.slowConsumer, "the client reads too slowly");
  };

  sendAway(): void {
    this.#hangUp(CLOSE.tryAgainLater, "try-again-later" satisfies Reason);
  }

  #hangUp(code: number, reason: string): void {
    this.#wire.readyState = CLOSED;
    if (this.#outbox?.open === true) this.#outbox.close(code, reason);
    else this.#socket.close(code, reason);
  }
}
