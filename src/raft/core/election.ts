/** Elections: campaigns, votes and their count (paper, 5.2 and 5.4.1; for pre-votes: thesis, 9.6). */
import { voterIds } from "./quorum.ts";
import type { Raft } from "./raft.ts";
import { appendProposals, broadcastAppend } from "./replication.ts";
import { NO_ID, type RaftId, type StepResult, type VoteMessage, type VoteResponse } from "./types.ts";

/** The kind of an election. `transfer`: the leader asked for this election (thesis, 3.10). */
export type Campaign = "pre-vote" | "vote" | "transfer";

/** Starts a campaign if this member is allowed to campaign now. */
export function hup(raft: Raft, campaign: Campaign): StepResult {
  if (raft.role === "leader" || !raft.promotable) return "ignored";
  if (campaign !== "transfer" && raft.upholdsLease) return "ignored";
  // Does not campaign while a committed configuration change is not applied yet: this member could ask the
  // wrong members for their votes.
  if (raft.log.hasUnappliedConfChange()) return "ignored";
  startCampaign(raft, campaign);
  return "taken";
}

export function tickElection(raft: Raft): void {
  raft.electionElapsed++;
  if (raft.electionElapsed < raft.electionTimeout) return;
  raft.electionElapsed = 0;
  if (raft.promotable) hup(raft, raft.options.preVote ? "pre-vote" : "vote");
  // A member that cannot start an election, such as a learner, forgets its leader and keeps waiting.
  else raft.lead = NO_ID;
}

function startCampaign(raft: Raft, campaign: Campaign): void {
  const pre = campaign === "pre-vote";
  if (pre) raft.becomePreCandidate();
  else raft.becomeCandidate();
  const term = pre ? raft.term + 1 : raft.term;
  const { id: from } = raft;
  const { lastIndex: index, lastTerm: logTerm, committed: commit } = raft.log;
  const commitTerm = raft.log.term(commit) ?? 0;
  const type = pre ? "pre-vote" : "vote", transfer = campaign === "transfer";
  for (const to of voterIds(raft.tracker.configuration.voters)) {
    // This member counts its own vote only after storing it. Otherwise the member could crash and vote again
    // in the same term (thesis, 3.8).
    if (to === from) {
      raft.send({ type: `${type}-response`, from, to, term, reject: false, commit: 0, commitTerm: 0 });
    } else raft.send({ type, from, to, term, index, logTerm, transfer, commit, commitTerm });
  }
}

/**
 * Grants or refuses a vote. Learners also vote, because a learner may have been promoted to voter without
 * knowing it yet. (Likewise, in the thesis, 4.2.1, a server votes even if its configuration does not list it
 * as a member.)
 */
export function handleVoteRequest(raft: Raft, message: VoteMessage): StepResult {
  const { type, from, term, index, logTerm } = message;
  const free = raft.vote === from || (raft.vote === NO_ID && raft.lead === NO_ID) ||
    (type === "pre-vote" && term > raft.term);
  const granted = free && raft.log.isUpToDate(index, logTerm);
  if (granted && type === "vote") {
    raft.electionElapsed = 0;
    raft.vote = from;
  }
  // A granted pre-vote carries the candidate's proposed term, not this member's current term.
  const answer = granted ? term : raft.term;
  refuseOrGrant(raft, type, from, answer, !granted);
  return "taken";
}

/**
 * Answers a vote request. A member that may not run for leader, such as a removed one, includes its commit
 * index when it refuses. The candidate then applies the configuration changes up to that index.
 *
 * This prevents a deadlock after a leader is removed and steps down (thesis, 4.2.2). A candidate that has not
 * seen the removal committed still needs the old leader's vote. The old leader refuses because its own log is
 * longer, and may not run itself. So nobody would be elected.
 */
export function refuseOrGrant(
  raft: Raft,
  type: VoteMessage["type"],
  to: RaftId,
  term: number,
  reject: boolean,
): void {
  const commit = reject && !raft.promotable ? raft.log.committed : 0;
  const commitTerm = raft.log.term(commit) ?? 0;
  raft.send({ type: `${type}-response`, from: raft.id, to, term, reject, commit, commitTerm });
}

/**
 * Advances the commit index to the one in a vote request or a vote rejection. An entry that is committed on
 * one member is committed everywhere, so the term of the message does not matter.
 *
 * If vote requests did not carry the commit index, a cluster could stay without a leader. Example: a new
 * voter has the longest log, so it refuses to vote for others. It does not campaign either, because it does
 * not know yet that its own promotion to voter is committed.
 */
export function learnCommit(raft: Raft, { commit, commitTerm }: VoteMessage | VoteResponse): void {
  if (commit > 0 && raft.log.matches(commit, commitTerm)) raft.log.commitTo(commit);
}

/**
 * Counts a vote or a pre-vote. A candidate ignores late pre-votes, and a pre-candidate ignores votes from an
 * earlier election.
 */
export function handleVoteResponse(raft: Raft, message: VoteResponse): StepResult {
  const pre = raft.role === "pre-candidate";
  if (message.type !== (pre ? "pre-vote-response" : "vote-response")) return "ignored";
  raft.tracker.recordVote(message.from, !message.reject);
  switch (raft.tracker.tallyVotes()) {
    case "won":
      if (pre) startCampaign(raft, "vote");
      else takeOver(raft);
      break;
    case "lost":
      raft.becomeFollower(raft.term, NO_ID);
      break;
    case "pending":
      break;
  }
  return "taken";
}

/**
 * Makes this member the leader after it has won an election. The leader appends a first entry. When that
 * entry is committed, all entries of former terms are committed too (paper, section 8).
 */
function takeOver(raft: Raft): void {
  raft.becomeLeader();
  appendProposals(raft, [{ type: "normal", data: raft.options.firstEntry?.(raft.term) ?? new Uint8Array() }]);
  broadcastAppend(raft);
}
