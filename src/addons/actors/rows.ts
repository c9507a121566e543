/** Tells which row of a list each row of its successor has come from. All values are as from JSON.parse(). */
import { type Container, isContainer } from "../events/changes.ts";
import { findCommon } from "./subsequence.ts";

/** The source of a row that has none. */
export const NEW = -1;
/** A shorter text is sent again rather than moved. */
const MOVED_LENGTH_MIN = 16;

type Rows = readonly unknown[];

/** Rows of the two lists with the same mark count as the same row. Undefined if the other list has no such row. */
type Marks = readonly unknown[];

/**
 * Returns the position in `base` for each row of `next`, and none twice. Without `mayMove`, they ascend. Any such result
 * makes a correct patch, and a good one makes it short.
 */
export function sourcesOf(base: Rows, next: Rows, mayMove: boolean): number[] {
  if (haveStayed(base, next)) return next.map((_, at) => at);
  const [earlier, later] = marksOf(base, next);
  const kept = keptInOrder(earlier, later);
  if (!kept.includes(NEW)) return kept;
  const sources = [...kept];
  const free = new Set(base.keys());
  for (const source of kept) free.delete(source);
  if (mayMove) {
    const byMark = Map.groupBy([...free].reverse(), (source) => earlier[source]);
    for (const [at, mark] of later.entries()) {
      if (kept[at] !== NEW || mark === undefined || isSmall(next[at])) continue;
      free.delete(sources[at] = byMark.get(mark)?.pop() ?? NEW);
    }
  }
  // Between two rows that have stayed, a new row probably is one that has changed.
  const isKept = new Set(kept);
  for (let at = 0, source = 0; at < next.length; at++) {
    if (kept[at] !== NEW) source = (kept[at] as number) + 1;
    if (sources[at] !== NEW) continue;
    while (source < base.length && !free.has(source) && !isKept.has(source)) source++;
    if (free.has(source)) sources[at] = source++;
  }
  return sources;
}

/** Whether each row has a label of its own, and is where it was. That is usual, and quick to see. */
function haveStayed(base: Rows, next: Rows): boolean {
  if (base.length !== next.length) return false;
  const labels = next.map(labelOf);
  return labels.every((label, at) => label === labelOf(base[at])) && new Set(labels).size === labels.length;
}

/** Whether a value takes about as much room as a reference to it. */
export function isSmall(value: unknown): boolean {
  return typeof value === "string" ? value.length < MOVED_LENGTH_MIN : !isContainer(value);
}

/** A row is known by its label, even if it has changed. Rows that share a label are known by all that they have. */
function marksOf(base: Rows, next: Rows): [Marks, Marks] {
  const byLabel = new Map<unknown, [inBase: number, inNext: number]>();
  const countsIn = (rows: Rows, side: 0 | 1): [number, number][] =>
    rows.map((row) => {
      const label = labelOf(row);
      let counts = byLabel.get(label);
      if (counts === undefined) byLabel.set(label, counts = [0, 0]);
      counts[side]++;
      return counts;
    });
  const marksIn = (rows: Rows, all: [number, number][]): Marks =>
    all.map((counts, at) => {
      if (counts[0] === 0 || counts[1] === 0) return undefined;
      return counts[0] + counts[1] === 2 || !isContainer(rows[at]) ? counts : JSON.stringify(rows[at]);
    });
  const inBase = countsIn(base, 0);
  const inNext = countsIn(next, 1);
  return [marksIn(base, inBase), marksIn(next, inNext)];
}

/** Equal rows have the same label. */
function labelOf(row: unknown): unknown {
  if (!isContainer(row)) return row;
  const label = row["id"] ?? row["key"] ?? firstIn(row);
  return isContainer(label) ? undefined : label;
}

function firstIn(row: Container): unknown {
  if (Array.isArray(row)) return row[0];
  for (const key in row) return row[key];
}

/** Returns the sources of as many rows as possible that have kept their order. */
function keptInOrder(earlier: Marks, later: Marks): number[] {
  const sources = later.map(() => NEW);
  const [from, to] = [sharedWith(earlier, later), sharedWith(later, earlier)];
  const hasFound = findCommon(
    from.map((at) => earlier[at]),
    to.map((at) => later[at]),
    (inFrom, inTo) => sources[to[inTo] as number] = from[inFrom] as number,
  );
  return hasFound ? sources : later.map((mark, at) => mark !== undefined && mark === earlier[at] ? at : NEW);
}

/** Returns the positions of the marks that the other list has, too. The others would only use up the search's steps. */
function sharedWith(own: Marks, other: Marks): number[] {
  const known = new Set(other);
  known.delete(undefined);
  return [...own.keys()].filter((at) => known.has(own[at]));
}
