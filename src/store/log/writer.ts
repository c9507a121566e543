import { type Bytes, hex } from "../../lib/bytes.ts";
import { type Clock, every, type Timer } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { patiently } from "./patience.ts";
import { offsetOfAppend } from "./refusals.ts";
import type { Append, Closing, LogSettings, LogStore } from "./store.ts";

/** A log fails when its writer has been silent for so long, in ms. */
export const HOLD_MS = 10_000;
const RENEW_MS = HOLD_MS / 4;
/** While so many bytes wait for the append before them, the source must wait, too. */
const BATCH_BYTES = 131_072;
const BATCH_ENTRIES = 1_000;
/** Readers see the reason of a failure, so it must not be the application's error. */
const SOURCE_FAILED = "its source has ended with an error";

export interface WriterContext {
  readonly store: LogStore;
  readonly clock: Clock;
  readonly random: Random;
  /** Returns the entry for a chunk. Throws if the chunk is invalid. */
  readonly entryOf: (chunk: string | Uint8Array) => Bytes;
  /** The writers that have not ended. */
  readonly open: Set<LogWriter>;
}

/** The sink of `Log.writable()`. It has one append in flight, which it repeats until the store has answered. */
export class LogWriter {
  readonly #context: WriterContext;
  readonly #name: string;
  readonly #id: string;
  #controller: WritableStreamDefaultController | undefined;
  #renewals: Timer | undefined;
  #sequence = 0;
  #entries: Bytes[] = [];
  #bytes = 0;
  /** Settles with the latest append. Once one has failed, all later ones do. */
  #latest: Promise<void> = Promise.resolve();
  /** Whether the latest append has yet to take `#entries`. */
  #isPlanned = false;

  constructor(context: WriterContext, name: string, settings: LogSettings) {
    this.#context = context;
    this.#name = name;
    this.#id = hex(context.random.bytes(12));
    this.#flush({ settings });
    this.#renewals = every(context.clock, RENEW_MS, () => this.#isPlanned || this.#flush({}));
    context.open.add(this);
  }

  start(controller: WritableStreamDefaultController): void {
    this.#controller = controller;
  }

  async write(chunk: string | Uint8Array): Promise<void> {
    try {
      this.#entries.push(this.#context.entryOf(chunk));
    } catch (thrown) {
      await this.abort();
      throw thrown;
    }
    this.#bytes += (this.#entries.at(-1) as Bytes).byteLength;
    const before = this.#latest;
    if (!this.#isPlanned) this.#flush({});
    if (this.#bytes >= BATCH_BYTES || this.#entries.length >= BATCH_ENTRIES) await before;
  }

  close(): Promise<void> {
    return this.#end({ failure: null });
  }

  /** A producer that was asked to stop usually aborts its source. That is no failure. */
  async abort(): Promise<void> {
    const query = { direction: "backward", limit: 0, bytesMax: 0, isFresh: true } as const;
    const slice = await this.#context.store.read(this.#name, query).catch(() => undefined);
    await this.#end({ failure: slice?.isStopRequested === true ? null : SOURCE_FAILED }).catch(() => {});
  }

  /** Ends the stream with `error`, without writing anything more. */
  fail(error: unknown): void {
    this.#release();
    this.#controller?.error(error);
  }

  async #end(close: Closing): Promise<void> {
    this.#renewals?.cancel();
    this.#flush({ close });
    await this.#latest;
    this.#release();
  }

  #release(): void {
    this.#renewals?.cancel();
    this.#context.open.delete(this);
  }

  #flush(extra: Pick<Append, "settings" | "close">): void {
    this.#isPlanned = true;
    this.#latest = this.#latest.then(() => this.#append(extra));
    this.#latest.catch((error: unknown) => this.fail(error));
  }

  async #append(extra: Pick<Append, "settings" | "close">): Promise<void> {
    const { store, clock } = this.#context, entries = this.#entries;
    this.#entries = [];
    this.#bytes = 0;
    this.#isPlanned = false;
    // The first append claims the log. The later ones need a log that knows this producer, which a new one does not.
    const sequence = this.#sequence++, action = `write to the log ${shown(this.#name)}`;
    const producer = { id: this.#id, epoch: 0, sequence, previous: sequence - 1, checksum: 0 };
    const append: Append = { kind: "append", entries, producer, holdMs: HOLD_MS, ...extra };
    const written = await patiently(clock, () => store.write(this.#name, append));
    const isOther = sequence > 0 && written.producer === undefined;
    if (isOther && ["not-found", "gap", "closed"].includes(written.outcome)) {
      throw new FlotillaError("not-found", `cannot ${action}: it was deleted`);
    }
    // Somebody else may have closed the log, for example after asking to stop.
    if (written.outcome === "closed" && extra.close !== undefined && entries.length === 0) return;
    offsetOfAppend(written, action, producer);
  }
}
