/** What a bucket of logs is given to run its steps with. ../logs implements it. */
import type { Clock } from "../../../lib/clock.ts";
import type { evaluate } from "./call_tcp.ts";
import type { Settled } from "./last_seen_writes.ts";
import type { Master } from "./masters.ts";
import type { PlainAppend, Step } from "./step.ts";

export interface LogScripts {
  /** Runs any step. */
  readonly full: string;
  /** Runs the steps that have `isAppend`. */
  readonly append: string;
  shortCalls(options: AppendsOptions): ShortCalls;
}

/** Runs the plain appends of several buckets in one call. */
export interface ShortCalls {
  /** Whether the short script can take all these steps. */
  accepts(call: readonly { readonly step: Step }[]): boolean;
  run(master: Master, part: Part): Promise<Appended>;
}

export interface AppendsOptions {
  readonly clock: Pick<Clock, "now">;
  readonly evaluate: typeof evaluate;
  readonly storeId: string;
  readonly bytesMax: number;
  readonly database: number;
}

export type PlainStep = Step & { readonly name: string; readonly plain: PlainAppend };

/** The appends of one bucket. No literal, because it waits: see "Garbage" in bench/README.md. */
export class Part implements Settled {
  readonly prefix: string;
  readonly epoch: number;
  readonly writes: number;
  readonly eraFloor: number;
  /** Counts the calls of the bucket, for its fences. */
  readonly number: number;
  readonly appends: readonly PlainStep[];

  constructor(
    prefix: string,
    { epoch, writes, eraFloor }: Settled,
    number: number,
    appends: readonly PlainStep[],
  ) {
    this.prefix = prefix;
    this.epoch = epoch;
    this.writes = writes;
    this.eraFloor = eraFloor;
    this.number = number;
    this.appends = appends;
  }
}

export interface Appended {
  /** The stamp's count of writes, or 0 if the script has left the bucket alone. */
  readonly writes: number;
  /** Those of the first appends. The others were not made. */
  readonly offsets: readonly string[];
}
