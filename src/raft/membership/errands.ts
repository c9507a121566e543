/**
 * Decides which membership changes the leader must make. This file is pure: it compares the members in the
 * log with the connected peers. leader_duties.ts proposes the changes. A change takes effect only when it is
 * committed in the log, so a lost connection alone never changes who may vote.
 */
import type { Configuration } from "../core/configuration.ts";
import { isJoint, memberIds } from "../core/configuration.ts";
import type { ConfChange, ConfStep, RaftId } from "../core/types.ts";
import { type Identity, stays } from "../peers/identity.ts";
import { VOTERS_MAX } from "../options.ts";
import type { Command, MemberRecord } from "../state/commands.ts";
import { MEMBERS_MAX } from "../state/limits.ts";
import type { PresentWitness } from "../witness/shared_witness.ts";

/** A learner may be promoted to voter when it is at most this many entries behind the commit index. */
const CAUGHT_UP_ENTRIES = 256;
/** A witness is used only if the cluster has exactly this many other voters. */
const WITNESSED_VOTERS = 2;

/** Maximum number of leaving members that one configuration change removes. */
const LEAVERS_MAX = 32;
/** How many absent members the cluster remembers. Each deploy under new names leaves some behind, and each costs heartbeats. */
const ABSENT_MAX = 64;

/** A connected peer, or this node. */
export interface PresentNode {
  readonly identity: Identity;
  readonly incarnation: string;
  readonly publicUrl: string | null;
  readonly draining: boolean;
}

/** The leader's view of the cluster's members and of its connected peers. */
export interface Estate {
  readonly leader: RaftId;
  readonly clusterId: string;
  readonly lineage: readonly string[];
  readonly configuration: Configuration;
  readonly records: ReadonlyMap<RaftId, MemberRecord>;
  /** Whether the raftId was a member and has been removed. It must not become a member again. */
  isRemoved(raftId: RaftId): boolean;
  /** The connected peers and this node, by nodeId. */
  readonly present: ReadonlyMap<string, PresentNode>;
  /** Whether a witness is configured. */
  readonly hasWitness: boolean;
  readonly witness: PresentWitness | undefined;
  readonly commit: number;
  /** The index up to which a member's log is known to equal the leader's. */
  match(raftId: RaftId): number;
  /** How long a node has been disconnected, in ms. */
  awayMs(nodeId: string): number;
  readonly voterReplaceAfterMs: number;
}

export interface Retirement {
  readonly nodeId: string;
  readonly raftId: RaftId;
  /** Whether the node may join again at once, with a new raftId. */
  readonly again: boolean;
}

/** The membership changes that the leader must propose now, and the notifications that it must send. */
export interface Errands {
  /** Peers that must be told that they are members. */
  readonly welcome: readonly string[];
  /** Peers that must be told that their raftId is not a member any more. */
  readonly retire: readonly Retirement[];
  readonly commands: readonly Command[];
  readonly change: ConfChange | undefined;
}

export function errandsOf(estate: Estate): Errands {
  const members = new Set(memberIds(estate.configuration));
  const welcome: string[] = [], retire: Retirement[] = [];
  const newcomers: [string, PresentNode][] = [];
  for (const [nodeId, node] of estate.present) {
    const { clusterId, raftId, inactive, leaving } = node.identity;
    const isMember = members.has(raftId);
    if (clusterId === estate.clusterId) {
      if (!isMember && !inactive) {
        retire.push({ nodeId, raftId, again: memberAt(estate, members, nodeId) !== undefined });
      }
    } else if (clusterId !== null) {
      if (!estate.lineage.includes(clusterId)) continue;
      if (isMember) welcome.push(nodeId);
      else retire.push({ nodeId, raftId, again: true });
    } else if (isMember) welcome.push(nodeId);
    else if (inactive || leaving) continue;
    // A removed raftId cannot be reused, so the peer must take a new one. This happens if the peer
    // disconnected while joining.
    else if (estate.isRemoved(raftId)) retire.push({ nodeId, raftId, again: true });
    else newcomers.push([nodeId, node]);
  }
  return {
    welcome,
    retire,
    commands: recordsToWrite(estate, members, newcomers),
    change: isJoint(estate.configuration) ? undefined : nextChange(estate, members, newcomers),
  };
}

/** Returns the raftId under which `nodeId` is a member. */
function memberAt({ records }: Estate, members: ReadonlySet<RaftId>, nodeId: string): RaftId | undefined {
  for (const raftId of members) {
    const record = records.get(raftId);
    if (record?.nodeId === nodeId && !record.witness) return raftId;
  }
  return undefined;
}

function recordsToWrite(
  { records, present, witness }: Estate,
  members: ReadonlySet<RaftId>,
  newcomers: readonly [string, PresentNode][],
): Command[] {
  const commands: Command[] = [];
  const wanted = new Set([...members, ...newcomers.map(([, { identity }]) => identity.raftId)]);
  const nodes = new Map<RaftId, PresentNode & { readonly nodeId: string }>();
  for (const [nodeId, node] of present) {
    const { raftId, inactive } = node.identity;
    // If a disk was copied, two nodes may have the same raftId. The member record in the replicated state
    // then decides which node keeps the raftId.
    const isTaken = nodes.get(raftId)?.nodeId === records.get(raftId)?.nodeId && nodes.has(raftId);
    if (!inactive && !isTaken) nodes.set(raftId, { nodeId, ...node });
  }
  if (witness !== undefined) wanted.add(witness.raftId);
  for (const raftId of wanted) {
    const record = records.get(raftId), node = nodes.get(raftId);
    const member = raftId === witness?.raftId ? witnessRecord(witness) : node && nodeRecord(node);
    if (member !== undefined) {
      if (record === undefined || !sameRecord(record, member)) commands.push({ kind: "set-member", member });
    } else if (record !== undefined && record.status !== "down") {
      commands.push({ kind: "set-member", member: { ...record, status: "down" } });
    }
  }
  for (const raftId of records.keys()) {
    if (!wanted.has(raftId)) commands.push({ kind: "remove-member", raftId });
  }
  return commands;
}

function nodeRecord(node: PresentNode & { readonly nodeId: string }): MemberRecord {
  const { nodeId, incarnation, publicUrl, draining, identity: { raftId, standing } } = node;
  const status = draining || standing?.isStopping === true ? "draining" : "up";
  return { raftId, nodeId, publicUrl, incarnation, status, witness: false };
}

/**
 * The `MemberRecord` of a witness. A witness has no incarnation (the id of a node's run), so zeros are used.
 */
function witnessRecord({ nodeId, raftId, answers }: PresentWitness): MemberRecord {
  const incarnation = "0000000000000000", status = answers ? "up" : "down";
  return { raftId, nodeId, publicUrl: null, incarnation, status, witness: true };
}

function nextChange(
  estate: Estate,
  members: ReadonlySet<RaftId>,
  newcomers: readonly [string, PresentNode][],
): ConfChange | undefined {
  const { configuration: { voters: { incoming: voters }, learners }, records } = estate;
  const isWitness = (id: RaftId): boolean => records.get(id)?.witness === true;
  const dataVoters = [...voters].filter((id) => !isWitness(id));
  const witnesses = [...voters].filter(isWitness), dismissed = witnesses.map(remove);
  const candidates = [...learners].sort((a, b) => a - b).filter((id) => isReady(estate, id));
  // Removes the leaving members in a single change, to save time. A leaving member waits only a few seconds
  // for its removal and then shuts down. If it is still a voter by then, the cluster could lose its quorum.
  const leavers = [...voters, ...learners].filter((id) => isLeaving(estate, id)).slice(0, LEAVERS_MAX);
  if (leavers.length > 0) {
    const staying = dataVoters.filter((id) => !leavers.includes(id));
    const promoted = candidates.slice(0, VOTERS_MAX - staying.length);
    const next = { dataVoters: [...dataVoters, ...promoted], witnesses };
    return changeOf(...promoted.map(promote), ...removalOf(leavers, next, (id) => isConnected(estate, id)));
  }
  const handed = handoverOfVotes(estate, dataVoters, witnesses);
  if (handed.length > 0) return changeOf(...handed);
  for (const [nodeId, { identity: { raftId } }] of newcomers) {
    // Adds a node to the configuration only after its `set-member` command has been applied.
    if (records.get(raftId)?.nodeId !== nodeId) continue;
    const former = memberAt(estate, members, nodeId);
    if (former === undefined) return changeOf({ operation: "add-learner", id: raftId });
    const operation = voters.has(former) ? "add-voter" : "add-learner";
    return changeOf(remove(former), { operation, id: raftId });
  }
  const isFull = records.size >= MEMBERS_MAX &&
    newcomers.some(([, { identity }]) => !records.has(identity.raftId));
  if (isFull || members.size - estate.present.size > ABSENT_MAX) {
    const leaver = longestAway(estate);
    if (leaver !== undefined) return changeOf(remove(leaver));
  }
  const [candidate] = candidates;
  // Does not wait for `voterReplaceAfterMs`, because an orchestrator may stop the next voter within seconds. A voter
  // that returns gets its vote back if there is room.
  const [dead, ...otherDead] = dataVoters.filter((id) => !isConnected(estate, id));
  if (candidate !== undefined) {
    if (dead !== undefined) return changeOf(promote(candidate), demote(dead));
    if (dataVoters.length < VOTERS_MAX) return changeOf(promote(candidate), ...dismissed);
  }
  if (dead !== undefined) {
    // Demotes dead voters if that lets the cluster survive one more crash. Example: with 2 of 5 voters dead,
    // the next crash would break the quorum. Demoting both leaves 3 live voters with a quorum of 2, so the
    // cluster survives that crash.
    const demoted = dataVoters.length % 2 === 0 ? [dead] : [dead, ...otherDead.slice(0, 1)];
    const left = dataVoters.length - demoted.length;
    const needsWitness = left === WITNESSED_VOTERS && estate.hasWitness && isDead(estate, dead);
    if (left > WITNESSED_VOTERS ? left % 2 === 1 : needsWitness) {
      return changeOf(...demoted.map(demote));
    }
  }
  if (dataVoters.length !== WITNESSED_VOTERS) {
    return dismissed.length === 0 ? undefined : changeOf(...dismissed);
  }
  const { witness } = estate;
  if (witness === undefined || voters.has(witness.raftId) || !isWitness(witness.raftId)) return undefined;
  // A witness stores no log and need not catch up, so it becomes a voter at once.
  return changeOf(promote(witness.raftId), ...dismissed);
}

/**
 * If voters are about to stop, and those that stay would have no majority, returns the steps that leave the votes to
 * the members that stay. A leader that stops keeps its vote until another one leads.
 */
function handoverOfVotes(
  estate: Estate,
  dataVoters: readonly RaftId[],
  witnesses: readonly RaftId[],
): ConfStep[] {
  if (!dataVoters.some((id) => nodeOf(estate, id)?.identity.standing?.isStopping === true)) return [];
  const { leader, witness, configuration: { learners } } = estate;
  const staying = dataVoters.filter((id) => isStaying(estate, id));
  const votes = staying.length + witnesses.filter((id) => id === witness?.raftId && witness.answers).length;
  if (2 * votes > dataVoters.length + witnesses.length) return [];
  const demoted = dataVoters.filter((id) => id !== leader && !staying.includes(id));
  const kept = dataVoters.length - demoted.length;
  const promoted = [...learners].filter((id) => isStaying(estate, id) && isCaughtUp(estate, id)).slice(
    0,
    VOTERS_MAX - kept,
  );
  if (staying.length + promoted.length === 0) return [];
  const dismissed = promoted.length + demoted.length === 0 ? [] : witnesses;
  return [...promoted.map(promote), ...demoted.map(demote), ...dismissed.map(remove)];
}

/**
 * Returns the configuration steps that remove `leavers` from the cluster. The steps also:
 * - demote the disconnected voters to learners, if the removal would leave the connected voters without a
 *   majority;
 * - remove the witnesses, unless exactly two of the `dataVoters` remain voters.
 */
export function removalOf(
  leavers: readonly RaftId[],
  { dataVoters, witnesses }: {
    readonly dataVoters: readonly RaftId[];
    readonly witnesses: readonly RaftId[];
  },
  isConnected: (raftId: RaftId) => boolean,
): ConfStep[] {
  const staying = dataVoters.filter((id) => !leavers.includes(id));
  const absent = staying.filter((id) => !isConnected(id));
  const voterLeaves = staying.length < dataVoters.length || witnesses.some((id) => leavers.includes(id));
  const demoted = voterLeaves && absent.length * 2 >= staying.length ? absent : [];
  const dismissed = staying.length - demoted.length === WITNESSED_VOTERS ? [] : witnesses;
  return [...new Set([...leavers, ...dismissed])].map(remove).concat(demoted.map(demote));
}

/**
 * The learner that has been down for the longest time. The leader removes it if too many members are absent, or
 * to make room for a new node.
 */
function longestAway(estate: Estate): RaftId | undefined {
  const away = (id: RaftId): number => estate.awayMs(estate.records.get(id)?.nodeId ?? "");
  return [...estate.configuration.learners].filter((id) => isDead(estate, id)).sort((a, b) =>
    away(b) - away(a)
  )[0];
}

/**
 * Whether a member counts as dead. A disconnected member is dead after `voterReplaceAfterMs`. A connected
 * member is dead if its node reports that it takes no part in Raft.
 */
function isDead({ records, present, awayMs, voterReplaceAfterMs }: Estate, raftId: RaftId): boolean {
  const nodeId = records.get(raftId)?.nodeId ?? "";
  return present.get(nodeId)?.identity.inactive ?? awayMs(nodeId) > voterReplaceAfterMs;
}

/**
 * Returns the node that runs member `raftId`; undefined if that node is disconnected or announces a different
 * raftId.
 */
function nodeOf({ records, present }: Estate, raftId: RaftId): PresentNode | undefined {
  const node = present.get(records.get(raftId)?.nodeId ?? "");
  return node?.identity.raftId === raftId ? node : undefined;
}

function isConnected(estate: Estate, raftId: RaftId): boolean {
  return nodeOf(estate, raftId)?.identity.inactive === false;
}

/**
 * Whether a member has asked to be removed. Never true for the leader, which first hands over its leadership.
 */
function isLeaving(estate: Estate, raftId: RaftId): boolean {
  return raftId !== estate.leader && nodeOf(estate, raftId)?.identity.leaving === true;
}

/** Whether a learner may be promoted to voter: it is connected, not shutting down, and nearly caught up. */
function isReady(estate: Estate, raftId: RaftId): boolean {
  return isStaying(estate, raftId) && isCaughtUp(estate, raftId) &&
    nodeOf(estate, raftId)?.draining === false;
}

function isStaying(estate: Estate, raftId: RaftId): boolean {
  const node = nodeOf(estate, raftId);
  return node !== undefined && stays(node.identity);
}

function isCaughtUp(estate: Estate, raftId: RaftId): boolean {
  // The match index is 0 until the learner has acknowledged an append from this leader.
  const matching = estate.match(raftId);
  return matching > 0 && matching + CAUGHT_UP_ENTRIES >= estate.commit;
}

const promote = (id: RaftId): ConfStep => ({ operation: "add-voter", id });
const demote = (id: RaftId): ConfStep => ({ operation: "add-learner", id });
const remove = (id: RaftId): ConfStep => ({ operation: "remove", id });

export function changeOf(...steps: readonly ConfStep[]): ConfChange {
  return { transition: "auto", steps, context: new Uint8Array() };
}

function sameRecord(a: MemberRecord, b: MemberRecord): boolean {
  return a.nodeId === b.nodeId && a.publicUrl === b.publicUrl && a.incarnation === b.incarnation &&
    a.status === b.status && a.witness === b.witness;
}
