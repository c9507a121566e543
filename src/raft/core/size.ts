/**
 * Computes the sizes of log entries for checks against size limits. The sizes are those of etcd's protobuf
 * encoding, not of Flotilla's wire format, so that a limit means the same as in etcd.
 */
import type { ConfChange, Entry, Proposal } from "./types.ts";

/** Bytes of an entry's data. An empty proposal counts 0, so no limit ever refuses it. */
export function payloadBytes(entry: Entry | Proposal): number {
  return entry.type === "normal" ? entry.data.byteLength : changeBytes(entry.change);
}

/** Bytes of a whole entry: its data, index, term and type. */
export function entryBytes(entry: Entry): number {
  const payload = payloadBytes(entry);
  return 4 + varintBytes(entry.term) + varintBytes(entry.index) +
    (payload === 0 ? 0 : 1 + varintBytes(payload) + payload);
}

export function payloadBytesOf(entries: readonly (Entry | Proposal)[]): number {
  let sum = 0;
  for (const entry of entries) sum += payloadBytes(entry);
  return sum;
}

export function entryBytesOf(entries: readonly Entry[]): number {
  let sum = 0;
  for (const entry of entries) sum += entryBytes(entry);
  return sum;
}

/** Returns the longest prefix of `entries` that fits in `bytesMax`. The first entry is always included. */
export function limited(entries: Entry[], bytesMax: number): Entry[] {
  let sum = 0, count = 0;
  for (const entry of entries) {
    sum += entryBytes(entry);
    if (sum > bytesMax && count > 0) return entries.slice(0, count);
    count++;
  }
  return entries;
}

function changeBytes({ transition, steps, context }: ConfChange): number {
  if (transition === "auto" && steps.length === 0 && context.byteLength === 0) return 0;
  let sum = 2;
  for (const { id } of steps) sum += 5 + varintBytes(id);
  return sum + (context.byteLength === 0 ? 0 : 1 + varintBytes(context.byteLength) + context.byteLength);
}

function varintBytes(value: number): number {
  let bytes = 1;
  for (let rest = value; rest >= 128; rest = Math.floor(rest / 128)) bytes++;
  return bytes;
}
