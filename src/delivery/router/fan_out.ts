/** Passes publications to the listeners and the connections of this node, in order. */
import type { ClientMemory } from "../connection/client_memory.ts";
import type { LocalConnection } from "../connection/local_connection.ts";
import { MESSAGE_MEMORY_BYTES, type SendOutcome } from "../connection/outbox.ts";
import { ByteBudget } from "../../lib/byte_budget.ts";
import type { Bytes } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { Deque } from "../../lib/collections/deque.ts";
import { Callbacks, type CallOutcome } from "../../lib/load/callbacks.ts";
import { openAccount } from "../../lib/load/ledger.ts";
import { type Job, Scheduler } from "../../lib/load/scheduler.ts";
import { type ClientProtocol, type Publication, type SizedFrame, sizeOf } from "../../protocol/contract.ts";
import { Encodings } from "../../protocol/encodings.ts";
import type { Published, RouterOptions } from "./contract.ts";
import { CALL_OVERHEAD_BYTES } from "./delivery.ts";

/**
 * Once this many bytes were published to local clients in one turn, `publish()` pauses before it resolves.
 * Otherwise, a loop of `await publish()` would never let the sockets send, and fast clients would be closed as slow.
 */
const TURN_BYTES = 131_072;
/** So many copies leave at once even if the turn has no time left. Otherwise, a later close could overtake them. */
const TURN_COPIES = 40_000;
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
export const UNCONFIRMED: Published = { connections: 0, unknown: 1 };

export type ResolvedAddress = { readonly audience: string; readonly except: string; readonly head: Bytes };

/** A connection of this node that gets a message. */
export type Recipient = Pick<LocalConnection, "connectionId" | "outbox">;

/**
 * Passes a message to its recipients. `result` is undefined if some must wait for memory. `steps` is the number of
 * copies.
 */
type Attempt = (isBehind: boolean) => { readonly result: Published | undefined; readonly steps: number };

/** How many recipients have taken a message at once, and the others. */
interface Offered {
  readonly taken: number;
  readonly rest: Recipient[] | undefined;
}

interface Queued {
  readonly attempt: Attempt;
  /** How many bytes the message counts towards `waitingBytesMax`. */
  readonly bytes: number;
  readonly resolve: (result: Published) => void;
}

export interface FanOutContext {
  /** Returns this node's own connections that belong to an audience. */
  readonly recipients: (audience: string) => Iterable<Recipient>;
  /**
   * Returns a function that passes a message to the application's listeners, or undefined if the audience has none.
   * `head` is an encoded `PublicationHead`.
   */
  readonly listenerCall?: (audience: string, data: string | Bytes, head: Bytes) => (() => void) | undefined;
  /** Returns the name of the channel whose subscribers are this audience, if they are. */
  readonly channelOf?: (audience: string) => string | undefined;
  /** Returns a result if it takes the message in place of this class. */
  readonly divert?: ((copies: Copies) => Published | undefined) | undefined;
  /** The memory budget for messages queued for this node's clients. */
  readonly memory: Pick<ClientMemory, "makeRoom" | "bytesMax">;
  readonly clock: Clock;
  readonly options: Pick<RouterOptions, "waitingBytesMax">;
}

export class FanOut {
  readonly #context: FanOutContext;
  /** The publications that wait for memory or for the next turn of the event loop, oldest first. */
  readonly #queue = new Deque<Queued>();
  /** Limits the total size of the queued publications. */
  readonly #waiting: ByteBudget;
  /** Counts the memory of all copies that are still in outboxes: see `MEMORY_SHARE`. */
  readonly #share: ByteBudget;
  readonly #scheduler: Scheduler;
  /** The calls of the application's listeners, grouped by audience. */
  readonly #listenerCalls: Callbacks;
  /** The total length of the publications that have gone to local clients in the turn `#turn`. */
  #turnBytes = 0;
  #turnCopies = 0;
  #turn = -1;

  constructor(context: FanOutContext) {
    this.#context = context;
    this.#waiting = new ByteBudget(context.options.waitingBytesMax);
    this.#share = new ByteBudget(context.memory.bytesMax / MEMORY_SHARE);
    this.#scheduler = Scheduler.of(context.clock);
    this.#listenerCalls = new Callbacks(context.clock, openAccount("listeners"));
  }

  /** Whether a publication would have to wait behind others. */
  get isQueueing(): boolean {
    return this.#queue.size > 0;
  }

  /** Must be awaited before `publish()` resolves: see `TURN_BYTES`. */
  pause(): Promise<void> | undefined {
    const isTurnFull = this.#turnBytes >= TURN_BYTES && this.#turn === this.#scheduler.turn;
    return isTurnFull ? this.#scheduler.nextTurn() : this.#scheduler.pause();
  }

  stop(): void {
    this.#listenerCalls.stop();
    // The oldest waiting publication may have reached some clients. Without an answer, the publishing node
    // would report that the publication reached no client here.
    this.#queue.front()?.resolve(UNCONFIRMED);
  }

  /**
   * Passes a message to the listeners and the connections of this node. Connections never wait for a listener. The
   * result does, so that a slow listener slows down a publisher that awaits its calls.
   */
  passOn(copies: Copies, remainingMs: number): Published | Promise<Published> {
    const { clock, divert, listenerCall } = this.#context, diverted = divert?.(copies);
    if (diverted !== undefined) return diverted;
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
    const isFirst = this.#queue.size === 0;
    let offered: Offered | undefined;
    if (isFirst && (this.#turn !== this.#scheduler.turn || this.#turnCopies < TURN_COPIES)) {
      offered = this.#offer(copies);
      this.#scheduler.spend(offered.taken);
      if (offered.rest === undefined) return { connections: offered.taken, unknown: 0 };
    }
    const attempt = this.#attemptFor(copies, deadline, offered);
    if (offered !== undefined) {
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

  /**
   * Gives a message to the recipients that keep up: see `Outbox.offer`. Lists the recipients only once. Otherwise, a
   * client that reconnects before a retry, or during a socket's `send()`, could get the message twice.
   */
  #offer(copies: Copies): Offered {
    const { audience, except, head } = copies.to;
    let taken = 0, rest: Recipient[] | undefined;
    for (const connection of this.#context.recipients(audience)) {
      if (except !== "" && connection.connectionId === except) continue;
      const { outbox } = connection, copy = copies.for(outbox.protocol);
      if (copy === undefined) continue;
      if (outbox.offer(copy.frame, copy.bytes)) taken++;
      else (rest ??= []).push(connection);
    }
    if (taken > 0) this.#countInTurn(taken, rest === undefined ? copies.bytes + head.byteLength : 0);
    return { taken, rest };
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
  #attemptFor(copies: Copies, deadline: number, offered: Offered | undefined): Attempt {
    const { clock, memory } = this.#context;
    const { audience, head } = copies.to, channel = this.#context.channelOf?.(audience);
    // The memory for one client's copy of the message. This slightly overestimates it for plain WebSocket
    // clients.
    const copyBytes = copies.bytes + head.byteLength + MESSAGE_MEMORY_BYTES;
    const tally = new Tally(this.#share, copyBytes);
    let remaining = offered?.rest;
    tally.accepted = offered?.taken ?? 0;
    return (isBehind) => {
      const isLate = clock.now() >= deadline;
      // Otherwise, a burst in a large channel could delay all later publications for minutes.
      if (isLate && isBehind) return { result: { connections: tally.accepted, unknown: 1 }, steps: 1 };
      const { taken, rest = [] } = remaining === undefined
        ? this.#offer(copies)
        : { taken: 0, rest: remaining };
      tally.accepted += taken;
      let steps = taken;
      let waiting: Recipient[] | undefined;
      for (const connection of rest) {
        const { outbox } = connection, copy = copies.for(outbox.protocol);
        if (copy === undefined) continue;
        const mayUseReserve = this.#share.fits(copyBytes);
        if (waiting === undefined && (memory.makeRoom(copyBytes, mayUseReserve) || isLate)) {
          steps++;
          tally.add();
          // Sends without a deadline: the message is already counted as accepted, so it must not expire in
          // the outbox.
          const pace = this.#queue.size > 0 ? "delayed" : "burst";
          if (channel !== undefined) outbox.publish(copy, tally.done, pace, mayUseReserve, audience, channel);
          else outbox.sendOnce(copy.frame, copy.bytes, tally.done, pace, mayUseReserve, audience);
        } else (waiting ??= []).push(connection);
      }
      if (steps > taken) this.#countInTurn(steps - taken, copies.bytes + head.byteLength);
      remaining = waiting;
      const result = waiting === undefined
        ? { connections: tally.accepted, unknown: tally.unknown }
        : undefined;
      return { result, steps };
    };
  }

  #countInTurn(copies: number, bytes: number): void {
    const { turn } = this.#scheduler;
    if (turn !== this.#turn) this.#turnCopies = this.#turnBytes = 0;
    this.#turnCopies += copies;
    this.#turnBytes += bytes;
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

/** One message, encoded once for each protocol of its recipients. */
export class Copies implements Publication {
  readonly data: string | Bytes;
  /** The length of the message in bytes. Text is measured as UTF-8. */
  readonly bytes: number;
  readonly to: ResolvedAddress;
  readonly relayed: () => Bytes;
  readonly #copies = new Encodings<SizedFrame>();

  constructor(data: string | Bytes, bytes: number, relayed: () => Bytes, to: ResolvedAddress) {
    this.data = data;
    this.bytes = bytes;
    this.to = to;
    this.relayed = relayed;
  }

  get head(): Bytes {
    return this.to.head;
  }

  /** Returns undefined if the protocol has no publications, or its client does not know of the subscription yet. */
  for({ publication: encode, gate }: ClientProtocol): SizedFrame | undefined {
    if (encode === undefined || gate?.isOpen(this.to.audience) === false) return undefined;
    const known = this.#copies.get(encode);
    if (known !== undefined) return known;
    const frame = encode(this);
    return this.#copies.set(encode, { frame, bytes: frame === this.data ? this.bytes : sizeOf(frame) });
  }
}
