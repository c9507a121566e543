/**
 * Sessions, which keep a retried command from being applied twice (thesis, 6.3). Each session remembers the
 * results that its node may still ask for.
 *
 * Each session has a floor: the lowest sequence number that it still accepts. A command below the floor is
 * skipped and gets no result, and results below the floor are forgotten. The floor rises in two cases:
 * - A command's `doneBelow` says that the node no longer waits for earlier commands.
 * - A result is 4,096 or more sequence numbers behind the newest one. This bounds the session's memory.
 *   `Proposer` applies backpressure before a pending command falls that far behind.
 */
import type { Result } from "./results.ts";
import { ENDED_SESSIONS_MAX, RESULTS_MAX, RESULTS_PER_SESSION_MAX, SESSIONS_MAX } from "./limits.ts";

export interface ProposerSession {
  readonly id: number;
  floor: number;
  /** The remembered results by sequence number, from `floor` upwards. */
  readonly results: Map<number, Result>;
}

export class Sessions {
  /**
   * The open sessions, least recently used first. Entries are applied one at a time, so the order is the same
   * on every node.
   */
  readonly #sessions: Map<number, ProposerSession> = new Map();
  /**
   * The ids of ended sessions, oldest first. An ended session must not be reopened: its stored results are
   * gone, so a retried command would be applied twice.
   */
  readonly #ended: Set<number> = new Set();
  #lastUsed: ProposerSession | undefined;
  #results = 0;

  get size(): number {
    return this.#sessions.size;
  }

  /** All open sessions, least recently used first. */
  all(): Iterable<ProposerSession> {
    return this.#sessions.values();
  }

  /** The latest 4,096 sessions that ended, oldest first. */
  ended(): Iterable<number> {
    return this.#ended;
  }

  /** Opens a session, if it is not open yet. Returns false for a session that has ended. */
  open(id: number): boolean {
    if (this.use(id) !== undefined) return true;
    if (this.#ended.has(id)) return false;
    this.#add({ id, floor: 1, results: new Map() });
    return true;
  }

  /** Returns an open session and marks it as the most recently used. */
  use(id: number): ProposerSession | undefined {
    if (this.#lastUsed?.id === id) return this.#lastUsed;
    const session = this.#sessions.get(id);
    if (session === undefined) return undefined;
    this.#sessions.delete(id);
    this.#sessions.set(id, session);
    return this.#lastUsed = session;
  }

  /**
   * Deletes the session's results whose sequence number is below `floor`, and raises `session.floor` to
   * `floor`. Never lowers `session.floor`.
   */
  forgetBelow(session: ProposerSession, floor: number): void {
    const { results } = session;
    if (floor <= session.floor) return;
    const before = results.size;
    if (floor - session.floor <= before) {
      for (let sequence = session.floor; sequence < floor; sequence++) results.delete(sequence);
    } else {
      for (const sequence of results.keys()) if (sequence < floor) results.delete(sequence);
    }
    session.floor = floor;
    this.#results -= before - results.size;
  }

  /**
   * Stores the result of the command with the number `sequence`. That number must be new and at least
   * `session.floor`. Does nothing if the session has ended.
   */
  remember(session: ProposerSession, sequence: number, result: Result): void {
    if (this.#sessions.get(session.id) !== session) return;
    this.forgetBelow(session, sequence - RESULTS_PER_SESSION_MAX + 1);
    session.results.set(sequence, result);
    this.#results++;
    this.#evict();
  }

  /**
   * Restores the sessions from a snapshot. `sessions` must be ordered least recently used first, and `ended`
   * oldest first.
   */
  restore(sessions: Iterable<ProposerSession>, ended: Iterable<number>): void {
    for (const session of sessions) this.#add(session);
    for (const id of ended) this.#ended.add(id);
  }

  #add(session: ProposerSession): void {
    this.#sessions.set(session.id, session);
    this.#lastUsed = session;
    this.#results += session.results.size;
    this.#evict();
  }

  /**
   * Evicts the least recently used sessions until at most `SESSIONS_MAX` sessions and `RESULTS_MAX` results
   * remain. The most recently used session always stays, because no single session can exceed these limits.
   */
  #evict(): void {
    while (this.#sessions.size > SESSIONS_MAX || this.#results > RESULTS_MAX) {
      for (const oldest of this.#sessions.values()) {
        this.#end(oldest);
        break;
      }
    }
  }

  #end(session: ProposerSession): void {
    this.#sessions.delete(session.id);
    if (this.#lastUsed === session) this.#lastUsed = undefined;
    this.#results -= session.results.size;
    this.#ended.add(session.id);
    if (this.#ended.size <= ENDED_SESSIONS_MAX) return;
    for (const oldest of this.#ended) {
      this.#ended.delete(oldest);
      break;
    }
  }
}
