/** Finds what has changed between two views. All values are as from JSON.parse(). ../events/changes.ts has the format. */
import {
  type Change,
  type Changes,
  type Container,
  isContainer,
  type Piece,
  put,
} from "../events/changes.ts";
import { isSmall, NEW, sourcesOf } from "./rows.ts";

/** A text is sent again unless at least so much of it has stayed. */
const KEPT_LENGTH_MIN = 16;
/** A change of a small row, or a piece, takes about as much room as so many small rows. */
const SMALL_ROWS_PER_CHANGE = 4;

/** Returns undefined if nothing has changed, not even the order of keys. Without `mayMove`, rows keep their order. */
export function changeBetween(base: unknown, next: unknown, mayMove: boolean): Change | undefined {
  if (base === next) return undefined;
  if (typeof base === "string" && typeof next === "string") return changeOfText(base, next);
  if (!isContainer(next)) return next as Change;
  if (!isContainer(base) || Array.isArray(base) !== Array.isArray(next)) return [next];
  return Array.isArray(base) && Array.isArray(next)
    ? changeOfList(base, next, mayMove)
    : changeOfObject(base, next, (one, other) => changeBetween(one, other, mayMove));
}

function changeOfText(base: string, next: string): Change {
  const hasGrown = next.slice(0, base.length) === base;
  const [head, tail] = hasGrown ? [base.length, 0] : equalEnds(base, next, Object.is);
  return head + tail < KEPT_LENGTH_MIN ? next : [head, next.slice(head, next.length - tail), tail];
}

export function changeOfObject(
  base: Container,
  next: Container,
  changeOfField: (base: unknown, next: unknown) => Change | undefined,
): Change | undefined {
  const earlierKeys = Object.keys(base);
  const keys = Object.keys(next);
  const hasSameKeys = areSame(earlierKeys, keys);
  let changes: Changes | undefined;
  for (const key of keys) {
    if (!hasSameKeys && !Object.hasOwn(base, key)) continue;
    const change = changeOfField(base[key], next[key]);
    if (change !== undefined) put(changes ??= {}, key, change);
  }
  if (hasSameKeys) return changes;
  const positions = new Map(earlierKeys.map((key, at) => [key, at]));
  const entriesIn = (start: number, end: number): Container =>
    Object.fromEntries(keys.slice(start, end).map((key) => [key, next[key]]));
  return [piecesOf(keys.map((key) => positions.get(key) ?? NEW), entriesIn), changes ?? {}];
}

function changeOfList(base: unknown[], next: unknown[], mayMove: boolean): Change | undefined {
  const [head, tail] = equalEnds(base, next, isEqual);
  if (head === base.length && head === next.length) return undefined;
  const middle = sourcesOf(
    base.slice(head, base.length - tail),
    next.slice(head, next.length - tail),
    mayMove,
  );
  const sources = next.map((_, at) => at < head ? at : at + base.length - next.length);
  const changes: Changes = {};
  let count = 0;
  for (let at = head; at < next.length - tail; at++) {
    const source = middle[at - head] as number;
    sources[at] = source === NEW ? NEW : head + source;
    const change = source === NEW ? undefined : changeBetween(base[head + source], next[at], mayMove);
    if (change === undefined) continue;
    changes[at] = change;
    count++;
  }
  const isInPlace = base.length === next.length && sources.every((source, at) => source === at);
  const pieces = isInPlace ? [] : piecesOf(sources, (start, end) => next.slice(start, end));
  if ((count + pieces.length) * SMALL_ROWS_PER_CHANGE > next.length && next.every(isSmall)) return [next];
  return isInPlace ? changes : [pieces, changes];
}

function piecesOf(
  sources: readonly number[],
  entriesIn: (start: number, end: number) => Container | unknown[],
): Piece[] {
  const pieces: Piece[] = [];
  for (let start = 0, end = 1; start < sources.length; start = end++) {
    const from = sources[start] as number;
    while (sources[end] === (from === NEW ? NEW : from + end - start)) end++;
    pieces.push(from === NEW ? [entriesIn(start, end)] : [from, end - start]);
  }
  return pieces;
}

/** Returns how many items are equal at the start, and how many of the others at the end. */
function equalEnds(
  base: ArrayLike<unknown>,
  next: ArrayLike<unknown>,
  areEqual: (one: unknown, other: unknown) => boolean,
): [head: number, tail: number] {
  const length = Math.min(base.length, next.length);
  let head = 0;
  let tail = 0;
  while (head < length && areEqual(base[head], next[head])) head++;
  while (head + tail < length && areEqual(base[base.length - 1 - tail], next[next.length - 1 - tail])) tail++;
  return [head, tail];
}

/** The order of keys counts. */
export function isEqual(one: unknown, other: unknown): boolean {
  if (one === other || !isContainer(one) || !isContainer(other)) return one === other;
  if (Array.isArray(one) && Array.isArray(other)) {
    return one.length === other.length && one.every((row, at) => isEqual(row, other[at]));
  }
  if (Array.isArray(one) || Array.isArray(other)) return false;
  const keys = Object.keys(one);
  return areSame(keys, Object.keys(other)) && keys.every((key) => isEqual(one[key], other[key]));
}

function areSame(keys: readonly string[], others: readonly string[]): boolean {
  return keys.length === others.length && keys.every((key, at) => key === others[at]);
}
