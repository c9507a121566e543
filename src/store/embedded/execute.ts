/** Executes changes on a copy of the logs. Equal copies get equal results and stay equal. */
import { encode } from "../../lib/codec/codec.ts";
import { ERAS_PER_MS } from "../../lib/offset.ts";
import { CHANNELS_PREFIX } from "../log/archive.ts";
import { isBacklogWrite } from "../log/backlogs.ts";
import { noticeOf } from "../log/deletions.ts";
import { KINDS } from "../log/events.ts";
import {
  type Append,
  CLEARED_MS,
  type Closing,
  EARLY_STOP_MS,
  EARLY_STOPS_MAX,
  type Edit,
  isHistory,
  type LogSettings,
  mediaTypeOf,
  PRODUCER_IDLE,
  PRODUCER_LOST,
  type ProducerMark,
  PRODUCERS_MAX,
  type Written,
} from "../log/store.ts";
import type { Batch, NamedChange } from "./codecs.ts";
import { appendDeletion, dropAll, eraseMessages } from "./erase.ts";
import { makeRoom } from "./eviction.ts";
import {
  deletedAt,
  ENTRY_BYTES,
  entryBytesOf,
  type Era,
  exists,
  forgetsAt,
  type Head,
  HEAD_BYTES,
  headBytesOf,
  idleAt,
  messagesOf,
  offsetAt,
  ONCE_PREFIX,
  positionAt,
  type Producer,
  PRODUCER_BYTES,
} from "./head.ts";
import { enterStage, isFrozen } from "./move.ts";
import { ONCE_SETTINGS, REMEMBERED, type Remembered } from "./once_index.ts";
import { Recorder } from "./recorder.ts";
import { runRestoreStep } from "./restore.ts";
import type { LogTable } from "./table.ts";

/** The producers of existing logs may fill this multiple of `headBytesMax`, so that new logs cannot lock them out. */
const RESERVE = 1.25;
const LEAP_ERAS = 10_000 * ERAS_PER_MS;

/** Executes the changes of one batch. */
export class Execution {
  /** Whether the batch has deleted something whose bytes must leave this node. */
  hasErased = false;
  readonly recorder: Recorder;
  readonly #table: LogTable;
  readonly #batch: Batch;
  readonly #index: number;
  readonly #now: number;
  readonly #isOwn: boolean;
  /** No history was large enough for a new log of this size, so a burst of such logs needs only one search. */
  #hopelessBytes = Infinity;

  /**
   * `index` is that of the batch's Raft entry. `now` is this node's monotonic time, which no result depends on. Unless
   * the batch `isOwn`, nobody reads the results, and appends leave out their offsets.
   */
  constructor(table: LogTable, batch: Batch, index: number, now: number, isOwn: boolean) {
    this.#table = table;
    this.#batch = batch;
    this.#index = index;
    this.#now = now;
    this.#isOwn = isOwn;
    const eras = { begin: (): number => this.#newEra(), renew: (head: Head): void => this.#renewEra(head) };
    this.recorder = new Recorder(table, batch.time, eras);
  }

  /** Returns undefined if a restore or a move holds the change back. */
  run({ name, change }: NamedChange): Written | undefined {
    if (change.kind === "move") {
      this.hasErased ||= change.stage === "moved";
      return this.#table.hold === undefined
        ? enterStage(this.#table, change.stage, this.#batch.time)
        : undefined;
    }
    if (isFrozen(this.#table)) return undefined;
    if (isBacklogWrite(change)) {
      this.hasErased ||= change.kind === "redact" || (change.kind === "enrol" && change.terms === "");
      return this.recorder.run(change);
    }
    if (change.kind !== "append" && "token" in change) {
      return runRestoreStep(this.#table, this.#batch, name, change);
    }
    if (this.#table.hold !== undefined) return undefined;
    const found = this.#aged(name), head = exists(found) ? found : undefined;
    switch (change.kind) {
      case "create":
        return head === undefined
          ? this.#append(name, found, { ...change, kind: "append" })
          : written("exists", head);
      case "append":
        return change.once === undefined
          ? this.#append(name, found, change)
          : this.#appendOnce(name, found, change, change.once);
      case "stop":
        return this.#stop(name, found);
      case "delete":
        if (found !== undefined) this.#table.delete(found);
        return written(head === undefined ? "not-found" : "done");
      case "touch":
        if (head !== undefined) {
          this.#change(head, () => head.writtenAt = Math.max(head.writtenAt, this.#batch.time));
        }
        return written(head === undefined ? "not-found" : "done", head);
      case "expire":
        if (head === undefined) return written("not-found");
        this.#change(head, () => {
          if (head.heldAt > 0 && head.heldAt === change.heldAt) close(head, { failure: PRODUCER_LOST });
          this.#forgetProducers(head);
          this.#trim(head, head.count);
        });
        return written("done", head);
      case "trim": {
        if (head === undefined) return written("not-found");
        const end = positionAt(head, change.offset);
        this.#change(head, () => this.#table.drop(head, () => head.dropped < end, this.#now));
        return written("done", head);
      }
      default:
        this.hasErased = true;
        return head === undefined ? written("not-found") : this.#edit(head, change);
    }
  }

  #edit(head: Head, edit: Exclude<Edit, { kind: "trim" }>): Written {
    const table = this.#table, before = messagesOf(head);
    if (edit.kind === "erase" && edit.offsets.length === 0) return written("done", head);
    table.beginChange(head);
    if (edit.kind === "configure") {
      head.settings = table.shared(edit.settings);
      this.#trim(head, 0);
    } else if (edit.kind === "erase") {
      const erased = eraseMessages(table, head, edit.offsets);
      if (erased.length > 0) this.#notify(head, erased);
    } else {
      dropAll(table, head);
      head.settings = table.shared({ ...head.settings, ttlMs: head.settings.ttlMs ?? CLEARED_MS });
      this.#notify(head, []);
    }
    table.endChange(head);
    return { ...written("done", head), deleted: before - messagesOf(head) };
  }

  #notify(head: Head, offsets: readonly string[]): void {
    const time = head.appendedAt = Math.max(this.#batch.time, head.appendedAt);
    head.writtenAt = Math.max(head.writtenAt, time);
    this.#renewEra(head);
    appendDeletion(this.#table, head, time, noticeOf(offsets));
    if (!this.#isReported(head)) return;
    const channel = head.name.slice(CHANNELS_PREFIX.length);
    for (const text of offsets.length > 0 ? offsets : [""]) {
      this.recorder.record({ kind: KINDS.deleted, channel, text });
    }
  }

  #isReported({ name }: Head): boolean {
    return this.#table.backlogs.length > 0 && name.startsWith(CHANNELS_PREFIX);
  }

  /** Must be called before an entry is appended. */
  #renewEra(head: Head): void {
    const { eraFloor, termFloor = 0 } = this.#table.counters;
    if ((head.eras.at(-1) as Era).era < Math.max(eraFloor, termFloor)) {
      head.eras = [...head.eras, { era: this.#newEra(), from: head.count + 1 }];
    }
  }

  /** Returns the head of a log, after deleting the log or closing it if its time is over. */
  #aged(name: string): Head | undefined {
    const head = this.#table.get(name), { time } = this.#batch;
    if (head === undefined) return undefined;
    if (deletedAt(head) <= time) return void this.#table.delete(head);
    if (idleAt(head) <= time) this.#change(head, () => close(head, { failure: PRODUCER_IDLE }));
    return head;
  }

  #change(head: Head, change: () => unknown): void {
    this.#table.beginChange(head);
    change();
    this.#table.endChange(head);
  }

  #stop(name: string, found: Head | undefined): Written {
    if (found !== undefined) {
      this.#change(found, () => found.isStopRequested = true);
      return written("done", exists(found) ? found : undefined);
    }
    const { time } = this.#batch, { earlyStops } = this.#table;
    if (earlyStops.size >= EARLY_STOPS_MAX) this.#table.delete(earlyStops.oldest as Head);
    const settings = { contentType: "", expiresAt: time + EARLY_STOP_MS };
    this.#table.add(this.#table.newHead({ name, settings, createdAt: time, isStopRequested: true }));
    return written("done");
  }

  #appendOnce(
    name: string,
    found: Head | undefined,
    append: Append,
    once: Omit<Remembered, "offset">,
  ): Written {
    const table = this.#table, { time } = this.#batch, old = this.#aged(ONCE_PREFIX + name);
    const known = old && table.onceIndex.find(old, once.key, time);
    if (known !== undefined) {
      const { checksum, offset } = known;
      return { ...written("duplicate"), producer: { epoch: 0, sequence: 0, checksum, offset } };
    }
    const result = this.#append(name, found, append), head = table.get(name);
    if (result.outcome !== "done" || head === undefined) return result;
    const keys = old ?? this.#create(ONCE_PREFIX + name, undefined, ONCE_SETTINGS);
    table.beginChange(keys);
    this.#renewEra(keys);
    keys.writtenAt = keys.appendedAt = Math.max(keys.appendedAt, time);
    table.append(keys, keys.appendedAt, encode(REMEMBERED, { ...once, offset: offsetAt(head, head.count) }));
    this.#trim(keys, 0);
    table.endChange(keys);
    return result;
  }

  #append(name: string, found: Head | undefined, append: Append): Written {
    const table = this.#table, old = exists(found) ? found : undefined;
    const settings = append.replacesSettings === true
      ? append.settings ?? old?.settings
      : old?.settings ?? append.settings;
    if (settings === undefined) return written("not-found");
    const known = append.producer && old?.producers?.get(append.producer.id);
    const refusal = refusalOf(old, old?.settings ?? settings, append, known);
    if (refusal !== undefined) return written(refusal, old, known);
    if (!this.#hasHeadRoom(old, append, known)) return { ...written("full", old), isCrowded: true };
    if (!this.#findRoom(old, settings, append)) return written("full", old);
    const head = old ?? this.#create(name, found, settings), before = head.count;
    const time = Math.max(this.#batch.time, head.appendedAt);
    table.beginChange(head);
    if (head.settings !== settings) head.settings = table.shared(settings);
    if (append.entries.length > 0) {
      this.#renewEra(head);
      for (const rest of append.entries) {
        table.append(head, time, rest);
        if (!this.#isReported(head)) continue;
        const channel = name.slice(CHANNELS_PREFIX.length);
        this.recorder.record({ kind: KINDS.kept, channel, text: offsetAt(head, head.count), rest });
      }
      head.appendedAt = time;
    }
    head.writtenAt = Math.max(head.writtenAt, time);
    head.order = append.version ?? head.order;
    if (append.producer !== undefined) this.#remember(head, append.producer);
    if (append.holdMs !== undefined) {
      head.holdMs = append.holdMs;
      head.heldAt = this.#index;
      head.heardAt = this.#now;
    }
    if (append.close !== undefined) close(head, append.close);
    this.#trim(head, append.entries.length > 0 && this.#batch.hasUpkeep !== true ? before : 0);
    table.endChange(head);
    return written("done", this.#isOwn ? head : undefined);
  }

  #hasHeadRoom(head: Head | undefined, append: Append, known: Producer | undefined): boolean {
    const table = this.#table, { headBytesMax, hasUpkeep } = this.#batch;
    const isNewProducer = append.producer !== undefined && known === undefined &&
      (head?.producers?.size ?? 0) < PRODUCERS_MAX;
    const headBytes = (head === undefined ? HEAD_BYTES : 0) + (isNewProducer ? PRODUCER_BYTES : 0);
    if (headBytes === 0 || table.headBytes + headBytes <= headBytesMax) return true;
    // Beyond the reserve, a history forgets a producer for each new one.
    return hasUpkeep === true && head !== undefined &&
      (isHistory(head.name) || table.headBytes + headBytes <= RESERVE * headBytesMax);
  }

  #findRoom(head: Head | undefined, { retain }: LogSettings, append: Append): boolean {
    const table = this.#table, { bytesMax, hasUpkeep } = this.#batch;
    let bytes = 0;
    for (const entry of append.entries) bytes += ENTRY_BYTES + entry.byteLength;
    if (bytes === 0 || table.bytes + bytes <= bytesMax) return true;
    if (hasUpkeep === true) {
      if (head === undefined && bytes >= this.#hopelessBytes) return false;
      if (makeRoom(table, { writer: head, retains: retain !== undefined, bytes, bytesMax }, this.#now)) {
        return true;
      }
      if (head === undefined) this.#hopelessBytes = bytes;
      return false;
    }
    const dispensable = head === undefined || retain === undefined ? 0 : entryBytesOf(head);
    return bytes <= dispensable || table.bytes - dispensable + bytes <= bytesMax;
  }

  /** `early` is the head that remembers an early request to stop. */
  #create(name: string, early: Head | undefined, settings: LogSettings): Head {
    if (early !== undefined) this.#table.delete(early);
    const eras = [{ era: this.#newEra(), from: 1 }], isStopRequested = early !== undefined;
    const head = this.#table.newHead({ name, settings, eras, isStopRequested, createdAt: this.#batch.time });
    this.#table.add(head);
    return head;
  }

  /** The random part keeps apart the eras of two clusters that were recovered from the same one. */
  #newEra(): number {
    const { counters } = this.#table, { time, id } = this.#batch;
    const { lastEra, termFloor = 0 } = counters, era = time * ERAS_PER_MS + id % ERAS_PER_MS;
    // While the clock is behind, two starts from one copy would count up to the same eras.
    return counters.lastEra = era > lastEra ? era : lastEra + 1 + (lastEra < termFloor ? id % LEAP_ERAS : 0);
  }

  #remember(head: Head, { id, epoch, sequence, checksum, previous }: ProducerMark): void {
    this.#forgetProducers(head);
    const producers = head.producers ??= new Map<string, Producer>(), known = producers.get(id);
    const firstChecksum = sequence === 0
      ? checksum
      : known?.epoch === epoch
      ? known.firstChecksum
      : undefined;
    const passedAt = previous === undefined ? 0 : this.#batch.time;
    producers.delete(id);
    producers.set(id, { id, epoch, sequence, checksum, firstChecksum, position: head.count, passedAt });
    const isCrowded = known === undefined && this.#batch.hasUpkeep === true && producers.size > 1 &&
      isHistory(head.name) &&
      this.#table.headBytes + headBytesOf(head) > RESERVE * this.#batch.headBytesMax;
    if (producers.size > PRODUCERS_MAX || isCrowded) forgetOldest(head);
  }

  #forgetProducers(head: Head): void {
    while (forgetsAt(head) <= this.#batch.time) forgetOldest(head);
  }

  /** Drops what the log does not retain. Up to position `dispensable`, also drops what the store has no room for. */
  #trim(head: Head, dispensable: number): void {
    const { retain } = head.settings, table = this.#table;
    if (retain === undefined) return;
    const { entries = Infinity, bytes = Infinity, ageMs = Infinity } = retain;
    const isOver = (): boolean =>
      head.count > head.dropped && (
        head.count - head.dropped - head.notices > entries || (head.bytes > bytes && messagesOf(head) > 1) ||
        head.oldestAt + ageMs <= this.#batch.time ||
        (head.dropped < dispensable && table.bytes + entryBytesOf(head) > this.#batch.bytesMax)
      );
    if (isOver()) table.drop(head, isOver, this.#now);
  }
}

function refusalOf(
  head: Head | undefined,
  { contentType }: LogSettings,
  { producer, mediaType, version, holdMs }: Append,
  known: Producer | undefined,
): Written["outcome"] | undefined {
  const latest = known !== undefined && known.epoch === producer?.epoch ? known.sequence : -1;
  if (producer !== undefined && producer.epoch < (known?.epoch ?? 0)) return "fenced";
  if (producer !== undefined && producer.sequence <= latest) return "duplicate";
  if (head !== undefined && head.state !== "open") return "closed";
  if (mediaType !== undefined && mediaType !== mediaTypeOf(contentType)) return "wrong-type";
  if (producer !== undefined && latest < (producer.previous ?? producer.sequence - 1)) return "gap";
  if (holdMs !== undefined && producer?.previous === -1 && (head?.heldAt ?? 0) > 0 && known === undefined) {
    return "held";
  }
  return version !== undefined && head?.order !== undefined && version <= head.order
    ? "out-of-order"
    : undefined;
}

function close(head: Head, { failure }: Closing): void {
  head.state = failure === null ? "closed" : "failed";
  head.failure = failure;
  head.holdMs = head.heldAt = 0;
}

function forgetOldest(head: Head): void {
  const [oldest = ""] = head.producers?.keys() ?? [];
  head.producers?.delete(oldest);
  if (head.producers?.size === 0) head.producers = undefined;
}

function written(outcome: Written["outcome"], head?: Head, known?: Producer): Written {
  if (head === undefined) return { outcome, offset: "", isClosed: false };
  const result = { outcome, offset: offsetAt(head, head.count), isClosed: head.state !== "open" };
  if (known === undefined) return result;
  const { epoch, sequence, checksum, firstChecksum, position } = known;
  return {
    ...result,
    producer: { epoch, sequence, checksum, firstChecksum, offset: offsetAt(head, position) },
  };
}
