import type { Clock, Timer } from "../../lib/clock.ts";
import { Deque } from "../../lib/collections/deque.ts";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import type { Written } from "../log/store.ts";
import { type Change, makesRoom, type NamedChange } from "./codecs.ts";

/** The size of a batch, unless one change is longer. A write to the shared state waits behind one batch of each node. */
const BATCH_BYTES = 262_144;
const WAITING_BYTES_MAX = 64 * 1_048_576;
/** What a change counts besides its entries. */
const CHANGE_BYTES = 256;
/** Erasing a message rewrites a block, so a batch must not have thousands. */
const ERASURE_BYTES = 512;

/** Sends a batch. Resolves with a result or an error for each change. All of them make room, or none does. */
export type Submit = (changes: readonly NamedChange[]) => Promise<readonly (Written | FlotillaError)[]>;

/** No literal, because it waits: see "Garbage" in src/lib/README.md. */
class Waiting implements NamedChange {
  readonly name: string;
  readonly change: Change;
  readonly bytes: number;
  readonly since: number;
  readonly promise: Promise<Written>;
  resolve!: (written: Written) => void;
  reject!: (error: unknown) => void;

  constructor(name: string, change: Change, bytes: number, since: number) {
    this.name = name;
    this.change = change;
    this.bytes = bytes;
    this.since = since;
    this.promise = new Promise((resolve, reject) => {
      this.resolve = resolve;
      this.reject = reject;
    });
  }
}

/**
 * Sends changes in batches, one batch at a time. So they keep their order when a batch must be sent again, and the
 * batches grow with the load.
 */
export class WriteQueue {
  readonly #clock: Pick<Clock, "now" | "timer">;
  readonly #timeoutMs: number;
  readonly #submit: Submit;
  readonly #waiting = new Deque<Waiting>();
  #bytes = 0;
  /** How many changes have left the queue, and how many of them have their result. */
  #taken = 0;
  #settled = 0;
  #isBusy = false;
  #timer: Timer | undefined;
  #stopped: FlotillaError | undefined;

  constructor(clock: Pick<Clock, "now" | "timer">, timeoutMs: number, submit: Submit) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
    this.#submit = submit;
  }

  get isIdle(): boolean {
    return !this.#isBusy;
  }

  /** Returns a function that says whether all changes that were added until now have their result. */
  mark(): () => boolean {
    const added = this.#taken + this.#waiting.size;
    return () => this.isIdle || this.#settled >= added;
  }

  add({ name, change }: NamedChange): Promise<Written> {
    if (this.#stopped !== undefined) return Promise.reject(this.#stopped);
    let bytes = CHANGE_BYTES;
    if ("entries" in change) { for (const entry of change.entries) bytes += entry.byteLength + 2; }
    else if (change.kind === "load") {
      for (const entry of change.piece?.entries ?? []) bytes += entry.bytes.byteLength + 8;
    } else if (change.kind === "erase") bytes += change.offsets.length * ERASURE_BYTES;
    else if (change.kind === "redact") bytes += change.cursors.length * ERASURE_BYTES;
    if (this.#bytes + bytes > WAITING_BYTES_MAX) {
      const why = `${WAITING_BYTES_MAX} bytes are already waiting on this node; await the earlier writes`;
      return Promise.reject(new FlotillaError("backpressure", `cannot write to a log: ${why}`));
    }
    this.#bytes += bytes;
    if (!this.#isBusy) this.#plan();
    const waiting = new Waiting(name, change, bytes, this.#clock.now());
    this.#waiting.pushBack(waiting);
    return waiting.promise;
  }

  /** Rejects the changes that were not sent yet, and all later ones. */
  stop(error: FlotillaError): void {
    this.#stopped = error;
    this.#timer?.cancel();
    while (this.#waiting.size > 0) this.#take().reject(error);
  }

  /** Waits for the end of the turn, so that the writers who were just answered are in the next batch. */
  #plan(): void {
    this.#isBusy = true;
    this.#timer = this.#clock.timer(0, () => void this.#send());
  }

  #take(): Waiting {
    const waiting = this.#waiting.popFront() as Waiting;
    this.#bytes -= waiting.bytes;
    this.#taken++;
    return waiting;
  }

  async #send(): Promise<void> {
    const batch: Waiting[] = [];
    for (let bytes = 0; this.#waiting.size > 0;) {
      const next = this.#waiting.front() as Waiting;
      const first = batch[0];
      bytes += next.bytes;
      if (first !== undefined && (bytes > BATCH_BYTES || makesRoom(next) !== makesRoom(first))) break;
      batch.push(this.#take());
    }
    try {
      const results = await this.#submit(batch);
      batch.forEach(({ resolve, reject }, at) => {
        const result = results[at] as Written | FlotillaError;
        if (result instanceof FlotillaError) reject(result);
        else resolve(result);
      });
    } catch (thrown) {
      for (const { reject } of batch) reject(thrown);
      this.#giveUpLate(thrown);
    }
    this.#settled = this.#taken;
    if (this.#waiting.size > 0) this.#plan();
    else this.#isBusy = false;
  }

  /** After a batch has failed, rejects the changes that have waited for a good part of their time. They were not sent. */
  #giveUpLate(thrown: unknown): void {
    const isCertain = thrown instanceof FlotillaError && thrown.code !== "timeout";
    const why = `an earlier write got no answer (${reasonOf(thrown)})`;
    const error = isCertain ? thrown : new FlotillaError("no-leader", `cannot write to a log: ${why}`);
    const before = this.#clock.now() - this.#timeoutMs / 2;
    while ((this.#waiting.front()?.since ?? Infinity) < before) this.#take().reject(error);
  }
}
