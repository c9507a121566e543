import type { RaftMember } from "../member/member.ts";
import type { PeerTable } from "../peers/peer_table.ts";
import type { Majority } from "./majority.ts";
import type { Membership } from "./membership.ts";

/**
 * Knows whether this node is still getting the data of a running cluster. Meanwhile it is not ready, or an orchestrator
 * would stop the nodes that have them. A node that only waits for a majority is ready, so that the next one is started.
 */
export class CatchingUp {
  readonly #peers: PeerTable;
  readonly #membership: Pick<Membership, "member" | "fetch" | "isInactive">;
  readonly #majority: Pick<Majority, "isLost">;
  /** A member that falls behind later uses the logs of a peer, and keeps its clients. */
  #caughtUp: RaftMember | undefined;

  constructor(
    peers: PeerTable,
    membership: Pick<Membership, "member" | "fetch" | "isInactive">,
    majority: Pick<Majority, "isLost">,
  ) {
    this.#peers = peers;
    this.#membership = membership;
    this.#majority = majority;
  }

  check(): boolean {
    const { member, fetch, isInactive } = this.#membership;
    if (isInactive || (member !== undefined && member === this.#caughtUp)) return false;
    if (fetch.isRunning) return true;
    const holders = [...this.#peers.identities().values()].filter(({ hasData, inactive }) =>
      hasData && !inactive
    );
    if (member === undefined) return holders.length > 0 && !this.#majority.isLost;
    const own = member.state.clusterId;
    const isBehind = holders.some(({ clusterId, lineage, hasLeader, standing }) =>
      hasLeader && (clusterId === own ? member.applied < (standing?.commit ?? 0) : lineage.includes(own))
    );
    if (!isBehind && member.hasLeader) this.#caughtUp = member;
    return isBehind;
  }
}
