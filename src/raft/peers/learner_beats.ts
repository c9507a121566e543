import type { RaftId } from "../core/types.ts";

/** A learner waits for its leader this many times as long as a voter. */
export const LEARNER_PATIENCE = 2;
/** A learner that is up to date gets a heartbeat after this share of the election timeout. */
const TIMEOUT_SHARE = 0.6;

/**
 * Thins out the heartbeats to learners, which would be most of the traffic of a large idle cluster. Learners start no
 * elections, and Raft allows any message to be lost.
 */
export class LearnerBeats {
  readonly #pauseMs: number;
  /** When the current pause began, and the commit index then. */
  #since = { at: -Infinity, commit: -1 };
  /** The learners that have got a heartbeat since. */
  readonly #told = new Set<RaftId>();

  constructor(electionTimeoutMs: number) {
    this.#pauseMs = electionTimeoutMs * TIMEOUT_SHARE;
  }

  /** Whether to send a heartbeat to a learner that has all entries, which are committed up to `commit`. */
  isDue(learner: RaftId, commit: number, now: number): boolean {
    if (commit !== this.#since.commit || now - this.#since.at >= this.#pauseMs) {
      this.#since = { at: now, commit };
      this.#told.clear();
    }
    if (this.#told.has(learner)) return false;
    this.#told.add(learner);
    return true;
  }
}
