/**
 * The encoding of log entries and snapshots, on the wire and on disk. Decoded values have the right shape and
 * range; the callers check whether they fit the log.
 */
import type { Bytes } from "../../lib/bytes.ts";
import {
  BYTES,
  type Codec,
  decode,
  encode,
  FLAG,
  list,
  oneOf,
  record,
  REST,
  union,
  whole,
} from "../../lib/codec/codec.ts";
import { POSITION_MAX } from "../core/message_check.ts";
import type { ConfChange, ConfState, ConfStep, Entry, Proposal, RaftId, Snapshot } from "../core/types.ts";

/** A term or an index. */
export const POSITION: Codec<number> = whole("a position", 0, POSITION_MAX);
export const MEMBER: Codec<RaftId> = whole("a raftId", 1);

const CHANGE = record<ConfChange>({
  transition: oneOf("transition", ["auto", "implicit", "explicit"]),
  steps: list(record<ConfStep>({
    operation: oneOf("operation", ["add-voter", "add-learner", "remove", "update"]),
    id: whole("a raftId or 0", 0),
  })),
  context: BYTES,
});

export const ENTRY: Codec<Entry> = union("type", {
  normal: { term: POSITION, index: POSITION, data: BYTES },
  "conf-change": { term: POSITION, index: POSITION, change: CHANGE },
});

export const PROPOSAL: Codec<Proposal> = union("type", {
  normal: { data: BYTES },
  "conf-change": { change: CHANGE },
});

const CONF_STATE = record<ConfState>({
  voters: list(MEMBER),
  votersOutgoing: list(MEMBER),
  learners: list(MEMBER),
  learnersNext: list(MEMBER),
  autoLeave: FLAG,
});

/** A snapshot must be the last field of an encoding, because its data is written without a length. */
export const SNAPSHOT: Codec<Snapshot> = record({
  index: POSITION,
  term: POSITION,
  confState: CONF_STATE,
  data: REST,
});

export function encodeEntry(entry: Entry): Bytes {
  return encode(ENTRY, entry);
}

/** Decodes an entry, whose data is a view of `bytes`. Throws `malformed` if `bytes` is invalid. */
export function decodeEntry(bytes: Uint8Array): Entry {
  return decode(ENTRY, bytes, "a Raft entry");
}

export function encodeSnapshot(snapshot: Snapshot): Bytes {
  return encode(SNAPSHOT, snapshot);
}

/** Decodes a snapshot, whose data is a view of `bytes`. Throws `malformed` if `bytes` is invalid. */
export function decodeSnapshot(bytes: Uint8Array): Snapshot {
  return decode(SNAPSHOT, bytes, "a Raft snapshot");
}
