/**
 * Recognizes copies of one cluster that have _diverged_, and decides which one gives way. This happens if members whose
 * folders were put back elect a leader that lacks committed entries. Raft itself would mix the two logs. This file is pure.
 */
import type { Identity, Standing } from "../peers/identity.ts";
import { type Mark, MARKS_MAX } from "../state/marks.ts";
import { type Meeting, YOUNG_MS } from "./strangers.ts";

/** The two sides judge by different clocks, and must not both give way. */
const MARGIN_MS = 60_000;

export const FORK_WARNING: string =
  "this node's data have diverged from those of the running cluster, because a copy of a folder was put back: restart " +
  "this node with an empty dataDir or, to continue with its data instead, stop the other nodes and restart this one";

type Trail = Pick<Standing, "marks" | "commit">;

export function haveDiverged(a: Trail, b: Trail): boolean {
  if (a.marks.at(-1)?.id === b.marks.at(-1)?.id) return false;
  return (firstConflict(a, b) ?? firstConflict(b, a)) !== undefined;
}

/**
 * Returns how this node reacts to a peer from which it has diverged. The copy that was put back is the younger one, and
 * gives way like a young cluster. Otherwise, of two sides with a leader, the one that has had it for longer goes on.
 */
export function reactionToFork(own: Identity, peer: Identity, wallMs: number): Meeting["own"] {
  const ours = own.standing, theirs = peer.standing;
  if (!peer.hasLeader || ours === undefined || theirs === undefined) return "stay";
  const ourFork = firstConflict(ours, theirs), theirFork = firstConflict(theirs, ours);
  const [fork] = [ourFork, theirFork].filter((mark) => mark !== undefined)
    .sort((a, b) => a.index - b.index || b.time - a.time || a.id - b.id);
  if (fork === undefined) return "stay";
  if (fork === ourFork && wallMs < fork.time + YOUNG_MS) {
    return fork.index <= ours.commit ? "dissolve" : "stay";
  }
  if (!own.hasLeader || (fork === theirFork && wallMs < fork.time + YOUNG_MS + MARGIN_MS)) return "stay";
  return (ours.marks.at(-1)?.time ?? 0) > (theirs.marks.at(-1)?.time ?? 0) ? "refuse" : "stay";
}

/** Returns the first mark of `own` that cannot exist in one cluster with the log of `other`. */
function firstConflict(own: Trail, other: Trail): Mark | undefined {
  const ids = new Map(other.marks.map(({ term, id }) => [term, id]));
  const horizon = other.marks.length < MARKS_MAX ? undefined : other.marks[0];
  return own.marks.find(({ index, term, time, id }) => {
    // A term has only one leader.
    if (ids.has(term)) return ids.get(term) !== id;
    // `other` no longer remembers this place in its log, but had passed it when the mark was made.
    if (horizon !== undefined && index < horizon.index) {
      return index <= own.commit && time > horizon.time + MARGIN_MS;
    }
    // `other` has committed another entry here. That is in order only if a later leader has replaced the mark.
    return index <= other.commit && (index <= own.commit || term > (other.marks.at(-1)?.term ?? 0));
  });
}
