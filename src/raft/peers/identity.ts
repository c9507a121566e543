/** What a node announces to its peers about its part in Raft. */
import { decode, encode, FLAG, list, record, text, whole } from "../../lib/codec/codec.ts";
import { asBoolean, asBytes, asList, asText, asTuple, asWhole } from "../../lib/codec/shape.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { NODE_ID_BYTES_MAX } from "../../lib/limits.ts";
import { POSITION_MAX } from "../core/message_check.ts";
import type { RaftId } from "../core/types.ts";
import { LISTED_NODES_MAX } from "../options.ts";
import { LINEAGE_MAX } from "../state/limits.ts";
import { MARK, type Mark } from "../state/marks.ts";
import { CLUSTER_ID, RAFT_ID_MAX } from "../storage/stored_member.ts";

const ENTRY_BYTES_MAX = 2_048;
const STANDING = record<Standing>({
  hasDisk: FLAG,
  isStopping: FLAG,
  isCatchingUp: FLAG,
  isYoung: FLAG,
  awaited: list(text("a nodeId", NODE_ID_BYTES_MAX)),
  commit: whole("a commit index", 0),
  marks: list(MARK),
});

/** The nodes with which a node may form a cluster. */
export type Expectation =
  /**
   * The node forms a cluster with the peers in its configured list. `nodeIds` contains these peers and the
   * node itself, in ascending order. `unresolved` contains the addresses at which no node has answered yet.
   */
  | { readonly kind: "list"; readonly nodeIds: readonly string[]; readonly unresolved: readonly string[] }
  /**
   * The node forms a cluster as soon as `count` nodes are connected, including itself. Any peer qualifies.
   */
  | { readonly kind: "count"; readonly count: number };

export interface Identity {
  readonly raftId: RaftId;
  /** The id of the node's cluster: 16 hexadecimal digits. Null if the node belongs to no cluster. */
  readonly clusterId: string | null;
  /** Ids of the clusters that the node's cluster was re-formed from, oldest first. */
  readonly lineage: readonly string[];
  /** Term and index of the last entry in the node's log; 0 and 0 if the log is empty. */
  readonly lastTerm: number;
  readonly lastIndex: number;
  /** Number of members in the node's cluster; 0 if the node belongs to no cluster. */
  readonly members: number;
  /** Whether the node's replicated state or log has ever contained user data. */
  readonly hasData: boolean;
  /** Whether the node knows a leader. */
  readonly hasLeader: boolean;
  /**
   * Whether the node takes no part in Raft at present, for example because it was removed or its storage
   * failed.
   */
  readonly inactive: boolean;
  /**
   * Whether the node is shutting down and asks to be removed from the cluster. Only nodes that have no disk
   * storage or are still joining ask for removal.
   */
  readonly leaving: boolean;
  /**
   * How many nodes must be connected to re-form the cluster. With fewer, an absent node could have entries
   * that all connected nodes lack. A node sets this field only if it has no leader and can never get the
   * witness's vote. At all other times the field is 0.
   */
  readonly nodesToReform: number;
  readonly expects: Expectation;
  /** How suitable the node is as leader, from 0 to 100. */
  readonly score: number;
  /** Only nodes that both have `MARKS_CAPABILITY` tell each other this. */
  readonly standing?: Standing | undefined;
  /** Set while the node shuts down and may still write. */
  readonly hasLastWrites?: true | undefined;
}

export interface Standing {
  readonly hasDisk: boolean;
  /** Whether the node has begun to shut down. */
  readonly isStopping: boolean;
  /** See membership/catching_up.ts. */
  readonly isCatchingUp: boolean;
  /** Whether the node's cluster is so new that it gives way to an older one (membership/strangers.ts). */
  readonly isYoung: boolean;
  /** If the node reaches no majority: the voters that are missing. */
  readonly awaited: readonly string[];
  /** The node's commit index was at least this high. */
  readonly commit: number;
  /** The latest marks in the node's log, oldest first. */
  readonly marks: readonly Mark[];
}

/** Whether the cluster can count on this node. */
export function stays({ inactive, leaving, standing }: Identity): boolean {
  return !inactive && !leaving && standing?.isStopping !== true;
}

/**
 * Returns a text that changes whenever the identity must be announced again. The log grows with every write, and while
 * there is a leader, peers only need to know its latest mark and whether that is committed.
 */
export function gistOf(identity: Identity): string {
  const { standing, hasLeader } = identity, mark = standing?.marks.at(-1);
  const commit = hasLeader ? (standing?.commit ?? 0) >= (mark?.index ?? 0) : standing?.commit;
  const end = hasLeader && { lastIndex: 0, lastTerm: 0 };
  return JSON.stringify({ ...identity, ...end, standing: { ...standing, commit, marks: mark?.id } });
}

/** Returns the identity as a list of values for CBOR. */
export function identityFields(identity: Identity): unknown[] {
  const {
    raftId,
    clusterId,
    lineage,
    lastTerm,
    lastIndex,
    members,
    hasData,
    hasLeader,
    inactive,
    leaving,
    nodesToReform,
  } = identity;
  const { expects, score, standing, hasLastWrites } = identity;
  const expected = expects.kind === "list" ? [expects.nodeIds, expects.unresolved] : expects.count;
  return [
    raftId,
    clusterId,
    lineage,
    lastTerm,
    lastIndex,
    members,
    hasData,
    hasLeader,
    inactive,
    leaving,
    nodesToReform,
    expected,
    score,
    ...standing === undefined ? [] : [encode(STANDING, standing)],
    ...standing !== undefined && hasLastWrites ? [true] : [],
  ];
}

/** Returns `value` as an identity. Throws `malformed` if it is not an identity. */
export function asIdentity(value: unknown): Identity {
  const [
    raftId,
    clusterId,
    lineage,
    lastTerm,
    lastIndex,
    members,
    hasData,
    hasLeader,
    inactive,
    leaving,
    nodesToReform,
    expected,
    score,
    standing,
    hasLastWrites,
  ] = asList(value, "an identity", 15);
  return {
    raftId: asRaftId(raftId),
    clusterId: clusterId === null ? null : asClusterId(clusterId),
    lineage: asList(lineage, "a lineage", LINEAGE_MAX).map(asClusterId),
    lastTerm: asPosition(lastTerm, "a term"),
    lastIndex: asPosition(lastIndex, "an index"),
    members: asWhole(members, 0, Number.MAX_SAFE_INTEGER, "a number of members"),
    hasData: asBoolean(hasData, "a flag"),
    hasLeader: asBoolean(hasLeader, "a flag"),
    inactive: asBoolean(inactive, "a flag"),
    leaving: asBoolean(leaving, "a flag"),
    nodesToReform: asWhole(nodesToReform, 0, Number.MAX_SAFE_INTEGER, "a number of nodes"),
    expects: asExpectation(expected),
    score: asWhole(score, 0, 100, "a score"),
    ...standing !== undefined &&
      { standing: decode(STANDING, asBytes(standing, "a standing"), "a standing") },
    ...hasLastWrites !== undefined && asBoolean(hasLastWrites, "a flag") && { hasLastWrites: true },
  };
}

export function asRaftId(value: unknown): RaftId {
  return asWhole(value, 1, RAFT_ID_MAX, "a raftId");
}

export function asClusterId(value: unknown): string {
  if (typeof value === "string" && CLUSTER_ID.test(value)) return value;
  throw new FlotillaError("malformed", `expected a cluster id of 16 hexadecimal digits, got ${shown(value)}`);
}

export function asPosition(value: unknown, what: string): number {
  return asWhole(value, 0, POSITION_MAX, what);
}

export function asNodeId(value: unknown): string {
  return asText(value, NODE_ID_BYTES_MAX, "a nodeId");
}

function asExpectation(value: unknown): Expectation {
  if (typeof value === "number") {
    return { kind: "count", count: asWhole(value, 1, LISTED_NODES_MAX, "a number of expected nodes") };
  }
  const [nodeIds, unresolved] = asTuple(value, 2, "expected nodes");
  return {
    kind: "list",
    nodeIds: asList(nodeIds, "expected nodes", LISTED_NODES_MAX).map(asNodeId),
    unresolved: asList(unresolved, "unresolved entries", LISTED_NODES_MAX).map((entry) =>
      asText(entry, ENTRY_BYTES_MAX, "an entry")
    ),
  };
}
