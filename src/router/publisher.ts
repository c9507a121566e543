/**
 * Sends one message to many connections at once. Each node gets the message once, in one frame, and passes it
 * to those of its connections that belong to the audience.
 *
 * The MESSAGES lane carries publications; the CONTROL lane carries answers. Numbers are varints.
 *
 *   publication   1 if the payload is text, else 0 | number | remainingMs | audience | except
 *                 | length of the head | head | payload
 *   answer        number | how many connections the message was passed to
 *                 | 1 if the node has dropped the message for an open connection, else 0
 *
 * Plain clients get the payload. SDK clients get the head and the payload together, as a `publication` frame
 * of `client_protocol.ts`. So only the node that publishes has to encode that frame.
 */
import { encodePublicationHead, type MessageInfo } from "../client_protocol.ts";
import type { ClientMemory } from "../connection/client_memory.ts";
import type { LocalConnection } from "../connection/local_connection.ts";
import { MESSAGE_MEMORY_BYTES, type SendOutcome } from "../connection/outbox.ts";
import type { ConnectionSink } from "../connection/sink.ts";
import { ByteBudget } from "../lib/byte_budget.ts";
import { type Bytes, compactBytes, concatBytes, getUint48, unhex } from "../lib/bytes.ts";
import type { Clock } from "../lib/clock.ts";
import { Deque } from "../lib/deque.ts";
import { FlotillaError } from "../lib/errors.ts";
import { isPromise } from "../lib/is_promise.ts";
import { CONNECTION_ID_BYTES_MAX } from "../lib/limits.ts";
import { ByteReader, ByteWriter } from "../lib/varint.ts";
import {
  CONTROL,
  type DownReason,
  type Lane,
  type Links,
  type LinkService,
  MESSAGES,
  type Session,
} from "../link/contract.ts";
import { FrameQueue } from "../link/frame_queue.ts";
import { Requests } from "../link/requests.ts";
import { Callbacks, type CallOutcome } from "../load/callbacks.ts";
import { openAccount } from "../load/ledger.ts";
import { type Job, Scheduler } from "../load/scheduler.ts";
import { deliveryOf } from "./checks.ts";
import {
  type Joined,
  type Published,
  PUBLISHER_PORT,
  type PublishOptions,
  type RouterOptions,
} from "./contract.ts";
import { CALL_OVERHEAD_BYTES, type Delivery } from "./delivery.ts";
import { asText } from "./frames.ts";

/** The audience of a broadcast: all connections of a node. */
export const EVERYONE = "";
/** The longest name of an audience, in bytes of UTF-8. */
const AUDIENCE_BYTES_MAX = 512;
const HEAD_BYTES_MAX = 2_048;
/** The maximum number of unanswered publications per node. Further ones are sent without waiting for an answer. */
const UNANSWERED_MAX = 10_000;
/**
 * Once this many bytes were published to local clients in one turn, `publish()` pauses before it resolves.
 * Otherwise, a loop of `await publish()` would never let the sockets send, and fast clients would be closed as slow.
 */
const TURN_BYTES = 131_072;
/** How often a publication that waits for memory checks whether it can continue, in ms. */
const PAUSE_MS = 1;
/**
 * Publications may use the memory reserve while they hold less than 1/16 of the memory budget, which is half of the
 * reserve. Otherwise, steady direct messages could keep the reserve in use, and delay every publication until its
 * deadline.
 */
const MEMORY_SHARE = 16;

/**
 * The result for a node that has not answered, or that has dropped the publication without sending it to any
 * client.
 */
const UNCONFIRMED: Published = { connections: 0, unknown: 1 };
const NOBODY: Published = { connections: 0, unknown: 0 };

/** The sender of a publication: a local connection, or this node itself. */
export type Sender = Pick<MessageInfo, "connectionId" | "userId">;

const SERVER: Sender = { connectionId: null, userId: null };

/** The recipients and the sender of a message. */
export interface Address {
  readonly audience: string;
  /** The id of a connection that does not get the message. */
  readonly except?: string | undefined;
  /**
   * The channel on which SDK clients receive the message. If omitted, they receive it outside any channel.
   */
  readonly channel?: string;
  /** The sender of the message. Default: this node itself. */
  readonly sender?: Sender | undefined;
}

type ResolvedAddress = { readonly audience: string; readonly except: string; readonly head: Bytes };

/** A connection of this node that gets a message. */
export type Recipient = Pick<LocalConnection, "connectionId" | "outbox">;

/**
 * Passes a message to its recipients. `result` is undefined if some must wait for memory. `steps` is the number of
 * copies.
 */
type Attempt = (isBehind: boolean) => { readonly result: Published | undefined; readonly steps: number };

interface Queued {
  readonly attempt: Attempt;
  /** How many bytes the message counts towards `waitingBytesMax`. */
  readonly bytes: number;
  readonly resolve: (result: Published) => void;
}

export interface PublisherContext {
  readonly links: Pick<Links, "nodeId" | "incarnation" | "register">;
  /** Returns this node's own connections that belong to an audience. */
  readonly recipients: (audience: string) => Iterable<Recipient>;
  /**
   * Returns a function that passes a message to the application's listeners, or undefined if the audience has none.
   * `head` is an encoded `PublicationHead`.
   */
  readonly listenerCall?: (audience: string, data: string | Bytes, head: Bytes) => (() => void) | undefined;
  /** The memory budget for messages queued for this node's clients. */
  readonly memory: Pick<ClientMemory, "makeRoom" | "bytesMax">;
  readonly clock: Clock;
  readonly options: Pick<RouterOptions, "deliveryTimeoutMs" | "messageBytesMax" | "waitingBytesMax">;
  /** Resolves when this node has discovered its peers. Publications wait for it. */
  readonly joined: Joined;
}

export class Publisher implements LinkService {
  readonly #context: PublisherContext;
  /** Tracks the publications for which a peer has not yet reported its delivery result. */
  readonly #answers: Requests<Published>;
  /** By nodeId. */
  readonly #peers = new Map<string, FrameQueue>();
  /** The sessions of peers that are suspected to be down. A publication does not wait for these peers. */
  readonly #suspects = new Set<Session>();
  readonly #writer = new ByteWriter();
  /** The publications that wait for memory or for the next turn of the event loop, oldest first. */
  readonly #queue = new Deque<Queued>();
  /** Limits the total size of the queued publications. */
  readonly #waiting: ByteBudget;
  /** Counts the memory of all copies that are still in outboxes: see `MEMORY_SHARE`. */
  readonly #share: ByteBudget;
  readonly #scheduler: Scheduler;
  /** The calls of the application's listeners, grouped by audience. */
  readonly #listenerCalls: Callbacks;
  readonly #origin: number;
  #lastNumber = 0;
  /** How many times this node has lost a peer that may still be running. */
  #losses = 0;
  /** The total length of the publications that have gone to local clients in the turn `#turn`. */
  #turnBytes = 0;
  #turn = -1;
  #stopped = false;

  /** Registers the publisher with the links. Must run before the links start. */
  constructor(context: PublisherContext) {
    this.#context = context;
    this.#answers = new Requests(context.clock, UNANSWERED_MAX);
    this.#waiting = new ByteBudget(context.options.waitingBytesMax);
    this.#share = new ByteBudget(context.memory.bytesMax / MEMORY_SHARE);
    this.#scheduler = Scheduler.of(context.clock);
    this.#listenerCalls = new Callbacks(context.clock, openAccount("listeners"));
    this.#origin = getUint48(unhex(context.links.incarnation), 0);
    context.links.register(PUBLISHER_PORT, this);
  }

  /**
   * Sends a message to all connections of an audience on the nodes that `nodesOf` returns. Does not wait until the
   * clients have read it. Publications from this node to one connection arrive in the order of the calls. The
   * application may change `data` after the call.
   *
   * @throws FlotillaError `invalid-option`, `too-large`, `timeout`, `aborted` or `not-running`
   */
  async publish(
    address: Address,
    data: string | Uint8Array,
    nodesOf: () => Iterable<string>,
    options: PublishOptions = {},
  ): Promise<Published> {
    const message = this.#message(data, options);
    // Copies the payload once for all nodes, because the application may modify `data` after the call.
    const payload = new Uint8Array(message.payload);
    const answers: Promise<Published>[] = [];
    const earlierLosses = this.#losses;
    message.remainingMs = await this.#context.joined(options) ?? message.remainingMs;
    this.#checkWanted(options.signal);
    // A peer that was lost while this node was joining may have subscribers, but `nodesOf()` no longer names it.
    const lostPeers = this.#losses - earlierLosses;
    const head = this.#nextHead(address, message.text);
    const to = { audience: address.audience, except: address.except ?? "", head };
    for (const nodeId of nodesOf()) {
      if (nodeId !== this.#context.links.nodeId) {
        answers.push(this.#ask(nodeId, to, message, payload, options.signal));
      } else {
        const own = message.text ? message.data : payload;
        const copy = new Copies(own, payload.byteLength, () => concatBytes(head, payload), to);
        answers.push(Promise.resolve(this.#passOn(copy, message.remainingMs)));
      }
    }
    const results = await Promise.all(answers);
    const isTurnFull = this.#turnBytes >= TURN_BYTES && this.#turn === this.#scheduler.turn;
    await (isTurnFull ? this.#scheduler.nextTurn() : this.#scheduler.pause());
    return {
      connections: results.reduce((sum, { connections }) => sum + connections, 0),
      unknown: lostPeers + results.filter(({ unknown }) => unknown > 0).length,
    };
  }

  /**
   * Stops waiting for the answers of other nodes. Later calls are rejected with `not-running`. Idempotent.
   */
  stop(): void {
    this.#stopped = true;
    this.#answers.stop();
    this.#listenerCalls.stop();
    // The oldest waiting publication may have reached some clients. Without an answer, the publishing node
    // would report that the publication reached no client here.
    this.#queue.front()?.resolve(UNCONFIRMED);
  }

  #message(data: string | Uint8Array, options: PublishOptions): Delivery {
    const { clock, options: defaults } = this.#context;
    const message = deliveryOf(data, options, clock, defaults);
    this.#checkWanted(options.signal);
    const { messageBytesMax } = defaults;
    if (message.isLongerThan(messageBytesMax)) {
      throw refusal("too-large", `it has ${message.bytes} bytes, and messageBytesMax is ${messageBytesMax}`);
    }
    return message;
  }

  #nextHead({ channel = "", sender = SERVER }: Address, isText: boolean): Bytes {
    const info = { ...sender, time: this.#context.clock.wallTime() };
    return encodePublicationHead({ origin: this.#origin, number: ++this.#lastNumber, channel, info }, isText);
  }

  #checkWanted(signal: AbortSignal | undefined): void {
    if (this.#stopped) throw refusal("not-running", "this node has stopped");
    if (signal?.aborted === true) throw refusal("aborted", "the caller's signal has fired");
  }

  // --- To other nodes ---

  /**
   * Sends a message to a node. Resolves with its answer, or with `UNCONFIRMED` after a timeout. A timeout
   * does not remove the message from the queue, because the node's clients would never learn that they missed
   * it.
   */
  async #ask(
    nodeId: string,
    { audience, except, head }: ResolvedAddress,
    { text, remainingMs }: Delivery,
    payload: Bytes,
    signal: AbortSignal | undefined,
  ): Promise<Published> {
    const peer = this.#peers.get(nodeId);
    if (peer === undefined) return UNCONFIRMED;
    // A publication that does not wait for an answer has the number 0, which matches no pending request.
    const send = (number = 0): void => {
      this.#writer.byte(text ? 1 : 0);
      this.#writer.varint(number);
      this.#writer.varint(Math.ceil(remainingMs));
      this.#writer.text(audience);
      this.#writer.text(except);
      this.#writer.bytes(head);
      const frame = { head: this.#writer.take(), payload };
      if (!peer.send(frame)) this.#answers.answered(peer.session, number, UNCONFIRMED);
    };
    if (this.#suspects.has(peer.session) || this.#answers.isFull(peer.session)) {
      send();
      return UNCONFIRMED;
    }
    try {
      return await this.#answers.ask(peer.session, "send a message", send, remainingMs, signal);
    } catch {
      return UNCONFIRMED;
    }
  }

  // --- The interface `LinkService` ---

  up(session: Session): void {
    const { waitingBytesMax } = this.#context.options;
    this.#peers.set(session.nodeId, new FrameQueue(session, PUBLISHER_PORT, waitingBytesMax));
  }

  /** Handles a frame from a peer. Throws `malformed` if the frame is invalid. */
  frame(session: Session, lane: Lane, frame: Bytes): void {
    if (lane === CONTROL) {
      const reader = new ByteReader(frame, "the answer to a publication");
      const [number, connections, unknown] = [reader.varint(), reader.varint(), reader.varint()];
      reader.end();
      return this.#answers.answered(session, number, { connections, unknown });
    }
    // `frame` may be a view of a much larger packet. If the publication has to wait, a copy lets that packet
    // be freed.
    const payload = this.#queue.size === 0 ? frame : compactBytes(frame);
    const reader = new ByteReader(payload, "a publication");
    const form = reader.byte();
    if (lane !== MESSAGES || form > 1) throw reader.malformed(`has the form ${form} on lane ${lane}`);
    const [number, remainingMs] = [reader.varint(), reader.varint()];
    const audience = reader.text(AUDIENCE_BYTES_MAX, 0);
    const except = reader.text(CONNECTION_ID_BYTES_MAX, 0);
    const head = reader.bytes(HEAD_BYTES_MAX) as Bytes;
    const { byteLength } = reader.rest();
    const bytes = payload.subarray(payload.byteLength - byteLength);
    const data = form === 1 ? asText(bytes, "a text message") : bytes;
    const framed = payload.subarray(payload.byteLength - byteLength - head.byteLength);
    const copies = new Copies(data, byteLength, () => framed, { audience, except, head });
    const isTooLong = byteLength > this.#context.options.messageBytesMax;
    this.#answer(session, number, isTooLong ? UNCONFIRMED : this.#passOn(copies, remainingMs));
  }

  #answer(session: Session, number: number, result: Published | Promise<Published>): void {
    if (isPromise(result)) return void result.then((known) => this.#answer(session, number, known));
    this.#writer.varint(number);
    this.#writer.varint(result.connections);
    this.#writer.varint(result.unknown);
    session.send(CONTROL, PUBLISHER_PORT, this.#writer.take());
  }

  writable(session: Session, lane: Lane): void {
    if (lane === MESSAGES) this.#peers.get(session.nodeId)?.writable();
  }

  /**
   * Stops waiting for answers from a peer that is suspected of having failed. The peer may still deliver the
   * publications.
   */
  suspect(session: Session, suspected: boolean): void {
    if (!suspected) return void this.#suspects.delete(session);
    this.#suspects.add(session);
    this.#answers.end(session);
  }

  down(session: Session, reason: DownReason): void {
    if (reason !== "left" && reason !== "restarted") this.#losses++;
    this.#suspects.delete(session);
    if (this.#peers.get(session.nodeId)?.session === session) this.#peers.delete(session.nodeId);
    // A node closes all its clients before it leaves. So the publications that it has not answered had no
    // recipients there.
    const hasAllAnswers = reason === "left" && !session.cutLanes.includes(CONTROL);
    if (hasAllAnswers) this.#answers.answered(session, 0, NOBODY, Infinity);
    else this.#answers.end(session);
  }

  // --- To this node's own listeners and connections ---

  /**
   * Passes a message to the listeners and the connections of this node. Connections never wait for a listener. The
   * result does, so that a slow listener slows down a publisher that awaits its calls.
   */
  #passOn(copies: Copies, remainingMs: number): Published | Promise<Published> {
    const { clock, listenerCall } = this.#context;
    const { data, bytes, to: { audience, head } } = copies;
    const deadline = clock.now() + remainingMs;
    const run = listenerCall?.(audience, data, head);
    const heard = run === undefined ? "called" : this.#listenerCalls.add(audience, { run, bytes, deadline });
    const sent = this.#send(copies, deadline);
    return heard === "called" ? sent : resultOf(sent, heard);
  }

  /**
   * Queues a message for its recipients on this node, and returns how many of their outboxes accepted it.
   * Returns a promise if the message has to wait for memory, for the next turn or behind an earlier message.
   * Drops the message if too many bytes are already waiting.
   */
  #send(copies: Copies, deadline: number): Published | Promise<Published> {
    const attempt = this.#attemptFor(copies, deadline);
    const isFirst = this.#queue.size === 0;
    if (isFirst && this.#scheduler.isFree) {
      const { result, steps } = attempt(false);
      this.#scheduler.spend(steps);
      if (result !== undefined) return result;
    }
    const bytes = isFirst ? 0 : copies.bytes + copies.to.head.byteLength + CALL_OVERHEAD_BYTES;
    if (!this.#waiting.take(bytes)) return UNCONFIRMED;
    const { promise, resolve } = Promise.withResolvers<Published>();
    this.#queue.pushBack({ attempt, bytes, resolve });
    if (isFirst) this.#resume();
    return promise;
  }

  #resume(): void {
    this.#scheduler.run("delivery", this.#passOnQueued(), this);
  }

  *#passOnQueued(): Job {
    const { turn } = this.#scheduler;
    for (let first = this.#queue.front(); first !== undefined; first = this.#queue.front()) {
      const { result, steps } = first.attempt(this.#scheduler.turn !== turn);
      if (result === undefined) {
        this.#context.clock.timer(PAUSE_MS, () => this.#resume());
        return steps;
      }
      this.#queue.popFront();
      this.#waiting.give(first.bytes);
      first.resolve(result);
      if (this.#queue.size === 0) return steps;
      yield steps;
    }
  }

  /**
   * Returns a function that queues a message in the recipients' outboxes. If the memory budget for clients is used
   * up, the message waits until `deadline` at most.
   *
   * The budget can run out even if every client reads fast. Sockets send most messages only when the current
   * turn of the event loop ends, and until then every recipient's copy takes memory.
   */
  #attemptFor(copies: Copies, deadline: number): Attempt {
    const { clock, memory, recipients } = this.#context;
    const { audience, except, head } = copies.to;
    // The memory for one client's copy of the message. This slightly overestimates it for plain WebSocket
    // clients.
    const copyBytes = copies.bytes + head.byteLength + MESSAGE_MEMORY_BYTES;
    const tally = new Tally(this.#share, copyBytes);
    let remaining: Recipient[] | undefined;
    return (isBehind) => {
      const isLate = clock.now() >= deadline;
      // Otherwise, a burst in a large channel could delay all later publications for minutes.
      if (isLate && isBehind) return { result: { connections: tally.accepted, unknown: 1 }, steps: 1 };
      let steps = 0;
      let waiting: Recipient[] | undefined;
      // Lists the recipients only once. Otherwise, a client that reconnects before a retry, or during a socket's
      // `send()`, could get the message twice.
      for (const connection of remaining ?? [...recipients(audience)]) {
        const { connectionId, outbox } = connection;
        if (connectionId === except) continue;
        const mayUseReserve = this.#share.fits(copyBytes);
        if (waiting === undefined && (memory.makeRoom(copyBytes, mayUseReserve) || isLate)) {
          steps++;
          tally.add();
          const copy = copies.for(outbox.sink);
          // Sends without a deadline: the message is already counted as accepted, so it must not expire in
          // the outbox.
          const bytes = typeof copy === "string" ? copies.bytes : copy.byteLength;
          outbox.sendOnce(copy, bytes, tally.done, this.#queue.size > 0 ? "delayed" : "burst", mayUseReserve);
        } else (waiting ??= []).push(connection);
      }
      if (steps > 0) this.#countInTurn(copies.bytes + head.byteLength);
      remaining = waiting;
      const result = waiting === undefined
        ? { connections: tally.accepted, unknown: tally.unknown }
        : undefined;
      return { result, steps };
    };
  }

  #countInTurn(bytes: number): void {
    const { turn } = this.#scheduler;
    this.#turnBytes = (turn === this.#turn ? this.#turnBytes : 0) + bytes;
    this.#turn = turn;
  }
}

/** Counts this node in `unknown` if its listeners have missed the message. */
async function resultOf(
  sent: Published | Promise<Published>,
  heard: CallOutcome | Promise<CallOutcome>,
): Promise<Published> {
  const result = await sent;
  return await heard === "called" ? result : { ...result, unknown: 1 };
}

function refusal(code: "not-running" | "aborted" | "too-large", why: string): FlotillaError {
  return new FlotillaError(code, `cannot send a message to many connections: ${why}`);
}

/**
 * Counts the outcomes of one message. A slow client's outbox may keep the callback `done` for a long time.
 * The callback is defined in this class because a closure in `#attemptFor` would keep the message's whole packet in
 * memory during that time.
 */
class Tally {
  accepted = 0;
  unknown = 0;
  readonly #share: ByteBudget;
  readonly #copyBytes: number;

  /** Each copy counts as `copyBytes` in `share` until its outcome is known. */
  constructor(share: ByteBudget, copyBytes: number) {
    this.#share = share;
    this.#copyBytes = copyBytes;
  }

  /** Must be called before a copy is passed to an outbox. */
  add(): void {
    this.accepted++;
    this.#share.add(this.#copyBytes);
  }

  readonly done = (outcome: SendOutcome): void => {
    this.#share.give(this.#copyBytes);
    if (outcome !== "delivered") this.accepted--;
    // A connected client missed the message. Counts this node in `unknown`, the number of nodes on which
    // delivery may be incomplete.
    if (outcome === "backpressure") this.unknown = 1;
  };
}

/** The encodings of one message for plain clients and SDK clients. Each is created only once. */
class Copies {
  readonly data: string | Bytes;
  /** The length of the message in bytes. Text is measured as UTF-8. */
  readonly bytes: number;
  readonly to: ResolvedAddress;
  readonly #frame: () => Bytes;
  #framed: Bytes | undefined;

  /** `frame` returns the message as encoded for SDK clients. It is called at most once. */
  constructor(data: string | Bytes, bytes: number, frame: () => Bytes, to: ResolvedAddress) {
    this.data = data;
    this.bytes = bytes;
    this.to = to;
    this.#frame = frame;
  }

  for({ envelope }: ConnectionSink): string | Bytes {
    return envelope === undefined ? this.data : this.#framed ??= this.#frame();
  }
}
