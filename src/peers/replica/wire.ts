/**
 * The frames of a replicated table on the control lane. The format is compact, since each claim is sent to
 * every peer: a claim takes about five bytes besides its id. Decoding throws `malformed` for invalid frames.
 * The decoded data take at most a few times the memory of the frame.
 *
 * | byte | frame | fields |
 * | --- | --- | --- |
 * | 1 | changes | sequence number of the first change, then changes up to the end of the frame |
 * | 2 | snapshot-begin | sequence number of the last change that the snapshot contains |
 * | 3 | claims | claims up to the end of the frame |
 * | 4 | snapshot-end | state |
 * | 5 | heartbeat | state |
 * | 6 | snapshot-request | |
 * | 7 | confirm | sequence number of a change |
 * | 8 | confirmed | sequence number of a change |
 * | 9 | behind | |
 *
 * `state` is an `OwnerState`. A change is either a removal (0, id) or a claim. A claim is either (1, id,
 * handle, stamp), where handle and stamp are deltas from the previous claim of the frame, or (2, id, handle,
 * stamp) with absolute values. In claims with a value, the first byte is 3 or 4 instead, and the value comes
 * last.
 */
import type { Bytes } from "../../lib/bytes.ts";
import { ByteReader, ByteWriter } from "../../lib/codec/varint.ts";
import type { Digest } from "./digest.ts";
import { STAMP_MAX } from "./stamp.ts";

/** The longest id of a claim, in bytes of UTF-8. */
export const CLAIM_ID_BYTES_MAX = 1_024;
/** The longest value of a claim, in bytes of UTF-8. */
export const CLAIM_VALUE_BYTES_MAX = 4_096;

/**
 * An owner's claim on `id`, made at the time `stamp`. What `handle` and `value` mean depends on the table.
 */
export interface Claim {
  readonly id: string;
  readonly handle: number;
  readonly stamp: number;
  /** "" if the claim has no value. */
  readonly value: string;
}

export type Change =
  | { readonly kind: "put"; readonly claim: Claim }
  | { readonly kind: "remove"; readonly id: string };

/** The sequence number of a node's latest change, and the digest of its claims after that change. */
export interface OwnerState {
  readonly number: number;
  readonly digest: Readonly<Digest>;
}

export type ReplicaFrame =
  | { readonly kind: "changes"; readonly first: number; readonly changes: readonly Change[] }
  | { readonly kind: "snapshot-begin"; readonly number: number }
  | { readonly kind: "claims"; readonly claims: readonly Claim[] }
  | { readonly kind: "snapshot-end"; readonly state: OwnerState }
  | { readonly kind: "heartbeat"; readonly state: OwnerState }
  | { readonly kind: "snapshot-request" }
  /** Asks the peer to answer `confirmed` once it has applied the changes up to `number`. */
  | { readonly kind: "confirm"; readonly number: number }
  | { readonly kind: "confirmed"; readonly number: number }
  /** The sender has changes that wait for room on the lane. Its next heartbeat means that it has caught up. */
  | { readonly kind: "behind" };

const CHANGES = 1;
const SNAPSHOT_BEGIN = 2;
const CLAIMS = 3;
const SNAPSHOT_END = 4;
const HEARTBEAT = 5;
const SNAPSHOT_REQUEST = 6;
const CONFIRM = 7;
const CONFIRMED = 8;
const BEHIND = 9;

const REMOVED = 0;
const CLAIMED_AFTER = 1;
const CLAIMED = 2;
/** Added to a claim's first byte (CLAIMED_AFTER or CLAIMED) if the claim has a value. */
const WITH_VALUE = 2;

/** The highest handle, 2^47 - 1. The router's frames store a handle and a flag together in six bytes. */
export const HANDLE_MAX = 140_737_488_355_327;

/**
 * Whether the frame's first byte marks it as a frame of a replicated table. A service can use the remaining
 * values of that byte for its own frames.
 */
export function isReplicaFrame(frame: Uint8Array): boolean {
  return (frame[0] as number) <= BEHIND;
}

/** Writes a frame of changes or claims, entry by entry. */
export class EntriesWriter {
  readonly #writer = new ByteWriter();
  #handle = 0;
  #stamp = 0;

  get bytes(): number {
    return this.#writer.length;
  }

  beginChanges(first: number): void {
    this.#begin(CHANGES);
    this.#writer.varint(first);
  }

  beginClaims(): void {
    this.#begin(CLAIMS);
  }

  put(id: string, handle: number, stamp: number, value = ""): void {
    const follows = handle >= this.#handle && stamp >= this.#stamp;
    this.#writer.byte((follows ? CLAIMED_AFTER : CLAIMED) + (value === "" ? 0 : WITH_VALUE));
    this.#writer.text(id);
    this.#writer.varint(follows ? handle - this.#handle : handle);
    this.#writer.varint(follows ? stamp - this.#stamp : stamp);
    if (value !== "") this.#writer.text(value);
    this.#handle = handle;
    this.#stamp = stamp;
  }

  remove(id: string): void {
    this.#writer.byte(REMOVED);
    this.#writer.text(id);
  }

  take(): Bytes {
    return this.#writer.take();
  }

  #begin(kind: number): void {
    this.#writer.byte(kind);
    this.#handle = 0;
    this.#stamp = 0;
  }
}

export function encodeFrame(frame: ReplicaFrame): Bytes {
  switch (frame.kind) {
    case "changes": {
      const entries = new EntriesWriter();
      entries.beginChanges(frame.first);
      for (const change of frame.changes) {
        if (change.kind === "remove") entries.remove(change.id);
        else putClaim(entries, change.claim);
      }
      return entries.take();
    }
    case "claims": {
      const entries = new EntriesWriter();
      entries.beginClaims();
      for (const claim of frame.claims) putClaim(entries, claim);
      return entries.take();
    }
  }
  const writer = new ByteWriter();
  switch (frame.kind) {
    case "snapshot-begin":
      writer.byte(SNAPSHOT_BEGIN);
      writer.varint(frame.number);
      break;
    case "snapshot-end":
    case "heartbeat":
      writer.byte(frame.kind === "heartbeat" ? HEARTBEAT : SNAPSHOT_END);
      writer.varint(frame.state.number);
      writer.varint(frame.state.digest.count);
      writer.uint32(frame.state.digest.low);
      writer.uint32(frame.state.digest.high);
      break;
    case "snapshot-request":
      writer.byte(SNAPSHOT_REQUEST);
      break;
    case "behind":
      writer.byte(BEHIND);
      break;
    case "confirm":
    case "confirmed":
      writer.byte(frame.kind === "confirm" ? CONFIRM : CONFIRMED);
      writer.varint(frame.number);
      break;
  }
  return writer.take();
}

function putClaim(entries: EntriesWriter, { id, handle, stamp, value }: Claim): void {
  entries.put(id, handle, stamp, value);
}

/** Decodes a frame. Throws `malformed` unless `bytes` are exactly one frame. */
export function decodeFrame(bytes: Uint8Array): ReplicaFrame {
  const reader = new ByteReader(bytes, "a frame of a replicated table");
  const frame = decodeBody(reader);
  reader.end();
  return frame;
}

function decodeBody(reader: ByteReader): ReplicaFrame {
  const kind = reader.byte();
  switch (kind) {
    case CHANGES: {
      const first = reader.varint();
      const changes = entries(reader);
      return { kind: "changes", first, changes };
    }
    case SNAPSHOT_BEGIN:
      return { kind: "snapshot-begin", number: reader.varint() };
    case CLAIMS: {
      const claims: Claim[] = [];
      for (const change of entries(reader)) {
        if (change.kind === "remove") throw reader.malformed("has a removal in a snapshot");
        claims.push(change.claim);
      }
      return { kind: "claims", claims };
    }
    case SNAPSHOT_END:
      return { kind: "snapshot-end", state: ownerState(reader) };
    case HEARTBEAT:
      return { kind: "heartbeat", state: ownerState(reader) };
    case SNAPSHOT_REQUEST:
      return { kind: "snapshot-request" };
    case BEHIND:
      return { kind: "behind" };
    case CONFIRM:
      return { kind: "confirm", number: reader.varint() };
    case CONFIRMED:
      return { kind: "confirmed", number: reader.varint() };
    default:
      throw reader.malformed(`is of the unknown kind ${kind}`);
  }
}

function entries(reader: ByteReader): Change[] {
  const changes: Change[] = [];
  let lastHandle = 0;
  let lastStamp = 0;
  while (!reader.done) {
    const kind = reader.byte();
    if (kind > CLAIMED + WITH_VALUE) throw reader.malformed(`has an entry of the unknown kind ${kind}`);
    const id = reader.text(CLAIM_ID_BYTES_MAX);
    if (kind === REMOVED) {
      changes.push({ kind: "remove", id });
      continue;
    }
    const follows = kind === CLAIMED_AFTER || kind === CLAIMED_AFTER + WITH_VALUE;
    lastHandle = readHandle(reader, follows ? lastHandle : 0);
    lastStamp = readStamp(reader, follows ? lastStamp : 0);
    const value = kind > CLAIMED ? reader.text(CLAIM_VALUE_BYTES_MAX) : "";
    changes.push({ kind: "put", claim: { id, handle: lastHandle, stamp: lastStamp, value } });
  }
  return changes;
}

function ownerState(reader: ByteReader): OwnerState {
  const number = reader.varint();
  const count = reader.varint();
  return { number, digest: { count, low: reader.uint32(), high: reader.uint32() } };
}

/** Reads a handle that is encoded as a delta from `base`. */
export function readHandle(reader: ByteReader, base = 0): number {
  const value = reader.varint() + base;
  if (value > HANDLE_MAX) throw reader.malformed(`has the handle ${value}, above 2^47`);
  return value;
}

/** Reads a stamp that is encoded as a delta from `base`. */
export function readStamp(reader: ByteReader, base = 0): number {
  const value = reader.varint() + base;
  if (value > STAMP_MAX) throw reader.malformed(`has the stamp ${value}, above 2^53`);
  return value;
}
