import { TRIM, UPKEEP } from "../peers/link/capabilities.ts";
import type { StateMachineHost } from "./state_machine.ts";
import { stateArchive } from "./map/archive.ts";
import type { Proposer } from "./map/proposer.ts";
import type { Reads } from "./map/reads.ts";
import { mayEnable } from "./membership/capabilities.ts";
import type { Membership } from "./membership/membership.ts";
import { stays } from "./peers/identity.ts";
import type { PeerTable } from "./peers/peer_table.ts";
import { MARKS_CAPABILITY } from "./state/marks.ts";
import { encodeSnapshot } from "./storage/log_codec.ts";

interface Parts {
  readonly capability: string;
  readonly voterReplaceAfterMs: number;
  readonly membership: Membership;
  readonly peers: PeerTable;
  readonly proposer: Proposer;
  readonly reads: Reads;
  isRunning(): boolean;
  lacksMajority(): boolean;
  obstacle(): string | undefined;
  demandCapability(capability: string, action: string): void;
}

/** Returns what a node's Raft does for its state machine. */
export function stateMachineHost(parts: Parts): StateMachineHost {
  const { capability, membership, peers, proposer, reads } = parts;
  const isIntact = (): boolean => parts.isRunning() && !membership.isSuspended;
  const isEnabled = (name: string): boolean => membership.member?.state.capabilities.has(name) === true;
  // Every node that has the state machine also has these two, so nobody needs to wait for absent members.
  const isAllowed = (name: string): boolean =>
    (isEnabled(capability) && (name === UPKEEP || name === TRIM)) ||
    (membership.member !== undefined && mayEnable(name, membership.member, peers, parts.voterReplaceAfterMs));
  const hasDisks = (): boolean =>
    membership.member?.storage.durable === true ||
    [...peers.values()].some(({ identity }) => identity?.standing?.hasDisk === true);
  const enable = async (name: string, action: string): Promise<void> => {
    if (isEnabled(name)) return;
    // The command that has enabled it may not have arrived yet.
    await reads.barrier();
    if (isAllowed(name)) await proposer.run({ kind: "enable", capability: name });
    parts.demandCapability(name, action);
  };
  return {
    isEnabled,
    enable,
    members: () =>
      [...membership.member?.state.members() ?? []].filter(({ witness }) => !witness).map(({ nodeId }) =>
        nodeId
      ),
    state: stateArchive({ proposer, reads, holder: membership }, enable),
    get clusterId() {
      return isIntact() && !membership.fetch.isRunning && !membership.forks.isLeftBehind
        ? membership.member?.state.clusterId
        : undefined;
    },
    obstacle: () => membership.fetch.isRunning ? "this node is still copying the logs" : parts.obstacle(),
    async propose(data) {
      if (!isEnabled(capability)) await enable(capability, "write to a log");
      if (!isEnabled(MARKS_CAPABILITY) && hasDisks()) {
        // Only a current copy knows the members, which must all have the capability.
        if (membership.member?.hasLeader !== true) await reads.barrier();
        if (isAllowed(MARKS_CAPABILITY)) await proposer.run({ kind: "enable", capability: MARKS_CAPABILITY });
      }
      await proposer.run({ kind: "annex", data });
    },
    barrier: () => reads.barrier(),
    snapshot() {
      const { member } = membership;
      // After a restart, the state machine is ahead of the state until the member has applied its log again.
      if (member === undefined || !isIntact() || member.applied < member.storedCommit) {
        return undefined;
      }
      const snapshot = member.snapshot();
      return snapshot.index === member.applied
        ? { index: snapshot.index, bytes: encodeSnapshot(snapshot) }
        : undefined;
    },
    isNeeded() {
      const { active } = membership;
      if (active === undefined || active.state.machineIndex === 0) return false;
      if (active.storage.durable && parts.lacksMajority()) return false;
      return [...peers.identities().values()].filter(stays).some(({ clusterId, hasData, standing }) =>
        standing?.isCatchingUp === true || (clusterId !== active.state.clusterId && !hasData)
      );
    },
  };
}
