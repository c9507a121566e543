/** A _step_ is one thing that a script does. A call to Redis has one or more. */
import type { Append, LogSettings } from "../../log/store.ts";

/** What a bucket has recorded of its boundaries. The fields are those of `Slice`. */
export interface CheckResult {
  readonly generation: number;
  readonly eraFloor: number;
  readonly lostAt: number;
  readonly isCheckingLoss: boolean;
}

/** What the script has returned for all steps of a call, besides their answers. */
export interface Reply {
  /** That of the stamp, which changes at each boundary. */
  readonly generation: number;
  readonly checkResult: CheckResult;
  /** As in `Slice`. */
  readonly clockShiftMs: number;
  readonly isOutOfMemory: boolean;
  /** Returns the next `length` bytes of the entries that were read. */
  take(length: number): Uint8Array;
}

export interface Step<Result = unknown> {
  /** The name of the log. Undefined for a step about the whole bucket. */
  readonly name: string | undefined;
  /** Completes "cannot …" in errors. Default: what is done to the log. */
  readonly action?: string;
  /** Whether the step must not run twice. */
  readonly isWrite: boolean;
  /** As in `Append`. */
  readonly isFromClient?: boolean;
  /** Set if the short script may be able to run the step. */
  readonly plain?: PlainAppend | undefined;
  /** Whether the script also needs the `spareKey()` of the log. */
  readonly usesSpare?: boolean;
  /** A further key of the bucket, without its prefix. The script finds it at `KEYS[step.own]`. */
  readonly ownKey?: string | undefined;
  /** What the script gets, besides the places of the log's keys and of the `entries`. */
  readonly fields: object;
  readonly entries: readonly Uint8Array[];
  /** The size of `entries`, in bytes. */
  readonly bytes: number;
  /** Must be called for all steps of a call, in order. */
  decode(answer: unknown, reply: Reply): Result;
}

/** An append of one entry that changes nothing else, if the log exists and has these settings already. */
export type PlainAppend = Append & { readonly settings: LogSettings };

export function plainStep<Result>(
  name: string | undefined,
  fields: object,
  decode: Step<Result>["decode"],
): Step<Result> {
  return { name, isWrite: false, fields, entries: [], bytes: 0, decode };
}
