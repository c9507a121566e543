/**
 * Checks whether a history of calls to the replicated map is linearizable: each operation must be able to
 * take effect at one moment between its call and its return, as if all operations used a single map. A map is
 * linearizable if each of its keys is (Herlihy and Wing), so each key is searched separately. Revisions,
 * which all keys share, are checked first.
 */
import { type Interval, intervalsOf } from "./intervals.ts";
import { type Operation, operationText } from "./operation.ts";
import { registerText } from "./register.ts";
import { type DeadEnd, search } from "./search.ts";

export type { Answer, Call, Operation } from "./operation.ts";

export type Verdict =
  | { readonly ok: true; readonly states: number }
  /**
   * `why` explains the failure: it shows the longest valid sequence of operations, and the operations that
   * cannot come next.
   */
  | { readonly ok: false; readonly key: string; readonly why: string }
  | { readonly ok: "gave-up"; readonly key: string; readonly states: number };

/** The maximum number of search states for each key. Each state needs up to a few hundred bytes. */
const STATES_MAX = 500_000;
/**
 * The explanation of a failed check shows the longest valid order of operations that the search found. Only
 * this many operations from the end of that order are shown.
 */
const SHOWN_OPERATIONS = 12;

/**
 * Checks a history that starts with an empty map. Operations may be in any order; each written value must be
 * unique. `statesMax` limits the search for each key.
 */
export function checkLinearizable(history: readonly Operation[], statesMax: number = STATES_MAX): Verdict {
  const found = intervalsOf(history);
  if ("why" in found) return { ok: false, ...found };
  let states = 0;
  let gaveUp: string | undefined;
  for (const [key, intervals] of Map.groupBy(found.intervals, ({ operation }) => operation.key)) {
    const result = search(intervals, statesMax);
    states += result.states;
    if (result.outcome === "not-linearizable") return { ok: false, key, why: whyOf(result.deadEnd) };
    // If the search gives up on this key, check the other keys too: one of them may still prove that the
    // history is not linearizable.
    if (result.outcome === "gave-up") gaveUp ??= key;
  }
  return gaveUp === undefined ? { ok: true, states } : { ok: "gave-up", key: gaveUp, states };
}

/** Throws an error with an explanation unless `history` is linearizable. */
export function expectLinearizable(history: readonly Operation[]): void {
  const verdict = checkLinearizable(history);
  if (verdict.ok === true) return;
  const { key } = verdict;
  throw new Error(
    verdict.ok === false
      ? `not linearizable, key ${key}: ${verdict.why}`
      : `could not decide within ${verdict.states} states whether key ${key} is linearizable`,
  );
}

function whyOf(deadEnd: DeadEnd | undefined): string {
  if (deadEnd === undefined) return "no operation can be the first";
  const { taken, register, blocked } = deadEnd;
  const lines = (intervals: readonly Interval[]): string[] =>
    intervals.map(({ operation }) => `  ${operationText(operation)}`);
  return [
    `${taken.length} operations can have happened in this order; the last of them:`,
    ...lines(taken.slice(-SHOWN_OPERATIONS)),
    `after them the key is ${registerText(register)}, and none of these can be next:`,
    ...lines(blocked),
  ].join("\n");
}
