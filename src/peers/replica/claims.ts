import type { Clock, Timer } from "../../lib/clock.ts";
import { reasonOf } from "../../lib/errors.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import { NONE } from "../../lib/collections/id_index.ts";
import type { Logger } from "../../lib/logger.ts";
import { type Job, Scheduler } from "../../lib/load/scheduler.ts";
import { ChangeLog } from "./log.ts";
import { SWEEP_SLOTS, VERIFY_SLOTS_PER_CALL } from "./options.ts";
import { HybridClock, STAMP_MAX } from "./stamp.ts";
import { ClaimTable, type Owner, type WinnerChange } from "./table.ts";
import type { Claim, OwnerState } from "./wire.ts";

export interface ClaimsOptions {
  readonly nodeId: string;
  readonly clock: Clock;
  readonly logger: Logger;
  /** See `IdIndex`. */
  readonly seed: number;
  /**
   * The `HybridClock` ignores a peer's stamp that is more than this many ms ahead of the local wall clock.
   */
  readonly clockSkewMaxMs: number;
}

/**
 * This node's own claims and its replicas of the peers' claims. Notifies listeners when the winning claim on
 * an id changes.
 */
export class Claims {
  readonly table: ClaimTable;
  /** This node's `Owner` object in the table. */
  readonly self: Owner;
  readonly stamps: HybridClock;
  /** Records the changes to this node's own claims. */
  readonly log: ChangeLog = new ChangeLog();
  /** Called before the listeners. `step` is 1 for a new claim of this node, -1 for a withdrawn one, and otherwise 0. */
  onOwnChange: ((id: string, claim: Claim | undefined, step: number) => void) | undefined;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #listeners = new Set<(change: WinnerChange) => void>();
  #isStopped = false;
  #sweeping: Timer | undefined;

  constructor({ nodeId, clock, logger, seed, clockSkewMaxMs }: ClaimsOptions) {
    this.table = new ClaimTable(seed);
    this.self = this.table.open(nodeId);
    this.stamps = new HybridClock(clock, clockSkewMaxMs);
    this.#clock = clock;
    this.#logger = logger;
  }

  /** The sequence number of this node's latest change, and the digest of its claims after that change. */
  get state(): OwnerState {
    return { number: this.log.number, digest: this.table.digestOf(this.self) };
  }

  /** Claims `id` for this node, overriding all claims on it that this node has seen. */
  put(id: string, handle: number, value = ""): void {
    const { table } = this;
    let stamp = this.stamps.next();
    const winner = table.winner(id);
    // The new claim needs a higher stamp than the current winner. `stamps.next()` does not guarantee that,
    // because `stamps.observe()` ignores stamps that are too far in the future.
    if (winner !== NONE) stamp = Math.min(STAMP_MAX, Math.max(stamp, table.stampAt(winner) + 1));
    const change = this.#store({ id, handle, stamp, value }) ?? { id, previous: undefined };
    // A new claim normally wins, because it gets a higher stamp than the current winner. At STAMP_MAX the
    // stamps may tie, so the new claim may lose at once. The listeners then run in a microtask, so that the
    // caller does not learn of the loss before `put()` has returned.
    if (stamp === STAMP_MAX) queueMicrotask(() => this.changed(change));
    else this.changed(change);
  }

  /** Makes this node's claim on `id`, if it has one, later than `stamp`. */
  outrank(id: string, stamp: number): void {
    const slot = this.table.claim(this.self, id);
    if (slot === NONE || this.table.stampAt(slot) > stamp) return;
    const change = this.#store({ ...this.table.claimAt(slot), stamp: Math.min(STAMP_MAX, stamp + 1) });
    if (change !== undefined) this.changed(change);
  }

  #store(claim: Claim): WinnerChange | undefined {
    const { table, self } = this, { id, handle, stamp, value } = claim, count = table.countOf(self);
    const change = table.put(self, id, handle, stamp, value);
    this.log.put(id, handle, stamp, value);
    this.onOwnChange?.(id, claim, table.countOf(self) - count);
    return change;
  }

  /** Withdraws this node's claim on `id`. */
  remove(id: string): void {
    const { table, self } = this, count = table.countOf(self);
    const change = table.remove(self, id);
    this.log.remove(id);
    this.onOwnChange?.(id, undefined, table.countOf(self) - count);
    if (change !== undefined) this.changed(change);
  }

  /** Calls `listener` whenever the winning claim on an id is added, changed or removed. */
  onChange(listener: (change: WinnerChange) => void): Unsubscribe {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  changed(change: WinnerChange): void {
    for (const listener of this.#listeners) this.guard("onChange", () => listener(change));
  }

  /**
   * Runs `call`, and catches and logs any error. An uncaught error would end the session with the peer that
   * sent the current frame.
   */
  guard(name: string, call: () => void): void {
    try {
      call();
    } catch (thrown) {
      this.#logger.error("a replicated table's callback threw an error", {
        callback: name,
        reason: reasonOf(thrown),
      });
    }
  }

  /**
   * Schedules an incremental sweep that frees the memory of dropped claims. The sweep notifies the `onChange`
   * listeners whenever it removes an id's winning claim.
   */
  sweepLater(): void {
    this.#sweeping ??= this.#clock.timer(0, () => {
      this.#sweeping = undefined;
      Scheduler.of(this.#clock).run("closing", this.#sweep(), this);
    });
  }

  *#sweep(): Job {
    while (!this.#isStopped && !this.table.sweep(SWEEP_SLOTS, (change) => this.changed(change))) {
      yield SWEEP_SLOTS;
    }
  }

  /**
   * Recounts a part of the table's claims. After the last part, corrects each owner's count and digest, and
   * returns the number of owners that needed a correction. Until then, returns 0.
   */
  verify(): number {
    return this.table.recount(VERIFY_SLOTS_PER_CALL)?.size ?? 0;
  }

  stop(): void {
    this.#isStopped = true;
    this.#sweeping?.cancel();
    this.#sweeping = undefined;
  }
}
