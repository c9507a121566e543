/** Knows the calls that an actor has taken, so that a repeated one gets the same reply, and takes effect once. */
import type { Origin, Reply } from "./peers.ts";

/** What a call takes in memory and in a record, besides its reply. */
const CALL_BYTES = 48;
/** A caller can repeat this many of its latest calls. A batch has no more. */
export const REPEATABLE_MAX = 256;
/** What the calls with an id may take, with their replies. */
export const ID_CALLS_BYTES_MAX = 16_777_216;
/** A longer reply to a client is _long_. It is only stored if its call has written, and only up to the second length. */
export const REPLY_LENGTH_MAX = 1_024;
export const WRITER_REPLY_LENGTH_MAX = 262_144;
/** How many bytes the long replies may have. The oldest are forgotten. */
const LONG_REPLIES_BYTES = 4_194_304;
/** By how many ms the clocks of a caller and of the host may differ. */
const CLOCK_MARGIN_MS = 1_000;

interface Rules {
  /** How long a call can be repeated, in ms. */
  readonly repeatMs: number;
  readonly bytesMax: number;
  /** Whether the oldest callers are forgotten beyond `bytesMax`. Otherwise the memory `isFull`. */
  readonly forgetsEarly: boolean;
  /** A longer reply is long. */
  readonly shortLengthMax: number;
  /** A reply that is older than this many ms is in no snapshot. */
  readonly snapshotMs: number;
}

/** The replies of clients leave the journal before a deleted value does, because they may have that value. */
export const CLIENT_CALLS: Rules = {
  repeatMs: 60_000,
  bytesMax: 4_194_304,
  forgetsEarly: true,
  shortLengthMax: REPLY_LENGTH_MAX,
  snapshotMs: 15_000,
};

/** For the calls of servers that have an `id`. */
export const SERVER_CALLS: Rules = {
  repeatMs: 300_000,
  bytesMax: ID_CALLS_BYTES_MAX,
  forgetsEarly: false,
  shortLengthMax: Infinity,
  snapshotMs: Infinity,
};

export interface TakenCall {
  readonly caller: string;
  readonly number: number;
  /** By the time of the store. */
  readonly at: number;
  /** Undefined while its handler runs, if that was cut short, and once the reply is forgotten. */
  reply: Reply | undefined;
  /** Whether records may have the reply. */
  isStored: boolean;
  /** Those who wait for its handler. Only set while that runs in this instance. */
  waiting: ((reply: Reply) => void)[] | undefined;
}

export class CallMemory {
  bytes = 0;
  /** A call that was first sent until this time may have been taken, although it is not here. */
  forgottenAt = 0;
  readonly #rules: Rules;
  /** The caller that has called last comes last, and so does its latest call. */
  readonly #byCaller = new Map<string, TakenCall[]>();
  /** The calls that no record has as they are now. */
  readonly #changed = new Set<TakenCall>();
  /** Those with a long reply, oldest first. */
  #long: Set<TakenCall> | undefined;
  #longBytes = 0;

  constructor(rules: Rules) {
    this.#rules = rules;
  }

  /** With the long replies. */
  get allBytes(): number {
    return this.bytes + this.#longBytes;
  }

  get isFull(): boolean {
    return this.bytes > this.#rules.bytesMax;
  }

  find(caller: string, number: number): TakenCall | undefined {
    return this.#byCaller.get(caller)?.findLast((call) => call.number === number);
  }

  /** Whether a call that `find()` lacks may have been taken nevertheless. */
  mayHaveForgotten([caller, number, sentAt]: Origin, now: number): boolean {
    if (sentAt === undefined) return false;
    const calls = this.#byCaller.get(caller) ?? [];
    const isPushedOut = calls.length >= REPEATABLE_MAX && number < (calls[0] as TakenCall).number;
    return isPushedOut || sentAt - CLOCK_MARGIN_MS <= Math.max(this.forgottenAt, now - this.#rules.repeatMs);
  }

  add(caller: string, number: number, at: number): TakenCall {
    const call: TakenCall = { caller, number, at, reply: undefined, isStored: true, waiting: undefined };
    const calls = this.#byCaller.get(caller) ?? [];
    this.#byCaller.delete(caller);
    this.#byCaller.set(caller, calls);
    calls.push(call);
    this.bytes += CALL_BYTES + caller.length;
    this.#changed.add(call);
    if (calls.length > REPEATABLE_MAX) this.#release(calls.shift() as TakenCall);
    while (this.#rules.forgetsEarly && this.isFull) this.#forgetOldestCaller();
    return call;
  }

  /** Does nothing if the call was forgotten while its handler ran. */
  answer(call: TakenCall, reply: Reply, hasWritten: boolean): void {
    if (this.find(call.caller, call.number) !== call) return;
    this.#forgetReply(call);
    call.reply = reply;
    const isShort = lengthOf(reply) <= this.#rules.shortLengthMax;
    call.isStored = isShort || (hasWritten && lengthOf(reply) <= WRITER_REPLY_LENGTH_MAX);
    if (call.isStored) this.#changed.add(call);
    if (isShort) {
      this.bytes += lengthOf(reply);
      return;
    }
    this.#long ??= new Set();
    for (const oldest of this.#long) {
      if (this.#longBytes <= LONG_REPLIES_BYTES) break;
      this.#forgetReply(oldest);
    }
    this.#long.add(call);
    this.#longBytes += lengthOf(reply);
  }

  /** Takes back `add()`. */
  remove(call: TakenCall): void {
    const calls = this.#byCaller.get(call.caller) ?? [];
    if (!calls.includes(call)) return;
    calls.splice(calls.indexOf(call), 1);
    if (calls.length === 0) this.#byCaller.delete(call.caller);
    this.#release(call);
  }

  /** Must be called regularly. */
  forgetOld(now: number): void {
    const oldest = now - this.#rules.repeatMs;
    for (const calls of this.#byCaller.values()) {
      if ((calls.at(-1) as TakenCall).at > oldest) break;
      this.#forgetOldestCaller();
    }
    for (const call of this.#long ?? []) if (call.at <= oldest) this.#forgetReply(call);
  }

  #forgetOldestCaller(): void {
    const [caller, calls] = this.#byCaller.entries().next().value as [string, TakenCall[]];
    this.#byCaller.delete(caller);
    this.forgottenAt = Math.max(this.forgottenAt, (calls.at(-1) as TakenCall).at);
    for (const call of calls) this.#release(call);
  }

  #release(call: TakenCall): void {
    this.#forgetReply(call);
    this.#changed.delete(call);
    this.bytes -= CALL_BYTES + call.caller.length;
  }

  #forgetReply(call: TakenCall): void {
    if (call.reply === undefined) return;
    if (this.#long?.delete(call) === true) this.#longBytes -= lengthOf(call.reply);
    else this.bytes -= lengthOf(call.reply);
    call.reply = undefined;
  }

  /** Returns the calls for the next record, each with the reply that may be stored. */
  cut(isSnapshot: boolean, now: number): TakenCall[] {
    const { repeatMs, snapshotMs } = this.#rules;
    const calls = isSnapshot
      ? [...this.#byCaller.values()].flat().filter(({ at }) => at > now - repeatMs)
      : [...this.#changed];
    this.recorded();
    return calls.map((call) => {
      const isLeftOut = !call.isStored || (isSnapshot && call.at < now - snapshotMs);
      return isLeftOut ? { ...call, reply: undefined } : call;
    });
  }

  /** Must be called when the journal has all calls. */
  recorded(): void {
    this.#changed.clear();
  }
}

function lengthOf(reply: Reply): number {
  return typeof reply === "object" && "code" in reply ? reply.message.length : reply.length;
}
