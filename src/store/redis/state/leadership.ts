/** The leader is the holder of a lease in Redis. It renews the lease, and the others look when it would end. */
import type { Clock, Timer } from "../../../lib/clock.ts";
import type { RaftEvents } from "../../../raft/contract.ts";
import type { Bid, RemoteState } from "./remote.ts";

/** The leader gives up after this share of its lease, counted from before its request, as clocks may drift. */
const SAFE_SHARE = 0.9;
const RENEW_SHARE = 1 / 3;
/** How soon a node that wants the lease asks again while it is reserved for another node, in ms. */
const VACANT_MS = 250;

export interface LeadershipContext {
  readonly nodeId: string;
  readonly clock: Clock;
  readonly remote: RemoteState;
  readonly ttlMs: number;
  wish(): Bid["wish"];
  changed(event: RaftEvents["leaderchange"]): void;
}

export class Leadership {
  term = 0;
  readonly #context: LeadershipContext;
  #known: { readonly nodeId: string; readonly isOwn: boolean; readonly until: number } | undefined;
  #expiry: Timer | undefined;
  #announced: RaftEvents["leaderchange"] = { leaderId: null, term: 0 };
  #era: number | undefined;
  #dueAt = -Infinity;
  #lastWish: Bid["wish"] | undefined;
  #mustResign = false;
  /** Counts the requests to resign. The answer to an earlier renewal no longer holds after one. */
  #resignations = 0;
  /** When Redis has lost the lease, its holder may believe in it until this time. */
  #patientUntil = -Infinity;

  constructor(context: LeadershipContext) {
    this.#context = context;
  }

  /** Reads the clock, because a process that was suspended runs other code before its timers. */
  get leaderId(): string | null {
    return this.#known !== undefined && this.#context.clock.now() < this.#known.until
      ? this.#known.nodeId
      : null;
  }

  get isLeader(): boolean {
    return this.leaderId !== null && this.#known?.isOwn === true;
  }

  /** When `ask()` is due, unless the wish changes. */
  get dueAt(): number {
    return this.#dueAt;
  }

  /** Whether it is time for `ask()`. */
  get isDue(): boolean {
    return this.#context.clock.now() >= this.#dueAt || this.#wish !== this.#lastWish;
  }

  get #wish(): Bid["wish"] {
    const wish = this.#mustResign ? "resign" : this.#context.wish();
    return wish === "claim" && this.#context.clock.now() < this.#patientUntil ? "keep" : wish;
  }

  /** Takes, renews or gives up the lease, and learns who has it. With `heir`, asks the leader to make way for it. */
  async ask(heir?: string): Promise<void> {
    const { nodeId, clock, remote, ttlMs } = this.#context, askedAt = clock.now();
    const wish = this.#lastWish = this.#wish, wasOwn = this.#known?.isOwn;
    const resignations = wish === "resign" ? ++this.#resignations : this.#resignations;
    if (wish === "resign" && wasOwn) this.forget();
    const era = wasOwn === false ? this.#era : undefined;
    const { head, leader, heir: next = nodeId } = await remote.lead({ nodeId, wish, ttlMs, heir, era });
    if (leader?.isOwn && resignations !== this.#resignations) return;
    const now = clock.now();
    this.#era = head.era;
    this.#mustResign = leader?.isOwn === true && next !== nodeId;
    if (leader === undefined) {
      if (era !== undefined && era !== head.era) this.#patientUntil = now + ttlMs;
      this.#dueAt = now + (wish === "claim" ? VACANT_MS : ttlMs);
      return this.forget();
    }
    const { isOwn, leftMs } = leader;
    this.#patientUntil = -Infinity;
    this.#dueAt = isOwn ? askedAt + ttlMs * RENEW_SHARE : now + leftMs;
    // The lease of an earlier process with this nodeId.
    if (!isOwn && leader.nodeId === nodeId) return this.forget();
    const until = isOwn ? askedAt + ttlMs * SAFE_SHARE : this.#dueAt + ttlMs * RENEW_SHARE;
    this.term = Number(leader.term);
    this.#known = { nodeId: leader.nodeId, isOwn, until };
    this.#announce();
  }

  forget(): void {
    this.#known = undefined;
    this.#announce();
  }

  #announce(): void {
    const { clock, changed } = this.#context, { leaderId, term } = this;
    this.#expiry?.cancel();
    if (leaderId !== null) {
      this.#expiry = clock.timer(
        Math.max((this.#known?.until ?? 0) - clock.now(), 1),
        () => this.#announce(),
      );
    }
    if (leaderId === this.#announced.leaderId && (leaderId === null || term === this.#announced.term)) return;
    this.#announced = { leaderId, term };
    changed({ leaderId, term });
  }
}
