import type { Bytes } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { encodeCbor } from "../../lib/codec/cbor.ts";
import { type ErrorCode, FlotillaError } from "../../lib/errors.ts";
import { OUTAGE_MS } from "../../lib/limits.ts";
import type { Log, LogOptions } from "../../store/log/contract.ts";
import { type GivesUp, patiently } from "../../store/log/patience.ts";

const BATCH_BYTES = 131_072;
const QUEUE_BYTES_MAX = 8_388_608;
/** Beyond the codes of `isPassing()`, this has `node-lost`: a batch may be stored twice. */
const PASSING: readonly ErrorCode[] = ["no-leader", "unavailable", "timeout", "backpressure", "node-lost"];

/** An event has a `sequence` from 1, and its target as JSON in `key`. A session has 0, and its private id. */
export type Item = readonly [sequence: number, key: string, value: Uint8Array];
/** An entry of the log, as CBOR. `isAfterLoss` says that earlier items of its server could not be stored. */
export type Entry = readonly [server: string, isAfterLoss: boolean, items: readonly Item[]];

export function bytesOf([, key, value]: Item): number {
  return key.length + value.byteLength + 200;
}

/** Appends one server's items in order and in batches. A batch may be stored twice. */
export class JournalWriter {
  readonly #log: Log;
  readonly #options: LogOptions & { readonly ttlMs: number };
  readonly #server: string;
  readonly #clock: Clock;
  readonly #failed: (thrown: unknown) => void;
  #queue: Item[] = [];
  #bytes = 0;
  #hasLost = false;
  #usedAt = -Infinity;
  /** Set until the queue is empty. */
  writing: Promise<void> | undefined;

  constructor(
    log: Log,
    options: LogOptions & { readonly ttlMs: number },
    server: string,
    clock: Clock,
    failed: (thrown: unknown) => void,
  ) {
    this.#log = log;
    this.#options = options;
    this.#server = server;
    this.#clock = clock;
    this.#failed = failed;
  }

  add(item: Item): void {
    if (this.#bytes > QUEUE_BYTES_MAX) {
      [this.#queue, this.#bytes] = [[], 0];
      this.lose(
        new FlotillaError("backpressure", "more events are emitted than the store of the logs can take"),
      );
    }
    this.#queue.push(item);
    this.#bytes += bytesOf(item);
    this.writing ??= this.#write();
  }

  /** Tells the other servers that an item is missing. */
  lose(thrown: unknown): void {
    this.#hasLost = true;
    this.#failed(thrown);
    this.writing ??= this.#write();
  }

  async #write(): Promise<void> {
    await Promise.resolve();
    for (let isWorking = true; this.#queue.length > 0 || (this.#hasLost && isWorking);) {
      let count = 0, bytes = 0;
      while (count < this.#queue.length && bytes < BATCH_BYTES) {
        bytes += bytesOf(this.#queue[count++] as Item);
      }
      const entry = encodeCbor([this.#server, this.#hasLost, this.#queue.splice(0, count)] satisfies Entry);
      [this.#bytes, this.#hasLost] = [this.#bytes - bytes, false];
      await this.#append(entry).catch((thrown) => {
        isWorking = count > 0;
        this.#hasLost = true;
        this.#failed(thrown);
      });
    }
    this.writing = undefined;
  }

  async #append(entry: Bytes): Promise<void> {
    const clock = this.#clock;
    const deadline = clock.now() + OUTAGE_MS;
    const append = async (): Promise<void> => {
      // If the log had expired, `append()` would create one that keeps everything.
      if (clock.now() - this.#usedAt > this.#options.ttlMs / 4) await this.#log.create(this.#options);
      await this.#log.append(entry);
      this.#usedAt = clock.now();
    };
    const givesUp: GivesUp = (thrown) =>
      !PASSING.includes((thrown as FlotillaError).code) || clock.now() > deadline;
    await patiently(clock, append, givesUp);
  }
}
