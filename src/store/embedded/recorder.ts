/** Executes the writes of ../log/backlogs.ts on a copy of the logs, and records the events of one batch. */
import { type BacklogWrite, LEASE_TABLE, type NoteChange } from "../log/backlogs.ts";
import { TOMBSTONE } from "../log/deletions.ts";
import { decodeEvent, encodeEvent, type EventFields, isPresence } from "../log/events.ts";
import type { Written } from "../log/store.ts";
import {
  arrivalOf,
  holdersOf,
  notesOf,
  positionOf,
  presenceIn,
  presenceName,
  rulesOf,
  sizeOf,
} from "./backlog_heads.ts";
import { appendDeletion, eraseMessages } from "./erase.ts";
import { BACKLOG_PREFIX, type Head } from "./head.ts";
import type { LogTable } from "./table.ts";

const SWEPT_RECORDS_MAX = 1_000;
const SETTINGS = { contentType: "" };
const DONE: Written = { outcome: "done", offset: "", isClosed: false };
const UNFINISHED: Written = { ...DONE, outcome: "gap" };

/** The eras of the batch's execution. */
export interface Eras {
  begin(): number;
  /** Must be called before an entry is appended. */
  renew(head: Head): void;
}

export class Recorder {
  hasRecorded = false;
  readonly #table: LogTable;
  readonly #time: number;
  readonly #eras: Eras;

  constructor(table: LogTable, time: number, eras: Eras) {
    this.#table = table;
    this.#time = time;
    this.#eras = eras;
  }

  run(write: BacklogWrite): Written {
    if (write.kind === "post") this.#post(write.notes);
    else if (write.kind === "enrol") this.#enrol(BACKLOG_PREFIX + write.consumer, write.terms);
    else if (write.kind === "sweep") return this.#sweep(write.holder);
    else if (write.kind === "tell") {
      for (const event of this.#table.backlogs.length === 0 ? [] : write.entries.map(decodeEvent)) {
        if (isPresence(event.kind)) this.#presence(event, write.holder);
        else this.record(event);
      }
    } else return this.#shorten(write);
    return DONE;
  }

  /** Adds an event to the backlogs that want it. */
  record(event: EventFields, backlogs: readonly Head[] = this.#table.backlogs): void {
    const table = this.#table;
    let bytes: Uint8Array | undefined;
    for (const backlog of backlogs) {
      const { wants, bytesMax } = rulesOf(backlog);
      if (!wants(event.kind, event.channel)) continue;
      table.beginChange(backlog);
      this.#eras.renew(backlog);
      backlog.appendedAt = Math.max(backlog.appendedAt, this.#time);
      table.append(backlog, backlog.appendedAt, bytes ??= encodeEvent(event));
      if (sizeOf(backlog) > bytesMax) table.drop(backlog, () => sizeOf(backlog) > bytesMax, 0);
      table.endChange(backlog);
      this.hasRecorded = true;
    }
  }

  #post(changes: readonly NoteChange[]): void {
    const notes = notesOf(this.#table);
    for (const { key, expected, value } of changes) {
      if ((notes.get(key) ?? "") !== expected) continue;
      if (value === "") notes.delete(key);
      else notes.set(key, value);
    }
    this.#set(LEASE_TABLE, notes.size === 0 ? "" : JSON.stringify([...notes]));
  }

  #enrol(name: string, terms: string): void {
    const table = this.#table, old = table.get(name);
    if ((old?.order ?? "") === terms) return;
    const wasWanted = old && rulesOf(old).wants;
    this.#set(name, terms, old === undefined ? this.#eras.begin() : 0);
    const backlog = table.get(name);
    if (table.backlogs.length === 0) { for (const presence of presenceIn(table)) table.delete(presence); }
    if (backlog === undefined) return;
    for (const arrival of sorted(presenceIn(table)).reverse().map(arrivalOf)) {
      if (wasWanted?.(arrival.kind, arrival.channel) !== true) this.record(arrival, [backlog]);
    }
  }

  #presence(event: EventFields, holder: string): void {
    const name = presenceName(event), before = holdersOf(this.#table.get(name));
    const after = before.filter((each) => each !== holder);
    if (event.kind === event.kind.toLowerCase()) after.push(holder);
    if (after.length === before.length) return;
    this.#set(name, after.join(" "));
    if (after.length === 0 || before.length === 0) this.record(event);
  }

  #sweep(holder: string): Written {
    const held = this.#table.presenceIndex.heldBy(holder, SWEPT_RECORDS_MAX + 1);
    for (const arrival of held.slice(0, SWEPT_RECORDS_MAX).map((name) => arrivalOf({ name }))) {
      this.#presence({ ...arrival, kind: arrival.kind.toUpperCase() }, holder);
    }
    return held.length > SWEPT_RECORDS_MAX ? UNFINISHED : DONE;
  }

  #shorten(write: Extract<BacklogWrite, { kind: "ack" | "shed" | "redact" }>): Written {
    const table = this.#table, backlog = table.get(BACKLOG_PREFIX + write.consumer);
    if (backlog === undefined) return DONE;
    table.beginChange(backlog);
    if (write.kind === "ack") {
      backlog.holdMs = Math.max(backlog.holdMs, positionOf(backlog, write.cursor));
      table.drop(backlog, () => backlog.dropped < backlog.holdMs, 0);
    } else if (write.kind === "shed") table.drop(backlog, () => sizeOf(backlog) > write.bytesMax, 0);
    else if (eraseMessages(table, backlog, write.cursors).length > 0) {
      // The further entry tells a copy with the erased events from one without them: see `Deletions.editedAt`.
      this.#eras.renew(backlog);
      appendDeletion(table, backlog, backlog.appendedAt, Uint8Array.of(TOMBSTONE));
    }
    table.endChange(backlog);
    return DONE;
  }

  /** Gives a head its `order`, and creates it if necessary. An empty text deletes the head. */
  #set(name: string, order: string, era = 0): void {
    const table = this.#table, head = table.get(name);
    if (order === "") return void (head !== undefined && table.delete(head));
    if (head === undefined) {
      const eras = [{ era, from: 1 }];
      return table.add(table.newHead({ name, settings: SETTINGS, createdAt: this.#time, eras, order }));
    }
    table.beginChange(head);
    head.order = order;
    table.endChange(head);
  }
}

/** The order of a table's heads differs between its copies. */
function sorted(heads: Head[]): Head[] {
  return heads.sort((a, b) => a.name < b.name ? -1 : 1);
}
