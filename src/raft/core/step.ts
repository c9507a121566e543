/**
 * Handles terms and vote requests. Every role handles these in the same way. Other messages go to the code
 * for the member's role.
 */
import { handleVoteRequest, learnCommit, refuseOrGrant } from "./election.ts";
import { stepCandidate, stepFollower } from "./follower.ts";
import { stepLeader } from "./leader.ts";
import type { Raft } from "./raft.ts";
import { type Message, NO_ID, type StepResult } from "./types.ts";

/** Handles a message that passed `isSound()`. */
export function step(raft: Raft, message: Message): StepResult {
  if ("commitTerm" in message) learnCommit(raft, message);
  // Proposals and read requests carry term 0 and are accepted in every term.
  if (message.term > raft.term) {
    if (!meetHigherTerm(raft, message)) return "ignored";
  } else if (message.term < raft.term && message.term !== 0) {
    return meetLowerTerm(raft, message);
  }
  if (message.type === "vote" || message.type === "pre-vote") return handleVoteRequest(raft, message);
  switch (raft.role) {
    case "leader":
      return stepLeader(raft, message);
    case "follower":
      return stepFollower(raft, message);
    case "candidate":
    case "pre-candidate":
      return stepCandidate(raft, message);
  }
}

/**
 * Handles a message of a higher term. This member becomes a follower in that term (paper, 5.1), except for
 * some election messages. Returns false if the message must be ignored.
 */
function meetHigherTerm(raft: Raft, message: Message): boolean {
  const { type, term, from } = message;
  switch (type) {
    case "vote":
    case "pre-vote":
      // Ignores vote requests while the leader is alive (thesis, 4.2.3), except during a leadership transfer.
      if (raft.hasLiveLeader && !message.transfer) return false;
      // A pre-vote does not raise the term, because the election in the new term has not begun yet.
      if (type === "vote") raft.becomeFollower(term, NO_ID);
      return true;
    case "pre-vote-response":
      // A response that grants a pre-vote carries the term in which this member wants to campaign. This
      // member enters that term only when a quorum has granted the pre-vote.
      if (message.reject) raft.becomeFollower(term, NO_ID);
      return true;
    case "append":
    case "heartbeat":
    case "snapshot":
      raft.becomeFollower(term, from);
      return true;
    default:
      raft.becomeFollower(term, NO_ID);
      return true;
  }
}

/**
 * Handles a stale message from a lower term (paper, 5.1). Replies if the sender is a leader or a
 * pre-candidate, because such a sender would otherwise never learn of the higher term.
 */
function meetLowerTerm(raft: Raft, { type, from }: Message): StepResult {
  const { id, term, options } = raft;
  if ((type === "heartbeat" || type === "append") && (options.checkQuorum || options.preVote)) {
    // This member may have raised its term in a campaign that the others ignored. It then cannot follow the
    // leader, whose term is lower. This response makes the leader step down, so that the cluster holds an
    // election in a higher term and this member can rejoin.
    raft.send({
      type: "append-response",
      from: id,
      to: from,
      term,
      index: 0,
      reject: false,
      hint: 0,
      hintTerm: 0,
    });
    return "taken";
  }
  if (type === "pre-vote") {
    refuseOrGrant(raft, type, from, term, true);
    return "taken";
  }
  return "ignored";
}
