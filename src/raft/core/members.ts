/** Activates the configurations found in applied entries and snapshots (thesis, chapter 4). */
import { changeConfiguration, type Changed } from "./conf_change.ts";
import { configurationOf, confStateOf } from "./configuration.ts";
import type { Raft } from "./raft.ts";
import { releaseReads } from "./read_index.ts";
import { appendProposals, broadcastAppend, maybeCommit, maybeSendAppend } from "./replication.ts";
import { type ConfChange, type ConfState, NO_ID, type Snapshot } from "./types.ts";

/** The membership change that ends a joint configuration. */
export const LEAVE_JOINT: ConfChange = { transition: "auto", steps: [], context: new Uint8Array() };

/**
 * Applies a committed configuration change and returns the resulting configuration. Skips an invalid change.
 * Skipping is safe, because all members validate the change against the same configuration.
 */
export function applyConfChange(raft: Raft, change: ConfChange): ConfState {
  const result = changeConfiguration(raft.tracker.configuration, change);
  if (!("refused" in result)) switchTo(raft, result);
  return confStateOf(raft.tracker.configuration);
}

/** Says why a leader must not propose `change` now; undefined if it may. */
export function whyNotPropose(raft: Raft, change: ConfChange): string | undefined {
  if (raft.pendingConfIndex > raft.log.applied) return "another change is not in force yet";
  const result = changeConfiguration(raft.tracker.configuration, change);
  return "refused" in result ? result.refused : undefined;
}

/**
 * Records that the application has applied all entries up to `index`. `bytes` is the total size of the newly
 * applied entries.
 */
export function appliedTo(raft: Raft, index: number, bytes: number): void {
  raft.log.appliedTo(index, bytes);
  leaveJointIfDue(raft);
}

/** If a joint configuration with `autoLeave` is in force, the leader proposes to leave it (thesis, 4.3). */
export function leaveJointIfDue(raft: Raft): void {
  const { configuration } = raft.tracker;
  const due = raft.role === "leader" && configuration.autoLeave && raft.log.applied >= raft.pendingConfIndex;
  // During a leadership transfer, this leader proposes nothing. Whichever member leads afterwards proposes to
  // leave the joint configuration.
  if (!due || raft.transferee !== NO_ID || raft.tracker.progress(raft.id) === undefined) return;
  raft.pendingConfIndex = raft.log.lastIndex + 1;
  appendProposals(raft, [{ type: "conf-change", change: LEAVE_JOINT }]);
  broadcastAppend(raft);
}

/**
 * Replaces the log and the configuration with those of a leader's snapshot. Returns false if the snapshot is
 * not needed or cannot be used. This member need not be in the snapshot's configuration, because the member
 * may have been added after the snapshot was taken.
 */
export function restore(raft: Raft, snapshot: Snapshot): boolean {
  // Ignores the snapshot while entries are being applied, because one of them could overwrite the snapshot's
  // configuration with an older one. The leader sends the snapshot again later.
  if (snapshot.index <= raft.log.committed || raft.log.isApplying) return false;
  const configuration = configurationOf(snapshot.confState);
  if (typeof configuration === "string") return false;
  if (raft.log.matches(snapshot.index, snapshot.term)) {
    // The log already has everything in the snapshot. Only the commit index is new.
    raft.log.commitTo(snapshot.index);
    return false;
  }
  raft.log.restore(snapshot);
  switchTo(raft, { configuration, fresh: new Set(raft.tracker.members) });
  return true;
}

function switchTo(raft: Raft, changed: Changed): void {
  raft.tracker.switchTo(changed, raft.log.lastIndex);
  if (raft.role !== "leader") {
    // A candidate ends its campaign when it learns that it is not a voter.
    if (raft.role !== "follower" && !raft.tracker.isVoter(raft.id)) raft.becomeFollower(raft.term, NO_ID);
    return;
  }
  if (!raft.tracker.isVoter(raft.id)) {
    // A leader that is being removed steps down only after the removal is committed (thesis, 4.2.2).
    if (raft.options.stepDownOnRemoval) raft.becomeFollower(raft.term, NO_ID);
    return;
  }
  if (maybeCommit(raft)) broadcastAppend(raft);
  else for (const id of raft.tracker.members) if (id !== raft.id) maybeSendAppend(raft, id, false);
  // Releases any reads that were waiting only for acknowledgements from removed members.
  releaseReads(raft);
  if (raft.transferee !== NO_ID && !raft.tracker.isVoter(raft.transferee)) raft.transferee = NO_ID;
}
