/** One node's copy of all logs: their heads, their entries, and what of both is not in the table file yet. */
import type { Clock } from "../../lib/clock.ts";
import { type Codec, decode, record } from "../../lib/codec/codec.ts";
import { Deque } from "../../lib/collections/deque.ts";
import { NameMap } from "../../lib/collections/name_map.ts";
import { OrderedKeys } from "../../lib/collections/ordered_keys.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import type { TableFile } from "../../raft/state_machine.ts";
import { LEASE_TABLE } from "../log/backlogs.ts";
import { NOTICE, TOMBSTONE } from "../log/deletions.ts";
import {
  isHistory,
  isInternal,
  LINGER_BYTES_MAX,
  LINGER_MS,
  type ListQuery,
  type LogSettings,
} from "../log/store.ts";
import { Blocks, sealed, unsealed } from "./blocks.ts";
import { PresenceIndex } from "./presence_index.ts";
import { extended, NUMBER } from "./codecs.ts";
import { EarlyStops } from "./early_stops.ts";
import {
  BACKLOG_PREFIX,
  dueAt,
  entryBytesOf,
  type Era,
  exists,
  HEAD,
  type Head,
  headBytesOf,
  headOf,
  PRESENCE_PREFIX,
} from "./head.ts";
import { OnceIndex } from "./once_index.ts";

/** The table file is written when so much has changed. Raft's log keeps the changes durable until then. */
const UNSAVED_BYTES_MAX = 1_048_576;
const UNSAVED_HEADS_MAX = 1_000;
/** How many blocks one write deletes at most, so that deleting a long log does not block the node. */
const DROPS_MAX = 2_000;
const COUNTERS_KEY = 0;
/** What a `Lingering` counts besides its entries. */
const LINGERING_BYTES = 96;

/** The entries that a log has dropped at one moment, up to `position`. */
interface Lingering extends Pick<Head, "name" | "key"> {
  readonly position: number;
  readonly bytes: number;
  readonly since: number;
}

export interface Counters {
  /** The index of the last Raft entry that was applied. */
  applied: number;
  lastEra: number;
  /** A log whose era is below this number begins a new one with its next entry. */
  eraFloor: number;
  /**
   * Like `eraFloor`, but raised by each new leader, so it does not mean that anything was lost. Nobody can tell whether
   * the leader or its voters have started from copies of their folders.
   */
  termFloor?: number;
}

export const FIRST_COUNTERS: Codec<Counters> = record<Omit<Counters, "termFloor">>({
  applied: NUMBER,
  lastEra: NUMBER,
  eraFloor: NUMBER,
});

/** Appends `termFloor`, which only clusters with marks have (../../raft/state/marks.ts). */
export function withTermFloor<Base extends object>(
  base: Codec<Base>,
): Codec<Base & Pick<Counters, "termFloor">> {
  return extended(base, record({ termFloor: NUMBER }), ({ termFloor }) => termFloor !== undefined);
}

/** This encoding is stored. */
const COUNTERS: Codec<Counters> = withTermFloor(FIRST_COUNTERS);

/** The name of the head that exists while a restore holds the store: see restore.ts. */
export const HOLD_NAME = "/restore";
/** The name of the head that exists once a move to Redis has begun: see move.ts. */
export const MOVE_NAME = "/move";

/** A peer that copies the logs as they were at an earlier moment. */
export interface Receiver {
  /** Called before a head changes. */
  freeze(head: Head): void;
  /** Called before a tombstone replaces an entry. */
  keep(head: Head, position: number, entry: Uint8Array): void;
}

export class LogTable {
  readonly tableFile: TableFile | undefined;
  readonly blocks: Blocks;
  counters: Counters = { applied: 0, lastEra: 0, eraFloor: 0 };
  /** What `Capacity` limits. */
  bytes = 0;
  headBytes = 0;
  /** The heads that time can change. */
  readonly timed: Set<Head> = new Set();
  /** While a peer copies the logs, no entry is freed. */
  readonly receivers: Set<Receiver> = new Set();
  hold: Head | undefined;
  move: Head | undefined;
  /** The backlogs of the consumers, sorted by name. */
  backlogs: readonly Head[] = [];
  readonly onceIndex: OnceIndex;
  readonly presenceIndex: PresenceIndex = new PresenceIndex();
  /** While this is set, it collects the names of the logs that change. */
  changedNames: Set<string> | undefined;
  readonly earlyStops: EarlyStops = new EarlyStops();
  readonly #lingering = new Deque<Lingering>();
  #lingeringBytes = 0;
  readonly #clock: Pick<Clock, "now">;
  readonly #heads = new NameMap<Head>();
  #names = new OrderedKeys();
  #unlistedNames = new OrderedKeys();
  #lastKey = COUNTERS_KEY;
  /** The heads that differ from the table file, by key. Null for a deleted one. */
  readonly #unsaved = new Map<number, Head | null>();
  #unsavedBytes = 0;
  #savedAt = 0;
  /** The heads with dropped entries that a receiver has kept from being freed. */
  readonly #trimmed = new Set<Head>();
  /** For a key in the table file, up to which position its blocks can be deleted. */
  readonly #garbage = new Map<number, number>();
  /** The latest settings, which most logs can share. */
  #settings: LogSettings | undefined;

  /** Loads the content of `tableFile`. Throws `malformed` or `storage-failed`. */
  constructor(tableFile: TableFile | undefined, clock: Pick<Clock, "now">) {
    this.tableFile = tableFile;
    this.blocks = new Blocks(tableFile);
    this.onceIndex = new OnceIndex(this.blocks);
    this.#clock = clock;
    if (tableFile !== undefined) this.#load(tableFile);
  }

  get(name: string): Head | undefined {
    return this.#heads.get(name);
  }

  all(): Head[] {
    return this.#heads.values();
  }

  list({ prefix, after, limit }: ListQuery): string[] {
    if (isInternal(prefix)) return this.listUnlisted({ prefix, after, limit });
    const keys = (): string[] => this.all().filter(isListed).map(({ name }) => name);
    return this.#names.page({ keys }, prefix, after, limit);
  }

  /** Lists histories and internal logs. */
  listUnlisted({ prefix, after, limit }: ListQuery): string[] {
    const keys = (): string[] =>
      this.all().filter((head) => isLog(head) && !isListed(head)).map(({ name }) => name);
    return this.#unlistedNames.page({ keys }, prefix, after, limit);
  }

  /** Returns a head that is not in the table yet. By default, it gets a new key. */
  newHead(fields: Parameters<typeof headOf>[0], key: number = ++this.#lastKey): Head {
    const head = headOf(fields, key, this.#clock.now());
    head.settings = this.shared(head.settings);
    return head;
  }

  /** Returns settings that equal `settings`. */
  shared(settings: LogSettings): LogSettings {
    const last = this.#settings, a = last?.retain, b = settings.retain;
    const isEqual = last?.contentType === settings.contentType && last.ttlMs === settings.ttlMs &&
      last.expiresAt === settings.expiresAt && last.idleMs === settings.idleMs &&
      a?.entries === b?.entries && a?.bytes === b?.bytes && a?.ageMs === b?.ageMs;
    return isEqual ? last : this.#settings = settings;
  }

  add(head: Head): void {
    this.#heads.set(head.name, head);
    if (isListed(head)) this.#names.add(head.name);
    else if (isLog(head)) this.#unlistedNames.add(head.name);
    if (head.name.startsWith(BACKLOG_PREFIX)) {
      this.backlogs = [...this.backlogs, head].sort((a, b) => a.name < b.name ? -1 : 1);
    }
    if (head.name === HOLD_NAME) this.hold = head;
    if (head.name === MOVE_NAME) this.move = head;
    if (!exists(head)) this.earlyStops.add(head);
    this.endChange(head);
  }

  delete(head: Head): void {
    this.beginChange(head);
    if (head.role === "log") this.changedNames?.add(head.name);
    else if (head.role === "once") this.onceIndex.forget(head);
    else if (this.backlogs.includes(head)) this.backlogs = this.backlogs.filter((each) => each !== head);
    this.#heads.delete(head.name);
    this.#names.delete(head.name);
    this.#unlistedNames.delete(head.name);
    if (head === this.hold) this.hold = undefined;
    if (!exists(head)) this.earlyStops.delete(head);
    this.timed.delete(head);
    if (this.tableFile === undefined) return;
    this.#unsaved.set(head.key, null);
    this.#garbage.set(head.key, Number.MAX_SAFE_INTEGER);
  }

  /** Must be called before a head in the table changes. Until `endChange()`, the table's sizes leave it out. */
  beginChange(head: Head): void {
    for (const receiver of this.receivers) receiver.freeze(head);
    this.#count(head, -1);
  }

  endChange(head: Head): void {
    if (head.role === "log") this.changedNames?.add(head.name);
    this.#count(head, 1);
    if (head.heldAt > 0 || dueAt(head) < Infinity) this.timed.add(head);
    else this.timed.delete(head);
    if (this.tableFile !== undefined) this.#unsaved.set(head.key, head);
  }

  /** The lease table counts as a log, so that a store that has only consumers is not empty. */
  #count(head: Head, sign: 1 | -1): void {
    if (head.role !== "consumers") this.bytes += sign * entryBytesOf(head);
    else if (head.name.startsWith(PRESENCE_PREFIX)) this.presenceIndex[sign > 0 ? "add" : "delete"](head);
    if (head.role === "log" || head.name === LEASE_TABLE) this.headBytes += sign * headBytesOf(head);
  }

  append(head: Head, time: number, entry: Uint8Array): void {
    if (head.count === head.dropped) head.oldestAt = time;
    this.blocks.append(head, ++head.count, time, entry);
    head.bytes += entry.byteLength;
    this.#unsavedBytes += entry.byteLength;
  }

  /** Drops the oldest entries while `isOver()` holds. Those of a history linger from `now` on. */
  drop(head: Head, isOver: () => boolean, now: number): void {
    const bytesBefore = entryBytesOf(head), { eras } = head;
    this.blocks.visit(head, head.dropped + 1, head.count, (position, time, entry) => {
      head.oldestAt = time;
      if (!isOver()) return false;
      head.dropped = position;
      if (head.tombstones > 0 && entry[0] === TOMBSTONE) head.tombstones--;
      else if (head.notices > 0 && entry[0] === NOTICE) head.notices--;
      else head.bytes -= entry.byteLength;
      return true;
    });
    // Without their era, the dropped entries have no offsets. Where each leader begins an era, a spare one is kept.
    const spare = this.counters.termFloor === undefined ? 0 : 1;
    while ((head.eras[1 + spare]?.from ?? Infinity) <= head.dropped) head.eras = head.eras.slice(1);
    if (head.eras !== eras) this.free(head, (head.eras[0] as Era).from);
    if (head.role === "log" && isHistory(head.name)) this.linger(head, bytesBefore - entryBytesOf(head), now);
    else this.free(head, head.dropped);
  }

  /** Frees the dropped entries up to `position`, as soon as no peer is copying them. */
  free(head: Head, position: number): void {
    head.freed = Math.max(head.freed, position);
    if (this.receivers.size > 0) return void this.#trimmed.add(head);
    this.blocks.release(head, head.freed);
    if (this.tableFile !== undefined) this.discard(head.key, head.freed);
  }

  /** Keeps the `bytes` that a log has just dropped for its live readers. No result of a command depends on them. */
  linger({ name, key, dropped }: Head, bytes: number, now: number): void {
    this.#lingering.pushBack({ name, key, position: dropped, bytes: bytes + LINGERING_BYTES, since: now });
    this.#lingeringBytes += bytes + LINGERING_BYTES;
    this.freeLingering(now);
  }

  /** Frees what has lingered long enough, or has no room. */
  freeLingering(now: number): void {
    for (let oldest; (oldest = this.#lingering.front()) !== undefined; this.#lingering.popFront()) {
      if (this.#lingeringBytes <= LINGER_BYTES_MAX && now < oldest.since + LINGER_MS) return;
      this.#lingeringBytes -= oldest.bytes;
      const head = this.get(oldest.name);
      if (head?.key === oldest.key) this.free(head, oldest.position);
    }
  }

  /** Notes that the table file's blocks of `key` up to `position` are not needed any more. */
  discard(key: number, position: number = Number.MAX_SAFE_INTEGER): void {
    this.#garbage.set(key, Math.max(position, this.#garbage.get(key) ?? 0));
  }

  /** Must be called after a receiver has left. */
  returned(): void {
    if (this.receivers.size > 0) return;
    for (const head of this.#trimmed) this.free(head, head.freed);
    this.#trimmed.clear();
  }

  /** Replaces all logs. A head may have the key of the one that it replaces. Does not commit the table file. */
  replace(counters: Counters, heads: readonly Head[]): void {
    const keys = new Set(heads.map(({ key }) => key));
    for (const { key } of this.all()) if (!keys.has(key) && this.tableFile !== undefined) this.discard(key);
    for (
      const each of [this.#heads, this.timed, this.#unsaved, this.#trimmed, this.#lingering, this.earlyStops]
    ) each.clear();
    this.#names = new OrderedKeys();
    this.#unlistedNames = new OrderedKeys();
    this.hold = this.move = undefined;
    this.backlogs = [];
    this.onceIndex.clear();
    this.presenceIndex.clear();
    this.bytes = this.headBytes = this.#lingeringBytes = 0;
    this.counters = counters;
    for (const head of heads) {
      this.add(head);
      if (head.dropped > 0) this.free(head, head.dropped);
    }
    this.tableFile?.dropRecords();
    this.#savedAt = 0;
    if (counters.applied > 0) this.stage();
  }

  /** Whether `save()` commits only to delete garbage. */
  get hasGarbageToDelete(): boolean {
    return this.tableFile !== undefined && this.#garbage.size > 0 && this.#unsaved.size === 0 &&
      this.receivers.size === 0;
  }

  /** Commits the changes to the table file: if `isForced`, or if there are many. Also deletes some garbage then. */
  save(isForced: boolean): void {
    const isMuch = this.#unsavedBytes >= UNSAVED_BYTES_MAX || this.#unsaved.size >= UNSAVED_HEADS_MAX ||
      this.hasGarbageToDelete;
    if (this.tableFile === undefined || !(isMuch || (isForced && this.#savedAt !== this.counters.applied))) {
      return;
    }
    this.flush();
  }

  /** Whether the table file still has a log that was deleted. */
  get hasDeletedLogs(): boolean {
    for (const head of this.#unsaved.values()) if (head === null) return true;
    return false;
  }

  /** Commits the changes to the table file, and deletes some garbage. Returns whether no garbage is left. */
  flush(): boolean {
    if (this.tableFile === undefined) return true;
    this.stage();
    let left = this.receivers.size === 0 ? DROPS_MAX : 0;
    for (const [key, position] of this.#garbage) {
      if (left > 0) left -= this.tableFile.dropBlocks(key, 0, position, left);
      if (left <= 0) break;
      this.#garbage.delete(key);
    }
    this.tableFile.commit();
    return this.#garbage.size === 0;
  }

  /** Writes the changes to the table file, without committing them. */
  stage(): void {
    const { tableFile } = this;
    if (tableFile === undefined) return;
    for (const [key, head] of this.#unsaved) {
      if (head !== null) this.blocks.moveToFile(head);
      tableFile.putRecord(key, head && sealed((writer) => HEAD.write(writer, head)));
    }
    tableFile.putRecord(COUNTERS_KEY, sealed((writer) => COUNTERS.write(writer, this.counters)));
    this.#unsaved.clear();
    this.#unsavedBytes = 0;
    this.#savedAt = this.counters.applied;
  }

  #load(tableFile: TableFile): void {
    const ranges = new Map(Array.from(tableFile.ranges(), (range) => [range.key, range]));
    for (const key of ranges.keys()) this.#lastKey = Math.max(this.#lastKey, key);
    let hasLeftovers = false;
    for (const { key, bytes } of tableFile.records()) {
      const content = unsealed(bytes);
      if (content === undefined) throw new FlotillaError("malformed", `record ${key} has a wrong checksum`);
      if (key === COUNTERS_KEY) {
        this.counters = decode(COUNTERS, content, "the counters of the logs");
        continue;
      }
      const head = this.newHead(decode(HEAD, content, "the head of a log"), key);
      const { low = Infinity, high = head.dropped } = ranges.get(key) ?? {};
      if (Math.max(high, head.dropped) < head.count) {
        throw new FlotillaError("malformed", `the log ${shown(head.name)} lacks entries`);
      }
      // A crash has interrupted a fetch, or the deletion of garbage.
      if (high > head.count) {
        tableFile.dropBlocks(key, head.count + 1, high, Number.MAX_SAFE_INTEGER);
        hasLeftovers = true;
      }
      if (low <= head.dropped) this.discard(key, head.dropped);
      ranges.delete(key);
      this.#lastKey = Math.max(this.#lastKey, key);
      this.add(head);
    }
    for (const key of ranges.keys()) this.discard(key);
    if (hasLeftovers) tableFile.commit();
    this.#unsaved.clear();
    this.#savedAt = this.counters.applied;
  }
}

function isLog(head: Head): boolean {
  return exists(head) && head.role === "log";
}

function isListed(head: Head): boolean {
  return exists(head) && !isHistory(head.name) && !isInternal(head.name);
}
