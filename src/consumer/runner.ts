/** Passes the backlogs of one consumer to its handler, while this node has the consumer's lease. */
import { cutText } from "../lib/codec/cut_text.ts";
import { describeThrown, FlotillaError, reasonOf } from "../lib/errors.ts";
import type { Unsubscribe } from "../lib/events.ts";
import { onAbort } from "../lib/on_abort.ts";
import { eventsName, QUIETLY } from "../log/backlogs.ts";
import { type Filter, filterOf, type Terms } from "../log/events.ts";
import { BATCH_EVENTS_MAX, batchesOf, type Page } from "./batches.ts";
import { Bell } from "./bell.ts";
import { allOf, type Context } from "./context.ts";
import type { ConsumerEvent, ConsumerHandler } from "./contract.ts";

/** How much one round reads, from all shards together, and at least from each. */
const ROUND = { events: 4_096, bytes: 4_194_304 };
const SHARD_EVENTS_MIN = 32;
/** What was read is not used for longer, in ms, because it may have been erased. */
const ROUND_MS_MAX = 1_000;
/** The time from one round to the next, in ms: at least, and for each shard. So the batches grow with the load. */
const PACE_MS = { min: 20, shard: 2 };
/** The pause after a failure of the handler, in ms. It doubles with each further one. */
export const FAILURE_PAUSE_MS = { first: 250, max: 30_000 } as const;
/** From this pause on, another node should try, and this one again once its failure is so old. In ms. */
const STUCK_MS = { pause: 2_000, forgotten: 60_000 };
const BATCH_GROWTH = 1.25;
const STORE_PAUSE_MS = 500;
/** After so many ms, the runner reads all shards, in case a notice was lost. */
const REREAD_MS = 60_000;
const FAILURE_BYTES_MAX = 300;

export interface Task {
  readonly name: string;
  readonly terms: string;
  readonly timeoutMs: number;
  readonly handler: ConsumerHandler;
  /** Whether this node has the lease right now. */
  mayRun(): boolean;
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
}

export class Runner {
  readonly counts: { handled: number; failures: number } = { handled: 0, failures: 0 };
  /** Why the latest call of the handler has failed. */
  failure: string | null = null;
  /** Resolves after `finish()`, when the last call has ended and its events are acknowledged. */
  readonly finished: Promise<void>;
  readonly #context: Context;
  readonly #task: Task;
  readonly #wants: Filter;
  readonly #bell: Bell;
  /** By shard: the cursors that the store does not have yet. */
  readonly #unacknowledged = new Map<number, string>();
  #tenure: Tenure | undefined;
  /** Halves with each failure, because a backend may fail on a batch that is too long for its limits or its time. */
  #batchEvents = BATCH_EVENTS_MAX;
  #pauseMs = 0;
  #dueAt = 0;
  #isFinishing = false;

  constructor(context: Context, task: Task) {
    this.#context = context;
    this.#task = task;
    this.#wants = filterOf(task.name, JSON.parse(task.terms) as Terms);
    this.#bell = new Bell(context.clock);
    this.finished = this.#run();
  }

  /** Must be called when `mayRun()` or the number of shards may have changed. */
  review(shards: number): void {
    const mayRun = this.#task.mayRun();
    if (!mayRun && this.#context.clock.now() > this.#dueAt + STUCK_MS.forgotten) this.failure = null;
    if (!mayRun || this.#tenure?.shards !== shards) this.interrupt();
    if (!mayRun || this.#tenure !== undefined || this.#isFinishing) return;
    const due = new Set<number>(),
      changed = (shard: number) => (): void => {
        if (!due.has(shard)) this.#bell.ring();
        due.add(shard);
      };
    const unwatch = allOf(shards).map((shard) =>
      this.#context.store.watch(eventsName(shard), changed(shard))
    );
    this.#tenure = { shards, end: new AbortController(), unwatch, due, cursors: new Map(), rereadAt: 0 };
    this.#bell.ring();
  }

  /** Whether the handler has failed several times in a row. */
  get isStuck(): boolean {
    return this.failure !== null && this.#pauseMs >= STUCK_MS.pause;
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

  async #run(): Promise<void> {
    const { clock } = this.#context;
    while (!this.#isFinishing) {
      const tenure = this.#tenure, now = clock.now();
      const dueAt = tenure === undefined
        ? Infinity
        : Math.max(this.#dueAt, tenure.due.size > 0 ? 0 : tenure.rereadAt);
      if (tenure === undefined || now < dueAt) await this.#bell.wait(Math.ceil(dueAt - now));
      else await this.#round(tenure, now);
    }
    this.interrupt();
    await Promise.allSettled(Array.from(this.#unacknowledged.keys(), (shard) => this.#acknowledge(shard)));
  }

  async #round(tenure: Tenure, startedAt: number): Promise<void> {
    const { clock } = this.#context, { due, cursors } = tenure;
    if (startedAt >= tenure.rereadAt) {
      for (const shard of allOf(tenure.shards)) due.add(shard);
      tenure.rereadAt = startedAt + REREAD_MS;
    }
    const shards = [...due];
    due.clear();
    this.#dueAt = startedAt + Math.max(PACE_MS.min, shards.length * PACE_MS.shard);
    const pages = (await Promise.all(shards.map((shard) => this.#read(tenure, shard, shards.length)))).flat();
    // The store tells only of an event in an empty backlog, so each of these is read until it is empty.
    for (const { shard } of pages) due.add(shard);
    const readAt = clock.now();
    let events = 0;
    for (
      const batch of batchesOf(pages, this.#wants, Math.floor(clock.wallTime()), () => this.#batchEvents)
    ) {
      if (this.#isFinishing || this.#tenure !== tenure || !this.#task.mayRun()) return;
      if (batch.events.length > 0 && !await this.#call(batch.events, tenure.end.signal)) return;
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

  /** Also acknowledges what was handled. Resolves with no page if the shard has nothing, or does not answer. */
  async #read({ due, cursors }: Tenure, shard: number, shards: number): Promise<Page[]> {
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
    return [];
  }

  async #acknowledge(shard: number): Promise<void> {
    const cursor = this.#unacknowledged.get(shard);
    if (cursor === undefined) return;
    await this.#context.store.write(QUIETLY, { kind: "ack", shard, consumer: this.#task.name, cursor });
    if (this.#unacknowledged.get(shard) === cursor) this.#unacknowledged.delete(shard);
  }

  /** Resolves with whether the handler has succeeded. */
  async #call(events: readonly ConsumerEvent[], ended: AbortSignal): Promise<boolean> {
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
      for (const { dropped } of gaps) logger.warn("a consumer has missed events", { consumer, dropped });
      if (this.failure !== null) logger.info("a consumer works again", { consumer });
      this.counts.handled += count;
      this.failure = null;
      this.#pauseMs = 0;
      this.#batchEvents = Math.min(Math.ceil(BATCH_GROWTH * this.#batchEvents), BATCH_EVENTS_MAX);
      return true;
    } catch (thrown) {
      if (ended.aborted) return false;
      const pauseMs = this.#pauseMs = Math.min(
        2 * this.#pauseMs || FAILURE_PAUSE_MS.first,
        FAILURE_PAUSE_MS.max,
      );
      const details = thrown instanceof FlotillaError ? { reason: reasonOf(thrown) } : describeThrown(thrown);
      logger.error("a consumer has failed, and gets its events again", {
        consumer,
        events: count,
        pauseMs,
        ...details,
      });
      this.counts.failures++;
      this.#batchEvents = Math.ceil(count / 2);
      this.failure = cutText(reasonOf(thrown), FAILURE_BYTES_MAX);
      this.#dueAt = clock.now() + pauseMs;
      return false;
    } finally {
      timer.cancel();
      stopListening();
    }
  }
}
