/** Implements ../../log/backlogs.ts in Redis. Each bucket is a shard, and the lease table has a space of its own. */
import { concatBytes, fromUtf8, getUint48, setUint48, utf8 } from "../../../lib/bytes.ts";
import type { Unsubscribe } from "../../../lib/events.ts";
import { offsetOf } from "../../../lib/offset.ts";
import {
  type BacklogViews,
  type BacklogWrite,
  type Census,
  type CensusQuery,
  eventsName,
  LEASE_TABLE,
  type LeaseTable,
  NOT_ENROLLED,
  type Pending,
  type PendingQuery,
  type StoredEvent,
  watchedShard,
} from "../../log/backlogs.ts";
import type { Terms } from "../../log/events.ts";
import type { Written } from "../../log/store.ts";
import type { RedisAccess, RunStep } from "../calls/access.ts";
import {
  BACKLOGS_KEY,
  bucketOf,
  bucketPrefix,
  BUCKETS,
  clusterPrefix,
  PRESENCE_KEY,
  TIME_BYTES,
} from "../calls/keys.ts";
import { ID_BYTES, LEASE_TABLE_LUA } from "./script_backlogs.ts";
import { plainStep, type Reply, type Step } from "../calls/step.ts";

/** The number is the version of the notes. */
const LEASE_TABLE_KEY = "board:1";
const ACTION = "use the backlogs of the consumers";

export type RunInBucket = <Result>(bucket: number, step: Step<Result>) => Promise<Result>;
type PendingAnswer = [terms: string, dropped: number, era: string, start: number, sizes?: number[]];

export class RedisBacklogs implements BacklogViews {
  readonly #access: RedisAccess;
  readonly #clusterName: string;
  readonly #leaseTablePrefix: string;
  readonly #run: RunInBucket;
  readonly #runAfterLossCheck: RunInBucket;
  readonly #runAtLeaseTable: RunStep;
  /** By name. */
  readonly #watches = new Map<string, { readonly listeners: Set<() => void>; readonly end: Unsubscribe }>();

  constructor(access: RedisAccess, clusterName: string, run: RunInBucket, runAfterLossCheck: RunInBucket) {
    this.#runAfterLossCheck = runAfterLossCheck;
    this.#access = access;
    this.#clusterName = clusterName;
    this.#leaseTablePrefix = `${clusterPrefix(clusterName)}{consumers}:`;
    this.#run = run;
    this.#runAtLeaseTable = access.open({
      prefix: this.#leaseTablePrefix,
      keys: [LEASE_TABLE_KEY],
      lua: LEASE_TABLE_LUA,
    });
  }

  leaseTable(): Promise<LeaseTable> {
    return this.#runAtLeaseTable(viewStep({ kind: "board" }, (answer, { generation }) => {
      const words = answer === 0 ? [] : answer as string[];
      const notes = words.flatMap((key, at) => at % 2 === 0 ? { key, value: words[at + 1] as string } : []);
      return { generation, shards: BUCKETS, notes };
    }));
  }

  pending(query: PendingQuery): Promise<Pending> {
    return this.#run(query.shard, viewStep({ kind: "pending", ...query }, decodePending));
  }

  census({ shard, withHolders }: CensusQuery): Promise<Census> {
    const step = viewStep(
      { kind: "census", withHolders },
      (answer, { checkResult: { generation } }) => ({
        generation,
        backlogs: [],
        holders: [],
        ...answer as Partial<Census>,
      }),
    );
    return this.#runAfterLossCheck(shard, { ...step, ownKey: PRESENCE_KEY });
  }

  async write(name: string, write: BacklogWrite): Promise<Written> {
    if (write.kind === "post") {
      return await this.#runAtLeaseTable(backlogStep({ ...write, isNews: name === LEASE_TABLE }));
    }
    if (write.kind === "tell") {
      return await this.#run(
        bucketOf(name),
        backlogStep({ kind: "tell", holder: write.holder }, write.entries),
      );
    }
    if (write.kind === "shed") return await this.#finish(write.shard, write);
    if (write.kind !== "enrol") return await this.#run(write.shard, backlogStep(write));
    const { kinds, channels, bytesMax } = JSON.parse(write.terms || "{}") as Partial<Terms>;
    const fields = { ...write, kinds, bytesMax, patterns: channels?.map((pattern) => pattern.split("*")) };
    const all = Array.from({ length: BUCKETS }, (_, bucket) => this.#finish(bucket, { ...fields, bucket }));
    return (await Promise.all(all))[0] as Written;
  }

  /** Returns undefined for the name of a log. */
  watch(name: string, changed: () => void): Unsubscribe | undefined {
    const shard = watchedShard(name);
    if (shard === undefined && name !== LEASE_TABLE) return undefined;
    const prefix = shard === undefined ? this.#leaseTablePrefix : bucketPrefix(this.#clusterName, shard);
    const channel = prefix + (shard === undefined ? LEASE_TABLE_KEY : BACKLOGS_KEY),
      listener = (): void => changed();
    const tell = (): void => watch.listeners.forEach((each) => each());
    const watch = this.#watches.get(name) ??
      {
        listeners: new Set(),
        end: this.#access.subscribe({ channel, prefix, subscribed: tell, received: tell }),
      };
    this.#watches.set(name, watch);
    watch.listeners.add(listener);
    return () => {
      if (!watch.listeners.delete(listener) || watch.listeners.size > 0) return;
      this.#watches.delete(name);
      watch.end();
    };
  }

  /** Tells the watchers of a shard, because its generation has changed. */
  announce(shard: number): void {
    this.#watches.get(eventsName(shard))?.listeners.forEach((listener) => listener());
  }

  /** Repeats a step that deletes only a part each time. */
  async #finish(bucket: number, fields: object): Promise<Written> {
    for (;;) {
      const written = await this.#run(bucket, backlogStep(fields));
      if (written.outcome !== "gap") return written;
    }
  }
}

export function backlogStep(fields: object, entries: readonly Uint8Array[] = []): Step<Written> {
  const sizes = entries.map(({ length }) => length);
  return {
    name: undefined,
    action: ACTION,
    isWrite: true,
    ownKey: PRESENCE_KEY,
    fields: { ...fields, sizes },
    entries,
    bytes: sizes.reduce((sum, size) => sum + size, 0),
    decode: (answer) => ({ outcome: answer as Written["outcome"], offset: "", isClosed: false }),
  };
}

/** Returns an event as Redis keeps it. */
export function storedForm({ id, time, bytes }: Omit<StoredEvent, "cursor">): Uint8Array {
  const head = new Uint8Array(TIME_BYTES);
  setUint48(head, 0, time);
  return concatBytes(head, utf8(id.padEnd(ID_BYTES)), bytes);
}

function viewStep<Result>(fields: object, decode: Step<Result>["decode"]): Step<Result> {
  return { ...plainStep(undefined, fields, decode), action: ACTION };
}

function decodePending(answer: unknown, reply: Reply): Pending {
  if (answer === 0) return NOT_ENROLLED;
  const [terms, dropped, era, start, sizes = []] = answer as PendingAnswer, events: StoredEvent[] = [];
  const cursorAt = (position: number): string => offsetOf(Number(era), position);
  for (const [index, size] of sizes.entries()) {
    if (size === 0) continue;
    const value = reply.take(size),
      id = fromUtf8(value.subarray(TIME_BYTES, TIME_BYTES + ID_BYTES)).trimEnd();
    const bytes = value.subarray(TIME_BYTES + ID_BYTES);
    events.push({ id, cursor: cursorAt(start + index + 1), time: getUint48(value, 0), bytes });
  }
  return { terms, dropped, start: cursorAt(start), events, end: cursorAt(start + sizes.length) };
}
