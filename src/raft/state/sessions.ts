/**
 * Sessions, which keep a retried command from being applied twice (thesis, 6.3). Each session remembers the
 * results that its node may still ask for.
 *
 * Commands with a sequence below the session's floor are never applied. The floor is the highest `doneBelow`
 * received so far: a command below it is a late copy, and its caller already has the answer. The floor is
 * also at least the highest sequence minus 4,095, which limits how many results are remembered. A node with
 * fewer than 4,096 unanswered commands never notices that limit. With more, it may get no result for a
 * command and cannot know whether the command was applied. Such a command is not answered with
 * `session-expired`, because the node would then retry the command in a new session and might apply it twice.
 */
import type { Result } from "./results.ts";
import { ENDED_SESSIONS_MAX, RESULTS_MAX, RESULTS_PER_SESSION_MAX, SESSIONS_MAX } from "./limits.ts";

export interface ProposerSession {
  readonly id: number;
  floor: number;
  /** Results by sequence. None is below the floor. */
  readonly results: Map<number, Result>;
}

export class Sessions {
  /**
   * The open sessions, least recently used first. Entries are applied one at a time, so the order is the same
   * on every node.
   */
  readonly #sessions: Map<number, ProposerSession> = new Map();
  /** Ended sessions, oldest first. They must not be opened again, because their results are lost. */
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

  /** Raises the floor to `floor` and forgets the results below it. The floor never decreases. */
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
   * Remembers a result. `sequence` must be new and not below the floor. Does nothing if the session has
   * ended.
   */
  remember(session: ProposerSession, sequence: number, result: Result): void {
    if (this.#sessions.get(session.id) !== session) return;
    this.forgetBelow(session, sequence - RESULTS_PER_SESSION_MAX + 1);
    session.results.set(sequence, result);
    this.#results++;
    this.#evict();
  }

  /** Restores the sessions of a snapshot. They must come in the order of `all()` and `ended()`. */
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
   * Evicts the least recently used sessions until the session and result counts are within their limits. The
   * most recently used session always stays, because no single session can exceed the limits.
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
