import type { ByteBudget } from "../../lib/byte_budget.ts";
import type { ReplyData } from "../../protocol/values.ts";
import { type Bytes, fromUtf8, utf8 } from "../../lib/bytes.ts";
import type { Deadline } from "../../lib/load/deadlines.ts";
import { FlotillaError } from "../../lib/errors.ts";
import type { Outcome } from "../../lib/outcome.ts";
import { mayBeLonger, utf8Length } from "../../lib/codec/utf8_length.ts";
import type { Wants } from "./contract.ts";

/** A message as seen by the node that delivers it to the client. */
export interface Message {
  /** A string is sent to the client as a text message, and bytes as a binary message. */
  readonly data: string | Bytes;
  /** The size of `data` in bytes. A string is measured as UTF-8. */
  readonly bytes: number;
  readonly messageId: string | undefined;
  readonly wants: Wants;
  /** Milliseconds until the caller's deadline. */
  readonly remainingMs: number;
}

/**
 * The answer to one call, from the node that owns the connection. `held` means that the client is slow: the
 * caller must keep the message until the owner asks for it again.
 */
export type Answer = Outcome | "held";

/**
 * Receives the answer to one call. `reply` is set if the call expects a reply from the client and the outcome
 * is `acknowledged`.
 */
export type Done = (answer: Answer, reply?: ReplyData) => void;

/**
 * A carrier takes each call to the node that owns the target connection. There are two implementations:
 * `PeerCalls` for a peer's connections, and `LocalDelivery` for this node's own.
 */
export interface Carrier {
  /** The node that owns the target connections. */
  readonly nodeId: string;
  /** The byte limit for queued messages to the node `nodeId`. */
  readonly budget: ByteBudget;
  /** Must be called when a call ends before its answer arrives. A late answer is then ignored. */
  forget(call: Call): void;
  /**
   * Calls `listener` once, when a slow connection accepts messages again. Also calls it if the connection
   * closes or the session with the connection's owner ends. Replaces any earlier listener for `handle`.
   */
  whenWritable(handle: number, listener: () => void): void;
}

/** One message that the application sends to one or more connections. All recipients share one deadline. */
export class Delivery implements Message {
  /** Takes the place of `waitingBytesMax` while the message waits for a full lane, for a sender with a limit of its own. */
  budget: ByteBudget | undefined = undefined;
  readonly messageId: string | undefined;
  readonly wants: Wants;
  readonly startedAt: number;
  /** The client's reply, once it has arrived. Only used if `wants` is `reply`. */
  reply: ReplyData | undefined = undefined;
  /** The deadline, in `Clock.now()` milliseconds. */
  readonly expiresAt: number;
  /** Milliseconds until the deadline. Recomputed before a queued call is sent. */
  remainingMs: number;
  readonly calls: Call[] = [];
  /** How many calls have no outcome yet. */
  open = 0;
  deadline: Deadline<Delivery> | undefined = undefined;
  /** Called once, when all calls have an outcome. */
  finished: (() => void) | undefined = undefined;
  #payload: Uint8Array | undefined;
  #copy: Bytes | undefined = undefined;
  #text: string | undefined;
  #bytes: number | undefined = undefined;

  /** Throws `invalid-option` if `messageType` is `text` but `data` are bytes that are not valid UTF-8. */
  constructor(
    data: string | Uint8Array,
    messageType: "text" | "binary" | undefined,
    messageId: string | undefined,
    now: number,
    timeoutMs: number,
    wants: Wants = "nothing",
  ) {
    this.wants = wants;
    this.messageId = messageId;
    this.startedAt = now;
    this.expiresAt = now + timeoutMs;
    this.remainingMs = timeoutMs;
    if (typeof data !== "string") this.#payload = data;
    else if (messageType === "binary") this.#payload = utf8(data);
    if (messageType === "text" && typeof data !== "string") this.#text = asText(data);
    else if (messageType !== "binary" && typeof data === "string") this.#text = data;
  }

  get text(): boolean {
    return this.#text !== undefined;
  }

  /**
   * The payload to write to a local socket. Bytes are copied once for all sockets, because a socket may still hold
   * them when the call has timed out and the application reuses its array. Sockets also refuse shared memory.
   */
  get data(): string | Bytes {
    return this.#text ?? (this.#copy ??= new Uint8Array(this.payload));
  }

  /** The message as bytes. A string is encoded only once. */
  get payload(): Uint8Array {
    return this.#payload ??= utf8(this.#text ?? "");
  }

  get bytes(): number {
    return this.#bytes ??= this.#payload?.byteLength ?? utf8Length(this.#text ?? "");
  }

  isLongerThan(bytesMax: number): boolean {
    if (this.#payload === undefined && !mayBeLonger(this.#text ?? "", bytesMax)) return false;
    return this.bytes > bytesMax;
  }

  add(connectionId: string): Call {
    const call = new Call(this, connectionId);
    this.calls.push(call);
    this.open++;
    return call;
  }

  /** Returns the outcomes by connectionId, in the order in which the application gave the ids. */
  outcomes(): Map<string, Outcome> {
    const outcomes = new Map<string, Outcome>();
    for (const { connectionId, outcome } of this.calls) {
      if (outcome !== undefined) outcomes.set(connectionId, outcome);
    }
    return outcomes;
  }
}

/** Tracks a message on its way to one connection. A message to ten connections has ten `Call` objects. */
export class Call {
  readonly delivery: Delivery;
  readonly connectionId: string;
  outcome: Outcome | undefined = undefined;
  /**
   * `waiting`: the call is in its connection's queue (see flows.ts). `carried`: the call was passed to
   * `carrier`, which has not answered yet.
   */
  state: "new" | "waiting" | "carried" = "new";
  /** The call's node-wide sequence number. A connection gets its messages in this order. */
  order = 0;
  /** The outcome (such as `backpressure`) to report if the call is still queued at its deadline. */
  unsent: Outcome = "timeout";
  carrier: Carrier | undefined = undefined;
  /** The number that identifies the connection on the node that owns it. Set when the call is sent. */
  handle = 0;
  /** True if no other call to this connection was in flight when this one was sent. */
  starts = false;
  /** The number that identifies the call in the peer's answer. -1 unless the call was sent to a peer. */
  number = -1;
  /** The bytes charged to `budget` while the call is queued. */
  charged = 0;
  budget: ByteBudget | undefined = undefined;
  /** Resolves with the outcome's arrival. Only made if somebody waits for this call alone. */
  ended: { readonly promise: Promise<void>; resolve(): void } | undefined = undefined;

  constructor(delivery: Delivery, connectionId: string) {
    this.delivery = delivery;
    this.connectionId = connectionId;
  }

  /**
   * Reserves `bytes` of `budget` until `discharge()` is called. Returns false if that would exceed the
   * budget's limit.
   */
  charge(budget: ByteBudget, bytes: number): boolean {
    if (!budget.take(bytes)) return false;
    this.budget = budget;
    this.charged = bytes;
    return true;
  }

  discharge(): void {
    this.budget?.give(this.charged);
    this.budget = undefined;
  }
}

/** Roughly how much memory a waiting call takes besides its payload. */
export const CALL_OVERHEAD_BYTES = 256;

function asText(bytes: Uint8Array): string {
  try {
    return fromUtf8(bytes);
  } catch (cause) {
    throw new FlotillaError(
      "invalid-option",
      `cannot send a message as text: its ${bytes.byteLength} bytes are not valid UTF-8`,
      { cause },
    );
  }
}
