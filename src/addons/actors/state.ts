/** All that an actor's journal keeps, in memory. */
import { type Bytes, isBytes } from "../../lib/bytes.ts";
import { utf8Length } from "../../lib/codec/utf8_length.ts";
import { OrderedKeys } from "../../lib/collections/ordered_keys.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import type { ActorStorage } from "./actor.ts";
import { AlarmOrder, type NamedAlarm } from "./alarm_order.ts";
import type { Shortage } from "./budget.ts";
import type { CallMemory } from "./call_memory.ts";
import {
  Contents,
  isPersonal,
  type PendingAlarm,
  put,
  type Sender,
  UNNAMED,
  valueOf,
  type Visit,
} from "./contents.ts";
import type { Context } from "./context.ts";
import type { Handlers } from "./handlers.ts";
import type { Holding } from "./holding.ts";
import { jsonProblemOf } from "./json.ts";
import type { Life } from "./life.ts";
import type { Change, Closing, Data } from "./peers.ts";
import type { Turn } from "./turn.ts";

export const STORAGE_BYTES_MAX = 16_777_216;
export const STORAGE_KEY_BYTES_MAX = 2_048;
/** What a key takes in memory besides its text and its value, and about what a sender or a visit takes in a record. */
const ITEM_BYTES = 64;

const OUTGROWN_WHY = `its storage may have ${STORAGE_BYTES_MAX} bytes; delete keys`;
const OUTGROWN: Closing = [CLOSE.internal, `a handler failed: an actor may store ${STORAGE_BYTES_MAX} bytes`];

type Refusal = Partial<Pick<Shortage, "reason" | "closingFor">> & {
  readonly code: FlotillaError["code"];
  readonly why: string;
};

interface Parts {
  readonly key: string;
  readonly life: Life;
  readonly turn: Turn;
  readonly holding: Holding;
  readonly handlers: Pick<Handlers, "author" | "count">;
}

interface StateEvents {
  /** Called when the application has changed something. */
  wrote(): void;
  /** Called when there is something to commit. */
  changed(): void;
  /** Called in place of throwing a refusal that no handler would catch. */
  refused(refusal: FlotillaError): void;
  sync(): Promise<void>;
}

export class State implements ActorStorage {
  isDirty = false;
  /** Counts the changes. */
  changes = 0;
  /** Set while `view()` runs. A write would have it run again and again. */
  isReadOnly = false;
  readonly #context: Context;
  readonly #parts: Parts;
  readonly #events: StateEvents;
  #contents = new Contents();
  /** Made by the first call of `keys()`. */
  #order: OrderedKeys | undefined;
  /** The size of the values and the alarms. */
  #bytes = 0;
  #visitBytes = 0;
  /** The size at the latest record. */
  #recordedBytes = 0;
  #changedKeys: Set<string> | undefined;
  #deletedKeys: Set<string> | undefined;
  #changedSenders: Set<string> | undefined;
  #changedVisits: Set<string> | undefined;
  #changedAlarms: Set<string> | undefined;
  /** Made when an actor with alarms first needs it. */
  #alarmOrder: AlarmOrder | undefined;

  constructor(context: Context, parts: Parts, events: StateEvents) {
    this.#context = context;
    this.#parts = parts;
    this.#events = events;
  }

  /** Takes over what a journal has, or with new contents forgets everything. */
  load(contents: Contents): void {
    this.#contents = contents;
    this.#order = undefined;
    this.#alarmOrder = undefined;
    this.#bytes = 0;
    for (const [key, value] of contents.values) this.#bytes += sizeOf(key, value);
    for (const [name, alarm] of contents.alarms) this.#bytes += sizeOfAlarm(name, alarm);
    this.#visitBytes = contents.visits.values().reduce((sum, visit) => sum + sizeOfVisit(visit), 0);
    this.#recordedBytes = this.#bytes;
    this.forgetOldCalls();
  }

  /** By the id of the attachment. */
  get senders(): ReadonlyMap<string, Sender> {
    return this.#contents.senders;
  }

  /** By connectionId. */
  get visits(): ReadonlyMap<string, Visit> {
    return this.#contents.visits;
  }

  /** What is added to these goes along with the next record. */
  get clientCalls(): CallMemory {
    return this.#contents.clientCalls;
  }

  get serverCalls(): CallMemory {
    return this.#contents.serverCalls;
  }

  /** By name. */
  get alarms(): ReadonlyMap<string, PendingAlarm> {
    return this.#contents.alarms;
  }

  get namedAlarms(): number {
    return this.alarms.size - Number(this.alarms.has(UNNAMED));
  }

  /** Earliest first. Only valid until the next change. */
  get alarmsByTime(): readonly NamedAlarm[] {
    if (this.alarms.size === 0) return [];
    this.#alarmOrder ??= new AlarmOrder(this.alarms);
    return this.#alarmOrder.sorted;
  }

  /** The time of the earliest alarm. */
  get nextAlarm(): number | null {
    return this.alarmsByTime[0]?.[1].time ?? null;
  }

  get wakeUp(): string | null {
    return this.#contents.wakeUp;
  }

  set wakeUp(name: string | null) {
    this.#contents.wakeUp = name;
  }

  get version(): number {
    return this.#contents.version;
  }

  /** Whether something was deleted since the latest snapshot. The journal still has it then. */
  get hasDeleted(): boolean {
    return this.#contents.hasDeleted;
  }

  /** About the size of a snapshot. */
  get snapshotBytes(): number {
    let bytes = this.#bytes - (ITEM_BYTES - 4) * this.#values.size;
    bytes += ITEM_BYTES * this.senders.size + this.#visitBytes;
    return bytes + this.#callBytes;
  }

  get #callBytes(): number {
    return this.clientCalls.allBytes + this.serverCalls.allBytes;
  }

  get isEmpty(): boolean {
    return this.#values.size === 0 && this.alarms.size === 0;
  }

  get #values(): Map<string, Data> {
    return this.#contents.values;
  }

  get<Value = unknown>(key: string): Value | undefined {
    this.#parts.turn.uses(key);
    const value = this.#values.get(key);
    return value === undefined ? undefined : valueOf(value) as Value;
  }

  set(key: string, value: unknown): void {
    const problem = problemOfValue(key, value);
    if (problem !== undefined) return this.#refuse(key, { code: "invalid-option", why: problem });
    const stored = storedFormOf(value);
    const shortage = this.#shortageFor(sizeOf(key, stored) - sizeOf(key, this.#values.get(key)));
    if (shortage !== undefined) return this.#refuse(key, shortage);
    this.#change(key, stored);
  }

  #shortageFor(growth: number): Shortage | undefined {
    const { life, holding, handlers } = this.#parts;
    const total = this.#bytes + growth;
    if (total > STORAGE_BYTES_MAX) {
      return {
        code: "too-large",
        reason: "storage-limit",
        why: OUTGROWN_WHY,
        closingFor: () => OUTGROWN,
      };
    }
    // An actor must be able to start, in order to delete, and to save its fields when it stops.
    if (!life.isRunning || total <= Math.max(this.#bytes, this.#recordedBytes)) return undefined;
    return this.#context.budget.shortageOf(holding, growth, handlers.author);
  }

  /** Throws only into a handler. From a timer, the error would end the process. */
  #refuse(key: string, { code, reason, why, closingFor }: Refusal): void {
    const { turn, handlers, key: actor } = this.#parts;
    const refusal = new FlotillaError(
      code,
      `cannot store ${shown(key)} in the actor ${shown(actor)}: ${why}`,
      { reason },
    );
    this.demandWritable();
    if (!turn.isInside && (handlers.count === 0 || turn.isDropped)) return this.#events.refused(refusal);
    turn.refused(refusal, closingFor);
    throw refusal;
  }

  /** Throws `invalid-option` while `view()` runs. */
  demandWritable(): void {
    if (!this.isReadOnly) return;
    throw new FlotillaError(
      "invalid-option",
      `cannot change the actor ${shown(this.#parts.key)} in view(): only read there`,
    );
  }

  delete(key: string): boolean {
    this.#parts.turn.uses(key);
    if (!this.#values.has(key)) return false;
    this.#change(key, null);
    return true;
  }

  keys(prefix: string = ""): string[] {
    this.#parts.turn.uses();
    this.#order ??= new OrderedKeys();
    const keys = this.#order.page(this.#values, prefix, "", Infinity);
    // A page leaves out the key that it follows.
    return prefix === "" && this.#values.has("") ? ["", ...keys] : keys;
  }

  sync(): Promise<void> {
    return this.#events.sync();
  }

  #change(key: string, value: Data | null): void {
    this.demandWritable();
    const before = this.#values.get(key) ?? null;
    this.#parts.turn.onUndo(() => this.#put(key, before), key);
    this.#charge(this.#put(key, value));
    (this.#changedKeys ??= new Set()).add(key);
    if (value === null) {
      (this.#deletedKeys ??= new Set()).add(key);
      this.#contents.hasDeleted = true;
    }
    this.#events.wrote();
    this.changed();
  }

  #charge(bytes: number): void {
    const { quotas } = this.#context.budget;
    const holder = bytes === 0 ? undefined : this.#parts.handlers.author;
    if (holder === undefined) return;
    quotas.charge(holder, bytes);
    this.#parts.turn.onUndo(() => quotas.charge(holder, -bytes));
  }

  /** Returns undefined if the alarm is refused without an error. */
  newAlarm(name: string, time: number, data: unknown): PendingAlarm | undefined {
    const problem = data === undefined ? undefined : jsonProblemOf(data);
    if (problem !== undefined) return void this.#refuse(name, { code: "invalid-option", why: problem });
    const alarm: PendingAlarm = { time, data: JSON.stringify(data) ?? null };
    if (name === UNNAMED) return alarm;
    const shortage = this.#shortageFor(sizeOfAlarm(name, alarm) - sizeOfAlarm(name, this.alarms.get(name)));
    return shortage === undefined ? alarm : void this.#refuse(name, shortage);
  }

  /** Null deletes. */
  setAlarm(name: string, alarm: PendingAlarm | null): void {
    const before = this.alarms.get(name) ?? null;
    if (alarm === before) return;
    this.demandWritable();
    this.#parts.turn.onUndo(() => this.#putAlarm(name, before), `alarm ${name}`);
    this.#charge(this.#putAlarm(name, alarm));
    if (name !== UNNAMED) (this.#changedAlarms ??= new Set()).add(name);
    if (typeof before?.data === "string") this.#contents.hasDeleted = true;
    this.#events.wrote();
    this.changed();
  }

  /** Returns by how many bytes the storage has grown. */
  #putAlarm(name: string, alarm: PendingAlarm | null): number {
    const growth = sizeOfAlarm(name, alarm ?? undefined) - sizeOfAlarm(name, this.alarms.get(name));
    this.#alarmOrder?.replace(name, this.alarms.get(name), alarm);
    put(this.#contents.alarms, name, alarm);
    return this.#grow(growth);
  }

  /** Returns by how many bytes the storage has grown. */
  #put(key: string, value: Data | null): number {
    const growth = sizeOf(key, value ?? undefined) - sizeOf(key, this.#values.get(key));
    if (value === null) this.#order?.delete(key);
    else if (!this.#values.has(key)) this.#order?.add(key);
    put(this.#values, key, value);
    return this.#grow(growth);
  }

  #grow(bytes: number): number {
    this.#bytes += bytes;
    this.#parts.holding.resize(this.#bytes + this.#callBytes);
    return bytes;
  }

  /** Must be called regularly. */
  forgetOldCalls(): void {
    const now = this.#context.time.wallTime();
    this.clientCalls.forgetOld(now);
    this.serverCalls.forgetOld(now);
    this.#grow(0);
  }

  setVersion(version: number): void {
    this.#contents.version = version;
    this.changed();
  }

  /** Makes all of an operator's change, or throws `too-large` and makes none. The next record must be a snapshot. */
  apply(change: Change): void {
    if (change.kind === "erase") {
      this.load(new Contents());
      this.clientCalls.forgottenAt = this.#context.time.wallTime();
      return this.changed();
    }
    const values = new Map(change.values);
    let total = this.#bytes;
    for (const [key, value] of values) {
      total += sizeOf(key, value ?? undefined) - sizeOf(key, this.#values.get(key));
    }
    if (total > STORAGE_BYTES_MAX) {
      throw new FlotillaError(
        "too-large",
        `cannot repair the actor ${shown(this.#parts.key)}: ${OUTGROWN_WHY}`,
        { reason: "storage-limit" },
      );
    }
    for (const [key, value] of values) this.#put(key, value);
    for (const name of change.alarms) this.#putAlarm(name, null);
    this.setVersion(change.version ?? this.version);
  }

  /** A new number alone is worth no commit, since its message has changed nothing. It goes along with the next one. */
  setSender(id: string, sender: Sender | null, needsCommit: boolean): void {
    const before = this.senders.get(id) ?? null;
    this.#parts.turn.onDrop(() => put(this.#contents.senders, id, before));
    put(this.#contents.senders, id, sender);
    (this.#changedSenders ??= new Set()).add(id);
    if (needsCommit) this.changed();
  }

  /** Null deletes. */
  setVisit(connectionId: string, visit: Visit | null): void {
    const before = this.visits.get(connectionId) ?? null;
    this.#parts.turn.onDrop(() => this.#putVisit(connectionId, before));
    this.#putVisit(connectionId, visit);
    this.#contents.hasDeleted ||= visit === null && isPersonal(before ?? undefined);
    (this.#changedVisits ??= new Set()).add(connectionId);
    this.changed();
  }

  #putVisit(connectionId: string, visit: Visit | null): void {
    this.#visitBytes += sizeOfVisit(visit ?? undefined) - sizeOfVisit(this.visits.get(connectionId));
    put(this.#contents.visits, connectionId, visit);
  }

  changed(): void {
    this.isDirty = true;
    this.changes++;
    this.#events.changed();
  }

  /** Whether the next record shrinks the storage, leaves it alone, or replaces the journal without having grown. */
  addsNothing(isSnapshot: boolean): boolean {
    if (this.#bytes !== this.#recordedBytes) return this.#bytes < this.#recordedBytes;
    return isSnapshot || this.#changedKeys === undefined;
  }

  /** Returns the body of the next record. */
  cut(isSnapshot: boolean): Bytes {
    const changes = isSnapshot ? undefined : {
      keys: this.#changedKeys ?? [],
      deletedKeys: this.#deletedKeys,
      senders: this.#changedSenders ?? [],
      alarms: this.#changedAlarms ?? [],
      visits: this.#changedVisits ?? [],
    };
    const body = this.#contents.encode(changes, this.#context.time.wallTime());
    this.#changedKeys = undefined;
    this.#deletedKeys = undefined;
    this.#changedSenders = undefined;
    this.#changedAlarms = undefined;
    this.#changedVisits = undefined;
    if (isSnapshot) this.#contents.hasDeleted = false;
    this.isDirty = false;
    this.#recordedBytes = this.#bytes;
    return body;
  }
}

/** Says why a key or a value cannot be stored, and what to do. */
export function problemOfValue(key: unknown, value: unknown): string | undefined {
  if (typeof key !== "string" || !key.isWellFormed() || utf8Length(key) > STORAGE_KEY_BYTES_MAX) {
    return `a key must be text of at most ${STORAGE_KEY_BYTES_MAX} bytes`;
  }
  return isBytes(value) ? undefined : jsonProblemOf(value);
}

export function storedFormOf(value: unknown): Data {
  return isBytes(value) ? new Uint8Array(value) : JSON.stringify(value);
}

function sizeOfVisit(visit: Visit | undefined): number {
  return visit === undefined ? 0 : ITEM_BYTES + visit.info.length + visit.state.length;
}

/** The alarm without a name takes no room, so that an actor can set it in a full store. */
function sizeOfAlarm(name: string, alarm: PendingAlarm | undefined): number {
  return alarm === undefined || name === UNNAMED ? 0 : sizeOf(name, alarm.data ?? "");
}

function sizeOf(key: string, value: Data | undefined): number {
  if (value === undefined) return 0;
  return ITEM_BYTES + utf8Length(key) + (typeof value === "string" ? utf8Length(value) : value.length);
}
