/** All that an actor's journal keeps, in memory. A record's body is the CBOR of `Stored`. */
import { type Bytes, isBytes } from "../../lib/bytes.ts";
import { decodeCbor, encodeCbor } from "../../lib/codec/cbor.ts";
import { utf8Length } from "../../lib/codec/utf8_length.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import type { ActorStorage } from "./actor.ts";
import type { Budget, Shortage } from "./budget.ts";
import type { Holding } from "./holding.ts";
import { jsonProblemOf } from "./json.ts";
import { type Closing, type Data, ownData } from "./peers.ts";
import type { Turn } from "./turn.ts";

export const STORAGE_BYTES_MAX = 16_777_216;
export const TURN_BYTES_MAX = 1_048_576;
export const STORAGE_KEY_BYTES_MAX = 2_048;
/** What a key takes in memory besides its text and its value, and about what a sender takes in a record. */
const ITEM_BYTES = 64;

const OUTGROWN: Closing = [CLOSE.internal, `a handler failed: an actor may store ${STORAGE_BYTES_MAX} bytes`];
const TOO_MUCH_AT_ONCE: Closing = [
  CLOSE.internal,
  `a handler failed: one turn may store ${TURN_BYTES_MAX} bytes`,
];

/** An attachment, with the number of its latest message. `close` is set once the actor has closed its connection. */
export type Sender = readonly [connectionId: string, run: string, number: number, close: Closing | null];

/** A value is JSON text or bytes. Null deletes a value or a sender. */
type Stored = [
  values: [key: string, value: Data | null][],
  senders: [id: string, sender: Sender | null][],
  alarm: number | null,
  wakeUp: string | null,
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
  alarm: number | null = null;
  /** Names the filed wake-up. */
  wakeUp: string | null = null;
  isDirty = false;
  /** Whether a value was deleted since the latest snapshot. The journal still has it then. */
  hasDeleted = false;
  /** By the id of the attachment. */
  readonly senders: Map<string, Sender> = new Map();
  readonly #owner: Owner;
  readonly #budget: Budget;
  readonly #values = new Map<string, Data>();
  #bytes = 0;
  /** The size at the latest record. */
  #recordedBytes = 0;
  #changedKeys: Set<string> | undefined;
  #deletedKeys: Set<string> | undefined;
  #changedSenders: Set<string> | undefined;

  constructor(owner: Owner, budget: Budget) {
    this.#owner = owner;
    this.#budget = budget;
  }

  /** About the size of a snapshot. */
  get snapshotBytes(): number {
    return this.#bytes + ITEM_BYTES * (this.senders.size - this.#values.size) + 4 * this.#values.size;
  }

  get isEmpty(): boolean {
    return this.#values.size === 0 && this.alarm === null;
  }

  get<Value = unknown>(key: string): Value | undefined {
    const value = this.#values.get(key);
    return typeof value === "string" ? JSON.parse(value) as Value : value?.slice() as Value | undefined;
  }

  set(key: string, value: unknown): void {
    const { turn } = this.#owner;
    const refuse = (code: FlotillaError["code"], why: string, closingFor?: Shortage["closingFor"]): never => {
      const refusal = new FlotillaError(
        code,
        `cannot store ${shown(key)} in the actor ${shown(this.#owner.key)}: ${why}`,
      );
      turn.refused(refusal, closingFor);
      throw refusal;
    };
    if (typeof key !== "string" || !key.isWellFormed() || utf8Length(key) > STORAGE_KEY_BYTES_MAX) {
      refuse("invalid-option", `a key must be text of at most ${STORAGE_KEY_BYTES_MAX} bytes`);
    }
    const problem = isBytes(value) ? undefined : jsonProblemOf(value);
    if (problem !== undefined) refuse("invalid-option", problem);
    const stored = isBytes(value) ? new Uint8Array(value) : JSON.stringify(value);
    const bytes = sizeOf(key, stored), total = this.#bytes + bytes - sizeOf(key, this.#values.get(key));
    if (turn.bytes + bytes > TURN_BYTES_MAX) {
      refuse(
        "too-large",
        `one turn may set ${TURN_BYTES_MAX} bytes; split the value, and await storage.sync() between`,
        () => TOO_MUCH_AT_ONCE,
      );
    }
    if (total > STORAGE_BYTES_MAX) {
      refuse("too-large", `its storage may have ${STORAGE_BYTES_MAX} bytes; delete keys`, () => OUTGROWN);
    }
    const shortage = this.#shortageAt(total);
    if (shortage !== undefined) refuse(shortage.code, shortage.why, shortage.closingFor);
    turn.bytes += bytes;
    this.#change(key, stored);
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
    return [...this.#values.keys()].filter((key) => key.startsWith(prefix)).sort();
  }

  sync(): Promise<void> {
    return this.#owner.sync();
  }

  #change(key: string, value: Data | null): void {
    const before = this.#values.get(key) ?? null;
    this.#owner.turn.onDrop(() => this.#put(key, before));
    this.#charge(this.#put(key, value));
    (this.#changedKeys ??= new Set()).add(key);
    if (value === null) {
      (this.#deletedKeys ??= new Set()).add(key);
      this.hasDeleted = true;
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

  setAlarm(time: number | null): void {
    const before = this.alarm;
    this.#owner.turn.onDrop(() => this.alarm = before);
    this.alarm = time;
    this.#owner.wrote();
    this.changed();
  }

  /** Returns by how many bytes the storage has grown. */
  #put(key: string, value: Data | null): number {
    const growth = sizeOf(key, value ?? undefined) - sizeOf(key, this.#values.get(key));
    this.#bytes += growth;
    this.#owner.holding.resize(this.#bytes);
    if (value === null) this.#values.delete(key);
    else this.#values.set(key, value);
    return growth;
  }

  /** A new number alone is worth no commit, since its message has changed nothing. It goes along with the next one. */
  setSender(id: string, sender: Sender | null, needsCommit: boolean): void {
    const before = this.senders.get(id) ?? null;
    this.#owner.turn.onDrop(() => this.#putSender(id, before));
    this.#putSender(id, sender);
    (this.#changedSenders ??= new Set()).add(id);
    if (needsCommit) this.changed();
  }

  #putSender(id: string, sender: Sender | null): void {
    if (sender === null) this.senders.delete(id);
    else this.senders.set(id, sender);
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
    const values = this.#values, { senders } = this;
    const changes: Stored[0] = [];
    for (const key of isSnapshot ? values.keys() : this.#changedKeys ?? []) {
      const value = values.get(key) ?? null;
      // The next host must learn of a deletion even if the key has a new value.
      if (!isSnapshot && value !== null && this.#deletedKeys?.has(key) === true) changes.push([key, null]);
      changes.push([key, value]);
    }
    const stored: Stored = [
      changes,
      Array.from(
        isSnapshot ? senders.keys() : this.#changedSenders ?? [],
        (id) => [id, senders.get(id) ?? null],
      ),
      this.alarm,
      this.wakeUp,
    ];
    this.#changedKeys = this.#deletedKeys = this.#changedSenders = undefined;
    if (isSnapshot) this.hasDeleted = false;
    this.isDirty = false;
    this.#recordedBytes = this.#bytes;
    return encodeCbor(stored);
  }

  apply(body: Uint8Array, isSnapshot: boolean): void {
    const [values, senders, alarm, wakeUp] = decodeCbor(body) as Stored;
    if (isSnapshot) {
      for (const key of this.#values.keys()) this.#put(key, null);
      this.senders.clear();
    }
    for (const [key, value] of values) this.#put(key, value === null ? null : ownData(value));
    for (const [id, sender] of senders) this.#putSender(id, sender);
    this.hasDeleted = !isSnapshot && (this.hasDeleted || values.some(([, value]) => value === null));
    [this.alarm, this.wakeUp] = [alarm, wakeUp];
    this.#recordedBytes = this.#bytes;
  }
}

/** Returns the wake-up that the body of a record names. */
export function wakeUpIn(body: Uint8Array): string | null {
  return (decodeCbor(body) as Stored)[3];
}

function sizeOf(key: string, value: Data | undefined): number {
  if (value === undefined) return 0;
  return ITEM_BYTES + utf8Length(key) + (typeof value === "string" ? utf8Length(value) : value.length);
}
