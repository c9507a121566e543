/**
 * Visits the buckets that are being checked, and reports to them until each has ended its loss check. See "Losses" in
 * ../README.md.
 */
import type { Clock, Timer } from "../../../lib/clock.ts";
import type { Logger } from "../../../lib/logger.ts";
import { onAbort } from "../../../lib/on_abort.ts";
import type { PeerLinksContext, RunStep } from "../calls/access.ts";
import { type Bucket, failure } from "../calls/bucket.ts";
import type { BucketState } from "../calls/last_seen_writes.ts";
import { plainStep, type Step } from "../calls/step.ts";
import type { Writers } from "../calls/writers.ts";

/** The first and the longest pause between two reports to a bucket, in ms. */
const PAUSE_MS = { first: 25, max: 400 };
/** The pause after Redis has failed, in ms. */
const RETRY_MS = 500;
/** The least time between two visits to all buckets, and the wait for further results before they are logged, in ms. */
const GATHER_MS = 1_000;
/** A read waits for a loss check so many times as long as that waits for a silent node. */
const WAITS_MAX = 3;
const BEING_CHECKED = Symbol();

/** This node's place among the others. */
export interface Peers extends Pick<PeerLinksContext, "isGuest" | "timeoutMs"> {
  /** Asks those of `ids` that are connected to visit a bucket. */
  ask(ids: readonly string[], bucket: number): void;
}

/** What a node that stops leaves with its peers. */
export interface Handover {
  /** For each bucket, `LastSeenWrites.seen`. */
  readonly seen: readonly (readonly number[])[];
  /** The nodes for which it has reported, with itself, and those that it has still awaited. */
  readonly left: readonly string[];
  readonly vanished: readonly string[];
}

export interface LossChecksContext {
  readonly buckets: readonly Bucket[];
  readonly writers: Writers;
  readonly peers: Peers;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly signal: AbortSignal;
  /** A bucket has ended a loss check. */
  settled(bucket: number, isLossy: boolean): void;
}

interface OpenCheck {
  readonly epoch: number;
  /** Since when this node has waited for the others while Redis answered, by `Clock.now()`. */
  since: number;
  readonly ended: PromiseWithResolvers<void>;
}

export class LossChecks {
  /** How many boundaries this node has seen, in all buckets. */
  readonly counts: { clean: number; lossy: number } = { clean: 0, lossy: 0 };
  readonly #context: LossChecksContext;
  /** All by bucket. */
  readonly #openChecks = new Map<number, OpenCheck>();
  readonly #visits = new Map<number, { isDue: boolean; readonly ended: Promise<void> }>();
  /** The generation before the present check. During a check, a bucket may have gone back to an earlier one. */
  readonly #generations: number[] = [];
  #logged = { clean: 0, lossy: 0 };
  #logging: Timer | undefined;
  #survey: Timer | undefined;
  #surveyedAt = -Infinity;

  constructor(context: LossChecksContext) {
    const { buckets, peers, signal } = this.#context = context;
    for (const [bucket, { lastSeen }] of buckets.entries()) {
      lastSeen.changed = (state, before) => this.#changed(bucket, state, before);
    }
    onAbort(signal, () => {
      this.#survey?.cancel();
      this.#logging?.cancel();
      for (const { ended } of this.#openChecks.values()) ended.resolve();
    });
    // Otherwise nobody might know how many writes a quiet bucket had.
    if (!peers.isGuest) this.survey();
  }

  /** Repeats a step that changes nothing, until it has run while its bucket was not being checked. */
  async after<Result>(bucket: number, step: Step<Result>, run: RunStep): Promise<Result> {
    const { clock, peers } = this.#context, deadline = clock.now() + WAITS_MAX * peers.timeoutMs;
    const decode: Step<Result | typeof BEING_CHECKED>["decode"] = (answer, reply) => {
      const result = step.decode(answer, reply);
      return reply.checkResult.isCheckingLoss ? BEING_CHECKED : result;
    };
    do {
      const result = await run({ ...step, decode });
      if (result !== BEING_CHECKED) return result;
      const { promise, resolve } = Promise.withResolvers<void>();
      const late = clock.timer(Math.max(Math.ceil(deadline - clock.now()), 0), resolve);
      await Promise.race([this.#openChecks.get(bucket)?.ended.promise, promise]);
      late.cancel();
    } while (clock.now() < deadline);
    throw failure(
      step,
      "unavailable",
      "the nodes have not found out yet whether it has lost writes; try again later",
    );
  }

  /** Visits all buckets soon. */
  survey(): void {
    const { buckets, writers, peers, clock, signal } = this.#context;
    if (signal.aborted) return;
    this.#survey ??= clock.timer(
      Math.max(Math.ceil(this.#surveyedAt + GATHER_MS - clock.now()), 0),
      async () => {
        // One call finds out when Redis is back, and which nodes it knows.
        while (!await writers.renew(peers.isGuest).then(() => true, () => signal.aborted)) {
          await this.#pause(
            RETRY_MS,
          );
        }
        const { vanished } = writers;
        this.#surveyedAt = clock.now();
        this.#survey = undefined;
        await Promise.all(buckets.map((_, bucket) => this.visit(bucket)));
        writers.forget(vanished);
      },
    );
  }

  /** Resolves when a later call has found the bucket without an open check, or the store has stopped. */
  visit(bucket: number): Promise<void> {
    const visit = this.#visits.get(bucket) ??
      { isDue: true, ended: Promise.resolve().then(() => this.#report(bucket)) };
    this.#visits.set(bucket, visit);
    visit.isDue = true;
    return visit.ended;
  }

  get handover(): Handover {
    const { buckets, writers } = this.#context, { id, justLeft, vanished } = writers;
    return { seen: buckets.map(({ lastSeen }) => lastSeen.seen), left: [id, ...justLeft], vanished };
  }

  inherit({ seen, left, vanished }: Handover): void {
    const { buckets, writers } = this.#context;
    for (const [bucket, { lastSeen }] of buckets.entries()) {
      const pairs = seen[bucket] ?? [];
      for (let at = 0; at < pairs.length; at += 2) {
        lastSeen.note(pairs[at] as number, pairs[at + 1] as number);
      }
      // The script must compare an earlier epoch before this node reports for the other one.
      if (lastSeen.seen.length > 2) void this.visit(bucket);
    }
    for (const id of left) writers.left(id);
    for (const id of vanished) if (id !== writers.id) writers.lost(id);
  }

  async #report(bucket: number): Promise<void> {
    const { buckets, writers, peers, clock, signal } = this.#context;
    const visit = this.#visits.get(bucket) as { isDue: boolean };
    let missing: readonly string[] = [], pauseMs = PAUSE_MS.first;
    // A new node would otherwise take itself for the only one.
    while (!writers.hasReadLeases && !signal.aborted) await this.#pause(PAUSE_MS.first);
    while (visit.isDue && !signal.aborted) {
      const check = this.#openChecks.get(bucket);
      const hasWaited = check !== undefined &&
        clock.now() >= check.since + peers.timeoutMs;
      const fields = {
        kind: "report",
        // A report that ended a loss check before this node knew of it would go uncounted.
        from: check === undefined ? [] : [writers.id, ...missing.filter((id) => writers.hasLeft(id))],
        awaited: [writers.id, ...writers.awaited],
        givesUp: hasWaited ? check.epoch : undefined,
      };
      const sentAt = clock.now();
      visit.isDue = false;
      const answer = await (buckets[bucket] as Bucket).run(plainStep(undefined, fields, (ids) => ids))
        .catch(() => this.#pause(RETRY_MS).then(() => missing));
      if (answer === 0) continue;
      visit.isDue = true;
      missing = answer as string[];
      if (check === undefined) continue;
      // The others could not report either while Redis was away.
      if (clock.now() - sentAt >= RETRY_MS) check.since += clock.now() - sentAt;
      if (pauseMs > PAUSE_MS.first) peers.ask(missing, bucket);
      await this.#pause(pauseMs);
      pauseMs = Math.min(2 * pauseMs, PAUSE_MS.max);
    }
    this.#visits.delete(bucket);
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => this.#context.clock.timer(ms, resolve).unref?.());
  }

  #changed(bucket: number, { epoch, checkResult }: BucketState, before: BucketState | undefined): void {
    const { clock, peers, settled } = this.#context, check = this.#openChecks.get(bucket);
    const isLossy = checkResult.generation !== (this.#generations[bucket] ??= checkResult.generation);
    const isBoundary = before !== undefined && before.epoch !== epoch;
    // What has happened to one bucket has usually happened to all of its server.
    if ((isBoundary || checkResult.isCheckingLoss) && !peers.isGuest) this.survey();
    if (checkResult.isCheckingLoss) {
      this.#openChecks.set(bucket, {
        epoch,
        since: clock.now(),
        ended: check?.ended ?? Promise.withResolvers(),
      });
      return void this.visit(bucket);
    }
    if (before === undefined) return;
    this.#openChecks.delete(bucket);
    this.#generations[bucket] = checkResult.generation;
    settled(bucket, isLossy);
    check?.ended.resolve();
    if (!isBoundary && check === undefined) return;
    this.counts[isLossy ? "lossy" : "clean"]++;
    this.#logging?.cancel();
    this.#logging = clock.timer(GATHER_MS, () => this.#log());
  }

  #log(): void {
    const { logger } = this.#context, clean = this.counts.clean - this.#logged.clean;
    const lossy = this.counts.lossy - this.#logged.lossy,
      what = "Redis has restarted, failed over or moved keys";
    this.#logged = { ...this.counts };
    if (lossy === 0) logger.info(`${what}, and has lost nothing`, { cleanBuckets: clean });
    else {
      logger.warn(`${what}, and may have lost writes, so readers are told of a gap`, {
        lossyBuckets: lossy,
        cleanBuckets: clean,
      });
    }
  }
}
