/**
 * Searches for a linearizable order of the operations on one key, with Wing and Gong's algorithm and Lowe's
 * memoization ("Testing for linearizability", 2017).
 *
 * This is a depth-first search. Each step "takes" an operation, that is, appends it to the order. An
 * operation can be taken only if no remaining operation returned before it was called. Calls and returns are
 * in a doubly linked list, from which taken operations are removed. The search never tries the same set of
 * taken operations with the same register twice.
 *
 * Three rules shorten the search. Each skips only orders that are equivalent to another one:
 * - Operations that change nothing are taken as soon as they are possible.
 * - Writes with known revisions are taken in the order of their revisions.
 * - Of several writes with an unknown outcome and the same effect, the one that was called first is taken
 *   first, and only directly before an operation that shows its effect.
 */
import { Entries } from "./entries.ts";
import type { Interval } from "./intervals.ts";
import { after, EMPTY_REGISTER, type Register, type Step } from "./register.ts";

export interface DeadEnd {
  readonly taken: readonly Interval[];
  readonly register: Register;
  /** The operations that could come next in real-time order, but whose answers contradict `register`. */
  readonly blocked: readonly Interval[];
}

export interface Found {
  readonly outcome: "linearizable" | "not-linearizable" | "gave-up";
  readonly states: number;
  /** The furthest point that the search reached before it got stuck. */
  readonly deadEnd: DeadEnd | undefined;
}

interface Frame {
  /** How many operations the search had linearized when it reached this state. */
  readonly taken: number;
  readonly register: Register;
  options: readonly number[];
  next: number;
  /** True once `options` holds the writes whose outcome is unknown. The search tries these writes last. */
  widened: boolean;
}

export function search(unsorted: readonly Interval[], statesMax: number): Found {
  const list = new Entries(unsorted.toSorted((a, b) => a.from - b.from));
  const tried = new Set<string>();
  const frames: Frame[] = [];
  let deadEnd: DeadEnd | undefined;
  let fewestLeft = Infinity;
  let register: Register | undefined = EMPTY_REGISTER;
  while (register !== undefined) {
    register = takeWhatChangesNothing(list, register);
    if (list.certain === 0) return { outcome: "linearizable", states: tried.size, deadEnd: undefined };
    const state = `${registerKey(register)}/${list.key()}`;
    if (!tried.has(state)) {
      if (tried.size === statesMax) return { outcome: "gave-up", states: tried.size, deadEnd };
      tried.add(state);
      const options = certainOptions(list, register);
      if (options.length === 0 && list.certain < fewestLeft) {
        fewestLeft = list.certain;
        deadEnd = deadEndAt(list, register);
      }
      frames.push({ taken: list.taken.length, register, options, next: 0, widened: false });
    }
    register = nextBranch(list, frames);
  }
  return { outcome: "not-linearizable", states: tried.size, deadEnd };
}

/**
 * Backtracks to the last state with an untried option, and takes that option. Returns the resulting register,
 * or undefined if no option is left.
 */
function nextBranch(list: Entries, frames: Frame[]): Register | undefined {
  for (let frame = frames.at(-1); frame !== undefined; frame = frames.at(-1)) {
    list.backTo(frame.taken);
    const index = frame.options[frame.next++];
    if (index !== undefined) {
      list.take(index);
      return after(frame.register, list.intervals[index] as Interval);
    }
    if (frame.widened) frames.pop();
    else {
      frame.widened = true;
      frame.options = uncertainOptions(list, frame.register);
      frame.next = 0;
    }
  }
  return undefined;
}

function deadEndAt(list: Entries, register: Register): DeadEnd {
  const at = (index: number): Interval => list.intervals[index] as Interval;
  const blocked = list.minimal().map(at).filter(({ to }) => to !== Infinity);
  return { taken: list.taken.map(at), register, blocked };
}

/**
 * Returns a string that identifies the register. The length prefix distinguishes an empty value from a
 * missing one.
 */
function registerKey({ value, revision, exact, unseen }: Register): string {
  return `${revision}/${exact}/${unseen}/${value === undefined ? "" : `${value.length}/${value}`}`;
}

function takeWhatChangesNothing(list: Entries, before: Register): Register {
  let register = before;
  for (let again = true; again;) {
    again = false;
    for (const index of list.minimal()) {
      const interval = list.intervals[index] as Interval;
      const next = interval.to === Infinity ? undefined : after(register, interval);
      if (next === undefined || !isSame(next, register)) continue;
      register = next;
      list.take(index);
      // This operation is now linearized, which may unblock later operations.
      again = true;
    }
  }
  return register;
}

function isSame(one: Register, other: Register): boolean {
  return one.value === other.value && one.revision === other.revision && one.exact === other.exact;
}

/** Returns the writes with a known outcome that can be next. */
function certainOptions(list: Entries, register: Register): number[] {
  return list.minimal().filter((index) => {
    const interval = list.intervals[index] as Interval;
    return interval.to !== Infinity && list.isTurnOf(index) && after(register, interval) !== undefined;
  });
}

/** Among the writes with an unknown outcome, returns those that the search should try to linearize next. */
function uncertainOptions(list: Entries, register: Register): number[] {
  const kinds = new Set<string>();
  const minimal = list.minimal().filter((index) => list.isTurnOf(index));
  return minimal.filter((index) => {
    const interval = list.intervals[index] as Interval;
    const { call, to } = interval;
    if (to !== Infinity) return false;
    const next = after(register, interval);
    if (next === undefined) return false;
    const kind = call.kind === "compare-and-set" ? `${call.kind} ${call.expected}` : call.kind;
    if (kinds.has(kind)) return false;
    kinds.add(kind);
    return minimal.some((other) =>
      other !== index && shows(register, next, list.intervals[other] as Interval)
    );
  });
}

/**
 * Returns whether `step`, run directly after a write, would observe that write. Used for writes whose outcome
 * is unknown. `before` is the register before the write, and `written` is the register after it.
 */
function shows(before: Register, written: Register, step: Step): boolean {
  const next = after(written, step);
  if (next === undefined) return false;
  return next.value === written.value || after(before, step) === undefined;
}
