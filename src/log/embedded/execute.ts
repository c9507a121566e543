/** Executes changes on a copy of the logs. Equal copies get equal results and stay equal. */
import { ERAS_PER_MS } from "../../lib/offset.ts";
import {
  type Append,
  type Closing,
  EARLY_STOP_MS,
  EARLY_STOPS_MAX,
  isHistory,
  type LogSettings,
  mediaTypeOf,
  PRODUCER_IDLE,
  PRODUCER_LOST,
  type ProducerMark,
  PRODUCERS_MAX,
  type Written,
} from "../store.ts";
import type { Batch, NamedChange } from "./codecs.ts";
import {
  deletedAt,
  ENTRY_BYTES,
  entryBytesOf,
  type Era,
  exists,
  forgetsAt,
  type Head,
  HEAD_BYTES,
  idleAt,
  offsetAt,
  type Producer,
  PRODUCER_BYTES,
} from "./head.ts";
import type { LogTable } from "./table.ts";

/** Executes the changes of one batch. */
export class Execution {
  readonly #table: LogTable;
  readonly #batch: Batch;
  readonly #index: number;
  readonly #now: number;
  readonly #isOwn: boolean;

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
  }

  run({ name, change }: NamedChange): Written {
    const found = this.#aged(name), head = exists(found) ? found : undefined;
    switch (change.kind) {
      case "create":
        return head === undefined
          ? this.#append(name, found, { ...change, kind: "append" })
          : written("exists", head);
      case "append":
        return this.#append(name, found, change);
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

  #append(name: string, found: Head | undefined, append: Append): Written {
    const table = this.#table, old = exists(found) ? found : undefined;
    const settings = append.replacesSettings === true
      ? append.settings ?? old?.settings
      : old?.settings ?? append.settings;
    if (settings === undefined) return written("not-found");
    const known = append.producer && old?.producers?.get(append.producer.id);
    const refusal = refusalOf(old, settings, append, known);
    if (refusal !== undefined) return written(refusal, old, known);
    if (!this.#hasRoom(old, settings, append, known)) return written("full", old);
    const head = old ?? this.#create(name, found, settings), before = head.count;
    const time = Math.max(this.#batch.time, head.appendedAt);
    table.beginChange(head);
    if (head.settings !== settings) head.settings = table.shared(settings);
    if (append.entries.length > 0) {
      if ((head.eras.at(-1) as Era).era < Math.max(table.counters.eraFloor, table.counters.termFloor ?? 0)) {
        head.eras = [...head.eras, { era: this.#newEra(), from: head.count + 1 }];
      }
      for (const entry of append.entries) table.append(head, time, entry);
      head.appendedAt = time;
    }
    head.writtenAt = Math.max(head.writtenAt, time);
    head.order = append.order ?? head.order;
    if (append.producer !== undefined) this.#remember(head, append.producer);
    if (append.holdMs !== undefined) {
      head.holdMs = append.holdMs;
      head.heldAt = this.#index;
      head.heardAt = this.#now;
    }
    if (append.close !== undefined) close(head, append.close);
    this.#trim(head, append.entries.length > 0 ? before : 0);
    table.endChange(head);
    return written("done", this.#isOwn ? head : undefined);
  }

  #hasRoom(
    head: Head | undefined,
    { retain }: LogSettings,
    append: Append,
    known: Producer | undefined,
  ): boolean {
    const table = this.#table, { bytesMax, headBytesMax } = this.#batch;
    const isNewProducer = append.producer !== undefined && known === undefined &&
      (head?.producers?.size ?? 0) < PRODUCERS_MAX;
    const headBytes = (head === undefined ? HEAD_BYTES : 0) + (isNewProducer ? PRODUCER_BYTES : 0);
    if (headBytes > 0 && table.headBytes + headBytes > headBytesMax) return false;
    let bytes = 0;
    for (const entry of append.entries) bytes += ENTRY_BYTES + entry.byteLength;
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
    return counters.lastEra = Math.max(counters.lastEra + 1, time * ERAS_PER_MS + id % ERAS_PER_MS);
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
    if (producers.size > PRODUCERS_MAX) forgetOldest(head);
  }

  #forgetProducers(head: Head): void {
    while (forgetsAt(head) <= this.#batch.time) forgetOldest(head);
  }

  /** Drops what the log does not retain. Up to position `dispensable`, also drops what the store has no room for. */
  #trim(head: Head, dispensable: number): void {
    const { retain } = head.settings, table = this.#table, { dropped, eras } = head;
    if (retain === undefined) return;
    const { entries = Infinity, bytes = Infinity, ageMs = Infinity } = retain;
    const isOver = (): boolean =>
      head.count > head.dropped && (
        head.count - head.dropped > entries || (head.bytes > bytes && head.count - head.dropped > 1) ||
        head.oldestAt + ageMs <= this.#batch.time ||
        (head.dropped < dispensable && table.bytes + entryBytesOf(head) > this.#batch.bytesMax)
      );
    if (!isOver()) return;
    const bytesBefore = entryBytesOf(head);
    table.blocks.visit(head, dropped + 1, head.count, (position, time, entry) => {
      head.oldestAt = time;
      if (!isOver()) return false;
      head.dropped = position;
      head.bytes -= entry.byteLength;
      return true;
    });
    while ((head.eras[1]?.from ?? Infinity) <= head.dropped) head.eras = head.eras.slice(1);
    // Without their era, the dropped entries have no offsets.
    if (isHistory(head.name) && head.eras === eras) {
      table.linger(head, bytesBefore - entryBytesOf(head), this.#now);
    } else table.free(head, head.dropped);
  }
}

function refusalOf(
  head: Head | undefined,
  { contentType }: LogSettings,
  { producer, mediaType, order, holdMs }: Append,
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
  return order !== undefined && head?.order !== undefined && order <= head.order ? "out-of-order" : undefined;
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
