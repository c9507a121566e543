/** All that an actor's journal keeps, in memory. */
import { type Bytes, isBytes } from "../../lib/bytes.ts";
import { encodeCbor } from "../../lib/codec/cbor.ts";
import { utf8Length } from "../../lib/codec/utf8_length.ts";
import { OrderedKeys } from "../../lib/collections/ordered_keys.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import type { ActorStorage } from "./actor.ts";
import { AlarmOrder, type NamedAlarm } from "./alarm_order.ts";
import type { Budget, Shortage } from "./budget.ts";
import { Contents, type PendingAlarm, put, type Sender, type Stored, UNNAMED, valueOf } from "./contents.ts";
import type { Holding } from "./holding.ts";
import { jsonProblemOf } from "./json.ts";
import { FIRST_VERSION } from "./kind.ts";
import type { Change, Closing, Data } from "./peers.ts";
import type { Turn } from "./turn.ts";

export const STORAGE_BYTES_MAX = 16_777_216;
export const TURN_BYTES_MAX = 1_048_576;
export const STORAGE_KEY_BYTES_MAX = 2_048;
/** What a key takes in memory besides its text and its value, and about what a sender takes in a record. */
const ITEM_BYTES = 64;

const OUTGROWN_WHY = `its storage may have ${STORAGE_BYTES_MAX} bytes; delete keys`;
/** A longer reply is not stored. After a crash, its caller then only learns that the call may have taken effect. */
const STORED_REPLY_LENGTH_MAX = 1_024;

const OUTGROWN: Closing = [CLOSE.internal, `a handler failed: an actor may store ${STORAGE_BYTES_MAX} bytes`];
const TOO_MUCH_AT_ONCE: Closing = [
  CLOSE.internal,
  `a handler failed: one turn may store ${TURN_BYTES_MAX} bytes`,
];

/** The instance, as its state sees it. */
export interface Owner {
  readonly key: string;
  readonly turn: Turn;
  readonly holding: Holding;
  readonly handlers: { readonly author: string | undefined };
  readonly isRunning: boolean;
  /** Called when the application has changed the storage or the alarm. */
  wrote(): void;
  /** Called when there is something to commit. */
  changed(): void;
  sync(): Promise<void>;
}

export class State implements ActorStorage {
  isDirty = false;
  /** Set while `view()` runs. A write would have it run again and again. */
  isReadOnly = false;
  readonly #owner: Owner;
  readonly #budget: Budget;
  #contents = new Contents();
  /** Made by the first call of `keys()`. */
  #order: OrderedKeys | undefined;
  #bytes = 0;
  /** The size at the latest record. */
  #recordedBytes = 0;
  #changedKeys: Set<string> | undefined;
  #deletedKeys: Set<string> | undefined;
  #changedSenders: Set<string> | undefined;
  #changedAlarms: Set<string> | undefined;
  /** Made when an actor with alarms first needs it. */
  #alarmOrder: AlarmOrder | undefined;

  constructor(owner: Owner, budget: Budget) {
    this.#owner = owner;
    this.#budget = budget;
  }

  /** Takes over what a journal has, or with new contents forgets everything. */
  load(contents: Contents): void {
    this.#contents = contents;
    this.#order = undefined;
    this.#alarmOrder = undefined;
    this.#bytes = 0;
    for (const [key, value] of contents.values) this.#bytes += sizeOf(key, value);
    for (const [name, alarm] of contents.alarms) this.#bytes += sizeOfAlarm(name, alarm);
    this.#recordedBytes = this.#bytes;
    this.#owner.holding.resize(this.#bytes);
  }

  /** By the id of the attachment. */
  get senders(): ReadonlyMap<string, Sender> {
    return this.#contents.senders;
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
    return this.alarmsByTime[0]?.[1][0] ?? null;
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

  /** Whether the latest record has format 2. Only actors that need it get it, so that release 0.5 can run the others. */
  get isFormat2(): boolean {
    return this.#contents.isFormat2;
  }

  /** Whether something was deleted since the latest snapshot. The journal still has it then. */
  get hasDeleted(): boolean {
    return this.#contents.hasDeleted;
  }

  /** About the size of a snapshot. */
  get snapshotBytes(): number {
    return this.#bytes + ITEM_BYTES * (this.senders.size - this.#values.size) + 4 * this.#values.size;
  }

  get isEmpty(): boolean {
    return this.#values.size === 0 && this.alarms.size === 0;
  }

  get #values(): Map<string, Data> {
    return this.#contents.values;
  }

  get<Value = unknown>(key: string): Value | undefined {
    const value = this.#values.get(key);
    return value === undefined ? undefined : valueOf(value) as Value;
  }

  set(key: string, value: unknown): void {
    const problem = problemOfValue(key, value);
    if (problem !== undefined) this.#refuse(key, "invalid-option", problem);
    const stored = storedFormOf(value);
    this.#makeRoom(key, sizeOf(key, stored), sizeOf(key, this.#values.get(key)));
    this.#change(key, stored);
  }

  /** Throws unless `bytes` may take the place of `replacedBytes`. */
  #makeRoom(key: string, bytes: number, replacedBytes: number): void {
    const { turn } = this.#owner;
    const total = this.#bytes + bytes - replacedBytes;
    if (turn.bytes + bytes > TURN_BYTES_MAX) {
      const why =
        `one turn may set ${TURN_BYTES_MAX} bytes; split the value, and await storage.sync() between`;
      this.#refuse(key, "too-large", why, () => TOO_MUCH_AT_ONCE);
    }
    if (total > STORAGE_BYTES_MAX) this.#refuse(key, "too-large", OUTGROWN_WHY, () => OUTGROWN);
    const shortage = this.#shortageAt(total);
    if (shortage !== undefined) this.#refuse(key, shortage.code, shortage.why, shortage.closingFor);
    turn.bytes += bytes;
  }

  #refuse(key: string, code: FlotillaError["code"], why: string, closingFor?: Shortage["closingFor"]): never {
    const refusal = new FlotillaError(
      code,
      `cannot store ${shown(key)} in the actor ${shown(this.#owner.key)}: ${why}`,
    );
    this.#owner.turn.refused(refusal, closingFor);
    throw refusal;
  }

  #demandWritable(): void {
    if (!this.isReadOnly) return;
    throw new FlotillaError(
      "invalid-option",
      `cannot change the actor ${shown(this.#owner.key)} in view(): only read there`,
    );
  }

  #shortageAt(total: number): Shortage | undefined {
    const { holding, handlers, isRunning } = this.#owner;
    // An actor must be able to start, in order to delete, and to save its fields when it stops.
    if (!isRunning || total <= Math.max(this.#bytes, this.#recordedBytes)) return undefined;
    return this.#budget.shortageOf(holding, total - this.#bytes, handlers.author);
  }

  delete(key: string): boolean {
    if (!this.#values.has(key)) return false;
    this.#change(key, null);
    return true;
  }

  keys(prefix: string = ""): string[] {
    this.#order ??= new OrderedKeys();
    const keys = this.#order.page(this.#values, prefix, "", Infinity);
    // A page leaves out the key that it follows.
    return prefix === "" && this.#values.has("") ? ["", ...keys] : keys;
  }

  sync(): Promise<void> {
    return this.#owner.sync();
  }

  #change(key: string, value: Data | null): void {
    this.#demandWritable();
    const before = this.#values.get(key) ?? null;
    this.#owner.turn.onDrop(() => this.#put(key, before));
    this.#charge(this.#put(key, value));
    (this.#changedKeys ??= new Set()).add(key);
    if (value === null) {
      (this.#deletedKeys ??= new Set()).add(key);
      this.#contents.hasDeleted = true;
    }
    this.#owner.wrote();
    this.changed();
  }

  #charge(bytes: number): void {
    const { quotas } = this.#budget;
    const holder = bytes === 0 ? undefined : this.#owner.handlers.author;
    if (holder === undefined) return;
    quotas.charge(holder, bytes);
    this.#owner.turn.onDrop(() => quotas.charge(holder, -bytes));
  }

  setAlarm(name: string, time: number, data: unknown): void {
    const problem = data === undefined ? undefined : jsonProblemOf(data);
    if (problem !== undefined) this.#refuse(name, "invalid-option", problem);
    const alarm: PendingAlarm = [time, JSON.stringify(data) ?? null];
    if (name !== UNNAMED) {
      this.#makeRoom(name, sizeOfAlarm(name, alarm), sizeOfAlarm(name, this.alarms.get(name)));
    }
    this.#changeAlarm(name, alarm);
  }

  putOffAlarm(name: string, time: number): void {
    this.#changeAlarm(name, [Math.ceil(time), this.alarms.get(name)?.[1] ?? null]);
  }

  deleteAlarm(name: string): void {
    if (this.alarms.has(name)) this.#changeAlarm(name, null);
  }

  #changeAlarm(name: string, alarm: PendingAlarm | null): void {
    this.#demandWritable();
    const before = this.alarms.get(name) ?? null;
    this.#owner.turn.onDrop(() => this.#putAlarm(name, before));
    this.#charge(this.#putAlarm(name, alarm));
    if (name !== UNNAMED) (this.#changedAlarms ??= new Set()).add(name);
    if (typeof before?.[1] === "string") this.#contents.hasDeleted = true;
    this.#owner.wrote();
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
    this.#owner.holding.resize(this.#bytes);
    return bytes;
  }

  setVersion(version: number): void {
    this.#contents.version = version;
    this.changed();
  }

  /** Makes all of an operator's change, or throws `too-large` and makes none. The next record must be a snapshot. */
  apply(change: Change): void {
    if (change.kind === "erase") {
      this.load(new Contents());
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
        `cannot repair the actor ${shown(this.#owner.key)}: ${OUTGROWN_WHY}`,
      );
    }
    for (const [key, value] of values) this.#put(key, value);
    for (const name of change.alarms) this.#putAlarm(name, null);
    this.setVersion(change.version ?? this.version);
  }

  /** A new number alone is worth no commit, since its message has changed nothing. It goes along with the next one. */
  setSender(id: string, sender: Sender | null, needsCommit: boolean): void {
    const before = this.senders.get(id) ?? null;
    this.#owner.turn.onDrop(() => put(this.#contents.senders, id, before));
    put(this.#contents.senders, id, sender);
    (this.#changedSenders ??= new Set()).add(id);
    if (needsCommit) this.changed();
  }

  changed(): void {
    this.isDirty = true;
    this.#owner.changed();
  }

  /** Whether the next record shrinks the storage, leaves it alone, or replaces the journal without having grown. */
  addsNothing(isSnapshot: boolean): boolean {
    if (this.#bytes !== this.#recordedBytes) return this.#bytes < this.#recordedBytes;
    return isSnapshot || this.#changedKeys === undefined;
  }

  /** Returns the body of the next record. */
  cut(isSnapshot: boolean): Bytes {
    const contents = this.#contents;
    const { values, senders, alarms, version } = contents;
    const changes: Stored[0] = [];
    for (const key of isSnapshot ? values.keys() : this.#changedKeys ?? []) {
      const value = values.get(key) ?? null;
      // The next host must learn of a deletion even if the key has a new value.
      if (!isSnapshot && value !== null && this.#deletedKeys?.has(key) === true) changes.push([key, null]);
      changes.push([key, value]);
    }
    const ids = isSnapshot ? senders.keys() : this.#changedSenders ?? [];
    const stored: Stored = [
      changes,
      Array.from(ids, (id) => [id, withShortReplies(senders.get(id) ?? null)]),
      alarms.get(UNNAMED)?.[0] ?? null,
      contents.wakeUp,
    ];
    contents.isFormat2 = version > FIRST_VERSION || this.namedAlarms > 0 ||
      (contents.isFormat2 && !isSnapshot);
    if (contents.isFormat2) {
      const names = [...isSnapshot ? alarms.keys() : this.#changedAlarms ?? []].filter((name) =>
        name !== UNNAMED
      );
      stored[4] = names.map((name) => [name, alarms.get(name) ?? null]);
      stored[5] = version;
    }
    this.#changedKeys =
      this.#deletedKeys =
      this.#changedSenders =
      this.#changedAlarms =
        undefined;
    if (isSnapshot) contents.hasDeleted = false;
    this.isDirty = false;
    this.#recordedBytes = this.#bytes;
    return encodeCbor(stored);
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

function withShortReplies(sender: Sender | null): Sender | null {
  if (sender?.[4] === undefined) return sender;
  const [connectionId, run, number, close, replies] = sender;
  const short = replies.filter(([, reply]) =>
    typeof reply !== "string" || reply.length <= STORED_REPLY_LENGTH_MAX
  );
  return [connectionId, run, number, close, short];
}

/** The alarm without a name takes no room, so that an actor can set it in a full store. */
function sizeOfAlarm(name: string, alarm: PendingAlarm | undefined): number {
  return alarm === undefined || name === UNNAMED ? 0 : sizeOf(name, alarm[1] ?? "");
}

function sizeOf(key: string, value: Data | undefined): number {
  if (value === undefined) return 0;
  return ITEM_BYTES + utf8Length(key) + (typeof value === "string" ? utf8Length(value) : value.length);
}
