/** The body of a record, which is the CBOR of `Stored`, and what the records of a journal add up to. */
import type { Bytes } from "../../lib/bytes.ts";
import { decodeCbor, encodeCbor } from "../../lib/codec/cbor.ts";
import { CallMemory, CLIENT_CALLS, SERVER_CALLS, type TakenCall } from "./call_memory.ts";
import { FIRST_VERSION } from "./kind.ts";
import { type Closing, type Data, type NumberedReply, ownData, type Reply } from "./peers.ts";

/** An attachment, as the actor knows it. */
export interface Sender {
  readonly connectionId: string;
  /** That of the attachment's node. */
  readonly run: string;
  /** The number of its latest message that the actor has taken. */
  readonly handled: number;
  /** Set once the actor has closed its connection. */
  readonly closing: Closing | null;
}

/** A connection from the beginning of its `onConnect` to that of its `onClose`, which a later instance may have to call. */
export interface Visit {
  /** Whether `onConnect` has succeeded. */
  readonly isAdmitted: boolean;
  readonly userId: string | null;
  readonly address: string | null;
  /** As JSON. */
  readonly info: string;
  readonly state: string;
}

export interface PendingAlarm {
  readonly time: number;
  /** As JSON. */
  readonly data: string | null;
}

/** The key of the alarm without a name. */
export const UNNAMED = "";

/** What a record has. A name that the contents lack is stored as deleted. */
export interface Selection {
  readonly keys: Iterable<string>;
  /** Those of `keys` that were deleted, even if they have a new value. The next host must learn of that. */
  readonly deletedKeys: ReadonlySet<string> | undefined;
  readonly senders: Iterable<string>;
  readonly alarms: Iterable<string>;
  readonly visits: Iterable<string>;
}

/**
 * A value is JSON text or bytes. Null deletes a value, a sender, an alarm or a visit. Format 1 ends after `wakeUp`, and
 * format 2 after `version`. Format 3 has the content type of format 2, because a reader of that skips the last field.
 */
type Stored = [
  values: [key: string, value: Data | null][],
  senders: [id: string, sender: StoredSender | null][],
  alarm: number | null,
  wakeUp: string | null,
  namedAlarms?: [name: string, alarm: [time: number, data: string | null] | null][],
  version?: number,
  more?: [
    format: typeof FORMAT,
    visits: [connectionId: string, visit: StoredVisit | null][],
    forgottenAt: number,
    clientCalls: StoredCall[],
    serverCalls: StoredCall[],
  ],
];
const FORMAT = 3;
/** Only format 2 has `replies`, to the latest calls of the attachment. */
type StoredSender = [
  connectionId: string,
  run: string,
  handled: number,
  closing: Closing | null,
  replies?: readonly NumberedReply[],
];
type StoredVisit = [
  isAdmitted: boolean,
  userId: string | null,
  address: string | null,
  info: string,
  state: string,
];
type StoredCall = [caller: string, number: number, at: number, reply: Reply | null];

export class Contents {
  readonly values: Map<string, Data> = new Map();
  /** By the id of the attachment. */
  readonly senders: Map<string, Sender> = new Map();
  /** By connectionId. */
  readonly visits: Map<string, Visit> = new Map();
  /** By name. */
  readonly alarms: Map<string, PendingAlarm> = new Map();
  clientCalls: CallMemory = new CallMemory(CLIENT_CALLS);
  serverCalls: CallMemory = new CallMemory(SERVER_CALLS);
  /** Names the filed wake-up. */
  wakeUp: string | null = null;
  version: number = FIRST_VERSION;
  /** Whether the journal has a value that was deleted later. */
  hasDeleted = false;

  /** `time` is when the store has taken the record. */
  apply(body: Uint8Array, isSnapshot: boolean, time: number): void {
    const [values, senders, alarm, wakeUp, namedAlarms = [], version = FIRST_VERSION, more] = decodeCbor(
      body,
    ) as Stored;
    if (isSnapshot) this.#clear();
    for (const [key, value] of values) {
      put(this.values, key, value === null ? null : ownData(value));
      this.hasDeleted ||= value === null;
    }
    for (const [id, stored] of senders) this.#applySender(id, stored, time);
    put(this.alarms, UNNAMED, alarm === null ? null : { time: alarm, data: null });
    for (const [name, named] of namedAlarms) {
      this.hasDeleted ||= typeof this.alarms.get(name)?.data === "string";
      put(this.alarms, name, named && { time: named[0], data: named[1] });
    }
    this.wakeUp = wakeUp;
    this.version = version;
    if (more === undefined) this.#followEarlierFormat(time);
    else this.#applyMore(more);
    this.clientCalls.recorded();
    this.serverCalls.recorded();
  }

  #clear(): void {
    for (const each of [this.values, this.senders, this.visits, this.alarms]) each.clear();
    this.clientCalls = new CallMemory(CLIENT_CALLS);
    this.serverCalls = new CallMemory(SERVER_CALLS);
    this.hasDeleted = false;
  }

  #applySender(id: string, stored: StoredSender | null, time: number): void {
    if (stored === null) return void this.senders.delete(id);
    const [connectionId, run, handled, closing, replies = []] = stored;
    this.senders.set(id, { connectionId, run, handled, closing });
    for (const [number, reply] of replies) applyCall(this.clientCalls, [id, number, time, reply]);
  }

  #applyMore([, visits, forgottenAt, clientCalls, serverCalls]: NonNullable<Stored[6]>): void {
    for (const [connectionId, stored] of visits) {
      this.hasDeleted ||= stored === null && isPersonal(this.visits.get(connectionId));
      put(this.visits, connectionId, stored && visitOf(stored));
    }
    this.clientCalls.forgottenAt = Math.max(this.clientCalls.forgottenAt, forgottenAt);
    for (const call of clientCalls) applyCall(this.clientCalls, call);
    for (const call of serverCalls) applyCall(this.serverCalls, call);
  }

  /** The writer of such a record has not noted who made its calls, and has called `onClose` for what it has closed. */
  #followEarlierFormat(time: number): void {
    this.clientCalls.forgottenAt = time;
    if (this.visits.size === 0) return;
    const open = this.senders.values().filter(({ closing }) => closing === null);
    const connectionIds = new Set(open.map(({ connectionId }) => connectionId));
    for (const id of this.visits.keys()) if (!connectionIds.has(id)) this.visits.delete(id);
  }

  /** Returns the body of a record. Without `changes`, it is a snapshot. */
  encode(changes: Selection | undefined, now: number): Bytes {
    const { values, senders, visits, alarms, clientCalls, serverCalls } = this;
    const storedValues: Stored[0] = [];
    for (const key of changes?.keys ?? values.keys()) {
      const value = values.get(key) ?? null;
      if (value !== null && changes?.deletedKeys?.has(key) === true) storedValues.push([key, null]);
      storedValues.push([key, value]);
    }
    const names = [...changes?.alarms ?? alarms.keys()].filter((name) => name !== UNNAMED);
    const stored: Stored = [
      storedValues,
      entriesOf(senders, changes?.senders, storedSender),
      alarms.get(UNNAMED)?.time ?? null,
      this.wakeUp,
      entriesOf(alarms, names, ({ time, data }) => [time, data] as [number, string | null]),
      this.version,
      [
        FORMAT,
        entriesOf(visits, changes?.visits, storedVisit),
        clientCalls.forgottenAt,
        clientCalls.cut(changes === undefined, now).map(storedCall),
        serverCalls.cut(changes === undefined, now).map(storedCall),
      ],
    ];
    return encodeCbor(stored);
  }
}

function entriesOf<Value, Form>(
  map: ReadonlyMap<string, Value>,
  keys: Iterable<string> | undefined,
  formOf: (value: Value) => Form,
): [string, Form | null][] {
  const entries: [string, Form | null][] = [];
  for (const key of keys ?? map.keys()) {
    const value = map.get(key);
    entries.push([key, value === undefined ? null : formOf(value)]);
  }
  return entries;
}

function storedSender({ connectionId, run, handled, closing }: Sender): StoredSender {
  return [connectionId, run, handled, closing];
}

/** The end of such a visit counts as a deletion, so that the journal does not keep who was there. */
export function isPersonal(visit: Visit | undefined): boolean {
  if (visit === undefined) return false;
  return visit.userId !== null || visit.address !== null || visit.info !== "null" || visit.state !== "null";
}

function storedVisit({ isAdmitted, userId, address, info, state }: Visit): StoredVisit {
  return [isAdmitted, userId, address, info, state];
}

function visitOf([isAdmitted, userId, address, info, state]: StoredVisit): Visit {
  return { isAdmitted, userId, address, info, state };
}

function storedCall({ caller, number, at, reply }: TakenCall): StoredCall {
  return [caller, number, at, reply ?? null];
}

/** An asynchronous call is in two records: when it begins, and with its reply. A server may use an expired id again. */
function applyCall(memory: CallMemory, [caller, number, at, reply]: StoredCall): void {
  const known = memory.find(caller, number);
  if (known !== undefined && known.at !== at) memory.remove(known);
  const call = known?.at === at ? known : memory.add(caller, number, at);
  if (reply !== null) memory.answer(call, reply instanceof Uint8Array ? ownData(reply) : reply, true);
}

/** Null deletes. */
export function put<Value>(map: Map<string, Value>, key: string, value: Value | null): void {
  if (value === null) map.delete(key);
  else map.set(key, value);
}

/** Returns a copy of a stored value, as the application has given it. */
export function valueOf(stored: Data): unknown {
  return typeof stored === "string" ? JSON.parse(stored) : stored.slice();
}
