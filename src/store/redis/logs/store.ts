/** Keeps logs in Redis. See ../README.md. */
import type { Unsubscribe } from "../../../lib/events.ts";
import { isBacklogWrite } from "../../log/backlogs.ts";
import {
  type Edit,
  INTERNAL_PREFIX,
  isInternal,
  type ListQuery,
  type LogStore,
  type Query,
  type Slice,
  type TimeBounds,
  type Write,
  type Written,
} from "../../log/store.ts";
import { bucketOf, bucketPrefix, BUCKETS } from "../calls/keys.ts";
import type { Redis } from "../redis.ts";
import { RedisArchive } from "./archive.ts";
import { RedisBacklogs, type RunInBucket } from "./backlogs.ts";
import { LogWatches } from "./log_watches.ts";
import { MoveTarget } from "./move_target.ts";
import { compareNames, type DueSlice, editStep, listStep, readStep, wipeStep, WriteStep } from "./steps.ts";

/** A listing skips ahead to this name, which sorts after nearly all internal ones. */
const AFTER_INTERNAL = `${INTERNAL_PREFIX}\u{10ffff}`;
const ONLY_INFO: Query = { direction: "forward", limit: 0, bytesMax: 0, isFresh: true };

export class RedisLogStore implements LogStore {
  readonly redis: Redis;
  readonly archive: RedisArchive;
  readonly moveTarget: MoveTarget;
  readonly #watches: LogWatches;
  readonly #backlogs: RedisBacklogs;

  constructor(redis: Redis) {
    const { clusterName, clock } = redis.options;
    this.redis = redis;
    redis.onSettled = (bucket, isLossy) => this.#settled(bucket, isLossy);
    this.#watches = new LogWatches({
      clusterName,
      database: redis.database,
      clock,
      subscriptions: redis.subscriptions,
      look: (name) => this.#read(name, ONLY_INFO),
    });
    const run: RunInBucket = (bucket, step) => redis.run(bucket, step);
    const runAfterLossCheck: RunInBucket = (bucket, step) => redis.runAfterLossCheck(bucket, step);
    this.moveTarget = new MoveTarget(redis, clusterName, run, runAfterLossCheck);
    this.#backlogs = new RedisBacklogs(redis, clusterName, run, runAfterLossCheck);
    this.archive = new RedisArchive({
      clusterName,
      backlogs: this.#backlogs,
      run,
      list: (query, ofHistories) => this.list(query, ofHistories),
      wipe: (name, goal) => this.#wipe(name, goal),
      masterOf: (bucket) => redis.addressOf(bucketPrefix(clusterName, bucket)),
      fullness: () => redis.masters.fullness,
      isCrowded: () => redis.masters.isCrowded,
      memoryOf: (bucket) => redis.masters.ready(bucketPrefix(clusterName, bucket)),
      clock,
    });
  }

  start(): Promise<void> {
    return this.redis.start();
  }

  async stop(): Promise<void> {
    this.redis.stop();
    this.#watches.end();
  }

  write(name: string, write: Write): Promise<Written> {
    if (isBacklogWrite(write)) return this.#backlogs.write(name, write);
    if (
      write.kind === "erase" || write.kind === "clear" || write.kind === "configure" || write.kind === "trim"
    ) {
      return this.#edit(name, write);
    }
    return this.redis.run(bucketOf(name), new WriteStep(name, write));
  }

  /** Every read that asks the master is fresh. */
  async read(name: string, query: Query): Promise<Slice> {
    return (query.mayLag === true ? this.peek(name, query) : undefined) ?? await this.#read(name, query);
  }

  peek(name: string, query: Query): Slice | undefined {
    // The notices of a log have its entries, and reach a stranger, too.
    return this.redis.isOwner ? this.#watches.peek(name, query) : undefined;
  }

  timeOf(name: string): TimeBounds | undefined {
    const prefix = this.redis.prefixOf(bucketOf(name));
    return prefix === undefined ? undefined : this.redis.masters.timeOf(prefix);
  }

  async list({ prefix, after, limit }: ListQuery, ofHistories = false): Promise<string[]> {
    // Names are spread evenly, so a few from each bucket are nearly always enough.
    const share = Math.min(Math.ceil(2 * limit / BUCKETS) + 4, 1_000);
    const isListed = (name: string): boolean => isInternal(name) === isInternal(prefix);
    let names: string[] = [];
    for (let from: string | undefined = after; from !== undefined && names.length < limit;) {
      const step = listStep({ prefix, after: from, limit: share }, ofHistories);
      const pages = await Promise.all(
        Array.from({ length: BUCKETS }, (_, bucket) => this.redis.run(bucket, step)),
      );
      // A bucket that has filled its page may have more names, so the list is complete only up to that page's end.
      const end: string | undefined = pages.filter(({ length }) => length >= share)
        .map((page) => page.at(-1) as string).sort(compareNames)[0];
      const found = pages.flat().filter((name) => end === undefined || compareNames(name, end) <= 0);
      names = names.concat(found.filter(isListed).sort(compareNames));
      from = end === undefined || isListed(end) ? end : [end, AFTER_INTERNAL].sort(compareNames)[1];
    }
    return names.slice(0, limit);
  }

  watch(name: string, changed: () => void): Unsubscribe {
    return this.#backlogs.watch(name, changed) ?? this.#watches.add(name, changed);
  }

  #read(name: string, query: Query): Promise<DueSlice> {
    const step = readStep(name, query);
    const bucket = bucketOf(name);
    return this.#watches
      .observe(
        name,
        query.awaitsLossCheck === true
          ? this.redis.runAfterLossCheck(bucket, step)
          : this.redis.run(bucket, step),
      );
  }

  #settled(bucket: number, isLossy: boolean): void {
    this.#watches.settled(bucket, isLossy);
    if (isLossy) this.#backlogs.announce(bucket);
  }

  async #edit(name: string, edit: Edit): Promise<Written> {
    const { wipeGoal, ...written } = await this.redis.run(bucketOf(name), editStep(name, edit));
    this.#watches.edited(name);
    if (wipeGoal > 0) await this.#wipe(name, wipeGoal);
    return written;
  }

  async #wipe(name: string, goal: number): Promise<void> {
    for (let isDone = false; !isDone;) isDone = await this.redis.run(bucketOf(name), wipeStep(name, goal));
  }
}
