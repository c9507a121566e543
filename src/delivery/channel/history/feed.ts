import { type Clock, sleep } from "../../../lib/clock.ts";
import { hasCode, reasonOf } from "../../../lib/errors.ts";
import type { Unsubscribe } from "../../../lib/events.ts";
import type { Logger } from "../../../lib/logger.ts";
import { Scheduler } from "../../../lib/load/scheduler.ts";
import { RETRY_MS } from "../../../store/log/patience.ts";
import { SLICE_BYTES, SLICE_ENTRIES } from "../../../store/log/reading.ts";
import { isPassing } from "../../../store/log/refusals.ts";
import type { LogSettings, LogStore, StoredEntry } from "../../../store/log/store.ts";
import { Groups } from "./groups.ts";
import { type From, type Heard, isLoss, type Opened } from "./open.ts";
import { Page } from "./page.ts";
import { type AfterOptions, isEmpty, Positions, type Step } from "./positions.ts";
import { logNameOf } from "./rules.ts";

/** What the scheduler counts for decoding and encoding an entry, and for passing a page to a follower. */
const ENTRY_STEPS = 2;
const FOLLOWER_STEPS = 3;
/** The pause after an error that will not pass soon, in ms. */
const FAULT_MS = 5_000;
/** A group that lags doubles its reads up to so many slices. That is twice what one call can write to Redis. */
const READ_SLICES_MAX = 32;

/** A subscriber or a listener on this node. */
export interface Follower {
  /** Only `Feed` uses these two. */
  group: Group | undefined;
  heard: Heard | undefined;
  /**
   * Returns how many publications the follower has taken. If that is not all, it leaves the feed at that position. -1
   * refuses even a page that has only deletions.
   */
  take(page: Page): number;
  /** The follower has left at `offset`. It must call `Feed.place()` when it has room again. */
  fellBehind(offset: string): void;
  /** The follower's position has moved without any entries, or the store may have lost some. */
  skipped(from: string, step: Step, isLoss: boolean): void;
}

type Watched = Pick<Step, "tail" | "lastOffset"> & Heard;

/** The followers at one position. Those that keep up share one group, and so one read and one encoding. */
export interface Group {
  offset: string;
  readonly followers: Set<Follower>;
  /** The step that has led here. */
  watched: Watched | undefined;
  /** Whether a follower may not have heard of the same losses as the others. */
  isUneven: boolean;
  isBusy: boolean;
}

export interface FeedContext {
  readonly store: LogStore;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The waiting groups of all feeds, each with the time up to which its followers have got everything. */
  readonly lagging: Map<Group, number>;
  open(positions: Positions, from: From): Promise<Opened>;
}

/** Passes one history to its followers on this node, to each at its own pace. */
export class Feed {
  readonly audience: string;
  readonly positions: Positions;
  /** All followers, also those that are in no group for now. */
  users = 0;
  readonly #context: FeedContext;
  /** Lacks a group while its followers are being served. */
  readonly #groups = new Groups<Group>();
  readonly #unwatch: Unsubscribe;
  #changes = 0;
  #hasEnded = false;

  constructor(context: FeedContext, audience: string, { ttlMs }: LogSettings) {
    const name = logNameOf(audience);
    this.#context = context;
    this.audience = audience;
    this.positions = new Positions(context.store, context.clock, name, ttlMs);
    this.#unwatch = context.store.watch(name, () => this.#changed());
  }

  end(): void {
    this.#hasEnded = true;
    this.#unwatch();
  }

  /**
   * Tries until the store answers. Resolves with undefined if the result is no longer wanted. `failed` is called after
   * each failure.
   */
  open(from: From, isWanted: () => boolean, failed?: (thrown: unknown) => void): Promise<Opened | undefined> {
    return this.#insist(() => this.#context.open(this.positions, from), isWanted, failed);
  }

  /** Makes `follower` get all entries after a step that it has just got. */
  begin(follower: Follower, step: Step): void {
    const watched = follower.heard = watchedOf(step);
    this.#enter(follower, step.end, watched);
  }

  /** Like `begin()`, but the follower has yet to get the entries of the step. */
  beginWith(follower: Follower, step: Step): void {
    const watched = follower.heard = watchedOf(step);
    this.#enter(follower, step.start, watched, [step]);
  }

  /** Lets a follower that has fallen behind go on after `offset`. */
  place(follower: Follower, offset: string): void {
    this.#enter(follower, offset, undefined);
  }

  /** Must be called now and then: see `EMPTY_RENEWAL_MS`. */
  renewEmptyPositions(): void {
    if (this.#groups.list().some(({ offset }) => isEmpty(offset))) this.#changed();
  }

  remove(follower: Follower): void {
    const { group } = follower;
    follower.group = undefined;
    if (group?.followers.delete(follower) === true && group.followers.size === 0) this.#groups.delete(group);
  }

  #enter(follower: Follower, offset: string, watched: Watched | undefined, ahead?: Step[]): void {
    this.remove(follower);
    const known = this.#groups.get(offset);
    const group = known ?? { offset, followers: new Set(), watched, isUneven: false, isBusy: false };
    if (known === undefined) this.#groups.add(group);
    this.#add(follower, group);
    if (known === undefined) void this.#pump(group, false, ahead);
  }

  #add(follower: Follower, group: Group): void {
    (follower.group = group).followers.add(follower);
    if (group.watched !== undefined && !isLoss(follower.heard as Heard, group.watched)) return;
    group.isUneven = true;
    void this.#pump(group);
  }

  #changed(): void {
    this.#changes++;
    for (const group of this.#groups.list()) void this.#pump(group, true);
  }

  async #insist<Result>(
    read: () => Promise<Result>,
    isWanted: () => boolean,
    failed?: (thrown: unknown) => void,
  ): Promise<Result | undefined> {
    const { clock, logger } = this.#context;
    while (isWanted() && !this.#hasEnded) {
      try {
        const step = await read();
        return isWanted() ? step : undefined;
      } catch (thrown) {
        failed?.(thrown);
        if (hasCode(thrown, "not-running")) return undefined;
        if (!isPassing(thrown)) logger.error("cannot read a history", { reason: reasonOf(thrown) });
        await sleep(clock, isPassing(thrown) ? RETRY_MS : FAULT_MS);
      }
    }
  }

  /**
   * Serves a group until it is at the end of the history, has merged with another, or is empty. If it
   * `mayServeAtOnce`, followers can be called during this call. `ahead` is what was read and not served yet.
   */
  async #pump(group: Group, mayServeAtOnce = false, ahead: Step[] = []): Promise<void> {
    if (group.isBusy || group.followers.size === 0) return;
    const { clock, lagging } = this.#context;
    group.isBusy = true;
    // Most groups are served without waiting. Entering each would fill V8's old generation with the map's former tables.
    let upTo = clock.now();
    try {
      const isWanted = (): boolean => group.followers.size > 0;
      const scheduler = Scheduler.of(clock);
      let slices = 1, readAt = clock.now();
      for (
        let changes = -1;
        changes !== this.#changes || group.offset !== group.watched?.tail || group.isUneven;
      ) {
        const { offset, watched } = group;
        // The followers' sockets take one slice a turn.
        if (ahead.length > 0) await this.#lag(group, upTo, scheduler.nextTurn());
        else {
          changes = this.#changes;
          readAt = clock.now();
          const options = {
            limit: slices * SLICE_ENTRIES,
            bytesMax: slices * SLICE_BYTES,
            isLive: true,
            watched,
          };
          const peeked = mayServeAtOnce ? this.positions.peekAfter(offset, options) : undefined;
          const read = peeked !== undefined && peeked.isCheckingLoss !== true
            ? peeked
            : await this.#lag(group, upTo, this.#insist(() => this.#read(group, options), isWanted));
          if (read === undefined) return;
          ahead = slices > 1 ? slicesOf(read) : [read];
          slices = read.end === read.tail ? 1 : Math.min(2 * slices, READ_SLICES_MAX);
        }
        if (!isWanted()) return;
        const step = ahead.shift() as Step;
        const isNews = step.end !== offset || step.isGap || group.isUneven ||
          isLoss(watched as Watched, step);
        group.watched = watchedOf(step);
        group.isUneven = false;
        if (step.end === step.tail) upTo = readAt;
        if (!isNews) continue;
        this.#groups.delete(group);
        const job = this.#serve(group, step);
        // Most rooms are served in one part, which costs less than a place in the scheduler's queue.
        const first = scheduler.isFree ? job.next() : undefined;
        if (first !== undefined) scheduler.spend(first.value);
        if (first?.done !== true) await this.#lag(group, upTo, scheduler.finish("delivery", this, job));
        if (!isWanted() || this.#merges(group)) return;
      }
      group.isBusy = false;
    } finally {
      lagging.delete(group);
    }
  }

  /** Counts `group` as lagging, before it waits for `work`. */
  #lag<Work>(group: Group, upTo: number, work: Work): Work {
    this.#context.lagging.set(group, upTo);
    return work;
  }

  /** An alarm waits for the store's verdict, which would otherwise cause a second one. */
  async #read({ offset, followers }: Group, options: AfterOptions): Promise<Step> {
    const step = await this.positions.after(offset, options);
    const mustWait = step.isCheckingLoss === true &&
      (step.isGap || [...followers].some(({ heard }) => isLoss(heard as Heard, step)));
    return mustWait ? await this.positions.after(offset, { ...options, awaitsLossCheck: true }) : step;
  }

  *#serve(group: Group, step: Step): Generator<number, number> {
    const { start, entries } = step, from = group.offset;
    const page = entries.length === 0 ? undefined : new Page(this.audience, step);
    group.offset = step.end;
    let steps = entries.length * ENTRY_STEPS;
    for (const follower of group.followers) {
      const isTold = isLoss(follower.heard as Heard, step);
      follower.heard = group.watched;
      if (start !== from || step.isGap || isTold) follower.skipped(from, step, isTold);
      const taken = page === undefined ? 0 : follower.take(page);
      if (page !== undefined && taken < page.publications.length && follower.group === group) {
        this.remove(follower);
        follower.fellBehind(page.publications[taken - 1]?.offset ?? start);
      }
      steps += FOLLOWER_STEPS + (taken >> 3);
      if (steps < 200) continue;
      yield steps;
      steps = 0;
    }
    return steps;
  }

  /** Enters a group at its new offset. Returns true if its followers have joined another group instead. */
  #merges(group: Group): boolean {
    const other = this.#groups.get(group.offset);
    if (other === undefined) this.#groups.add(group);
    else {
      for (const follower of group.followers) this.#add(follower, other);
    }
    return other !== undefined;
  }
}

/** Leaves out the entries, which would stay in memory. */
function watchedOf({ tail, lastOffset, generation, eraFloor }: Step): Watched {
  return { tail, lastOffset, generation, eraFloor };
}

/** Cuts a long step into steps of one slice each. */
function slicesOf(step: Step): Step[] {
  const { entries } = step, steps: Step[] = [];
  let { start, isGap } = step, first = 0, bytes = 0;
  for (const [at, entry] of entries.entries()) {
    bytes += entry.bytes.byteLength;
    if (at === first || (bytes <= SLICE_BYTES && at - first < SLICE_ENTRIES)) continue;
    const end = (entries[at - 1] as StoredEntry).offset;
    steps.push({ ...step, start, end, entries: entries.slice(first, at), isGap });
    [start, isGap, first, bytes] = [end, false, at, entry.bytes.byteLength];
  }
  return [...steps, { ...step, start, entries: entries.slice(first), isGap }];
}
