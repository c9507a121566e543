import { sleep } from "../../lib/clock.ts";
import { reasonOf, shown } from "../../lib/errors.ts";
import { type Document, Y } from "../../lib/runtime/packages/yjs.ts";
import type { Holding } from "./budget.ts";
import type { Context } from "./context.ts";
import { refusal } from "./reasons.ts";
import { stepsFor, STRUCT_BYTES, weigh, type Weight } from "./weight.ts";
import { bytesDeletedBy, clockOf, structsIn } from "./yjs_adapter.ts";

/** The most that the state of one cursor may have, as JSON. */
export const CURSOR_BYTES_MAX = 65_536;
/** What an empty document takes, with its copy and a connection. */
const EMPTY_BYTES = 32_768;
/** What the awareness keeps of each cursor that it has ever seen. */
const CURSOR_BYTES = 200;
/** Measuring a document means encoding it, so clients can cause that only once in this many ms. */
const MEASURE_MS = 1_000;
const UNMEASURED_BYTES = 65_536;
/** An edit that only deletes so many ranges is never refused. */
const FREE_DELETIONS = 1_000;

/** How large one open document is, in the store and in the heap. It decides whether the document may grow. */
export class Footprint implements Holding {
  readonly name: string;
  readonly holders: Set<string> = new Set();
  /** The encoded size of the document when it was measured, plus all updates since. */
  bytes = 0;
  /** As the ledger counts it. */
  heapBytes = 0;
  readonly evict: () => void;
  readonly #context: Context;
  readonly #document: Document;
  #contentBytes = 0;
  /** The length of each cursor's JSON, and their sum. */
  readonly #cursors = new Map<number, number>();
  #cursorBytes = 0;
  /** What each holder was charged since the document was measured. */
  readonly #charged = new Map<string, number>();
  #measuredAt = -Infinity;
  #measuredBytes = 0;
  /** The encoded size of what was deleted since the document was measured. */
  #deletedBytes = 0;

  /** `holder` opens the document. Throws if there is no room for an empty one. */
  constructor(context: Context, document: Document, holder: string | undefined, evict: () => void) {
    const { budget } = context;
    this.evict = evict;
    this.#context = context;
    this.#document = document;
    this.name = document.name;
    if (holder !== undefined) this.holders.add(holder);
    budget.demandMemory(this, EMPTY_BYTES, holder);
    budget.holdings.add(this);
    this.#settle();
    document.on("afterTransaction", (transaction) => this.#deletedBytes += bytesDeletedBy(transaction));
    document.on("afterAllTransactions", () => this.#settle());
    document.awareness.on(
      "update",
      (change: Record<string, number[]>) => this.#countCursors(Object.values(change).flat()),
    );
    document.on("destroy", () => {
      this.#count(0);
      budget.holdings.delete(this);
    });
  }

  /** The scheduler's steps to encode or to load the whole document. */
  get steps(): number {
    return stepsFor(structsIn(this.#document), this.bytes);
  }

  /** What the encoded document has at least. After large deletions it is 0, since holders then wait for a measurement. */
  get leastBytes(): number {
    if (this.#deletedBytes > UNMEASURED_BYTES) return 0;
    return Math.max(this.#measuredBytes - this.#deletedBytes, 0);
  }

  /** Counts an update that no limit applies to, such as the server's own. */
  add(update: Uint8Array, { contentBytes }: Weight = weigh(update)): void {
    this.bytes += update.length;
    this.#contentBytes += contentBytes;
  }

  /** Counts updates from the log before they are applied. Throws if there is no memory for them. */
  admitStored(updates: readonly Uint8Array[]): void {
    const weights = updates.map(weigh);
    const heapBytes = weights.reduce((sum, weight) => sum + heapOf(weight), 0);
    if (this.#mayBeOverestimated(heapBytes)) this.measure();
    this.#context.budget.demandMemory(this, heapBytes);
    updates.forEach((update, at) => this.add(update, weights[at]));
  }

  /** Runs a hook that loads into the document. While there is no room at all, what it tries to write throws. */
  async guard(hook: () => Promise<unknown>): Promise<void> {
    const demandRoom = (): void => this.#context.budget.demandMemory(this, EMPTY_BYTES);
    this.#document.on("beforeAllTransactions", demandRoom);
    try {
      await hook();
    } finally {
      this.#document.off("beforeAllTransactions", demandRoom);
    }
  }

  /** Counts what a hook has loaded into the document already. Throws if it cannot stay. */
  admitLoaded(updates: readonly Uint8Array[]): void {
    for (const update of updates) this.add(update);
    this.#count(0);
    this.#context.budget.demandMemory(this, this.#estimate);
    this.#settle();
  }

  /** Rejects unless a client's update may be applied. Yjs would apply a part of a malformed one, and report no error. */
  async admitEdit(update: Uint8Array, holder: string | undefined): Promise<void> {
    const { budget, documentBytesMax } = this.#context;
    await budget.turn(holder, stepsFor(0, update.length));
    const { news, weight } = this.#newsIn(update);
    budget.spend(holder, stepsFor(weight.structs, 0));
    // A full document can still be opened, and made shorter.
    if (weight.structs === 0) return this.#admitDeletions(weight.deletions, holder);
    const isTooLarge = (): boolean => this.bytes + news.length > documentBytesMax;
    const lacksQuota = holder !== undefined && !budget.quotas.allows(holder, news.length);
    if (isTooLarge() || lacksQuota || this.#mayBeOverestimated(heapOf(weight), holder)) {
      await this.#measureSoon(holder);
    }
    if (isTooLarge()) {
      const why = `it would have ${
        this.bytes + news.length
      } bytes, and documentBytesMax is ${documentBytesMax}`;
      throw refusal("document-too-large", "too-large", `cannot edit ${this.#title}: ${why}`);
    }
    if (holder !== undefined) budget.demandQuota(this.name, news.length, holder);
    budget.demandMemory(this, heapOf(weight), holder);
    this.#charge(holder, news.length);
    // The listener of the document's updates adds its content. Until then, other edits must not take this room.
    this.#count(this.heapBytes + heapOf(weight));
  }

  /** Throws unless a client may show these cursors. */
  admitCursors(states: ReadonlyMap<number, unknown>, holder: string | undefined): void {
    let growth = 0;
    for (const [client, state] of states) {
      const { length } = JSON.stringify(state);
      if (length > CURSOR_BYTES_MAX) {
        const why =
          `its state has ${length} bytes, and may have ${CURSOR_BYTES_MAX}; send the URL of a picture instead`;
        throw refusal("cursor-too-large", "too-large", `cannot show a cursor in ${this.#title}: ${why}`);
      }
      const earlier = this.#cursors.get(client);
      growth += earlier === undefined ? CURSOR_BYTES + 2 * length : 2 * (length - earlier);
    }
    if (growth > 0) this.#context.budget.demandMemory(this, growth, holder);
  }

  /** Returns the whole document as an update. Gives back what holders have paid for content that is gone. */
  measure(): Uint8Array {
    const state = Y.encodeStateAsUpdate(this.#document);
    const charged = this.#charged.values().reduce((sum, bytes) => sum + bytes, 0);
    const goneShare = Math.min(Math.max(this.bytes - state.length, 0) / charged, 1);
    for (const [holder, bytes] of this.#charged) {
      this.#context.budget.quotas.charge(holder, -bytes * goneShare);
    }
    this.#charged.clear();
    this.bytes = state.length;
    this.#measuredBytes = state.length;
    this.#deletedBytes = 0;
    this.#contentBytes = weigh(state).contentBytes;
    this.#measuredAt = this.#context.cluster.node.clock.now();
    this.#settle();
    return state;
  }

  /** Whether growth would be refused, although the estimate may count content that was deleted. */
  #mayBeOverestimated(heapBytes: number, holder?: string): boolean {
    return this.bytes > this.#measuredBytes + UNMEASURED_BYTES &&
      !this.#context.budget.hasRoom(this, heapBytes, holder);
  }

  get #title(): string {
    return `the document ${shown(this.name)}`;
  }

  get #estimate(): number {
    const cursorBytes = CURSOR_BYTES * this.#document.awareness.meta.size + 2 * this.#cursorBytes;
    return EMPTY_BYTES + STRUCT_BYTES * structsIn(this.#document) + this.#contentBytes + cursorBytes;
  }

  /** A provider may send an edit twice: from its queue, and in its answer. */
  #newsIn(update: Uint8Array): { news: Uint8Array; weight: Weight } {
    try {
      const weight = weigh(update);
      const isNew = weight.from.entries().every(([author, clock]) =>
        clock >= clockOf(this.#document, author)
      );
      if (isNew) return { news: update, weight };
      const news = Y.diffUpdate(update, Y.encodeStateVector(this.#document));
      return { news, weight: weigh(news) };
    } catch (thrown) {
      throw refusal("malformed-update", "malformed", `cannot edit ${this.#title}: ${reasonOf(thrown)}`);
    }
  }

  #admitDeletions(deletions: number, holder: string | undefined): void {
    const { budget } = this.#context;
    const bytes = STRUCT_BYTES * deletions;
    if (deletions > FREE_DELETIONS && !budget.memory.fits(bytes)) budget.demandMemory(this, bytes, holder);
  }

  #charge(holder: string | undefined, bytes: number): void {
    if (holder === undefined) return;
    this.#context.budget.quotas.charge(holder, bytes);
    this.#charged.set(holder, (this.#charged.get(holder) ?? 0) + bytes);
  }

  async #measureSoon(holder: string | undefined): Promise<void> {
    const { budget, cluster: { node: { clock } } } = this.#context;
    const measuredAt = this.#measuredAt;
    const waitMs = measuredAt + MEASURE_MS - clock.now();
    if (waitMs > 0) await sleep(clock, waitMs);
    await budget.turn(holder, this.steps);
    if (this.#measuredAt === measuredAt) this.measure();
  }

  #countCursors(clients: readonly number[]): void {
    for (const client of clients) {
      const state = this.#document.awareness.states.get(client);
      const length = state === undefined ? 0 : JSON.stringify(state).length;
      this.#cursorBytes += length - (this.#cursors.get(client) ?? 0);
      if (length === 0) this.#cursors.delete(client);
      else this.#cursors.set(client, length);
    }
    this.#settle();
  }

  #settle(): void {
    this.#count(this.#estimate);
  }

  #count(heapBytes: number): void {
    const { holdings, memory } = this.#context.budget;
    if (!holdings.has(this)) return;
    memory.add(heapBytes - this.heapBytes);
    this.heapBytes = heapBytes;
  }
}

function heapOf({ structs, contentBytes }: Weight): number {
  return STRUCT_BYTES * structs + contentBytes;
}
