/**
 * Runs a witness's voting logic on this node: applies each Raft message to the witness's stored state (its
 * record) and reports the replies. Both nodes of a two-node cluster write this record, so each write is a
 * compare-and-set.
 */
import type { Clock, Timer } from "../../lib/clock.ts";
import type { Message, RaftId } from "../core/types.ts";
import type { Records } from "./records.ts";
import { answerAll, type WitnessRecord } from "./witness.ts";

/**
 * The maximum number of messages queued for the witness. Further messages are dropped, and Raft resends them.
 */
const MESSAGES_MAX = 512;
/**
 * Maximum number of attempts to update the record. An attempt fails if the other node changed the record, or
 * if a request to the store failed.
 */
const ATTEMPTS_MAX = 6;
/** The delay before retrying a failed request to the store, in ms. */
const RETRY_MS = 50;
/** The witness counts as unreachable after this many ms without a response from its store. */
const UNREACHABLE_MS = 3_000;

export interface RecordedVoterContext {
  readonly clock: Clock;
  readonly records: Records;
  /** How many nodes hold the state, as far as this node knows. */
  dataNodes(): number;
  /** Called with the witness's replies, after the record has become durable. */
  answered(replies: readonly Message[]): void;
  /**
   * Called for each message that the witness may not have handled, for example because the store did not
   * answer.
   */
  lost(message: Message): void;
  /** Called once, when this node first finds that the witness's stored record is missing or invalid. */
  recordLost(): void;
}

export class RecordedVoter {
  readonly clusterId: string;
  readonly raftId: RaftId;
  readonly #context: RecordedVoterContext;
  #queue: Message[] = [];
  #working = false;
  /** The content of the record, as far as this node knows. */
  #known: string | undefined;
  #record: WitnessRecord | undefined;
  #answeredAt = -Infinity;
  #isLost = false;
  #pause: Timer | undefined;
  #closed = false;

  constructor(clusterId: string, raftId: RaftId, context: RecordedVoterContext) {
    this.clusterId = clusterId;
    this.raftId = raftId;
    this.#context = context;
  }

  /**
   * Whether the witness's stored record is missing, invalid or possibly stale. If so, this witness never
   * votes again.
   */
  get isLost(): boolean {
    return this.#isLost;
  }

  /** Whether the store has recently returned a valid record. Always false once the record is lost. */
  get answers(): boolean {
    return !this.#isLost && this.#context.clock.now() - this.#answeredAt < UNREACHABLE_MS;
  }

  /** The latest version of the record that this node has seen. */
  get record(): WitnessRecord | undefined {
    return this.#record;
  }

  take(message: Message): void {
    if (this.#closed) return;
    if (this.#isLost || this.#queue.length >= MESSAGES_MAX) return this.#context.lost(message);
    this.#queue.push(message);
    if (!this.#working) void this.#work();
  }

  close(): void {
    this.#closed = true;
    this.#pause?.cancel();
    this.#queue = [];
  }

  async #work(): Promise<void> {
    this.#working = true;
    try {
      while (this.#queue.length > 0) {
        const batch = this.#queue;
        this.#queue = [];
        const replies = await this.#step(batch);
        if (this.#closed) return;
        if (replies !== undefined) this.#context.answered(replies);
        else for (const message of batch) this.#context.lost(message);
      }
    } finally {
      this.#working = false;
    }
  }

  /**
   * Applies a batch of Raft messages to the witness's stored record and returns the replies. Returns
   * undefined if the record is lost, or if every attempt to update it has failed.
   */
  async #step(batch: readonly Message[]): Promise<readonly Message[] | undefined> {
    const { records, clock } = this.#context;
    const { clusterId, raftId } = this;
    for (let attempt = 0; attempt < ATTEMPTS_MAX && !this.#closed; attempt++) {
      try {
        const known = this.#known ??= await records.read(clusterId, raftId);
        const before = this.#saw(known);
        if (known === undefined || before === undefined) return undefined;
        const { record, replies } = answerAll(before, batch);
        const dataNodes = Math.max(record.dataNodes, this.#context.dataNodes());
        const wanted = contentOf({ ...record, dataNodes });
        const found = await records.swap(clusterId, raftId, known, wanted);
        if (this.#saw(found) === undefined) return undefined;
        if (found === wanted) return replies;
      } catch {
        if (this.#closed) break;
        // A failed request may still have changed the record, so the next attempt reads the record first.
        this.#known = undefined;
        await new Promise<void>((resolve) => void (this.#pause = clock.timer(RETRY_MS, resolve)));
      }
    }
    return undefined;
  }

  /**
   * Parses and caches the record that the store returned. Returns undefined if the record is missing or
   * invalid.
   */
  #saw(content: string | undefined): WitnessRecord | undefined {
    const record = content === undefined ? undefined : recordOf(this.clusterId, this.raftId, content);
    if (record === undefined) {
      if (!this.#isLost) this.#context.recordLost();
      this.#isLost = true;
      return undefined;
    }
    this.#known = content;
    this.#answeredAt = this.#context.clock.now();
    return this.#record = record;
  }
}

export function contentOf({ term, vote, lastTerm, lastIndex, dataNodes }: WitnessRecord): string {
  return [term, vote, lastTerm, lastIndex, dataNodes].join(" ");
}

/** Parses a record. Returns undefined if `content` is not a valid record. */
function recordOf(clusterId: string, raftId: RaftId, content: string): WitnessRecord | undefined {
  if (!/^\d{1,15} \d{1,16} \d{1,15} \d{1,15} \d{1,4}$/.test(content)) return undefined;
  const [term = 0, vote = 0, lastTerm = 0, lastIndex = 0, dataNodes = 0] = content.split(" ").map(Number);
  return { clusterId, raftId, term, vote, lastTerm, lastIndex, dataNodes };
}
