/** What a bucket of logs is given to run its steps with. ../logs implements it. */
import type { Clock } from "../../../lib/clock.ts";
import type { evaluate } from "./call_tcp.ts";
import type { Script } from "./joined_calls.ts";
import type { Settled } from "./last_seen_writes.ts";
import type { Step } from "./step.ts";

export interface LogScripts {
  /** Runs any step. */
  readonly full: string;
  short(options: ScriptOptions): Script<ShortTerms, Appended>;
  /** Whether the short script can take all these steps. */
  isShort(steps: readonly Step[]): boolean;
}

export interface ScriptOptions {
  readonly clock: Pick<Clock, "now">;
  readonly evaluate: typeof evaluate;
  /** A random name of the store object. */
  readonly storeId: string;
  readonly bytesMax: number;
  readonly database: number;
}

export interface ShortTerms extends Settled {
  /** Counts the calls of the bucket, for its fences. */
  readonly number: number;
}

export interface Appended {
  /** The stamp's count of writes, or 0 if the script has left the bucket alone. */
  readonly writes: number;
  /** By step. An append without one was not made, and neither was a later one to the same log. */
  readonly offsets: readonly (string | undefined)[];
}
