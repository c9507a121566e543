/** The cluster as this node sees it: its nodes, their connections, and which node should get a new client. */
import type { Directory } from "../delivery/directory/directory.ts";
import type { Links, PeerInfo } from "../peers/link/contract.ts";
import type { NodeKnowledge, RaftPart, RaftView } from "../raft/contract.ts";
import type { ClusterView, NodeView } from "./contract.ts";
import type { NodeStatus, NodeStatuses } from "./node_status.ts";
import { rankTargets, type RankWeights } from "./rank_targets.ts";

/** The Raft status reported by a node that does not run Raft. */
export const NO_RAFT: RaftView = Object.freeze({
  role: null,
  leaderId: null,
  term: null,
  commitIndex: null,
  status: "off",
  members: [],
  storageFault: null,
  reason: "this node takes no part in Raft (it is a guest, or has the option raft: false)",
});

export interface OverviewContext {
  readonly links: Pick<Links, "nodeId" | "incarnation" | "peers">;
  readonly directory: Pick<Directory, "countOf" | "total">;
  readonly statuses: Pick<NodeStatuses, "own" | "of" | "named" | "isCutOff">;
  readonly raft?: Pick<RaftPart, "view" | "leaderId"> | undefined;
  /** With the engine, nobody waits for a crashed node. So a node that is down counts only while it seems to run. */
  readonly forgetsCrashed?: boolean;
}

export class Overview implements NodeKnowledge {
  readonly #context: OverviewContext;

  constructor(context: OverviewContext) {
    this.#context = context;
  }

  view(): ClusterView {
    const { links, directory, raft } = this.#context;
    const { status, reason, storageFault, members, ...standing } = raft?.view() ?? NO_RAFT;
    return {
      nodeId: links.nodeId,
      incarnation: links.incarnation,
      ...standing,
      raft: { status, reason, storageFault, members },
      nodes: this.nodes(),
      connections: { local: directory.countOf(links.nodeId), total: directory.total },
    };
  }

  /** Returns this node first, then the peers that are connected or have failed. Omits those that have left. */
  nodes(): NodeView[] {
    const { links, directory, statuses, raft, forgetsCrashed } = this.#context;
    const isGone = ({ nodeId, status, hasLeft }: PeerInfo): boolean =>
      hasLeft ||
      (forgetsCrashed === true && status === "down" && nodeId !== raft?.leaderId &&
        !statuses.named.includes(nodeId));
    const seen = [
      { nodeId: links.nodeId, status: "up" as const, latencyMs: 0, quality: 100 },
      ...links.peers().filter((peer) => !isGone(peer)).map(({ nodeId, status, latencyMs, quality }) => ({
        nodeId,
        status,
        latencyMs,
        quality,
      })),
    ];
    return seen.map((node) => ({
      ...node,
      connections: directory.countOf(node.nodeId),
      ...this.describe(node.nodeId),
    }));
  }

  /**
   * Returns the nodeId of the node that should get the next client. Returns undefined while no node can take
   * clients.
   */
  optimalNode(weights?: Partial<RankWeights>): string | undefined {
    return rankTargets(this.nodes(), weights)[0]?.nodeId;
  }

  describe(nodeId: string): NodeStatus {
    const { links, statuses } = this.#context;
    if (nodeId !== links.nodeId) return statuses.of(nodeId);
    return statuses.isCutOff ? { ...statuses.own, draining: true } : statuses.own;
  }

  get isCutOff(): boolean {
    return this.#context.statuses.isCutOff;
  }

  /** This node's share of all connections, from 0 to 1. */
  load(): number {
    const { links, directory } = this.#context;
    return directory.total === 0 ? 0 : directory.countOf(links.nodeId) / directory.total;
  }
}
