/**
 * The replicated state machine (paper, section 2). Every node applies the same entries in the same order and
 * ends with the same bytes. Applying an entry never throws, whatever the entry contains.
 *
 * This folder is pure: it has no clock, randomness, I/O or waiting. It may import `src/lib`, and types of
 * `src/raft/core`.
 */
import { encode, list } from "../../lib/codec/codec.ts";
import { FlotillaError, reasonOf, shown } from "../../lib/errors.ts";
import { decodeEnvelope, type Envelope } from "./commands.ts";
import { type Effect, execute } from "./execute.ts";
import { type Change, KeyValues, type StoredValue } from "./key_values.ts";
import { type Lease, Leases } from "./leases.ts";
import { CLUSTER_ID } from "./fields.ts";
import { COUNTER_MAX, LINEAGE_MAX, MEMBERS_MAX } from "./limits.ts";
import type { Mark } from "./marks.ts";
import { MEMBER, type MemberRecord, Members } from "./members.ts";
import { type Parts, stateBytesOf } from "./parts.ts";
import type { Result } from "./results.ts";
import { Sessions } from "./sessions.ts";
import { decodeSnapshot, encodeSnapshot } from "./snapshot.ts";

export type { Change, StoredValue } from "./key_values.ts";
export type { Lease } from "./leases.ts";

/** The effects of one entry. */
export interface Applied {
  /**
   * The decoded command, whose byte arrays share memory with the log entry. Undefined if the entry is
   * malformed, or is one of Raft's own empty entries.
   */
  readonly envelope: Envelope | undefined;
  /**
   * The command's result. Undefined if the entry has no command, or if the command is a duplicate whose
   * result is no longer stored (see sessions.ts).
   */
  readonly result: Result | undefined;
  /** True if the command was skipped as a duplicate or possible duplicate. */
  readonly repeated: boolean;
  readonly change: Change | undefined;
}

/** The parameters for re-forming a cluster from its predecessor's state. */
export interface Reformation {
  /** The id of the new cluster: 1 to 128 bytes of UTF-8 without control characters. */
  readonly clusterId: string;
  /** The fencing tokens of all new leases will be above this number. At most 2^52. */
  readonly tokenFloor: number;
  /** The members of the new cluster: at most 1,024, each with a different raftId. */
  readonly members: readonly MemberRecord[];
}

export interface Formation extends Reformation {
  /** Ids of the clusters that this one was re-formed from, oldest first. Only the last 16 are kept. */
  readonly lineage: readonly string[];
  /** The capabilities that are enabled from the start. Default: none. */
  readonly capabilities?: readonly string[];
}

const NOTHING: Applied = {
  envelope: undefined,
  result: undefined,
  repeated: false,
  change: undefined,
};

export class ReplicatedState {
  readonly #parts: Parts;

  private constructor(parts: Parts) {
    this.#parts = parts;
  }

  /**
   * Creates a cluster's initial state, to which no log entry has been applied yet. Throws `invalid-option`.
   */
  static begin(formation: Formation): ReplicatedState {
    demandSound(formation, formation.lineage);
    const members = new Members();
    members.replace(formation.members);
    return new ReplicatedState({
      clusterId: formation.clusterId,
      lineage: formation.lineage.slice(-LINEAGE_MAX),
      values: new KeyValues(),
      leases: new Leases(formation.tokenFloor),
      sessions: new Sessions(),
      members,
      capabilities: new Set(formation.capabilities),
      machineIndex: 0,
      marks: [],
      restore: 0,
    });
  }

  /** Restores a state from the bytes that `snapshot()` returned. Throws `malformed`. */
  static restore(bytes: Uint8Array): ReplicatedState {
    return new ReplicatedState(decodeSnapshot(bytes));
  }

  get clusterId(): string {
    return this.#parts.clusterId;
  }

  /** Ids of the clusters that this one was re-formed from: the latest 16, oldest first. */
  get lineage(): readonly string[] {
    return this.#parts.lineage;
  }

  /** The capabilities that the leader has enabled. */
  get capabilities(): ReadonlySet<string> {
    return this.#parts.capabilities;
  }

  /** The index of the last command for the state machine; 0 if there was none. */
  get machineIndex(): number {
    return this.#parts.machineIndex;
  }

  /** The latest marks, oldest first. */
  get marks(): readonly Mark[] {
    return this.#parts.marks;
  }

  /** The map's revision. It starts at 0 and every change of the map raises it by one. */
  get revision(): number {
    return this.#parts.values.revision;
  }

  /** No fencing token so far is above this number. */
  get lastToken(): number {
    return this.#parts.leases.lastToken;
  }

  /** Whether a restore holds back the writes to the map. */
  get isRestoring(): boolean {
    return this.#parts.restore !== 0;
  }

  /** Number of keys in the map. */
  get size(): number {
    return this.#parts.values.size;
  }

  /**
   * The size of the state in bytes, at most 16 MiB. Counts keys, values, lease names and lease holders, plus
   * 64 bytes per key or lease.
   */
  get stateBytes(): number {
    return stateBytesOf(this.#parts);
  }

  /**
   * Whether a key or a log was ever written or a lease ever granted, in this cluster or one that it was
   * re-formed from.
   */
  get hasUserData(): boolean {
    return this.revision > 0 || this.#parts.leases.everGranted || this.machineIndex > 0;
  }

  /**
   * Applies the next entry. Ignores the entry if `data` is empty, as in Raft's own entries, or is not a valid
   * command. An ignored entry has no result. Never throws.
   */
  apply(entryIndex: number, data: Uint8Array): Applied {
    if (data.byteLength === 0) return NOTHING;
    let envelope: Envelope;
    try {
      envelope = decodeEnvelope(data);
    } catch {
      return NOTHING;
    }
    const { session: id, sequence, doneBelow, command } = envelope;
    const { sessions } = this.#parts;
    if (id === 0) return applied(envelope, execute(this.#parts, entryIndex, command));
    const session = sessions.use(id);
    if (session === undefined) return { ...NOTHING, envelope, result: { kind: "session-expired" } };
    sessions.forgetBelow(session, doneBelow);
    const result = session.results.get(sequence);
    if (result !== undefined || sequence < session.floor) {
      return { ...NOTHING, envelope, result, repeated: true };
    }
    const effect = execute(this.#parts, entryIndex, command);
    sessions.remember(session, sequence, effect.result);
    return applied(envelope, effect);
  }

  /** The value of a key. Its bytes must not be modified. */
  get(key: string): StoredValue | undefined {
    return this.#parts.values.get(key);
  }

  /** All keys with their values, least recently changed first. */
  entries(): Iterable<[string, StoredValue]> {
    return this.#parts.values.entries();
  }

  /** The first `limit` keys after `after` that start with `prefix`, ordered by UTF-16 code units. */
  keys(prefix: string, after: string, limit: number): string[] {
    return this.#parts.values.keys(prefix, after, limit);
  }

  /**
   * Returns the changes to the map since the state `before`. Writes come first, ordered by revision, and
   * deletions follow. An undefined `before` counts as an empty map.
   */
  changesFrom(before: ReplicatedState | undefined): Iterable<Change> {
    return this.#parts.values.changesFrom(before === undefined ? new KeyValues() : before.#parts.values);
  }

  member(raftId: number): MemberRecord | undefined {
    return this.#parts.members.get(raftId);
  }

  /** All members, in ascending order of raftId. */
  members(): Iterable<MemberRecord> {
    return this.#parts.members.all();
  }

  /**
   * Whether the member `raftId` was removed from the cluster. Only the last 1,024 removals are remembered.
   */
  isRemoved(raftId: number): boolean {
    return this.#parts.members.isRemoved(raftId);
  }

  lease(name: string): Lease | undefined {
    return this.#parts.leases.get(name);
  }

  /** All leases, in ascending order of token. */
  leases(): Iterable<Lease> {
    return this.#parts.leases.all();
  }

  /** Encodes the state. Equal states give equal bytes on all runtimes. */
  snapshot(): Uint8Array<ArrayBuffer> {
    return encodeSnapshot(this.#parts);
  }

  /**
   * Returns a copy of this state for a re-formed cluster. The copy keeps the map, its revision, the sessions
   * and the leases. The cluster gets a new id, and its former id is added to the lineage. New fencing tokens
   * are above `tokenFloor` and above all earlier tokens. Former members count as removed unless they are in
   * `formation.members`. Throws `invalid-option`.
   *
   * If the state `mayLackWrites`, new revisions are also above `tokenFloor`. Otherwise they would repeat the lost ones.
   */
  reform(formation: Reformation, mayLackWrites = false): ReplicatedState {
    demandSound(formation, []);
    const parts = decodeSnapshot(this.snapshot());
    parts.leases.reform(formation.tokenFloor);
    if (mayLackWrites && this.hasUserData) parts.values.skipTo(formation.tokenFloor);
    parts.members.replace(formation.members);
    const lineage = [...parts.lineage, parts.clusterId].slice(-LINEAGE_MAX);
    return new ReplicatedState({ ...parts, clusterId: formation.clusterId, lineage });
  }
}

function applied(envelope: Envelope, { result, change }: Effect): Applied {
  return { envelope, result, repeated: false, change };
}

/**
 * Validates the initial state of a new cluster. Throws `invalid-option` if a snapshot could not store that
 * state.
 */
function demandSound({ clusterId, tokenFloor, members }: Reformation, lineage: readonly string[]): void {
  try {
    encode(list(CLUSTER_ID), [clusterId, ...lineage]);
    encode(list(MEMBER), members);
  } catch (cause) {
    throw new FlotillaError(
      "invalid-option",
      `cannot form the cluster ${shown(clusterId)}: ${reasonOf(cause)}`,
      {
        cause,
      },
    );
  }
  demand(
    Number.isInteger(tokenFloor) && tokenFloor >= 0 && tokenFloor <= COUNTER_MAX,
    `tokenFloor must be a whole number from 0 to ${COUNTER_MAX}, not ${tokenFloor}`,
  );
  demand(
    members.length <= MEMBERS_MAX,
    `there must be at most ${MEMBERS_MAX} members, not ${members.length}`,
  );
  const raftIds = new Set(members.map(({ raftId }) => raftId));
  demand(raftIds.size === members.length, "two members have the same raftId");
}

function demand(holds: boolean, message: string): void {
  if (!holds) throw new FlotillaError("invalid-option", message);
}
