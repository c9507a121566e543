import { type Bytes, isBytes } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { Checksum } from "../../lib/codec/checksum.ts";
import { cutText } from "../../lib/codec/cut_text.ts";
import { FlotillaError, notRunning, shown } from "../../lib/errors.ts";
import { countOf, raised } from "../../lib/offset.ts";
import { checkOptions, oneOf, type OptionRules, text, whole } from "../../lib/option_rules.ts";
import type { Random } from "../../lib/random.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import { Changes } from "./changes.ts";
import type { Log, LogEntry, LogProducer, LogReadOptions, LogsQuery } from "./contract.ts";
import { dataOf, decodeEntry, encodeEntry } from "./entry.ts";
import { floorOfLog } from "./losses.ts";
import { checkLogName } from "./names.ts";
import {
  BYTES_TYPE,
  checkPageSize,
  checkProducer,
  isObject,
  offsetIn,
  PAGE_BYTES_MAX,
  PAGE_ENTRIES_MAX,
  type ResolvedLogsOptions,
  settingsOf,
  TEXT_TYPE,
} from "./options.ts";
import { RETRY_MS } from "./patience.ts";
import { slicesOf } from "./reading.ts";
import { checkAppendBytes, isPassing, offsetOfAppend } from "./refusals.ts";
import {
  EARLY_STOP_MS,
  isInternal,
  type LogInfo,
  type LogStore,
  type Query,
  type StoredEntry,
} from "./store.ts";
import { trim } from "./trim.ts";
import { LogWriter } from "./writer.ts";

export const FAILURE_BYTES_MAX = 1_024;
const LIST_LIMIT_DEFAULT = 1_000;
/** What the scheduler counts for an entry that the application reads. */
const ENTRY_STEPS = 4;
const TEXT_SETTINGS = { contentType: TEXT_TYPE };
const BYTES_SETTINGS = { contentType: BYTES_TYPE };
const STATE_QUERY: Query = { direction: "backward", limit: 0, bytesMax: 0, isFresh: true };

const ANY = [() => true, ""] as const;
const NAME_PART = [(value: unknown) => value === "" || text(value), "text"] as const;
const READ_RULES: OptionRules<LogReadOptions> = {
  after: ANY,
  live: [oneOf(true, false), "true or false"],
  signal: [(value) => value instanceof AbortSignal, "an AbortSignal"],
};
const LIST_RULES: OptionRules<LogsQuery> = {
  prefix: NAME_PART,
  after: NAME_PART,
  limit: [whole(1, PAGE_ENTRIES_MAX), `a whole number from 1 to ${PAGE_ENTRIES_MAX}`],
};

interface AppendOptions {
  readonly producer?: LogProducer | undefined;
}

export interface LogsContext extends Pick<ResolvedLogsOptions, "clients" | "appendBytesMax"> {
  readonly store: LogStore;
  readonly clock: Clock;
  readonly random: Random;
}

/** The logs of a node, on either store. */
export class Logs {
  readonly store: LogStore;
  /** See `LogsOptions`. */
  readonly clients: boolean;
  readonly appendBytesMax: number;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #writers = new Set<LogWriter>();

  constructor({ store, clients, appendBytesMax, clock, random }: LogsContext) {
    this.store = store;
    this.clients = clients;
    this.appendBytesMax = appendBytesMax;
    this.#clock = clock;
    this.#random = random;
  }

  /** Whether a `writable()` is open. */
  get isWriting(): boolean {
    return this.#writers.size > 0;
  }

  async stop(): Promise<void> {
    for (const writer of this.#writers) writer.fail(notRunning("write to a log", false));
    await this.store.stop();
  }

  async list(query: LogsQuery = {}): Promise<string[]> {
    checkOptions<LogsQuery>(query, LIST_RULES);
    const { prefix = "", after = "", limit = LIST_LIMIT_DEFAULT } = query;
    return isInternal(prefix) ? [] : await this.store.list({ prefix, after, limit });
  }

  /** Throws `invalid-option` if the name is invalid. */
  log(name: string): Log {
    checkLogName(name);
    const { store } = this, stopped = (): AbortSignal => signal ??= this.#stopSignal(name);
    let signal: AbortSignal | undefined;
    return {
      name,
      create: async (options = {}) => {
        const written = await store.write(name, {
          kind: "create",
          settings: settingsOf(options),
          entries: [],
        });
        offsetOfAppend(written, `create the log ${shown(name)}`);
        return written.outcome === "done";
      },
      append:
        ((data: string | Uint8Array, options?: AppendOptions) => this.#append(name, data, options)) as Log[
          "append"
        ],
      writable: (options = {}) => {
        const entryOf = (chunk: string | Uint8Array): Bytes => this.#entryOf(name, chunk);
        const context = { store, clock: this.#clock, random: this.#random, entryOf, open: this.#writers };
        return new WritableStream(new LogWriter(context, name, settingsOf(options)));
      },
      read: (options = {}) => this.#read(name, options),
      last: async (count, options = {}) => {
        checkOptions<typeof options>(options, { before: ANY });
        return (await this.page(name, count, options.before)).map(logEntryOf);
      },
      stop: async () =>
        void offsetOfAppend(await store.write(name, { kind: "stop" }), `stop the log ${shown(name)}`),
      get stopped() {
        return stopped();
      },
      info: async () => {
        const slice = await store.read(name, STATE_QUERY);
        return slice.info && shownInfo(slice.info, floorOfLog(slice));
      },
      close: async (options = {}) => {
        checkOptions<typeof options>(options, { failure: [text, "a reason"] });
        const failure = options.failure === undefined ? null : cutText(options.failure, FAILURE_BYTES_MAX);
        const written = await store.write(name, { kind: "append", entries: [], close: { failure } });
        if (written.outcome !== "closed") offsetOfAppend(written, `close the log ${shown(name)}`);
      },
      trim: (offset) => trim(store, name, offset),
      delete: async () => {
        const { outcome } = await store.write(name, { kind: "delete" });
        signal = undefined;
        return outcome === "done";
      },
    };
  }

  /** Resolves with the newest `count` entries before an offset. Rejects with `invalid-option` for invalid arguments. */
  async page(
    name: string,
    count: unknown,
    before: unknown,
    bytesMax: number = PAGE_BYTES_MAX,
  ): Promise<readonly StoredEntry[]> {
    checkPageSize(count, "the number of entries");
    const offset = offsetIn(before, "before");
    if (offset === undefined && typeof before === "string") return [];
    const query: Query = { direction: "backward", offset, limit: count, bytesMax, isFresh: true };
    return (await this.store.read(name, query)).entries;
  }

  async #append(
    name: string,
    data: string | Uint8Array,
    options?: AppendOptions,
  ): Promise<{ offset: string | undefined }> {
    if (options !== undefined) checkOptions<typeof options>(options, { producer: [isObject, "an object"] });
    const entry = this.#entryOf(name, data), producer = options?.producer && markOf(options.producer, entry);
    const settings = typeof data === "string" ? TEXT_SETTINGS : BYTES_SETTINGS;
    const written = await this.store.write(name, { kind: "append", entries: [entry], settings, producer });
    if (written.outcome === "done") return { offset: written.offset };
    return { offset: offsetOfAppend(written, `append to the log ${shown(name)}`, producer) };
  }

  #entryOf(name: string, data: string | Uint8Array): Bytes {
    if (typeof data !== "string" && !isBytes(data)) {
      const rule = `an entry must be a string or a Uint8Array, not ${
        shown(data)
      }; use JSON.stringify() for values`;
      throw new FlotillaError("invalid-option", `cannot append to the log ${shown(name)}: ${rule}`);
    }
    const { appendBytesMax } = this, entry = data.length > appendBytesMax ? undefined : encodeEntry(data);
    if (entry !== undefined && entry.byteLength - 1 <= appendBytesMax) return entry;
    const bytes = entry === undefined ? data.length : entry.byteLength - 1;
    return checkAppendBytes(bytes, appendBytesMax, `append an entry to the log ${shown(name)}`) as never;
  }

  async *#read(name: string, options: LogReadOptions): AsyncGenerator<LogEntry, void> {
    checkOptions<LogReadOptions>(options, READ_RULES);
    const { live: isLive = true, signal } = options, scheduler = Scheduler.of(this.#clock);
    const reading = { name, after: offsetIn(options.after, "after"), isLive, signal };
    for await (const { entries } of slicesOf(this.store, this.#clock, reading)) {
      for (const entry of entries) {
        if (signal?.aborted === true) break;
        yield logEntryOf(entry);
      }
      if (signal?.aborted === true) {
        throw new FlotillaError(
          "aborted",
          `cannot read the log ${shown(name)}: the caller's signal has fired`,
        );
      }
      // A node's own copy answers without any I/O, so a long log would block the node.
      scheduler.spend(entries.length * ENTRY_STEPS);
      await scheduler.pause();
    }
  }

  #stopSignal(name: string): AbortSignal {
    const controller = new AbortController();
    void this.#isStopRequested(name).then((isRequested) => {
      if (isRequested) {
        controller.abort(new FlotillaError("aborted", `the log ${shown(name)} was asked to stop`));
      }
    });
    return controller.signal;
  }

  /** Resolves with false when the log has ended or is deleted, if it is not created in time, or if this node stops. */
  async #isStopRequested(name: string): Promise<boolean> {
    const clock = this.#clock, changes = new Changes(this.store, name, clock);
    try {
      for (let isFresh = true, deadline = clock.now() + EARLY_STOP_MS;; isFresh = false) {
        const slice = await this.store.read(name, { ...STATE_QUERY, isFresh }).catch((thrown: unknown) => {
          if (!isPassing(thrown)) throw thrown;
        });
        if (slice?.isStopRequested === true) return true;
        if (slice === undefined) await changes.next(undefined, RETRY_MS);
        else if (slice.info?.state === "open") {
          deadline = -Infinity;
          await changes.next();
        } else if (slice.info === undefined && clock.now() < deadline) {
          await changes.next(undefined, deadline - clock.now());
        } else return false;
      }
    } catch {
      return false;
    } finally {
      changes.end();
    }
  }
}

/** Raises position 0, so that a reader who begins there is told of later losses only. No entry has that offset. */
function shownInfo(info: LogInfo, floor: number): LogInfo {
  const shownOffset = (offset: string): string => countOf(offset) === 0 ? raised(offset, floor) : offset;
  return {
    ...info,
    firstOffset: shownOffset(info.firstOffset),
    lastOffset: shownOffset(info.lastOffset),
    // Each entry is stored with one more byte.
    bytes: info.bytes - info.entries,
    retain: info.retain && { ...info.retain },
  };
}

function logEntryOf({ offset, time, bytes }: StoredEntry): LogEntry {
  return { offset, data: dataOf(decodeEntry(bytes)), time };
}

function markOf(producer: LogProducer, entry: Bytes): LogProducer & { readonly checksum: number } {
  checkProducer(producer);
  const checksum = new Checksum(), { id, epoch, sequence } = producer;
  checksum.update(entry);
  return { id, epoch, sequence, checksum: checksum.value };
}
