/** The body of a record, which is the CBOR of `Stored`, and what the records of a journal add up to. */
import { decodeCbor } from "../../lib/codec/cbor.ts";
import { FIRST_VERSION } from "./kind.ts";
import { type Closing, type Data, type NumberedReply, ownData } from "./peers.ts";

/**
 * An attachment, with the number of its latest message. `close` is set once the actor has closed its connection.
 * `replies` are those to its latest calls, for the next host to repeat.
 */
export type Sender = readonly [
  connectionId: string,
  run: string,
  number: number,
  close: Closing | null,
  replies?: readonly NumberedReply[],
];

/** `data` is JSON text. */
export type PendingAlarm = readonly [time: number, data: string | null];

/** The key of the alarm without a name. */
export const UNNAMED = "";

/** A value is JSON text or bytes. Null deletes a value, a sender or an alarm. Only format 2 has the last two fields. */
export type Stored = [
  values: [key: string, value: Data | null][],
  senders: [id: string, sender: Sender | null][],
  alarm: number | null,
  wakeUp: string | null,
  namedAlarms?: [name: string, alarm: PendingAlarm | null][],
  version?: number,
];

export class Contents {
  readonly values: Map<string, Data> = new Map();
  /** By the id of the attachment. */
  readonly senders: Map<string, Sender> = new Map();
  /** By name. */
  readonly alarms: Map<string, PendingAlarm> = new Map();
  /** Names the filed wake-up. */
  wakeUp: string | null = null;
  version: number = FIRST_VERSION;
  /** Whether the journal has a record of format 2. */
  isFormat2 = false;
  /** Whether the journal has a value that was deleted later. */
  hasDeleted = false;

  apply(body: Uint8Array, isSnapshot: boolean): void {
    const [values, senders, alarm, wakeUp, namedAlarms, version = FIRST_VERSION] = decodeCbor(body) as Stored;
    if (isSnapshot) {
      for (const each of [this.values, this.senders, this.alarms]) each.clear();
      this.hasDeleted = false;
    }
    for (const [key, value] of values) {
      put(this.values, key, value === null ? null : ownData(value));
      this.hasDeleted ||= value === null;
    }
    for (const [id, sender] of senders) put(this.senders, id, sender);
    put(this.alarms, UNNAMED, alarm === null ? null : [alarm, null]);
    for (const [name, named] of namedAlarms ?? []) {
      const [, earlierData = null] = this.alarms.get(name) ?? [];
      this.hasDeleted ||= earlierData !== null;
      put(this.alarms, name, named);
    }
    this.wakeUp = wakeUp;
    this.version = version;
    this.isFormat2 = namedAlarms !== undefined;
  }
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
