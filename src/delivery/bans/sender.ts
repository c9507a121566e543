import type { Clock } from "../../lib/clock.ts";
import { ANSWER_WAIT_MS, type KnownBan } from "./contract.ts";

/** The maximum number of bans in one request. */
const BATCH_BANS_MAX = 500;
export const BATCHES_IN_FLIGHT_MAX = 16;
/** The maximum number of bans that may wait for one peer. */
export const WAITING_BANS_MAX = 100_000;

/** A peer's answer to a batch. */
export interface Receipt {
  /** For each ban, how many connections it has closed or removed there. */
  readonly counts: readonly number[];
  /** See `Hosts.unreached`. */
  readonly unreached: readonly string[];
}

interface Batch {
  readonly bans: KnownBan[];
  readonly receipt: Promise<Receipt | undefined>;
}

/** Takes bans to the peer of one session. A batch collects them for a microtask, or until it may be sent. */
export class Sender {
  readonly #clock: Pick<Clock, "now">;
  readonly #deliver: (bans: readonly KnownBan[]) => Promise<Receipt>;
  /** The last batch. Further bans can join it until it is sent. */
  #open: Batch | undefined;
  /** Those of the latest batches, oldest first. */
  readonly #receipts: Promise<unknown>[] = Array.from(
    { length: BATCHES_IN_FLIGHT_MAX },
    () => Promise.resolve(),
  );
  /** When each unanswered batch was begun, oldest first. */
  readonly #unanswered = new Map<readonly KnownBan[], number>();
  #waiting = 0;

  /** A batch is not repeated. If its session has ended, the peer gets the bans in the next one. */
  constructor(clock: Pick<Clock, "now">, deliver: (bans: readonly KnownBan[]) => Promise<Receipt>) {
    this.#clock = clock;
    this.#deliver = deliver;
  }

  get isFull(): boolean {
    return this.#waiting >= WAITING_BANS_MAX;
  }

  /** Whether the peer has let a call wait in vain, and still has not answered. */
  get isOverdue(): boolean {
    const [oldest = Infinity] = this.#unanswered.values();
    return this.#clock.now() - oldest >= ANSWER_WAIT_MS;
  }

  /** Resolves with the peer's answer for this ban, or with undefined if there is none. */
  send(known: KnownBan): Promise<{ count: number; unreached: readonly string[] } | undefined> {
    if (this.#open === undefined || this.#open.bans.length === BATCH_BANS_MAX) this.#open = this.#next();
    const index = this.#open.bans.push(known) - 1;
    this.#waiting++;
    return this.#open.receipt.then((got) =>
      got && { count: got.counts[index] ?? 0, unreached: got.unreached }
    );
  }

  #next(): Batch {
    const bans: KnownBan[] = [];
    this.#unanswered.set(bans, this.#clock.now());
    const receipt = Promise.resolve(this.#receipts.shift()).then(() => {
      if (this.#open?.bans === bans) this.#open = undefined;
      return this.#deliver(bans).catch(() => undefined).finally(() => {
        this.#waiting -= bans.length;
        this.#unanswered.delete(bans);
      });
    });
    this.#receipts.push(receipt);
    return { bans, receipt };
  }
}
