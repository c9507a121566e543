/** Writes a change as JSON Patch, with only the operations that ../events/views.ts names. */
import { type Change, type Changes, type Container, isContainer, type Piece } from "../events/changes.ts";
import type { Operation } from "../events/views.ts";

/** So many operations in one list or object are worth a look at whether its new value is much shorter. */
const OPERATIONS_MANY = 8;
/** About the length of an operation without its path and its value. */
const OPERATION_LENGTH = 35;
/** Objects put the keys that are integers below this first, and in their own order. */
const INDEX_END = 2 ** 32 - 1;

/** `change` must lead from `base` to `next`, and move no rows. Returns undefined if it replaces the whole view. */
export function patchOf(change: Change, base: unknown, next: unknown): Operation[] | undefined {
  const patch: Operation[] = [];
  addChange(patch, "", change, base, next);
  return patch[0]?.path === "" ? undefined : patch;
}

function addChange(patch: Operation[], path: string, change: Change, base: unknown, next: unknown): void {
  if (isContainer(change) && (!Array.isArray(change) || change.length === 2)) {
    const start = patch.length;
    const [pieces, changes] = Array.isArray(change) ? change : [undefined, change];
    addEntries(patch, path, pieces, changes, base as Container, next as Container);
    const count = patch.length - start;
    // A replaced value loses its identity in the page, so that has to save much.
    if (count < OPERATIONS_MANY || path === "") return;
    if (count * (OPERATION_LENGTH + path.length) < 2 * JSON.stringify(next).length) return;
    patch.length = start;
  }
  patch.push({ op: "replace", path, value: next });
}

function addEntries(
  patch: Operation[],
  path: string,
  pieces: readonly Piece[] | undefined,
  changes: Changes,
  base: Container,
  next: Container,
): void {
  let earlier = base;
  if (pieces !== undefined && !Array.isArray(base)) addKeys(patch, path, base, next);
  else if (pieces !== undefined) earlier = addRows(patch, path, pieces, base as unknown as unknown[]);
  for (const key of Object.keys(changes)) {
    addChange(patch, pathOf(path, key), changes[key] as Change, earlier[key], next[key]);
  }
}

/** Returns the list that the added operations leave. */
function addRows(patch: Operation[], path: string, pieces: readonly Piece[], base: unknown[]): Container {
  const rows: unknown[] = [];
  let source = 0;
  const removeUpTo = (end: number): void => {
    for (; source < end; source++) patch.push({ op: "remove", path: `${path}/${rows.length}` });
  };
  for (const piece of pieces) {
    if (piece.length === 2) {
      removeUpTo(piece[0]);
      while (source < piece[0] + piece[1]) rows.push(base[source++]);
      continue;
    }
    for (const value of piece[0] as unknown[]) {
      patch.push({ op: "add", path: `${path}/${rows.push(value) - 1}`, value });
    }
  }
  removeUpTo(base.length);
  return rows as unknown as Container;
}

/** A page shows the order of keys. So all keys behind the first that is out of order are moved to the end. */
function addKeys(patch: Operation[], path: string, base: Container, next: Container): void {
  const positions = new Map(Object.keys(base).map((key, at) => [key, at]));
  for (const key of positions.keys()) {
    if (!Object.hasOwn(next, key)) patch.push({ op: "remove", path: pathOf(path, key) });
  }
  let latest = -1;
  for (const key of Object.keys(next)) {
    const position = positions.get(key);
    const own = pathOf(path, key);
    if (position === undefined) patch.push({ op: "add", path: own, value: next[key] });
    else if (position < latest) patch.push({ op: "move", from: own, path: own });
    if (!isIndex(key)) latest = position === undefined || position < latest ? Infinity : position;
  }
}

function isIndex(key: string): boolean {
  return /^(0|[1-9]\d*)$/.test(key) && Number(key) < INDEX_END;
}

function pathOf(parent: string, key: string): string {
  return `${parent}/${/[~/]/.test(key) ? key.replaceAll("~", "~0").replaceAll("/", "~1") : key}`;
}
