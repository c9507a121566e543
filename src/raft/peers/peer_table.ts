/** The connected peers with their identities, and the times at which other nodes were disconnected. */
import type { Clock } from "../../lib/clock.ts";
import type { Session } from "../../peers/link/contract.ts";
import type { RaftId } from "../core/types.ts";
import type { Identity } from "./identity.ts";

/** Maximum number of nodes whose disconnect time is remembered. It exceeds the maximum cluster size. */
const LEFT_MAX = 4_096;

export interface RaftPeer {
  readonly session: Session;
  /** What the peer has announced about itself. Undefined until its first announcement arrives. */
  identity: Identity | undefined;
  /** Like `identity`, which says `inactive` also for a peer that this node keeps out. */
  announced?: Identity;
  /** See membership/forks.ts. */
  hasDiverged?: boolean;
}

export class PeerTable {
  readonly #clock: Clock;
  readonly #peers = new Map<string, RaftPeer>();
  readonly #byRaftId = new Map<RaftId, RaftPeer>();
  /** When the last session with each node ended. */
  readonly #leftAt = new Map<string, number>();
  /**
   * When this table was created. If a node was never connected, it counts as disconnected since that time.
   */
  readonly #madeAt: number;
  #required: readonly string[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#madeAt = clock.now();
  }

  up(session: Session): void {
    const before = this.#peers.get(session.nodeId);
    if (before !== undefined) this.#unname(before);
    this.#peers.set(session.nodeId, { session, identity: undefined });
  }

  /** Removes a peer. Returns its raftId, or undefined if its identity was unknown. */
  down(session: Session): RaftId | undefined {
    const peer = this.#peers.get(session.nodeId);
    if (peer?.session !== session) return undefined;
    this.#peers.delete(session.nodeId);
    this.#leave(session.nodeId);
    this.#unname(peer);
    return peer.identity?.raftId;
  }

  identified(session: Session, identity: Identity, hasDiverged = false): void {
    const peer = this.#peers.get(session.nodeId);
    if (peer?.session !== session) return;
    this.#unname(peer);
    peer.announced = identity;
    peer.hasDiverged = hasDiverged;
    peer.identity = this.lacks(session).length === 0 && !hasDiverged
      ? identity
      : { ...identity, inactive: true };
    if (!peer.identity.inactive) this.#byRaftId.set(identity.raftId, peer);
  }

  /**
   * Sets the capabilities that the cluster has enabled. A peer without one of them counts as inactive, so it gets
   * no entries and does not become a member.
   */
  require(capabilities: ReadonlySet<string>): void {
    if (capabilities.size === this.#required.length) return;
    this.#required = [...capabilities];
    for (const { session, announced, hasDiverged } of this.#peers.values()) {
      if (announced !== undefined) this.identified(session, announced, hasDiverged);
    }
  }

  /** Returns the required capabilities that the peer has not named. */
  lacks({ capabilities }: Session): string[] {
    return this.#required.filter((name) => !capabilities.has(name));
  }

  /**
   * Removes a peer from `#byRaftId`, unless its raftId now belongs to another peer. That happens when a disk
   * is moved to another node.
   */
  #unname(peer: RaftPeer): void {
    const raftId = peer.identity?.raftId;
    if (raftId !== undefined && this.#byRaftId.get(raftId) === peer) this.#byRaftId.delete(raftId);
  }

  #leave(nodeId: string): void {
    this.#leftAt.delete(nodeId);
    this.#leftAt.set(nodeId, this.#clock.now());
    if (this.#leftAt.size <= LEFT_MAX) return;
    for (const oldest of this.#leftAt.keys()) {
      this.#leftAt.delete(oldest);
      break;
    }
  }

  /** Returns the identity that the peer has announced during `session`, if any. */
  identity(session: Session): Identity | undefined {
    const peer = this.#peers.get(session.nodeId);
    return peer?.session === session ? peer.identity : undefined;
  }

  get(nodeId: string): RaftPeer | undefined {
    return this.#peers.get(nodeId);
  }

  /** Returns the connected peer that has announced this raftId, unless that peer is inactive. */
  byRaftId(raftId: RaftId): RaftPeer | undefined {
    return this.#byRaftId.get(raftId);
  }

  /** The identities of all connected peers that have announced one, by nodeId. */
  identities(): Map<string, Identity> {
    const identities = new Map<string, Identity>();
    for (const [nodeId, { identity }] of this.#peers) {
      if (identity !== undefined) identities.set(nodeId, identity);
    }
    return identities;
  }

  values(): Iterable<RaftPeer> {
    return this.#peers.values();
  }

  /** How long a node has been disconnected, in ms; 0 if it is connected. */
  awayMs(nodeId: string): number {
    if (this.#peers.has(nodeId)) return 0;
    return this.#clock.now() - (this.#leftAt.get(nodeId) ?? this.#madeAt);
  }
}
