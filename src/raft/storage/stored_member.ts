/** The whole content of a member's storage as one value, and the checks for it. */
import { getUint48 } from "../../lib/bytes.ts";
import type { Random } from "../../lib/random.ts";
import { configurationOf, EMPTY_CONF_STATE } from "../core/configuration.ts";
import { MemoryStorage } from "../core/memory_storage.ts";
import type { Entry, HardState, RaftId, Snapshot } from "../core/types.ts";

/** The highest raftId that `drawRaftId()` can return. */
export const RAFT_ID_MAX: number = 2 ** 48;
export const CLUSTER_ID: RegExp = /^[0-9a-f]{16}$/;

export interface StoredMember {
  readonly raftId: RaftId;
  readonly clusterId: string | undefined;
  readonly hardState: HardState | undefined;
  readonly snapshot: Snapshot | undefined;
  /** Index and term of the entry before the first one in `entries`. */
  readonly offset: number;
  readonly offsetTerm: number;
  readonly entries: readonly Entry[];
}

/**
 * Draws a random raftId from 1 to 2^48. Among 1,000 members, the probability that two have the same raftId is
 * about 1 in 500 million.
 */
export function drawRaftId(random: Random): RaftId {
  return getUint48(random.bytes(6), 0) + 1;
}

/**
 * Returns the initial content of a member's storage. The log has no entries, and begins after `snapshot` if
 * one is given.
 */
export function memberWith(
  raftId: RaftId,
  clusterId: string | undefined,
  snapshot: Snapshot | undefined,
): StoredMember {
  const { index = 0, term = 0 } = snapshot ?? {};
  const hardState = snapshot === undefined ? undefined : { term, vote: 0, commit: index };
  return { raftId, clusterId, hardState, snapshot, offset: index, offsetTerm: term, entries: [] };
}

/** Explains why the content is inconsistent; undefined if it is consistent. */
export function faultOf(member: StoredMember): string | undefined {
  const { raftId, clusterId, hardState, snapshot, offset, offsetTerm, entries } = member;
  if (!(Number.isSafeInteger(raftId) && raftId >= 1 && raftId <= RAFT_ID_MAX)) {
    return `the raftId is ${raftId}`;
  }
  if (clusterId === undefined) {
    const empty = hardState === undefined && snapshot === undefined && offset === 0 && entries.length === 0;
    return empty ? undefined : "there is a log but no cluster";
  }
  if (!CLUSTER_ID.test(clusterId)) return `the clusterId ${JSON.stringify(clusterId)} is not 16 hex digits`;
  if ((offset === 0) !== (offsetTerm === 0)) return `entry ${offset} has term ${offsetTerm}`;
  const entryFault = runFault(entries, offset + 1, offsetTerm);
  if (entryFault !== undefined) return entryFault;
  const last = offset + entries.length;
  if (hardState !== undefined && hardState.commit > last) {
    return `entry ${hardState.commit} is committed, but the log ends at ${last}`;
  }
  return snapshot === undefined
    ? offset === 0 ? undefined : `the log starts at ${offset + 1}, but there is no snapshot`
    : snapshotFault(snapshot) ?? placeFault(snapshot, member);
}

/**
 * Checks that `entries` have consecutive indexes from `index`, and that their terms never decrease. `term`:
 * the term of the preceding entry. Returns the problem, if any.
 */
export function runFault(entries: readonly Entry[], index: number, term: number): string | undefined {
  let next = index, lowest = Math.max(1, term);
  for (const entry of entries) {
    if (entry.index !== next) return `entry ${entry.index} is in the place of entry ${next}`;
    if (entry.term < lowest) return `entry ${next} has term ${entry.term}, after an entry of term ${lowest}`;
    lowest = entry.term;
    next++;
  }
  return undefined;
}

/** Validates a snapshot independently of the log. Returns the problem, or undefined if there is none. */
export function snapshotFault({ index, term, confState }: Snapshot): string | undefined {
  if (index < 1 || term < 1) return `the snapshot ends at entry ${index} of term ${term}`;
  const configuration = configurationOf(confState);
  return typeof configuration === "string" ? `the snapshot's configuration: ${configuration}` : undefined;
}

function placeFault(
  { index, term }: Snapshot,
  { offset, offsetTerm, entries }: StoredMember,
): string | undefined {
  if (index < offset) return `the log starts at ${offset + 1}, but the snapshot ends at ${index}`;
  const here = index === offset ? offsetTerm : entries[index - offset - 1]?.term;
  if (here === undefined) {
    return `the snapshot ends at ${index}, but the log ends at ${offset + entries.length}`;
  }
  return here === term
    ? undefined
    : `entry ${index} has term ${here} in the log and term ${term} in the snapshot`;
}

/** Builds the in-memory copy of a member's stored data, which serves reads. */
export function mirrorOf({ hardState, snapshot, offset, offsetTerm, entries }: StoredMember): MemoryStorage {
  const mirror = new MemoryStorage();
  if (offset > 0) {
    // `MemoryStorage` needs a snapshot at `offset` to start its log there. If the real snapshot has another
    // index, a placeholder is used until `createSnapshot()` below replaces it.
    const placeholder = {
      index: offset,
      term: offsetTerm,
      confState: EMPTY_CONF_STATE,
      data: new Uint8Array(),
    };
    mirror.applySnapshot(snapshot?.index === offset ? snapshot : placeholder);
  }
  mirror.append(entries);
  if (snapshot !== undefined) mirror.createSnapshot(snapshot.index, snapshot.confState, snapshot.data);
  if (hardState !== undefined) mirror.setHardState(hardState);
  return mirror;
}
