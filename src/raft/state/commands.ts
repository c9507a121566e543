/** The commands in Raft's log, and their encoding. */
import type { Bytes } from "../../lib/bytes.ts";
import {
  BYTES,
  checked,
  type Codec,
  decode,
  encode,
  nullable,
  record,
  union,
  whole,
} from "../../lib/codec/codec.ts";
import { wrong } from "../../lib/codec/shape.ts";
import { CAPABILITY, HOLDER, KEY, LEASE_NAME, RAFT_ID, RESTORE, SESSION, TOKEN, TTL_MS } from "./fields.ts";
import { COUNTER_MAX } from "./limits.ts";
import { type Mark, MARK_FIELDS } from "./marks.ts";
import { MEMBER, type MemberRecord } from "./members.ts";

export type { MemberRecord } from "./members.ts";

export type Command =
  /**
   * Opens the session whose id is `session`. Each run of a node picks a new id, a random safe integer above
   * 0. This command needs no open session, so its envelope has the session id 0.
   *
   * Opening a session that is already open changes nothing. Opening a session that has ended fails with
   * `session-expired`.
   */
  | { readonly kind: "open-session"; readonly session: number }
  | { readonly kind: "set"; readonly key: string; readonly value: Uint8Array }
  | { readonly kind: "delete"; readonly key: string }
  /**
   * Writes the key only if its revision is `expected`. An `expected` of 0 means that the key must not exist.
   * A `value` of null deletes the key.
   */
  | {
    readonly kind: "compare-and-set";
    readonly key: string;
    readonly expected: number;
    readonly value: Uint8Array | null;
  }
  /** `ttlMs`, here and in `renew-lease`: 100 to 86,400,000 milliseconds. */
  | {
    readonly kind: "acquire-lease";
    readonly name: string;
    readonly holder: string;
    readonly ttlMs: number;
  }
  | { readonly kind: "renew-lease"; readonly name: string; readonly token: number; readonly ttlMs: number }
  | { readonly kind: "release-lease"; readonly name: string; readonly token: number }
  /**
   * Sent by the leader when a lease expires. The command has no effect unless `renewedAt` matches the lease's
   * `renewedAt`. This protects a lease that was renewed while the command was in flight.
   */
  | {
    readonly kind: "expire-lease";
    readonly name: string;
    readonly token: number;
    readonly renewedAt: number;
  }
  /** Sent by the leader to record what it knows about a node. Replaces an older record of the same raftId. */
  | { readonly kind: "set-member"; readonly member: MemberRecord }
  /** Sent by the leader when a raftId has left the configuration for good. */
  | { readonly kind: "remove-member"; readonly raftId: number }
  /** Sent by the leader when all members have a capability (../membership/capabilities.ts). */
  | { readonly kind: "enable"; readonly capability: string }
  /** A command for the attached state machine (../state_machine.ts). The state only notes the index of its entry. */
  | { readonly kind: "annex"; readonly data: Uint8Array }
  /** Sent by a leader once in its term (marks.ts). For a state machine with content, it is a command without data. */
  | { readonly kind: "mark"; readonly term: number; readonly time: number; readonly id: number }
  /** The steps of a restore: see `StateArchive` in ../state_machine.ts. A refused step has the result `conflict`. */
  | { readonly kind: "begin-restore"; readonly token: number; readonly floor: number }
  | {
    readonly kind: "restore-key";
    readonly token: number;
    readonly key: string;
    readonly value: Uint8Array | null;
  }
  | { readonly kind: "end-restore"; readonly token: number };

/** A command, with the session and sequence number used to deduplicate retries. */
export interface Envelope {
  /**
   * The session of the proposing node. Commands in session 0 are not deduplicated, so they must be safe to
   * apply twice.
   */
  readonly session: number;
  /** The command's number in its session, starting at 1. */
  readonly sequence: number;
  /**
   * Commands with a lower sequence number have completed and are never retried, so their results may be
   * discarded. At most `sequence`.
   */
  readonly doneBelow: number;
  readonly command: Command;
}

const INDEX = whole("a log index", 0);
const LEASE = { name: LEASE_NAME, token: TOKEN };

/** The codec for commands. Reordering the commands or their fields would change the binary format. */
const COMMAND: Codec<Command> = union("kind", {
  "open-session": { session: SESSION },
  set: { key: KEY, value: BYTES },
  delete: { key: KEY },
  "compare-and-set": { key: KEY, expected: whole("a revision", 0), value: nullable(BYTES) },
  "acquire-lease": { name: LEASE_NAME, holder: HOLDER, ttlMs: TTL_MS },
  "renew-lease": { ...LEASE, ttlMs: TTL_MS },
  "release-lease": LEASE,
  "expire-lease": { ...LEASE, renewedAt: INDEX },
  "set-member": { member: MEMBER },
  "remove-member": { raftId: RAFT_ID },
  enable: { capability: CAPABILITY },
  annex: { data: BYTES },
  mark: MARK_FIELDS,
  "begin-restore": { token: RESTORE, floor: whole("a revision", 0, COUNTER_MAX) },
  "restore-key": { token: RESTORE, key: KEY, value: nullable(BYTES) },
  "end-restore": { token: RESTORE },
});

/** How many kinds `COMMAND` has. */
const KINDS = 16;
const MARK_KIND = 12;

const ENVELOPE = checked(
  record<Envelope>({
    session: whole("a session", 0),
    sequence: whole("a sequence", 0),
    doneBelow: whole("doneBelow", 0),
    command: COMMAND,
  }),
  ({ session, sequence, doneBelow }) => {
    if (session !== 0 && sequence === 0) throw wrong("a sequence above 0 in a session", sequence);
    if (doneBelow > sequence) throw wrong(`doneBelow of at most ${sequence}`, doneBelow);
  },
);

/** Encodes a command. Throws `malformed` if `decodeEnvelope()` would reject the result. */
export function encodeEnvelope(envelope: Envelope): Bytes {
  return encode(ENVELOPE, envelope);
}

/** Whether `bytes` begin like an envelope, but have a kind of command that only a later release knows. */
export function hasUnknownCommand(bytes: Uint8Array): boolean {
  let at = 0;
  // The kind follows three varints, each of which ends with a byte below 0x80.
  for (let ended = 0; ended < 3 && at < bytes.byteLength; at++) if ((bytes[at] as number) < 0x80) ended++;
  return (bytes[at] ?? 0) >= KINDS;
}

/** Returns the mark in the data of the entry at `index`, if it has one. Decodes no other command. */
export function markIn(index: number, bytes: Uint8Array): Mark | undefined {
  if (isFromApplication(bytes) || bytes[3] !== MARK_KIND) return undefined;
  try {
    const { command } = decodeEnvelope(bytes);
    return command.kind === "mark"
      ? { index, term: command.term, time: command.time, id: command.id }
      : undefined;
  } catch {
    // The state ignores a malformed command, too.
    return undefined;
  }
}

/** Whether an application proposed the command in `bytes`. Only such commands have a session above 0. */
export function isFromApplication(bytes: Uint8Array): boolean {
  return (bytes[0] ?? 0) !== 0;
}

/**
 * Decodes a command. Values in it are views of `bytes`. Throws `malformed` if `bytes` is not a valid
 * encoding.
 */
export function decodeEnvelope(bytes: Uint8Array): Envelope {
  return decode(ENVELOPE, bytes, "an entry");
}
