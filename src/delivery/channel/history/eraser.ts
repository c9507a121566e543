import type { Unwanted } from "../../../store/consumer/redaction.ts";
import type { Clock } from "../../../lib/clock.ts";
import { FlotillaError, shown } from "../../../lib/errors.ts";
import { countOf, isOffset } from "../../../lib/offset.ts";
import { checkOptions, type OptionRules } from "../../../lib/option_rules.ts";
import { Scheduler } from "../../../lib/load/scheduler.ts";
import {
  HISTORY_PREFIXES,
  type LogArchive,
  type LogSummary,
  surveyAll,
  type Unreached,
} from "../../../store/log/archive.ts";
import { decodeEntry } from "../../../store/log/entry.ts";
import { patiently } from "../../../store/log/patience.ts";
import { endOf } from "../../../store/log/reading.ts";
import type { Edit, LogInfo, LogStore, Query } from "../../../store/log/store.ts";
import { isChannel, userAudience } from "../audiences.ts";
import { Authors, bitsOf } from "./authors.ts";
import type { Erased, EraseOptions } from "./contract.ts";
import { type HistoryRules, logNameOf } from "./rules.ts";

/** How many histories are searched at once, and how much of each is read at once. */
const SEARCHES = 32;
const SEARCH: Query = { direction: "forward", limit: 500, bytesMax: 131_072, isFresh: true };
/** Found messages are erased when they are this many, or have this many bytes. */
const BATCH_MESSAGES = 500;
const BATCH_BYTES = 1_048_576;
const RULES: OptionRules<EraseOptions> = {
  onProgress: [(value) => typeof value === "function", "a function"],
  signal: [(value) => value instanceof AbortSignal, "an AbortSignal"],
};

/** What it takes to change stored histories. */
export interface EditableLogs {
  readonly store: LogStore;
  readonly archive: Pick<LogArchive, "survey" | "unreached" | "relieve">;
  /** The embedded logs that a cluster on Redis has left behind, if it has any. */
  readonly former?: EditableLogs | undefined;
  /** Replaces that of the archive. */
  unreached?(): Promise<Unreached>;
}

/** Erases events from the backlogs of the consumers. */
export type Redact = (unwanted: Unwanted) => Promise<void>;

/** Deals with the latest values that nodes have yet to store. See ../latest/deletions.ts. */
export interface UnsavedValues {
  beforeClear(audience: string): Promise<void>;
  beforeErase(userId: string): Promise<void>;
}

interface Context {
  readonly unsaved?: (() => UnsavedValues) | undefined;
  readonly logs: EditableLogs;
  readonly redact?: Redact | undefined;
  readonly clock: Clock;
  readonly rules: Pick<HistoryRules, "hasLatest" | "isLatest">;
  /** Resolves when this node knows its peers. */
  joined(): Promise<unknown>;
  /** Throws `unsupported` unless the audience has a history. */
  demand(audience: string): unknown;
}

/** Whether what a history has dropped may have left traces. Nobody knows any more who wrote that. */
function hasTraces(firstOffset: string, offsets: LogSummary["offsets"]): boolean {
  return countOf(firstOffset) > 0 && firstOffset !== offsets?.wipedOffset;
}

/** Deletes messages in histories and inboxes, on either store. */
export class Eraser {
  readonly #context: Context;
  readonly #authors: Authors;

  constructor(context: Context) {
    this.#context = context;
    this.#authors = new Authors(context.clock);
  }

  async deleteMessage(audience: string, offset: unknown): Promise<Erased> {
    if (!isOffset(offset)) {
      const why = "pass the offset that publish() or history() has returned";
      throw new FlotillaError("invalid-option", `cannot delete the message at ${shown(offset)}: ${why}`);
    }
    return await this.#edit(audience, { kind: "erase", offsets: [offset] }, "delete a message");
  }

  clear(audience: string): Promise<Erased> {
    return this.#edit(audience, { kind: "clear" }, "clear a history");
  }

  async eraseUser(userId: string, options: EraseOptions = {}): Promise<Erased> {
    checkOptions<EraseOptions>(options, RULES);
    const { logs, clock, joined, rules } = this.#context, action = `erase user ${shown(userId)}`;
    const checkSignal = (): void => {
      if (options.signal?.aborted === true) {
        throw new FlotillaError("aborted", `cannot ${action}: the caller's signal has fired`);
      }
    };
    await joined();
    checkSignal();
    if (rules.hasLatest) await this.#context.unsaved?.().beforeErase(userId);
    await this.#context.redact?.({ userId });
    const inbox = logNameOf(userAudience(userId));
    const { deleted = 0 } = await logs.store.write(inbox, { kind: "clear" });
    const messages = await this.#searchAll(userId, deleted, options.onProgress, checkSignal)
      .finally(() => this.#authors.keep());
    // This is for the traces that `wipedOffset` leaves to an erasure of any log.
    await patiently(clock, () => logs.store.write(inbox, { kind: "erase", offsets: [] }));
    return await this.#finish(messages, (former) => former.eraseUser(userId, { signal: options.signal }));
  }

  /** Resolves with the number of erased messages, beginning at `messages`. */
  async #searchAll(
    userId: string,
    messages: number,
    onProgress: EraseOptions["onProgress"],
    checkSignal: () => void,
  ): Promise<number> {
    const { logs: { archive }, clock } = this.#context;
    const bits = bitsOf(userId);
    const mayHaveAny = ({ name, offsets }: LogSummary): boolean =>
      offsets === undefined || hasTraces(offsets.firstOffset, offsets) ||
      !this.#authors.lacks(name, offsets, bits);
    let histories = 0;
    let totalHistories = 0;
    if (onProgress !== undefined) {
      for await (const page of surveyAll(archive, clock, HISTORY_PREFIXES)) totalHistories += page.length;
    }
    const advance = (count: number): void => {
      histories += count;
      onProgress?.({ histories, totalHistories: Math.max(totalHistories, histories), messages });
    };
    for await (const page of surveyAll(archive, clock, HISTORY_PREFIXES)) {
      checkSignal();
      const suspects = page.filter(mayHaveAny);
      if (suspects.length < page.length) advance(page.length - suspects.length);
      for (let at = 0; at < suspects.length; at += SEARCHES) {
        const searches = suspects.slice(at, at + SEARCHES).map((log) =>
          this.#search(log, userId, checkSignal)
        );
        for (const deleted of await Promise.all(searches)) messages += deleted;
        advance(searches.length);
      }
    }
    return messages;
  }

  async #edit(audience: string, edit: Edit, action: string): Promise<Erased> {
    const { logs, joined, demand, rules } = this.#context;
    await joined();
    const query = { direction: "backward", limit: 0, bytesMax: 0, isFresh: true } as const;
    // A history whose option was removed can still be erased.
    if ((await logs.store.read(logNameOf(audience), query)).info === undefined) demand(audience);
    if (edit.kind === "clear" && rules.isLatest(audience)) {
      await this.#context.unsaved?.().beforeClear(audience);
    }
    // This comes first, because only the edit makes the store remove the traces of what a consumer has just handled.
    if (isChannel(audience)) {
      await this.#context.redact?.({
        channel: audience.slice(1),
        offset: edit.kind === "erase" ? edit.offsets[0] : undefined,
      });
    }
    const { deleted = 0 } = await logs.store.write(logNameOf(audience), edit);
    return await this.#finish(deleted, (former) => former.#edit(audience, edit, action));
  }

  /** Erases the same in the former store, whose files are then the ones to name. */
  async #finish(messages: number, repeat: (former: Eraser) => Promise<Erased>): Promise<Erased> {
    const { logs } = this.#context, { former } = logs;
    if (former === undefined) return { messages, ...await (logs.unreached?.() ?? logs.archive.unreached()) };
    return {
      ...await repeat(
        new Eraser({ ...this.#context, logs: former, redact: undefined, unsaved: undefined, demand() {} }),
      ),
      messages,
    };
  }

  /** Erases what a user has published in one history until now. Resolves with the number of messages. */
  async #search(summary: LogSummary, userId: string, checkSignal: () => void): Promise<number> {
    const { name } = summary;
    const { logs: { store }, clock } = this.#context, scheduler = Scheduler.of(clock);
    let offsets: string[] = [], bytes = 0, deleted = 0, offset: string | undefined, goal: LogInfo | undefined;
    const authors = new Set<string>();
    for (;;) {
      checkSignal();
      const slice = await patiently(clock, () => store.read(name, { ...SEARCH, offset })),
        { info, entries } = slice;
      if (info === undefined) return deleted;
      for (const entry of entries) {
        const author = decodeEntry(entry.bytes).userId;
        authors.add(author);
        if (author !== userId) continue;
        offsets.push(entry.offset);
        bytes += entry.bytes.byteLength;
      }
      goal ??= info;
      offset = endOf(slice);
      const isDone = offset >= goal.lastOffset || entries.length === 0;
      const isDue = isDone
        ? offsets.length > 0 || hasTraces(info.firstOffset, summary.offsets)
        : offsets.length >= BATCH_MESSAGES || bytes >= BATCH_BYTES;
      if (isDue) {
        deleted += (await patiently(clock, () => store.write(name, { kind: "erase", offsets }))).deleted ?? 0;
        [offsets, bytes] = [[], 0];
      }
      scheduler.spend(entries.length);
      await scheduler.pause();
      if (!isDone) continue;
      const { firstOffset, lastOffset } = goal;
      const filter = authors.values().reduce((bits, author) => bits | bitsOf(author), 0);
      this.#authors.note(name, { firstOffset, lastOffset, authors: filter });
      return deleted;
    }
  }
}
