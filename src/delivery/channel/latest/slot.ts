import type { ByteBudget } from "../../../lib/byte_budget.ts";
import type { Clock, Timer } from "../../../lib/clock.ts";
import { type Job, Scheduler } from "../../../lib/load/scheduler.ts";
import type { Feed, Follower, Group } from "../history/feed.ts";
import type { Heard } from "../history/open.ts";
import { Page } from "../history/page.ts";
import type { Step } from "../history/positions.ts";
import { type Deletions, LATE_MS } from "./deletions.ts";
import type { Saver } from "./saver.ts";
import { NoValue, Value } from "./value.ts";

/** What the scheduler counts for offering a value to a watcher, and how many it serves at a time. */
const WATCHER_STEPS = 2;
const WATCHERS_AT_ONCE = 200;

/** A connection or a listener. */
export interface Watcher {
  /** The slot may have a newer value. The watcher calls `takeFor()` when it has room. */
  changed(slot: Slot): void;
}

export interface SlotContext {
  readonly clock: Clock;
  readonly budget: ByteBudget;
  readonly saver: Pick<Saver, "save">;
  readonly deletions: Pick<Deletions, "deleteUpTo">;
}

/**
 * A node's copy of one channel's value, while it has watchers. It accepts only higher versions, from peers and from the
 * store, and sees to it that the store gets what the watchers have got.
 */
export class Slot implements Follower {
  group: Group | undefined = undefined;
  heard: Heard | undefined = undefined;
  /** The highest that this slot has seen, or "". */
  version = "";
  /** How many of the watchers are connections. */
  connections = 0;
  /** Each with the rank that it has got. */
  readonly watchers: Map<Watcher, string> = new Map();
  readonly #feed: Feed;
  readonly #context: SlotContext;
  /** Undefined if there is no memory for it. The store is asked then. */
  #value: Value | NoValue | undefined;
  /** See `rankOf()`. */
  #rank = "";
  /** The highest rank that the store is known to have. */
  #stored = "";
  /** Runs while the store lacks the rank. */
  #check: Timer | undefined;
  #loads = 0;
  #isSpreading = false;
  #hasNews = false;
  #hasEnded = false;

  constructor(feed: Feed, context: SlotContext) {
    this.#feed = feed;
    this.#context = context;
    void this.#load();
  }

  get audience(): string {
    return this.#feed.audience;
  }

  accept(value: Value | NoValue): void {
    const rank = rankOf(value);
    if (rank < this.#rank || (rank === this.#rank && this.#value !== undefined)) return;
    this.#keep(value);
    this.#rank = rank;
    this.version = value.version;
    this.#checkLater();
    this.#hasNews = true;
    if (this.#isSpreading) return;
    this.#isSpreading = true;
    Scheduler.of(this.#context.clock).run("delivery", this.#spread(), this);
  }

  /** Returns the value if `watcher` lacks it, and notes that it has it now. */
  takeFor(watcher: Watcher): Value | NoValue | undefined {
    if ((this.watchers.get(watcher) ?? this.#rank) >= this.#rank) return undefined;
    if (this.#value !== undefined) this.watchers.set(watcher, this.#rank);
    else if (this.#loads === 0) void this.#load();
    return this.#value;
  }

  end(): void {
    this.#hasEnded = true;
    this.#check?.cancel();
    if (this.#stored < this.#rank) this.#rescue();
    this.#keep(undefined);
    this.#feed.remove(this);
    this.#feed.end();
  }

  // --- As a follower of the channel's log ---

  take({ publications, to }: Page): number {
    const newest = publications.at(-1);
    if (newest?.offset === to) this.#acceptStored(Value.of(this.audience, newest));
    // The log ends with the notice of a deletion. Only its version says which values that includes.
    else void this.#load();
    return publications.length;
  }

  fellBehind(): void {}

  /** Gives the value or its deletion back to a store that may have lost it. */
  skipped(_from: string, { entries, isGap }: Step, isLoss: boolean): void {
    if (!isLoss && !(isGap && entries.length === 0)) return;
    this.#stored = "";
    this.#rescue();
    this.#checkLater();
    void this.#load();
  }

  #acceptStored(value: Value | NoValue): void {
    if (rankOf(value) > this.#stored) this.#stored = rankOf(value);
    this.accept(value);
  }

  /** The node that has published a value may crash before it stores it. */
  #checkLater(): void {
    const rank = this.#rank;
    if (this.#check !== undefined || this.#stored >= rank || this.#hasEnded) return;
    this.#check = this.#context.clock.timer(LATE_MS, () => {
      this.#check = undefined;
      if (this.#stored < rank) {
        this.#rescue();
        if (this.#loads === 0) void this.#load();
      }
      this.#checkLater();
    });
    this.#check.unref?.();
  }

  /** The store refuses a version that it has already, or has deleted. */
  #rescue(): void {
    const { saver, deletions } = this.#context;
    if (this.#value instanceof Value) saver.save(this.audience, this.#value);
    // The next check repeats a call that fails.
    else if (this.#value !== undefined) deletions.deleteUpTo(this.audience, this.version).catch(() => {});
  }

  #keep(value: Value | NoValue | undefined): void {
    this.#context.budget.add(bytesOf(value) - bytesOf(this.#value));
    this.#value = value;
  }

  /** A call during a read causes another read, because the log may have changed since that began. */
  async #load(): Promise<void> {
    if (++this.#loads > 1) return;
    while (this.#loads > 0 && !this.#hasEnded) {
      const served = this.#loads;
      const opened = await this.#feed.open({ last: 1 }, () => !this.#hasEnded);
      this.#loads -= served;
      if (opened === undefined) return;
      const { entries, version = "" } = opened;
      const newest = entries.length === 0 ? undefined : new Page(this.audience, opened).publications.at(-1);
      const value = newest && Value.of(this.audience, newest);
      if (value !== undefined && value.version >= version) this.#acceptStored(value);
      // The store still has a deleted value. The next check removes it, should that deletion have failed halfway.
      else if (value !== undefined) this.accept(new NoValue(this.audience, version));
      else if (version !== "") this.#acceptStored(new NoValue(this.audience, version));
      if (this.group === undefined && !this.#hasEnded) this.#feed.begin(this, opened);
    }
  }

  /** Values that arrive meanwhile replace each other, so a busy node skips them, too. */
  *#spread(): Job {
    for (let count = 0; this.#hasNews;) {
      this.#hasNews = false;
      for (const watcher of this.watchers.keys()) {
        watcher.changed(this);
        if (++count % WATCHERS_AT_ONCE === 0) yield WATCHERS_AT_ONCE * WATCHER_STEPS;
      }
    }
    this.#isSpreading = false;
    const { budget } = this.#context;
    if (budget.used > budget.bytesMax && this.#value instanceof Value) this.#keep(undefined);
    return (this.watchers.size % WATCHERS_AT_ONCE + 1) * WATCHER_STEPS;
  }
}

/** Sorts like the versions, with a deletion behind the value of its version. */
function rankOf(value: Value | NoValue): string {
  return value instanceof Value ? value.version : `${value.version}~`;
}

function bytesOf(value: Value | NoValue | undefined): number {
  return value instanceof Value ? value.relayed.length : 0;
}
