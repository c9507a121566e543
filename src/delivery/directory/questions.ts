/**
 * Asks all peers about a connection that is missing from the local table, since the owner's update may still
 * be in flight. Concurrent calls for the same id share one question. The result "not found" is cached for
 * `nobodyTtlMs`.
 *
 * Only the owner answers yes. Its answer contains its claim, and this node adds the claim to the table at
 * once. The owner also sends the same claim through normal replication, on the same ordered lane. So the
 * answer only delivers the claim earlier; the table ends up the same.
 */
import type { Clock } from "../../lib/clock.ts";
import { type Deadline, Deadlines } from "../../lib/load/deadlines.ts";
import { onAbort } from "../../lib/on_abort.ts";
import type { Session } from "../../peers/link/contract.ts";
import type { DirectoryStats } from "./contract.ts";
import { NOBODY_IDS_MAX, QUESTIONS_MAX } from "./options.ts";
import type { DirectoryOptions } from "./options.ts";

interface Question {
  readonly number: number;
  readonly id: string;
  /** The peers that have not answered yet. */
  readonly asked: Set<Session>;
  readonly waiters: Set<(silent: readonly Session[]) => void>;
  deadline: Deadline<Question> | undefined;
}

/** Asks `peers` whether they own the connection `id`. `number` identifies the question. */
type SendQuestion = (peers: Iterable<Session>, number: number, id: string) => void;

export class Questions {
  readonly #clock: Clock;
  readonly #options: Pick<DirectoryOptions, "askTimeoutMs" | "nobodyTtlMs">;
  readonly #counters: DirectoryStats;
  readonly #deadlines: Deadlines<Question>;
  readonly #byId = new Map<string, Question>();
  readonly #byNumber = new Map<number, Question>();
  /** The "not found" cache: maps each connectionId to its `Clock.now()` expiry time, oldest first. */
  readonly #nobody = new Map<string, number>();
  #lastNumber = 0;
  #isJoining = false;

  constructor(
    clock: Clock,
    options: Pick<DirectoryOptions, "askTimeoutMs" | "nobodyTtlMs">,
    counters: DirectoryStats,
  ) {
    this.#clock = clock;
    this.#deadlines = new Deadlines(clock, (question) => this.#concludeNobody(question));
    this.#options = options;
    this.#counters = counters;
  }

  /** See `Directory.joining`. */
  get joining(): boolean {
    return this.#isJoining;
  }

  set joining(value: boolean) {
    this.#isJoining = value;
    if (value) return;
    for (const question of [...this.#byNumber.values()]) {
      if (question.asked.size === 0) this.#concludeNobody(question);
      else this.#limit(question);
    }
  }

  /**
   * Asks `peers` whether they own the connection `id`. Resolves when a peer has the connection, when every
   * peer has answered no or gone down, or when `signal` fires. The result is then empty. After `askTimeoutMs`,
   * resolves with the peers that have not answered. Returns undefined if too many questions are in flight.
   */
  ask(
    id: string,
    peers: Iterable<Session>,
    send: SendQuestion,
    signal?: AbortSignal,
  ): Promise<readonly Session[]> | undefined {
    if (signal?.aborted) return Promise.resolve([]);
    const pending = this.#byId.get(id);
    const asked = pending?.asked ?? new Set(peers);
    if (asked.size === 0 && !this.#isJoining) return Promise.resolve([]);
    const question = pending ?? this.#begin(id, asked, send);
    if (question === undefined) return undefined;
    return new Promise((resolve) => {
      const waiter = (silent: readonly Session[]): void => {
        question.waiters.delete(waiter);
        stopListening();
        resolve(silent);
      };
      question.waiters.add(waiter);
      const stopListening = onAbort(signal, () => waiter([]));
    });
  }

  /** Whether this node is already asking its peers about the connection `id`. */
  isPending(id: string): boolean {
    return this.#byId.has(id);
  }

  /** Whether `id` is in the "not found" cache. */
  isMissing(id: string): boolean {
    const until = this.#nobody.get(id);
    if (until === undefined) return false;
    if (this.#clock.now() < until) return true;
    this.#nobody.delete(id);
    return false;
  }

  /**
   * Returns the connectionId that the query with this `number` is looking for. Returns undefined if that
   * query is not waiting for an answer from `peer`.
   */
  expects(peer: Session, number: number): string | undefined {
    const question = this.#byNumber.get(number);
    return question?.asked.has(peer) ? question.id : undefined;
  }

  /** Must be called when `peer` answers that it does not own the connection. */
  denied(peer: Session, number: number): void {
    const question = this.#byNumber.get(number);
    if (question !== undefined) this.#without(question, peer);
  }

  /** Whether no queries are pending and the "not found" cache is empty. If so, callers can skip `known()`. */
  get idle(): boolean {
    return this.#byId.size === 0 && this.#nobody.size === 0;
  }

  /**
   * Must be called when this node learns which node has the connection `id`. Ends any pending query to peers
   * about `id`, and removes `id` from the "not found" cache.
   */
  known(id: string): void {
    this.#nobody.delete(id);
    const question = this.#byId.get(id);
    if (question !== undefined) this.#end(question);
  }

  /**
   * Must be called when a new peer is up. The peer may have connections that were not found before, so this
   * clears the "not found" cache and sends the peer all pending queries.
   */
  peerCame(peer: Session, send: SendQuestion): void {
    this.#nobody.clear();
    for (const { asked, id, number } of this.#byId.values()) {
      asked.add(peer);
      send([peer], number, id);
    }
  }

  peerWent(peer: Session): void {
    for (const question of [...this.#byNumber.values()]) this.#without(question, peer);
  }

  /** Cancels all queries and resolves every pending `ask()` call. */
  stop(): void {
    this.#isJoining = false;
    for (const question of [...this.#byNumber.values()]) this.#end(question);
    this.#deadlines.stop();
    this.#nobody.clear();
  }

  #begin(id: string, asked: Set<Session>, send: SendQuestion): Question | undefined {
    if (this.#byId.size >= QUESTIONS_MAX) {
      this.#counters.questionsRefused++;
      return undefined;
    }
    const question: Question = {
      number: ++this.#lastNumber,
      id,
      asked,
      waiters: new Set(),
      deadline: undefined,
    };
    if (!this.#isJoining) this.#limit(question);
    this.#byId.set(id, question);
    this.#byNumber.set(question.number, question);
    this.#counters.questionsAsked++;
    send(asked, question.number, id);
    return question;
  }

  #limit(question: Question): void {
    question.deadline = this.#deadlines.add(question, this.#clock.now() + this.#options.askTimeoutMs);
  }

  #without(question: Question, peer: Session): void {
    if (!question.asked.delete(peer) || question.asked.size > 0 || this.#isJoining) return;
    this.#concludeNobody(question);
  }

  #concludeNobody(question: Question): void {
    this.#nobody.delete(question.id);
    this.#nobody.set(question.id, this.#clock.now() + this.#options.nobodyTtlMs);
    if (this.#nobody.size > NOBODY_IDS_MAX) {
      for (const oldest of this.#nobody.keys()) {
        this.#nobody.delete(oldest);
        break;
      }
    }
    this.#end(question, [...question.asked]);
  }

  #end(question: Question, silent: readonly Session[] = []): void {
    if (question.deadline !== undefined) this.#deadlines.cancel(question.deadline);
    this.#byId.delete(question.id);
    this.#byNumber.delete(question.number);
    for (const waiter of [...question.waiters]) waiter(silent);
  }
}
