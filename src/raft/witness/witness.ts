/**
 * The voting logic of a witness, which is the third voter of a two-node cluster. The two nodes hold the
 * state, and the witness does not. This file is pure. From the witness's record and a message it computes the
 * next record and the replies. The caller must make the record durable before it sends the replies (paper,
 * 5.1 and figure 2), and must handle one batch of messages at a time.
 *
 * See core/types.ts for the references "paper" and "thesis". The idea is from Pâris, "Voting with Witnesses",
 * 1986.
 *
 * Why this is safe: a witness behaves like a follower F that never campaigns, whose log ends where the record
 * says, and that catches up at once.
 *
 * - *At most one leader in a term* (paper, 5.2). Each voter must vote at most once in a term. `term` never
 *   decreases, and `vote` is set at most once in each term.
 * - *What an acknowledgement promises.* `last` is the pair (`lastTerm`, `lastIndex`). When the witness
 *   acknowledges an append that ends at (term, index), `last` is at least that pair, in the order of 5.4.1.
 *   The witness votes only for logs that end at `last` or later, and `last` never decreases in that order.
 * - *Committed entries are kept* (paper, 5.4.3). Suppose that the leader of term U commits its entry (U, j)
 *   with the witness's acknowledgement. Terms in its log never decrease, so `last` is at least (U, j). Any
 *   later leader needs two of the three votes.
 *   - If both nodes voted, the usual argument holds, because one of them is the leader of term U.
 *   - If one node and the witness voted, the witness did so after the acknowledgement, because it
 *     acknowledges no append of a term below its own. So the node's log ends at (U, j) or later. If its last
 *     entry is of term U, the log contains (U, j) by log matching (5.3). If its last entry is of a later
 *     term, the leader of that term had (U, j) by induction, and therefore this log has it too.
 *   - Entries of earlier terms are only committed together with an entry of term U (5.4.2).
 * - *The witness never rejects an append.* F would reject an append that does not continue its log. The
 *   leader would then send earlier entries until F has them all. The witness needs no entries, and the
 *   argument above uses only the end of the log, so it can acknowledge at once.
 *
 *   Example: `last` is (T1, 10), and the leader of term T2 has a log that ends at (T1, 8). The witness
 *   acknowledges an append that ends at (T1, 8), and `last` stays. F would also keep its entries 9 and 10
 *   until they conflict with new ones. Nothing is committed by this, because a leader does not count copies
 *   of entries of earlier terms (5.4.2). The leader's first own entry (T2, 9) is later than (T1, 10), so
 *   `last` becomes (T2, 9). This is the only way in which `lastIndex` decreases. The entries 9 and 10 of T1
 *   were not committed, because the leader of T2 was elected by two nodes that lacked them.
 *
 *   This costs availability. Until (T2, 9) is recorded, a node whose log ends at (T1, 8) gets no vote, even
 *   if no node has the entries 9 and 10. The witness cannot know whether they are committed.
 *
 * Heartbeats change the record only if their term is higher. They also confirm reads (thesis, 6.4): a
 * response in term T shows that the witness had not voted in a later term. The witness has no clock. It
 * therefore cannot support leader leases (thesis, 6.4.1: `leaseTicks` must be 0), and it grants votes even
 * while the current leader is alive (unlike 4.2.3). So a node that is cut off from a living leader can take
 * over once, if its log is complete. After the new leader's first entry, the old leader's log is incomplete,
 * and it cannot win the vote back.
 *
 * Limitation: an entry that is committed with the witness's acknowledgement may exist on only one node. While
 * that node is away, the other node must wait. If that node has lost its log for good, the witness will vote
 * for no remaining log, and the nodes must re-form the cluster without the entry (membership/formation.ts).
 * They may do so only if no other node can have the entry:
 *
 * - *The node that had it* must be connected under a new raftId, which proves that its old log is gone.
 * - *A third node* may have joined while the remaining node was away. This is why the record contains
 *   `dataNodes`: every change of the record also stores how many nodes hold the state. A leader knows of the
 *   third node before it proposes to let that node vote. Then either the proposal is in the log of the
 *   remaining node, or the witness has acknowledged it and `dataNodes` is 3. This number never decreases.
 */
import { isSound } from "../core/message_check.ts";
import {
  type AppendMessage,
  type HeartbeatMessage,
  type Message,
  NO_ID,
  type RaftId,
  type SnapshotMessage,
  type VoteMessage,
} from "../core/types.ts";

export interface WitnessRecord {
  readonly raftId: RaftId;
  readonly clusterId: string;
  readonly term: number;
  /** The member that got the witness's vote in `term`; 0 if there is none. */
  readonly vote: RaftId;
  /**
   * The most up-to-date log position (term and index) that the witness has acknowledged. Both are initially
   * 0.
   */
  readonly lastTerm: number;
  readonly lastIndex: number;
  /**
   * The highest number of data nodes (members other than witnesses) that any writer of this record knew of.
   */
  readonly dataNodes: number;
}

/** The first record of a new witness. */
export function freshRecord(clusterId: string, raftId: RaftId): WitnessRecord {
  return { raftId, clusterId, term: 0, vote: NO_ID, lastTerm: 0, lastIndex: 0, dataNodes: 0 };
}

export interface WitnessAnswer {
  /** The witness's new record; the same object as before if nothing changed. */
  readonly record: WitnessRecord;
  /** The witness's replies. They must not be sent before `record` is durable. */
  readonly replies: readonly Message[];
}

/** Handles one message. Ignores a message that no correct member would send. */
export function answer(record: WitnessRecord, message: Message): WitnessAnswer {
  if (!isSound(message, record.raftId, record.term)) return { record, replies: [] };
  switch (message.type) {
    case "vote":
      return vote(record, message);
    case "pre-vote":
      return { record, replies: [voteResponse(record, message, mayVote(record, message))] };
    case "append":
    case "heartbeat":
    case "snapshot":
      return follow(record, message);
    default:
      // All other messages are ignored, even `timeout-now`, because a witness never campaigns.
      return { record, replies: [] };
  }
}

/**
 * Handles `messages` in order, and returns the final record and all replies. The caller can thus store all
 * changes in one write.
 */
export function answerAll(record: WitnessRecord, messages: readonly Message[]): WitnessAnswer {
  const replies: Message[] = [];
  let current = record;
  for (const message of messages) {
    const next = answer(current, message);
    current = next.record;
    replies.push(...next.replies);
  }
  return { record: current, replies };
}

function vote(record: WitnessRecord, message: VoteMessage): WitnessAnswer {
  if (message.term < record.term) return { record, replies: [] };
  const raised = inTerm(record, message.term);
  const granted = mayVote(raised, message);
  const next = granted && raised.vote !== message.from ? { ...raised, vote: message.from } : raised;
  return { record: next, replies: [voteResponse(next, message, granted)] };
}

/**
 * Whether the witness may vote for the candidate: at most once in a term, and only if the candidate's log has
 * everything that may be committed (paper, 5.2 and 5.4.1).
 */
function mayVote(record: WitnessRecord, { type, from, term, logTerm, index }: VoteMessage): boolean {
  const free = term === record.term
    ? record.vote === NO_ID || record.vote === from
    : type === "pre-vote" && term > record.term;
  return free && !isBeyond(record, logTerm, index);
}

function voteResponse(
  record: WitnessRecord,
  { type, from: to, term }: VoteMessage,
  granted: boolean,
): Message {
  return {
    type: `${type}-response`,
    from: record.raftId,
    to,
    // A reply that grants a pre-vote must carry the request's term. `record.term` may be lower, because a
    // pre-vote does not raise it.
    term: granted ? term : record.term,
    reject: !granted,
    commit: 0,
    commitTerm: 0,
  };
}

function follow(
  record: WitnessRecord,
  message: AppendMessage | HeartbeatMessage | SnapshotMessage,
): WitnessAnswer {
  if (message.term < record.term) {
    // From the reply, the deposed leader learns the higher term (paper, 5.1).
    return { record, replies: message.type === "snapshot" ? [] : [acknowledgement(record, message.from, 0)] };
  }
  const current = inTerm(record, message.term);
  if (message.type === "heartbeat") {
    const { from: to, round } = message;
    const reply: Message = { type: "heartbeat-response", from: record.raftId, to, term: current.term, round };
    return { record: current, replies: [reply] };
  }
  const { term, index } = endOf(message);
  const next = isBeyond(current, term, index) || isAt(current, term, index)
    ? current
    : { ...current, lastTerm: term, lastIndex: index };
  return { record: next, replies: [acknowledgement(next, message.from, index)] };
}

function endOf(message: AppendMessage | SnapshotMessage): { term: number; index: number } {
  if (message.type === "snapshot") return message.snapshot;
  return message.entries.at(-1) ?? { term: message.logTerm, index: message.index };
}

function acknowledgement({ raftId: from, term }: WitnessRecord, to: RaftId, index: number): Message {
  return { type: "append-response", from, to, term, index, reject: false, hint: 0, hintTerm: 0 };
}

function inTerm(record: WitnessRecord, term: number): WitnessRecord {
  return term > record.term ? { ...record, term, vote: NO_ID } : record;
}

/**
 * Whether the witness has acknowledged a log position later than (`term`, `index`). A candidate whose log
 * ends at (`term`, `index`) is then denied the vote.
 */
export function isBeyond({ lastTerm, lastIndex }: WitnessRecord, term: number, index: number): boolean {
  return lastTerm > term || (lastTerm === term && lastIndex > index);
}

function isAt({ lastTerm, lastIndex }: WitnessRecord, term: number, index: number): boolean {
  return lastTerm === term && lastIndex === index;
}
