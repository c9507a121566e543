import type { Clock } from "../../../lib/clock.ts";
import { collectAfter } from "../../../lib/runtime/garbage.ts";
import {
  ERASED_WITHIN_MS,
  type Exported,
  type Holding,
  type LogArchive,
  type LogSummary,
  type Piece,
  type Unreached,
} from "../../log/archive.ts";
import type { Fullness } from "../../log/fullness.ts";
import { isRestoreStepDone } from "../../log/refusals.ts";
import { isHistory, type ListQuery } from "../../log/store.ts";
import {
  exportStep,
  indexedStep,
  loadStep,
  restoreStep,
  scanStep,
  summaryStep,
  unindexedStep,
} from "./archive_steps.ts";
import type { Memory } from "../calls/crowding.ts";
import { bucketOf, BUCKETS, historyPattern } from "../calls/keys.ts";
import { Relief } from "./relief.ts";
import { plainStep, type Step } from "../calls/step.ts";

/** The hold of the first bucket says whether the store is locked. It is set first and released last. */
const [FIRST = 0, ...OTHERS] = Array.from({ length: BUCKETS }, (_, bucket) => bucket);
/** Summarizing a log makes about as much garbage as a transfer of so many bytes. */
const SUMMARY_BYTES = 2_048;

interface Parts {
  readonly clusterName: string;
  readonly backlogs: LogArchive["backlogs"];
  run<Result>(bucket: number, step: Step<Result>): Promise<Result>;
  list(query: ListQuery, ofHistories: boolean): Promise<string[]>;
  wipe(name: string, goal: number): Promise<void>;
  masterOf(bucket: number): string | undefined;
  fullness(): number;
  isCrowded(): boolean;
  memoryOf(bucket: number): Memory | undefined;
  readonly clock: Clock;
}

export class RedisArchive implements LogArchive {
  readonly backlogs: LogArchive["backlogs"];
  readonly #parts: Parts;
  readonly #relief: Relief;
  #indexed: Promise<void> | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.backlogs = parts.backlogs;
    this.#relief = new Relief({
      ...parts,
      archive: this,
      memoryOf: (name) => parts.memoryOf(bucketOf(name)),
      shorten: (name, bytesMax) => parts.run(bucketOf(name), summaryStep(name, bytesMax)),
    });
  }

  relieve(): Promise<void> {
    return this.#relief.relieve();
  }

  get fullness(): Fullness {
    const maxmemory = this.#parts.fullness();
    return maxmemory > 0 ? { maxmemory } : {};
  }

  async survey({ prefix, after, limit }: ListQuery): Promise<readonly LogSummary[]> {
    if (isHistory(prefix) && after === "") {
      await (this.#indexed ??= this.#index().catch((thrown: unknown) => {
        this.#indexed = undefined;
        throw thrown;
      }));
    }
    const found: LogSummary[] = [];
    for (let from: string | undefined = after; from !== undefined && found.length < limit;) {
      const names: string[] = await this.#parts.list({ prefix, after: from, limit }, isHistory(prefix));
      found.push(...await this.#summaries(names));
      from = names[limit - 1];
    }
    return found.slice(0, limit);
  }

  export(name: string, limit: number, bytesMax: number): Promise<Exported | undefined> {
    return this.#parts.run(bucketOf(name), exportStep(name, limit, bytesMax));
  }

  holding(): Promise<Holding> {
    return this.#parts.run(FIRST, plainStep(undefined, { kind: "holding" }, (answer) => answer as Holding));
  }

  async hold(token: number): Promise<void> {
    await this.#inAll([FIRST], "hold", token);
    await this.#inAll(OTHERS, "hold", token);
  }

  lock(token: number): Promise<boolean> {
    return this.#inAll([FIRST, ...OTHERS], "claim", token);
  }

  async load(token: number, name: string, piece: Piece | null): Promise<boolean> {
    const step = piece === null ? restoreStep("unload", token, name) : loadStep(token, name, piece);
    return isRestoreStepDone(await this.#parts.run(bucketOf(name), step), name);
  }

  async release(token: number): Promise<boolean> {
    return await this.#inAll(OTHERS, "release", token) && await this.#inAll([FIRST], "release", token);
  }

  unreached(): Promise<Unreached> {
    return Promise.resolve({ withinMs: ERASED_WITHIN_MS, absentMembers: [], filesSetAside: [] });
  }

  async #inAll(buckets: readonly number[], kind: string, token: number): Promise<boolean> {
    const results = await Promise.all(
      buckets.map((bucket) => this.#parts.run(bucket, restoreStep(kind, token))),
    );
    return results.every(({ outcome }) => outcome === "done");
  }

  async #summaries(names: readonly string[]): Promise<LogSummary[]> {
    const all = await Promise.all(names.map((name) => this.#parts.run(bucketOf(name), summaryStep(name))));
    const found = all.filter((summary) => summary !== undefined);
    // The node that has erased may have died before its copy was complete.
    for (const { name, wipeGoal } of found) if (wipeGoal > 0) await this.#parts.wipe(name, wipeGoal);
    collectAfter(names.length * SUMMARY_BYTES);
    return found;
  }

  /** Enters the histories that release 0.3 has stored into the index, unless Redis says that this was done. */
  async #index(): Promise<void> {
    const { run, masterOf } = this.#parts;
    const epochs = await Promise.all([FIRST, ...OTHERS].map((bucket) => run(bucket, unindexedStep())));
    const searched = new Set<string | undefined>();
    for (const [bucket, epoch] of epochs.entries()) {
      if (epoch === undefined || searched.has(masterOf(bucket) ?? "")) continue;
      await this.#search(bucket);
      searched.add(masterOf(bucket));
    }
    await Promise.all(epochs.map((epoch, bucket) => epoch && run(bucket, indexedStep(epoch))));
  }

  /** Searches all keys of a bucket's master for histories. Their summaries enter them into the index. */
  async #search(bucket: number): Promise<void> {
    const { run, clusterName } = this.#parts;
    const pattern = historyPattern(clusterName);
    let cursor = "0";
    let generation: number | undefined;
    for (;;) {
      const scanned = await run(bucket, scanStep(pattern, cursor));
      await this.#summaries((scanned.keys ?? []).map((key) => key.slice(key.indexOf("/"))));
      // The cursor of one server means nothing to its successor.
      const isSame = (generation ?? scanned.generation) === scanned.generation;
      if (isSame && scanned.cursor === "0") return;
      cursor = isSame ? scanned.cursor : "0";
      generation = scanned.generation;
    }
  }
}
