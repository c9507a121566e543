import { BoundedMap } from "../../lib/collections/bounded_map.ts";
import type { Node } from "../../node/node.ts";
import type { ByteBudget } from "../../lib/byte_budget.ts";
import { OrderedNameMap } from "../../lib/collections/name_map.ts";
import { shown } from "../../lib/errors.ts";
import { Slots } from "../../lib/semaphore.ts";
import { leavesReserve, Quotas, RESERVE_SHARE } from "../../lib/load/growth.ts";
import { openAccount } from "../../lib/load/ledger.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import { TimeShare } from "../../lib/load/time_share.ts";
import { refusal } from "./reasons.ts";

/** Growth up to this size is typing. It may use half of the reserve, so that editors of a large document go on. */
const TYPING_BYTES = 4_096;
/** Work of fewer steps takes no turn: the limits on a client's messages bound it. */
const SMALL_STEPS = 1_000;
const TIME_SHARES_MAX = 10_000;
/** What a holder may use at once, in ms. Enough to open a large table, or some hundred small documents. */
const BURST_MS = 3_000;
/** A holder's loads share so many slots. A load takes one for each `SLOT_BYTES` of its log. */
const LOAD_SLOTS = 32;
const SLOT_BYTES = 32_768;
const UNKNOWN_SLOTS = 8;

/** What one open document takes, and for whom. */
export interface Holding {
  readonly name: string;
  readonly heapBytes: number;
  readonly holders: ReadonlySet<string>;
  /** Ends the document for its clients, and frees its memory. */
  evict(): void;
}

/** Shares the memory and the processor time of a node among the holders of documents: see ../../lib/load/growth.ts. */
export class Budget {
  readonly memory: ByteBudget;
  readonly quotas: Quotas;
  readonly holdings: Set<Holding> = new Set();
  /** By the `connectionConfig` of a sign-in, and by its `Connection`. The server's own connections have none. */
  readonly holders: WeakMap<object, string> = new WeakMap();
  readonly #node: Node;
  readonly #scheduler: Scheduler;
  readonly #loads = new Slots(LOAD_SLOTS);
  readonly #shares = new BoundedMap<TimeShare>(TIME_SHARES_MAX);

  constructor(node: Node, memoryBytesMax: number | undefined, userBytesPerHour: number) {
    this.#node = node;
    this.#scheduler = Scheduler.of(node.clock);
    this.memory = openAccount("documents", memoryBytesMax);
    this.quotas = new Quotas(node.clock, userBytesPerHour);
  }

  /** Whether `holding` may grow without a refusal, and without taking room from others. */
  hasRoom(holding: Holding, bytes: number, holder?: string): boolean {
    const { used, bytesMax } = this.memory;
    const reserveBytes = RESERVE_SHARE * bytesMax;
    const heldBytes = (): number => this.#heldFor(holding, holder);
    if (leavesReserve(this.memory, bytes, heldBytes)) return true;
    if (used + bytes > bytesMax - reserveBytes / 2) return false;
    // Edits stop short of what a load may take, so that a document can always be opened again.
    const isTyping = bytes <= TYPING_BYTES && holding.heapBytes + bytes <= bytesMax - reserveBytes;
    const isOnlyLoad = holder === undefined && heldBytes() === holding.heapBytes;
    return isTyping || isOnlyLoad;
  }

  /** Throws unless `holding` may grow. `holder` is that of an edit. Without one, the log or the database has the growth. */
  demandMemory(holding: Holding, bytes: number, holder?: string): void {
    if (this.hasRoom(holding, bytes, holder)) return;
    const { bytesMax } = this.memory;
    const document = shown(holding.name);
    const heldBytes = this.#heldFor(holding, holder) + bytes;
    const holders = holder ?? [...holding.holders].slice(0, 3).join(", ");
    this.#node.shortages.refused("documents", { document, holders, heldBytes, bytesMax });
    for (const surplus of this.#surplusBeside(holding, heldBytes)) {
      surplus.evict();
      if (this.hasRoom(holding, bytes, holder)) return;
    }
    const why =
      `that would take ${heldBytes} bytes of memory, and all documents of this node have ${bytesMax} (memoryBytesMax)`;
    // Another node may have room for somebody who holds little.
    const reason = heldBytes > RESERVE_SHARE * bytesMax ? "memory-limit" : "try-again-later";
    throw refusal(reason, "too-large", `cannot hold the document ${document}: ${why}`);
  }

  /** Yields the documents whose holders would all still have more than `heldBytes` without them, largest first. */
  *#surplusBeside(own: Holding, heldBytes: number): Generator<Holding> {
    const leastBytes = Math.max(heldBytes, RESERVE_SHARE * this.memory.bytesMax);
    const totals = new OrderedNameMap<number>();
    const count = ({ holders }: Holding, bytes: number): void => {
      for (const holder of holders) totals.set(holder, (totals.get(holder) ?? 0) + bytes);
    };
    for (const holding of this.holdings) count(holding, holding.heapBytes);
    for (const holding of [...this.holdings].sort((one, other) => other.heapBytes - one.heapBytes)) {
      const { holders, heapBytes } = holding;
      const keepsMore = (holder: string): boolean => (totals.get(holder) ?? 0) - heapBytes > leastBytes;
      if (holding === own || holders.size === 0 || !holders.values().every(keepsMore)) continue;
      count(holding, -heapBytes);
      yield holding;
    }
  }

  /** Runs one of a holder's loads. Her large documents load one after the other. `bytes` is the size of the log, if there is one. */
  async load<Result>(
    holder: string | undefined,
    bytes: number | undefined,
    work: () => Promise<Result>,
  ): Promise<Result> {
    // The server's own hooks may open further documents.
    if (holder === undefined) return await work();
    const slots = bytes === undefined
      ? UNKNOWN_SLOTS
      : Math.min(Math.ceil((bytes + 1) / SLOT_BYTES), LOAD_SLOTS);
    // A task that fails would fail the waiting ones, too.
    const [outcome] = await this.#loads.run(holder, slots, async () => {
      await this.#rested(holder);
      return await Promise.allSettled([work()]);
    });
    if (outcome.status === "rejected") throw outcome.reason;
    return outcome.value;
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
  #rested(holder: string | undefined): Promise<void> | undefined {
    const share = holder === undefined ? undefined : this.#shares.get(holder);
    return share && this.#scheduler.admit("request", share, 1);
  }

  #shareOf(holder: string): TimeShare {
    const share = this.#shares.get(holder) ?? new TimeShare(this.#node.clock, BURST_MS);
    this.#shares.set(holder, share);
    return share;
  }

  /** What `editor` holds together with `own`, or else the one of its holders who has the least. */
  #heldFor(own: Holding, editor: string | undefined): number {
    let least = Infinity;
    for (const holder of editor === undefined ? own.holders : [editor]) {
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
