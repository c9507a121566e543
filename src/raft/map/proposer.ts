/**
 * Proposes this node's commands to the cluster and returns their results. Each run of a node opens one
 * session in the replicated state. If a message or a leader is lost, commands are proposed again. The state
 * remembers the session's results, so it never applies a command twice (thesis, 6.3).
 */
import type { Bytes } from "../../lib/bytes.ts";
import type { FlotillaError } from "../../lib/errors.ts";
import { randomBelow } from "../../lib/random.ts";
import type { WaitOptions } from "../contract.ts";
import { type Command, encodeEnvelope } from "../state/commands.ts";
import { RESULTS_PER_SESSION_MAX } from "../state/limits.ts";
import type { Applied } from "../state/replicated_state.ts";
import type { Result } from "../state/results.ts";
import { type CallContext, type Wait, Waits } from "./waits.ts";

/** Maximum bytes of commands in one batch. A larger command is proposed on its own. */
const BATCH_BYTES = 32_768;
/**
 * Maximum total size of the proposed commands that await a result. It is below the capacity of a link's send
 * queue, so commands alone never fill that queue.
 */
const IN_FLIGHT_BYTES_MAX = 2_097_152;

/** A command that has no result yet. */
interface Pending {
  readonly command: Command;
  readonly sequence: number;
  readonly wait: Wait<Result>;
  readonly bytes: number;
  /** The encoded command. Must be encoded again when `session` changes. */
  payload: Bytes;
  session: number;
  /**
   * When Raft first accepted a proposal of this command, in ms. While undefined, the command is in no log.
   */
  firstProposedAt: number | undefined;
  /** When the command was last proposed; -Infinity if it must be proposed as soon as possible. */
  proposedAt: number;
}

export class Proposer {
  readonly #context: CallContext;
  readonly #waits: Waits;
  /** The commands that have no result yet, by sequence, in ascending order. */
  readonly #pending = new Map<number, Pending>();
  /** Commands to propose as soon as possible, lowest sequence number first. */
  #due: Pending[] = [];
  #inFlightBytes = 0;
  #session: number;
  #sessionState: "closed" | "opening" | "open" = "closed";
  #openedAt = -Infinity;
  #sequence = 0;
  /** How long the latest command waited for its result, in ms. */
  #latencyMs = 0;

  constructor(context: CallContext) {
    this.#context = context;
    this.#waits = new Waits("change the replicated state", RESULTS_PER_SESSION_MAX, context);
    this.#session = this.#newSession();
  }

  /**
   * Resolves with the command's result when this node has applied it. After a rejection with `timeout` or
   * `aborted`, the command may or may not take effect. After a rejection with `malformed`, `no-leader`,
   * `backpressure` or `not-running`, it does not take effect.
   */
  async run(command: Command, options: WaitOptions = {}): Promise<Result> {
    const sequence = this.#sequence + 1, session = this.#session;
    const payload = this.#encode(sequence, command);
    const [oldest = sequence] = this.#pending.keys();
    // The replicated state keeps only the latest results of each session. Refuses the new command if its
    // result could evict the result of the oldest pending command.
    if (sequence - oldest >= RESULTS_PER_SESSION_MAX) {
      throw this.#waits.error(
        "backpressure",
        `an earlier command still has no result after ${RESULTS_PER_SESSION_MAX} later ones`,
      );
    }
    const wait = this.#waits.begin<Result>(options);
    this.#sequence = sequence;
    const pending: Pending = {
      command,
      sequence,
      wait,
      bytes: payload.byteLength,
      payload,
      session,
      firstProposedAt: undefined,
      proposedAt: -Infinity,
    };
    const { onEnd } = wait;
    wait.onEnd = () => {
      onEnd();
      this.#pending.delete(sequence);
      if (pending.proposedAt === -Infinity) return;
      this.#inFlightBytes -= pending.bytes;
      if (this.#due.length > 0) this.#context.schedule();
    };
    wait.late = () => this.#noResult(pending, "no result in time");
    this.#pending.set(sequence, pending);
    this.#due.push(pending);
    this.#context.schedule();
    return await wait.promise;
  }

  /** Proposes the queued commands. */
  flush(): void {
    if (this.#pending.size === 0) return;
    if (this.#sessionState !== "open") return this.#open(-Infinity);
    if (this.#due.length > 0) this.#propose(this.#due.filter(({ wait }) => wait.open));
  }

  /** Proposes all commands again, because those sent to the old leader may be lost. */
  leaderChanged(): void {
    for (const pending of this.#pending.values()) pending.proposedAt = -Infinity;
    this.#inFlightBytes = 0;
    this.#openedAt = -Infinity;
    this.retry(0);
  }

  /**
   * Proposes overdue commands again. A command is overdue after `afterMs` or twice `#latencyMs`, whichever is
   * longer, so that retries do not add load to a cluster that is already slow. A leader does not retry its
   * own commands, because they are already in its log.
   */
  retry(afterMs: number): void {
    if (this.#pending.size === 0) return;
    const now = this.#context.clock.now();
    if (this.#sessionState !== "open") return this.#open(now - afterMs);
    const leads = this.#context.holder.active?.leads === true;
    const before = leads ? -Infinity : now - Math.max(afterMs, 2 * this.#latencyMs);
    this.#propose([...this.#pending.values()].filter(({ proposedAt }) => proposedAt <= before));
  }

  /** Handles the result of an entry that this node has applied. */
  applied({ envelope, result }: Applied): void {
    if (envelope === undefined || result === undefined) return;
    const { command, session } = envelope;
    if (command.kind === "open-session" && command.session === this.#session) {
      if (this.#sessionState !== "opening") return;
      this.#sessionState = result.kind === "done" ? "open" : "closed";
      this.#context.schedule();
      return;
    }
    if (session !== this.#session) return;
    if (result.kind === "session-expired") return this.#sessionExpired();
    const pending = this.#pending.get(envelope.sequence);
    if (pending?.firstProposedAt === undefined) return;
    this.#latencyMs = this.#context.clock.now() - pending.firstProposedAt;
    pending.wait.resolve(result);
  }

  /** Rejects all commands, because this node has left its cluster. The next cluster gets a new session. */
  reset(reason: string): void {
    this.#sessionState = "closed";
    this.#session = this.#newSession();
    this.#due = [];
    for (const pending of [...this.#pending.values()]) pending.wait.reject(this.#noResult(pending, reason));
  }

  stop(reason: string): void {
    this.reset(reason);
    this.#waits.stop(reason);
  }

  /** Proposes the command that opens the session, unless it was already proposed after the time `since`. */
  #open(since: number): void {
    if (this.#sessionState === "closed") {
      this.#sessionState = "opening";
      this.#openedAt = -Infinity;
    }
    if (this.#openedAt > since) return;
    const command = { kind: "open-session", session: this.#session } as const;
    const payload = encodeEnvelope({ session: 0, sequence: 0, doneBelow: 0, command });
    if (this.#hand([payload])) this.#openedAt = this.#context.clock.now();
  }

  /**
   * Proposes `due` in batches. Commands that Raft does not accept now, or that exceed the limit of bytes in
   * flight, remain queued.
   */
  #propose(due: Pending[]): void {
    this.#due = due;
    for (let batch = this.#nextBatch(); batch.length > 0; batch = this.#nextBatch()) {
      if (!this.#hand(batch.map(({ payload }) => payload))) return;
      const now = this.#context.clock.now();
      for (const pending of batch) {
        if (pending.proposedAt === -Infinity) this.#inFlightBytes += pending.bytes;
        pending.firstProposedAt ??= now;
        pending.proposedAt = now;
      }
      this.#due = this.#due.slice(batch.length);
    }
  }

  /** Returns the next commands to propose, up to the batch size limit and the limit on bytes in flight. */
  #nextBatch(): Pending[] {
    const batch: Pending[] = [];
    let bytes = 0, inFlightBytes = this.#inFlightBytes;
    for (const pending of this.#due) {
      if (bytes > 0 && bytes + pending.bytes > BATCH_BYTES) break;
      bytes += pending.bytes;
      if (pending.proposedAt === -Infinity) {
        if (inFlightBytes > 0 && inFlightBytes + pending.bytes > IN_FLIGHT_BYTES_MAX) break;
        inFlightBytes += pending.bytes;
      }
      if (pending.session !== this.#session) {
        pending.session = this.#session;
        pending.payload = this.#encode(pending.sequence, pending.command);
      }
      batch.push(pending);
    }
    return batch;
  }

  /** Submits the payloads to the leader, which may be this node. Returns whether Raft accepted them. */
  #hand(payloads: readonly Bytes[]): boolean {
    return this.#context.holder.active?.raw.proposeAll(payloads) === "taken";
  }

  /**
   * Starts a new session, because the state machine has expired the old one and discarded its results.
   * Commands that were already proposed may have been applied, so they are not proposed again. Their calls
   * reject with `timeout`.
   */
  #sessionExpired(): void {
    if (this.#sessionState !== "open") return;
    this.#sessionState = "closed";
    this.#session = this.#newSession();
    for (const pending of [...this.#pending.values()]) {
      if (pending.firstProposedAt === undefined) continue;
      pending.wait.reject(this.#noResult(pending, "the cluster has ended this node's session"));
    }
    this.#context.schedule();
  }

  /** Encodes a command for the current session. Throws `malformed` if it is invalid. */
  #encode(sequence: number, command: Command): Bytes {
    const [doneBelow = sequence] = this.#pending.keys();
    return encodeEnvelope({ session: this.#session, sequence, doneBelow, command });
  }

  #newSession(): number {
    return 1 + randomBelow(this.#context.random, Number.MAX_SAFE_INTEGER - 1);
  }

  #noResult({ firstProposedAt }: Pending, why: string): FlotillaError {
    return firstProposedAt === undefined
      ? this.#waits.error("no-leader", this.#context.obstacle() ?? why)
      : this.#waits.error("timeout", `${why}; the command may or may not take effect`);
  }
}
