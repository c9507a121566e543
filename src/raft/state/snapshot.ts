/**
 * Encodes and decodes snapshots of the whole replicated state. Lists are written in a deterministic order, so
 * equal states give equal bytes.
 */
import type { Bytes } from "../../lib/bytes.ts";
import { type Codec, decode, encode, FLAG, list, record, text, whole } from "../../lib/codec/codec.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { CAPABILITY, CLUSTER_ID, HOLDER, LEASE_NAME, RAFT_ID, RESTORE, SESSION, TTL_MS } from "./fields.ts";
import { KeyValues, type StoredValue } from "./key_values.ts";
import { type Lease, Leases } from "./leases.ts";
import {
  COUNTER_MAX,
  ENDED_SESSIONS_MAX,
  KEY_BYTES_MAX,
  LEASES_MAX,
  LINEAGE_MAX,
  REMOVED_MEMBERS_MAX,
  RESULTS_PER_SESSION_MAX,
  STATE_BYTES_MAX,
  VALUE_BYTES_MAX,
} from "./limits.ts";
import { MARK, type Mark } from "./marks.ts";
import { MEMBER, type MemberRecord, Members } from "./members.ts";
import { type Parts, stateBytesOf } from "./parts.ts";
import { RESULT, type Result } from "./results.ts";
import { type ProposerSession, Sessions } from "./sessions.ts";

/** Shared by all empty values, to avoid allocating an array for each. */
const EMPTY: Bytes = new Uint8Array();

const COUNTER = whole("a revision or token", 0, COUNTER_MAX);
/**
 * The codec for the map's values. `read` returns a copy, because a view would keep the whole snapshot in
 * memory.
 */
const VALUE: Codec<Bytes> = {
  write: (writer, value) => writer.bytes(value),
  read: (reader) => {
    const view = reader.bytes(VALUE_BYTES_MAX);
    return view.byteLength === 0 ? EMPTY : new Uint8Array(view);
  },
};

const COMMON = record({
  clusterId: CLUSTER_ID,
  lineage: list(CLUSTER_ID),
  revision: COUNTER,
  values: list(record<StoredValue & { readonly key: string }>({
    key: text("a key", KEY_BYTES_MAX),
    revision: COUNTER,
    value: VALUE,
  })),
  lastToken: COUNTER,
  everGranted: FLAG,
  leases: list(record<Lease>({
    name: LEASE_NAME,
    holder: HOLDER,
    token: COUNTER,
    ttlMs: TTL_MS,
    renewedAt: whole("the index of a renewal", 0),
  })),
  sessions: list(record({
    id: SESSION,
    floor: whole("the floor of a session", 1),
    results: list(record({ sequence: whole("a sequence", 1), result: RESULT })),
  })),
  endedSessions: list(SESSION),
  members: list(MEMBER),
  removedMembers: list(RAFT_ID),
});

interface SessionFields {
  readonly id: number;
  readonly floor: number;
  readonly results: readonly { readonly sequence: number; readonly result: Result }[];
}

export interface SnapshotFields {
  readonly clusterId: string;
  readonly lineage: readonly string[];
  readonly revision: number;
  readonly values: readonly (StoredValue & { readonly key: string })[];
  readonly lastToken: number;
  readonly everGranted: boolean;
  readonly leases: readonly Lease[];
  readonly sessions: readonly SessionFields[];
  readonly endedSessions: readonly number[];
  readonly members: readonly MemberRecord[];
  readonly removedMembers: readonly number[];
  readonly capabilities: readonly string[];
  readonly machineIndex?: number;
  readonly marks?: readonly Mark[];
  readonly restore?: number;
}

const FORMAT = whole("the format of a snapshot", 1, 5);
const MACHINE_INDEX = whole("the index of a command", 0);
const MARKS = list(MARK);
const CAPABILITIES = list(CAPABILITY);

/**
 * Format 2 appends the capabilities, format 3 also `machineIndex`, format 4 also the marks, and format 5 also `restore`.
 * A state has the lowest format that holds it, so that earlier releases can read it.
 */
const SNAPSHOT: Codec<SnapshotFields> = {
  write: (writer, fields) => {
    const { machineIndex = 0, marks = [], restore = 0 } = fields;
    const format = restore > 0
      ? 5
      : marks.length > 0
      ? 4
      : machineIndex > 0
      ? 3
      : fields.capabilities.length > 0
      ? 2
      : 1;
    FORMAT.write(writer, format);
    COMMON.write(writer, fields);
    if (format >= 2) CAPABILITIES.write(writer, fields.capabilities);
    if (format >= 3) MACHINE_INDEX.write(writer, machineIndex);
    if (format >= 4) MARKS.write(writer, marks);
    if (format >= 5) RESTORE.write(writer, restore);
  },
  read: (reader) => {
    const format = FORMAT.read(reader), common = COMMON.read(reader);
    const capabilities = format >= 2 ? CAPABILITIES.read(reader) : [];
    demand(format !== 2 || capabilities.length > 0, "an empty list of capabilities");
    const machineIndex = format >= 3 ? MACHINE_INDEX.read(reader) : 0,
      marks = format >= 4 ? MARKS.read(reader) : [];
    demand(
      (format !== 3 || machineIndex > 0) && (format !== 4 || marks.length > 0),
      "a needlessly high format",
    );
    return { ...common, capabilities, machineIndex, marks, restore: format >= 5 ? RESTORE.read(reader) : 0 };
  },
};

export function encodeFields(fields: SnapshotFields): Bytes {
  return encode(SNAPSHOT, fields);
}

export function encodeSnapshot(parts: Parts): Bytes {
  const { clusterId, lineage, values, leases, sessions, members, capabilities } = parts;
  return encodeFields({
    clusterId,
    lineage,
    revision: values.revision,
    values: Array.from(values.entries(), ([key, stored]) => ({ key, ...stored })),
    lastToken: leases.lastToken,
    everGranted: leases.everGranted,
    leases: [...leases.all()],
    sessions: Array.from(sessions.all(), ({ id, floor, results }) => ({
      id,
      floor,
      results: [...results].sort(([a], [b]) => a - b).map(([sequence, result]) => ({ sequence, result })),
    })),
    endedSessions: [...sessions.ended()],
    members: [...members.all()],
    removedMembers: [...members.removed()],
    capabilities: [...capabilities],
    machineIndex: parts.machineIndex,
    marks: parts.marks,
    restore: parts.restore,
  });
}

/** Decodes a snapshot. Throws `malformed` for bytes that `encodeSnapshot()` would not write. */
export function decodeSnapshot(bytes: Uint8Array): Parts {
  const read = decode(SNAPSHOT, bytes, "a snapshot");
  const { clusterId, lineage, revision, lastToken, everGranted, machineIndex = 0, marks = [], restore = 0 } =
    read;
  demand(lineage.length <= LINEAGE_MAX, `a lineage of ${lineage.length} clusters`);

  demandAscending(read.values.map((each) => each.revision), revision, "revisions of keys");
  const values = new KeyValues();
  values.restore(revision, read.values);
  demand(values.size === read.values.length, "the same key twice");

  demandAscending(read.leases.map(({ token }) => token), lastToken, "tokens of leases");
  demand(read.leases.length <= (everGranted ? LEASES_MAX : 0), `${read.leases.length} leases`);
  const leases = new Leases(lastToken);
  leases.restore(everGranted, read.leases);
  demand(leases.size === read.leases.length, "the same lease twice");

  const sessions = new Sessions();
  sessions.restore(read.sessions.map(sessionOf), read.endedSessions);
  demand(sessions.size === read.sessions.length, "the same session twice, or too many results");
  const ended = new Set(sessions.ended()).size;
  demand(ended === read.endedSessions.length && ended <= ENDED_SESSIONS_MAX, "wrong ended sessions");

  const members = new Members();
  demandAscending(read.members.map(({ raftId }) => raftId), Infinity, "raftIds");
  for (const member of read.members) demand(members.set(member) === "set", "too many members");
  for (const raftId of read.removedMembers) members.remove(raftId);
  demand(members.size === read.members.length, "a member that was also removed");
  const removed = new Set(members.removed()).size;
  demand(removed === read.removedMembers.length && removed <= REMOVED_MEMBERS_MAX, "wrong removed members");

  const capabilities = new Set(read.capabilities);
  demand(capabilities.size === read.capabilities.length, "the same capability twice");

  const parts = {
    clusterId,
    lineage,
    values,
    leases,
    sessions,
    members,
    capabilities,
    machineIndex,
    marks,
    restore,
  };
  const stateBytes = stateBytesOf(parts);
  demand(stateBytes <= STATE_BYTES_MAX, `${stateBytes} bytes of state`);
  return parts;
}

function sessionOf({ id, floor, results }: SessionFields): ProposerSession {
  const sequences = results.map(({ sequence }) => sequence);
  demandAscending(sequences, floor + RESULTS_PER_SESSION_MAX - 1, "sequences of results", floor - 1);
  return { id, floor, results: new Map(results.map(({ sequence, result }) => [sequence, result])) };
}

/** Throws `malformed` unless the numbers ascend, and all are above `low` and at most `high`. */
function demandAscending(numbers: readonly number[], high: number, what: string, low = 0): void {
  let before = low;
  for (const each of numbers) {
    demand(each > before && each <= high, `${what} out of order: ${each}`);
    before = each;
  }
}

function demand(holds: boolean, problem: string): void {
  if (!holds) throw new FlotillaError("malformed", `cannot read a snapshot: it has ${problem}`);
}
