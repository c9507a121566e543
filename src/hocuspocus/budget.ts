import type { Serving } from "../gateway/serving.ts";
import type { ByteBudget } from "../lib/byte_budget.ts";
import { OrderedNameMap } from "../lib/collections/name_map.ts";
import { shown } from "../lib/errors.ts";
import { leavesReserve, Quotas, RESERVE_SHARE } from "../load/growth.ts";
import { openAccount } from "../load/ledger.ts";
import { Scheduler } from "../load/scheduler.ts";
import { TimeShare } from "../load/time_share.ts";
import { refusal } from "./reasons.ts";

/** Growth up to this size is typing. It may use half of the reserve, so that editors of a large document go on. */
const TYPING_BYTES = 4_096;
/** Work of fewer steps takes no turn: the limits on a client's messages bound it. */
const SMALL_STEPS = 1_000;
const TIME_SHARES_MAX = 10_000;

/** What one open document takes, and for whom. */
export interface Holding {
  readonly name: string;
  readonly heapBytes: number;
  readonly holders: ReadonlySet<string>;
}

/** Shares the memory and the processor time of a node among the holders of documents: see ../load/growth.ts. */
export class Budget {
  readonly memory: ByteBudget;
  readonly quotas: Quotas;
  readonly holdings: Set<Holding> = new Set();
  /** By the `connectionConfig` of a sign-in, and by its `Connection`. The server's own connections have none. */
  readonly holders: WeakMap<object, string> = new WeakMap();
  readonly #serving: Serving;
  readonly #scheduler: Scheduler;
  /** The least recently used comes first. */
  readonly #shares = new OrderedNameMap<TimeShare>();

  constructor(serving: Serving, memoryBytesMax: number | undefined, userBytesPerHour: number) {
    this.#serving = serving;
    this.#scheduler = Scheduler.of(serving.clock);
    this.memory = openAccount("documents", memoryBytesMax);
    this.quotas = new Quotas(serving.clock, userBytesPerHour);
  }

  /** Throws unless `holding` may grow. Without `holder`, it grows for the one of its holders who has the least. */
  demandMemory(holding: Holding, bytes: number, holder?: string): void {
    const { used, bytesMax } = this.memory;
    const reserveBytes = RESERVE_SHARE * bytesMax;
    if (bytes <= TYPING_BYTES && used + bytes <= bytesMax - reserveBytes / 2) return;
    const heldBytes = (): number =>
      this.#leastHeld(holding, holder === undefined ? holding.holders : [holder]);
    if (leavesReserve(this.memory, bytes, heldBytes)) return;
    const document = shown(holding.name);
    const held = heldBytes() + bytes;
    this.#serving.shortages.refused("documents", {
      document,
      ...holder && { holder },
      heldBytes: held,
      bytesMax,
    });
    const why =
      `that would take ${held} bytes of memory, and all documents of this node have ${bytesMax} (memoryBytesMax)`;
    // Another node may have room for somebody who holds little.
    const reason = held > reserveBytes ? "memory-limit" : "try-again-later";
    throw refusal(reason, "too-large", `cannot hold the document ${document}: ${why}`);
  }

  /** Throws unless a holder may add so many bytes to the store. */
  demandQuota(name: string, bytes: number, holder: string): void {
    if (this.quotas.allows(holder, bytes)) return;
    const why = `${holder} may add ${this.quotas.bytesPerHour} bytes an hour (userBytesPerHour)`;
    throw refusal(
      "hourly-limit",
      "too-large",
      `cannot add ${bytes} bytes to the document ${shown(name)}: ${why}`,
    );
  }

  /** Resolves when work of so many steps may run. Returns undefined if it may run now. */
  turn(holder: string | undefined, steps: number): Promise<void> | undefined {
    if (steps < SMALL_STEPS) return undefined;
    return this.#scheduler.admit("request", holder === undefined ? this : this.#shareOf(holder), steps);
  }

  /** Counts work that could not wait for a turn. */
  spend(holder: string | undefined, steps: number): void {
    this.#scheduler.spend(steps);
    if (holder !== undefined && steps >= SMALL_STEPS) this.#shareOf(holder).charge(steps);
  }

  /** Resolves when a holder has paid for her earlier work. */
  rested(holder: string | undefined): Promise<void> | undefined {
    const share = holder === undefined ? undefined : this.#shares.get(holder);
    return share && this.#scheduler.admit("request", share, 1);
  }

  #shareOf(holder: string): TimeShare {
    const share = this.#shares.get(holder) ?? new TimeShare(this.#serving.clock);
    this.#shares.delete(holder);
    this.#shares.set(holder, share);
    const [oldest] = this.#shares;
    if (this.#shares.size > TIME_SHARES_MAX && oldest !== undefined) this.#shares.delete(oldest[0]);
    return share;
  }

  #leastHeld(own: Holding, holders: Iterable<string>): number {
    let least = Infinity;
    for (const holder of holders) {
      let held = own.heapBytes;
      for (const other of this.holdings) {
        if (other !== own && other.holders.has(holder)) held += other.heapBytes;
      }
      least = Math.min(least, held);
      if (least === own.heapBytes) break;
    }
    return least === Infinity ? own.heapBytes : least;
  }
}
