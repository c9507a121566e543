/** Passes the backlogs of one consumer to its handler, while this node has the consumer's lease. */
import { cutText } from "../../lib/codec/cut_text.ts";
import { describeThrown, FlotillaError, reasonOf } from "../../lib/errors.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import { onAbort } from "../../lib/on_abort.ts";
import { eventsName, QUIETLY, type StoredEvent } from "../log/backlogs.ts";
import { type Filter, filterOf, type Terms } from "../log/events.ts";
import { type Batch, BATCH_EVENTS_MAX, batchesOf, type Page } from "./batches.ts";
import { Bell } from "../../lib/bell.ts";
import { INTERNAL_CHANNEL } from "./presence_records.ts";
import type { Context } from "../leases/context.ts";
import { allOf } from "./context.ts";
import type { ConsumerEvent, ConsumerHandler } from "./contract.ts";
import type { Failure, Notes } from "../leases/notes.ts";
import { eventOf, gapFor, summaryOf } from "./options.ts";
import { giveCommand } from "./commands.ts";

/** How much one round reads, from all shards together, and at least from each. */
const ROUND = { events: 4_096, bytes: 4_194_304 };
const SHARD_EVENTS_MIN = 32;
/** What was read is not used for longer, in ms, because it may have been erased. */
const ROUND_MS_MAX = 1_000;
/** The time from one round to the next, in ms: at least, and for each shard. So the batches grow with the load. */
const PACE_MS = { min: 20, shard: 2 };
/** The pause after a failure of the handler, in ms. It doubles with each further one. */
export const FAILURE_PAUSE_MS = { first: 250, max: 30_000 } as const;
/** The longest pause for which a handler can ask, in ms. */
export const RETRY_AFTER_MS_MAX = 3_600_000;
/** From this pause on, another node should try, and this one again once its failure is so old. In ms. */
const STUCK_MS = { pause: 2_000, forgotten: 60_000 };
const BATCH_GROWTH = 1.25;
const STORE_PAUSE_MS = 500;
/** After so many ms, the runner reads all shards, in case a notice was lost. */
const REREAD_MS = 60_000;
const FAILURE_BYTES_MAX = 300;
/** An event is skipped when it has failed so often in a row, after the next one has succeeded. */
const OVERTAKEN_FAILURES = 4;

export interface Task {
  readonly name: string;
  readonly terms: string;
  readonly timeoutMs: number;
  readonly skipAfterMs: number;
  readonly handler: ConsumerHandler;
}

/** The lease table, as a runner sees it. */
export interface LeaseTable {
  /** Whether this node has the lease right now. */
  mayRun(): boolean;
  notes(): Notes;
  failureChanged(): void;
}

/** One time of having the lease. */
interface Tenure {
  readonly shards: number;
  readonly end: AbortController;
  readonly unwatch: readonly Unsubscribe[];
  /** The shards to read, in the order of their turn. */
  readonly due: Set<number>;
  /** By shard: up to where the events are handled. */
  readonly cursors: Map<number, string>;
  rereadAt: number;
  /** The ids of the events that were handled ahead of their turn. */
  readonly ahead: Set<string>;
  /** The event that fails alone although the one after it has just succeeded, and how often it has failed since. */
  overtaken: { readonly id: string; readonly failures: number } | undefined;
}

export class Runner {
  readonly counts: { handled: number; failures: number } = { handled: 0, failures: 0 };
  /** Why the latest call of the handler on this node has failed. */
  ownFailure: string | null = null;
  /** The latest failure on any node, while this one `isRunning`. */
  failure: Failure | null = null;
  /** Resolves after `finish()`, when the last call has ended and its events are acknowledged. */
  readonly finished: Promise<void>;
  readonly #context: Context;
  readonly #task: Task;
  readonly #leaseTable: LeaseTable;
  readonly #wants: Filter;
  readonly #bell: Bell;
  /** By shard: the cursors that the store does not have yet. */
  readonly #unacknowledged = new Map<number, string>();
  #tenure: Tenure | undefined;
  /** Halves with each failure, because a backend may fail on a batch that is too long for its limits or its time. */
  #batchEvents = BATCH_EVENTS_MAX;
  #pauseMs = 0;
  #pausedUntil = 0;
  /** The latest command that the runner has acted on. */
  #orderId = "";
  /** Since when the event of `failure` has failed alone. */
  #aloneSince = 0;
  #dueAt = 0;
  #isFinishing = false;

  constructor(context: Context, task: Task, leaseTable: LeaseTable) {
    this.#context = context;
    this.#task = task;
    this.#leaseTable = leaseTable;
    const terms = JSON.parse(task.terms) as Terms, wants = filterOf(task.name, terms);
    // The store records these events for the pattern `*`, too.
    this.#wants = (kind, channel) =>
      wants(kind, channel) && (channel !== INTERNAL_CHANNEL || terms.channels.includes(channel));
    this.#bell = new Bell(context.clock);
    this.finished = this.#run();
  }

  /** Must be called when `mayRun()` or the notes may have changed. */
  review(): void {
    const mayRun = this.#leaseTable.mayRun(), notes = this.#leaseTable.notes(), { shards } = notes;
    if (!mayRun && this.#context.clock.now() > this.#pausedUntil + STUCK_MS.forgotten) this.ownFailure = null;
    if (!mayRun || this.#tenure?.shards !== shards) this.interrupt();
    if (this.#hasNewCommand) this.#bell.ring();
    if (!mayRun || this.#tenure !== undefined || this.#isFinishing) return;
    const due = new Set<number>(),
      changed = (shard: number) => (): void => {
        if (!due.has(shard)) this.#bell.ring();
        due.add(shard);
      };
    const unwatch = allOf(shards).map((shard) =>
      this.#context.store.watch(eventsName(shard), changed(shard))
    );
    this.#tenure = {
      shards,
      end: new AbortController(),
      unwatch,
      due,
      cursors: new Map(),
      rereadAt: 0,
      ahead: new Set(),
      overtaken: undefined,
    };
    this.#inherit(notes.failureOf(this.#task.name));
    this.#bell.ring();
  }

  get isRunning(): boolean {
    return this.#tenure !== undefined;
  }

  /** Whether the handler has failed several times in a row. */
  get isStuck(): boolean {
    return this.ownFailure !== null && this.#pauseMs >= STUCK_MS.pause;
  }

  /** Stops waiting for the current call of the handler. */
  interrupt(): void {
    const tenure = this.#tenure;
    this.#tenure = undefined;
    tenure?.unwatch.forEach((unwatch) => unwatch());
    tenure?.end.abort(new FlotillaError("aborted", "this node has stopped handling the consumer's events"));
  }

  /** Begins no further call of the handler. */
  finish(): void {
    this.#isFinishing = true;
    this.#bell.ring();
  }

  get #hasNewCommand(): boolean {
    return this.#leaseTable.notes().commandOf(this.#task.name).id !== this.#orderId;
  }

  /** Goes on where the consumer's last node has stopped. */
  #inherit(failure: Failure | null): void {
    const { clock } = this.#context, now = clock.now();
    this.failure = failure;
    if (failure === null) return void (this.#pausedUntil = 0);
    const askedMs = Math.min(failure.retryAt - clock.wallTime(), RETRY_AFTER_MS_MAX);
    this.#pausedUntil = Math.max(Math.min(this.#pausedUntil, now + this.#pauseMs), now + askedMs);
    this.#orderId = failure.orderId;
    this.#aloneSince = now - failure.aloneMs;
    this.#batchEvents = Math.ceil(failure.events / 2);
  }

  async #run(): Promise<void> {
    const { clock } = this.#context;
    while (!this.#isFinishing) {
      const tenure = this.#tenure, now = clock.now();
      if (this.#hasNewCommand) {
        this.#orderId = this.#leaseTable.notes().commandOf(this.#task.name).id;
        this.#pausedUntil = Math.min(this.#pausedUntil, now);
      }
      const dueAt = tenure === undefined
        ? Infinity
        : Math.max(this.#dueAt, this.#pausedUntil, tenure.due.size > 0 ? 0 : tenure.rereadAt);
      if (tenure === undefined || now < dueAt) await this.#bell.wait(Math.ceil(dueAt - now));
      else await this.#round(tenure, now);
    }
    this.interrupt();
    await this.#acknowledgeAll();
  }

  async #round(tenure: Tenure, startedAt: number): Promise<void> {
    const { clock, logger } = this.#context, { due, cursors } = tenure;
    if (startedAt >= tenure.rereadAt) {
      for (const shard of allOf(tenure.shards)) due.add(shard);
      tenure.rereadAt = startedAt + REREAD_MS;
    }
    const shards = [...due];
    due.clear();
    this.#dueAt = startedAt + Math.max(PACE_MS.min, shards.length * PACE_MS.shard);
    const { pages, isComplete } = await this.#readAll(tenure, shards, cursors), readAt = clock.now();
    if (this.#tenure !== tenure) return;
    const { skipped } = this.#leaseTable.notes().commandOf(this.#task.name);
    const current = (stored: StoredEvent): ConsumerEvent | undefined => {
      const event = eventOf(stored, this.#wants);
      if (event === undefined || tenure.ahead.has(event.id)) return undefined;
      return event.id === skipped ? gapFor(event) : event;
    };
    // The event that has failed alone comes first and alone again, so that it stays the one to name.
    const failing = this.failure?.event;
    const isFailing = (event: ConsumerEvent | undefined): boolean =>
      event?.id === failing?.id || (event?.type === "gap" && event.skipped?.id === failing?.id);
    const at = failing ? pages.findIndex(({ events }) => events.map(current).some(isFailing)) : -1;
    if (at > 0) pages.unshift(...pages.splice(at, 1));
    // What has failed was erased or dropped. The gap of a full backlog is in no page.
    if (isComplete && (pages.length === 0 || (failing && at < 0 && failing.type !== "gap"))) this.#recover();
    if (isComplete && pages.length === 0) tenure.ahead.clear();
    const limit = (): number => this.failure?.event ? 1 : this.#batchEvents;
    let events = 0;
    for (const batch of batchesOf(pages, current, Math.floor(clock.wallTime()), limit)) {
      if (!this.#mayCall(tenure)) return;
      if (batch.events.length > 0) {
        const fault = await this.#call(batch.events, tenure.end.signal);
        if (fault !== undefined) return await this.#failed(tenure, batch, fault.thrown);
        if (at < 0 || batch.events.some(isFailing)) {
          if (this.failure !== null) logger.info("a consumer works again", { consumer: this.#task.name });
          this.#recover();
        }
        this.#batchEvents = Math.min(Math.ceil(BATCH_GROWTH * this.#batchEvents), BATCH_EVENTS_MAX);
      }
      for (const [shard, cursor] of batch.cursors) {
        cursors.set(shard, cursor);
        this.#unacknowledged.set(shard, cursor);
        // The shards that this round does not reach come first in the next.
        if (due.delete(shard)) due.add(shard);
      }
      events += batch.events.length;
      if (clock.now() > readAt + ROUND_MS_MAX) break;
    }
    if (events >= ROUND.events) this.#dueAt = 0;
  }

  #mayCall(tenure: Tenure): boolean {
    return !this.#isFinishing && this.#tenure === tenure && this.#leaseTable.mayRun();
  }

  #recover(): void {
    if (this.failure !== null) this.#leaseTable.failureChanged();
    this.failure = this.ownFailure = null;
    this.#pauseMs = 0;
  }

  async #failed(tenure: Tenure, { events, cursors }: Batch, thrown: unknown): Promise<void> {
    const { clock, logger } = this.#context, { name: consumer, skipAfterMs } = this.#task;
    // Another node may go on during the pause, and must begin with what has failed.
    if (!tenure.end.signal.aborted) await this.#acknowledgeAll();
    if (this.#tenure !== tenure) return;
    const now = clock.now(), event = events.length === 1 ? summaryOf(events[0] as ConsumerEvent) : null;
    if (event === null || event.id !== this.failure?.event?.id) this.#aloneSince = now;
    const reason = this.ownFailure = cutText(reasonOf(thrown), FAILURE_BYTES_MAX);
    const aloneMs = Math.floor(now - this.#aloneSince), { overtaken } = tenure;
    tenure.overtaken = undefined;
    this.failure = { reason, events: events.length, event, aloneMs, retryAt: 0, orderId: this.#orderId };
    this.#batchEvents = Math.ceil(events.length / 2);
    this.#pauseMs = Math.min(2 * this.#pauseMs || FAILURE_PAUSE_MS.first, FAILURE_PAUSE_MS.max);
    this.#pausedUntil = now + this.#pauseMs;
    const isBusy = this.#heed(thrown);
    logger.error("a consumer has failed, and gets its events again", {
      consumer,
      events: events.length,
      ...event,
      pauseMs: Math.round(this.#pausedUntil - now),
      ...thrown instanceof FlotillaError ? { reason: reasonOf(thrown) } : describeThrown(thrown),
    });
    this.#leaseTable.failureChanged();
    if (event === null || event.type === "gap" || aloneMs < skipAfterMs || isBusy) return;
    // An outage may have ended just before the next event, and only on some replicas of a backend.
    const failures = overtaken?.id === event.id ? overtaken.failures + 1 : 0;
    if (failures === OVERTAKEN_FAILURES) {
      await giveCommand(this.#context, consumer, event.id)
        .catch((thrown) => logger.debug("cannot skip an event yet", { consumer, reason: reasonOf(thrown) }));
    } else if (failures > 0 || await this.#tryNext(tenure, new Map([...tenure.cursors, ...cursors]))) {
      tenure.overtaken = { id: event.id, failures };
      this.#pausedUntil = clock.now();
    }
  }

  /** Lengthens the pause if the handler's error asks for that. Returns whether it does. */
  #heed(thrown: unknown): boolean {
    const { clock } = this.#context, asked = (thrown as { retryAfterMs?: unknown } | null)?.retryAfterMs;
    if (typeof asked !== "number" || !(asked > 0)) return false;
    const askedMs = Math.min(asked, RETRY_AFTER_MS_MAX);
    this.#pausedUntil = Math.max(this.#pausedUntil, clock.now() + askedMs);
    this.failure &&= { ...this.failure, retryAt: Math.ceil(clock.wallTime() + askedMs) };
    return true;
  }

  /** Resolves with whether the handler has accepted the first event after `cursors`. A gap would prove nothing. */
  async #tryNext(tenure: Tenure, cursors: ReadonlyMap<number, string>): Promise<boolean> {
    const { pages } = await this.#readAll(tenure, [...tenure.due], cursors);
    const next = pages.values().flatMap(({ events }) => events).map((stored) => eventOf(stored, this.#wants))
      .find((event) => event !== undefined && event.type !== "gap");
    if (next === undefined || !this.#mayCall(tenure)) return false;
    const fault = await this.#call([next], tenure.end.signal);
    if (fault === undefined) tenure.ahead.add(next.id);
    else if (this.#heed(fault.thrown)) this.#leaseTable.failureChanged();
    return fault === undefined;
  }

  /** Resolves with the pages that have something, and with whether all `shards` have answered. */
  async #readAll(
    tenure: Tenure,
    shards: readonly number[],
    cursors: ReadonlyMap<number, string>,
  ): Promise<{ pages: Page[]; isComplete: boolean }> {
    const all = await Promise.all(shards.map((shard) => this.#read(tenure, shard, shards.length, cursors)));
    const pages = all.flatMap((page) => page ?? []);
    // The store tells only of an event in an empty backlog, so each of these is read until it is empty.
    for (const { shard } of pages) tenure.due.add(shard);
    return { pages, isComplete: !all.includes(undefined) };
  }

  /** Also acknowledges what was handled. Resolves with no page if the shard has nothing, and undefined if it is silent. */
  async #read(
    { due }: Tenure,
    shard: number,
    shards: number,
    cursors: ReadonlyMap<number, string>,
  ): Promise<Page[] | undefined> {
    const { views, clock, logger } = this.#context, { name: consumer, terms } = this.#task;
    const limit = Math.max(Math.ceil(ROUND.events / shards), SHARD_EVENTS_MIN);
    const query = {
      shard,
      consumer,
      after: cursors.get(shard) ?? "",
      limit,
      bytesMax: Math.ceil(ROUND.bytes / shards),
    };
    try {
      const [, pending] = await Promise.all([this.#acknowledge(shard), views.pending(query)]);
      // Otherwise, the consumer is being changed or removed.
      if (pending.terms === terms) {
        return pending.dropped > 0 || pending.end !== pending.start ? [{ ...pending, shard }] : [];
      }
    } catch (thrown) {
      logger.debug("cannot read a backlog", { consumer, reason: reasonOf(thrown) });
    }
    due.add(shard);
    this.#dueAt = Math.max(this.#dueAt, clock.now() + STORE_PAUSE_MS);
  }

  async #acknowledgeAll(): Promise<void> {
    await Promise.allSettled(Array.from(this.#unacknowledged.keys(), (shard) => this.#acknowledge(shard)));
  }

  async #acknowledge(shard: number): Promise<void> {
    const cursor = this.#unacknowledged.get(shard);
    if (cursor === undefined) return;
    await this.#context.store.write(QUIETLY, { kind: "ack", shard, consumer: this.#task.name, cursor });
    if (this.#unacknowledged.get(shard) === cursor) this.#unacknowledged.delete(shard);
  }

  /** Resolves with undefined if the handler has succeeded. */
  async #call(
    events: readonly ConsumerEvent[],
    ended: AbortSignal,
  ): Promise<{ thrown: unknown } | undefined> {
    const { clock, logger } = this.#context, { name: consumer, handler, timeoutMs } = this.#task;
    const call = new AbortController(), { promise: givenUp, reject } = Promise.withResolvers<never>();
    const giveUp = (reason: unknown): void => {
      reject(reason);
      call.abort(reason);
    };
    const late = (): void =>
      giveUp(new FlotillaError("timeout", `the handler has taken more than its timeoutMs of ${timeoutMs}`));
    const timer = clock.timer(timeoutMs, late), stopListening = onAbort(ended, () => giveUp(ended.reason));
    const gaps = events.filter((event) => event.type === "gap"), count = events.length;
    try {
      await Promise.race([givenUp, (async () => await handler(events, { signal: call.signal }))()]);
      for (const { dropped, skipped } of gaps) {
        logger.warn("a consumer has missed events", { consumer, dropped, ...skipped });
      }
      this.counts.handled += count;
    } catch (thrown) {
      if (!ended.aborted) this.counts.failures++;
      return { thrown };
    } finally {
      timer.cancel();
      stopListening();
    }
  }
}
