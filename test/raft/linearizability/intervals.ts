/**
 * Turns operations into the intervals of time in which they must take effect. Revisions make these intervals
 * shorter, because all keys share one counter. For example, the write of revision 7 takes effect after the
 * writes of revisions 1 to 6 were called, and before any operation returns revision 7 or higher. If an
 * interval ends before it begins, the history is not linearizable.
 */
import { mentioned, type Operation, operationText, valueOf } from "./operation.ts";
import type { Step } from "./register.ts";

export interface Interval extends Step {
  readonly operation: Operation;
  readonly from: number;
  /** The end of the interval. Infinity if it is unknown whether the operation took effect. */
  readonly to: number;
}

/**
 * A contradiction in the history that no order of operations can resolve: the affected key and an
 * explanation.
 */
export interface Wrong {
  readonly key: string;
  readonly why: string;
}

export type Intervals = { readonly intervals: readonly Interval[] } | Wrong;

/** The first read that returned a given value. */
interface Reading {
  readonly returnedAt: number;
  readonly revision: number | undefined;
}

export function intervalsOf(history: readonly Operation[]): Intervals {
  const writers = writersOf(history);
  const readings = new Map<Operation, Reading>();
  for (const operation of history) {
    const { key, answer, returnedAt } = operation;
    if (answer?.kind !== "found" || returnedAt === undefined) continue;
    const writer = writers.get(answer.value);
    const wrong = writer === undefined || writer.key !== key
      ? "nobody wrote this value to this key"
      : writer.answer !== undefined && writer.answer.kind !== "done"
      ? `that write did not happen: ${operationText(writer)}`
      : returnedAt < writer.calledAt
      ? `that write had not been called: ${operationText(writer)}`
      : undefined;
    if (wrong !== undefined || writer === undefined) {
      return { key, why: `${operationText(operation)}\n${wrong}` };
    }
    const earlier = readings.get(writer);
    readings.set(writer, {
      returnedAt: Math.min(returnedAt, earlier?.returnedAt ?? Infinity),
      revision: earlier?.revision ?? answer.revision,
    });
  }
  const intervals: Interval[] = [];
  for (const operation of history) {
    const { call, answer, calledAt: from, returnedAt } = operation;
    const known = answer !== undefined && returnedAt !== undefined;
    if (answer?.kind === "refused" || (!known && call.kind === "get")) continue;
    const reading = readings.get(operation);
    if (known) intervals.push({ operation, call, answer, from, to: returnedAt });
    else if (reading === undefined) {
      intervals.push({ operation, call, answer: undefined, from, to: Infinity });
    } // The value was read, so the write did happen.
    else {
      const { revision, returnedAt: to } = reading;
      intervals.push({ operation, call, answer: { kind: "done", revision }, from, to });
    }
  }
  return tightened(intervals);
}

function writersOf(history: readonly Operation[]): Map<string, Operation> {
  const writers = new Map<string, Operation>();
  for (const operation of history) {
    const value = valueOf(operation.call);
    if (value === undefined) continue;
    const other = writers.get(value);
    if (other !== undefined) {
      throw new Error(`a history must not write the value ${value} twice: ${operationText(operation)}`);
    }
    writers.set(value, operation);
  }
  return writers;
}

/** The revision of a write, if it is known. */
export function writtenRevision({ answer }: Interval): number | undefined {
  return answer?.kind === "done" ? answer.revision : undefined;
}

/**
 * An operation whose answer contains a revision. The operation took effect between the times `from` and `to`.
 * This range initially equals `interval`. For a write, `disorderOf()` may narrow the range.
 */
interface Shown {
  readonly interval: Interval;
  readonly revision: number;
  /** True if the operation wrote this revision, false if the operation only read it. */
  readonly writes: boolean;
  from: number;
  to: number;
}

function tightened(intervals: readonly Interval[]): Intervals {
  const shown: Shown[] = intervals.map((interval) => ({
    interval,
    revision: mentioned(interval.answer) ?? 0,
    writes: writtenRevision(interval) !== undefined,
    from: interval.from,
    to: interval.to,
  })).filter(({ revision }) => revision > 0);
  // Sorts by revision. Within one revision, the write comes before the reads.
  shown.sort((a, b) => a.revision - b.revision || Number(b.writes) - Number(a.writes));
  const wrong = clashOf(shown) ?? disorderOf(shown);
  if (wrong !== undefined) return wrong;
  const bounds = new Map(shown.filter(({ writes }) => writes).map((each) => [each.interval, each]));
  return {
    intervals: intervals.map((interval) => {
      const { from, to } = bounds.get(interval) ?? interval;
      return { ...interval, from, to };
    }),
  };
}

/** Finds a revision that belongs to two different writes. */
function clashOf(shown: readonly Shown[]): Wrong | undefined {
  for (const [index, one] of shown.entries()) {
    const other = shown[index + 1];
    if (other?.revision !== one.revision) continue;
    const keys = [one, other].map(({ interval }) => interval.operation.key);
    if (!other.writes && keys[0] === keys[1]) continue;
    const why = `${other.writes ? "two writes" : "two keys"} have the same revision:\n${textOf(one)}\n${
      textOf(other)
    }`;
    return { key: other.interval.operation.key, why };
  }
  return undefined;
}

/**
 * Checks that the order of the revisions agrees with real time, and returns any violation. Also narrows
 * `from` and `to` of each write to fit that order.
 */
function disorderOf(shown: readonly Shown[]): Wrong | undefined {
  let latestCall: Shown | undefined, earliestReturn: Shown | undefined;
  for (const each of shown) {
    if (!each.writes) continue;
    each.from = Math.max(each.from, latestCall?.from ?? -Infinity);
    latestCall = each;
  }
  for (const each of shown.toReversed()) {
    if (earliestReturn === undefined || each.to < earliestReturn.to) earliestReturn = each;
    if (!each.writes) continue;
    each.to = earliestReturn.to;
    if (each.from <= each.to) continue;
    const late = shown.find(({ writes, interval }) => writes && interval.from === each.from) ?? each;
    const why = "revisions contradict time: the second operation was called after the first had returned\n" +
      `${textOf(earliestReturn)}\n${textOf(late)}`;
    return { key: late.interval.operation.key, why };
  }
  return undefined;
}

function textOf({ interval: { operation } }: Shown): string {
  return `${operation.key}: ${operationText(operation)}`;
}
