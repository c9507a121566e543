/** Joins the _parts_ that several buckets have for one master into one call of a script. */
import { whyFailed } from "../../../lib/net/redis/redis.ts";
import type { BucketKeys } from "./keys.ts";
import type { Master } from "./masters.ts";
import type { Step } from "./step.ts";

/** A part takes no further step, and a call no further part, beyond these. So a call blocks Redis only briefly. */
export const CALL_STEPS_MAX = 256;
export const CALL_BYTES_MAX = 1_048_576;

export interface Place {
  readonly prefix: string;
  readonly keys: BucketKeys;
}

/** The steps of one bucket in a call. No literal, because it waits: see "Garbage" in src/lib/README.md. */
export class Part<Terms, Result> {
  readonly bucket: Place;
  /** What the script needs to know about the bucket. */
  readonly terms: Terms;
  readonly steps: readonly Step[];
  readonly answered: (result: Result) => void;
  /** Gets what a command would reject with. */
  readonly failed: (thrown: unknown) => void;

  constructor(
    bucket: Place,
    terms: Terms,
    steps: readonly Step[],
    answered: (result: Result) => void,
    failed: (thrown: unknown) => void,
  ) {
    this.bucket = bucket;
    this.terms = terms;
    this.steps = steps;
    this.answered = answered;
    this.failed = failed;
  }
}

export interface Script<Terms, Result> {
  /** Resolves with the results of the first parts, at least one. The others have not run. Rejects like a command. */
  call(master: Master, parts: readonly Part<Terms, Result>[]): Promise<Result[]>;
}

interface Call<Terms, Result> {
  readonly master: Master;
  readonly parts: Part<Terms, Result>[];
  steps: number;
  bytes: number;
}

export class JoinedCalls<Terms, Result> {
  readonly #script: Script<Terms, Result>;
  /** The call that takes further parts. Only a Redis Cluster has several masters, and there no call does. */
  #open: Call<Terms, Result> | undefined;

  constructor(script: Script<Terms, Result>) {
    this.#script = script;
  }

  /** Shares a call with the parts that `Pipeline` has let go together with this one. Only the call has a promise. */
  run(master: Master, part: Part<Terms, Result>): void {
    const call = this.#open?.master === master ? this.#open : this.#begin(master);
    call.parts.push(part);
    call.steps += part.steps.length;
    for (const { bytes } of part.steps) call.bytes += bytes;
    const isFull = master.isSharded || call.steps >= CALL_STEPS_MAX || call.bytes >= CALL_BYTES_MAX;
    this.#open = isFull ? undefined : call;
  }

  #begin(master: Master): Call<Terms, Result> {
    const call: Call<Terms, Result> = { master, parts: [], steps: 0, bytes: 0 };
    void Promise.resolve().then(() => this.#send(master, call.parts));
    return call;
  }

  async #send(master: Master, parts: readonly Part<Terms, Result>[]): Promise<void> {
    let results: Result[] = [];
    if (this.#open?.parts === parts) this.#open = undefined;
    try {
      results = await this.#script.call(master, parts);
    } catch (thrown) {
      // A proxy may spread the keys over several servers without being a Redis Cluster.
      if (parts.length > 1 && whyFailed(thrown).includes("CROSSSLOT")) master.isSharded = true;
      else return parts.forEach((part) => part.failed(thrown));
    }
    for (const [index, part] of parts.entries()) {
      if (index < results.length) part.answered(results[index] as Result);
      else this.run(master, part);
    }
  }
}
