/**
 * The compact format of what has changed in a JSON value. ../actors/changes.ts finds such a change.
 *
 *   7, "a", null          the new value
 *   [value]               the new value, if it is a list or an object
 *   {"x":…}               the changes of some entries; those of a list have their index as the key
 *   [pieces,{"x":…}]      the same, after the list or the object was put together anew
 *   [head,"text",tail]    a text, between so many of its first and of its last UTF-16 units
 *
 * A piece is `[from,count]` for entries that it has had, or `[entries]` with a list or an object of new ones.
 */

export type Container = Record<string, unknown>;
export type Piece = [from: number, count: number] | [entries: Container | unknown[]];
export interface Changes {
  [key: string]: Change;
}
export type Change =
  | string
  | number
  | boolean
  | null
  | Changes
  | [value: unknown]
  | [pieces: Piece[], changes: Changes]
  | [head: number, text: string, tail: number];

/** Leaves `value` as it is, and reuses its parts that have not changed. */
export function changed(value: unknown, change: Change): unknown {
  if (!isContainer(change)) return change;
  if (!Array.isArray(change)) return withChanges(copyOf(value), change);
  if (change.length === 1) return change[0];
  if (change.length === 2) return withChanges(assembled(value as Container, change[0]), change[1]);
  const [head, added, tail] = change;
  const text = value as string;
  return text.slice(0, head) + added + text.slice(text.length - tail);
}

function withChanges(copy: Container, changes: Changes): Container {
  for (const key of Object.keys(changes)) put(copy, key, changed(copy[key], changes[key] as Change));
  return copy;
}

function assembled(container: Container, pieces: readonly Piece[]): Container {
  const earlier = Object.entries(container);
  const entries = pieces.flatMap((piece) =>
    piece.length === 1 ? Object.entries(piece[0]) : earlier.slice(piece[0], piece[0] + piece[1])
  );
  return (Array.isArray(container)
    ? entries.map(([, row]) => row)
    : Object.fromEntries(entries)) as Container;
}

export function copyOf(container: unknown): Container {
  return (Array.isArray(container) ? [...container] : { ...container as Container }) as Container;
}

export function isContainer(value: unknown): value is Container {
  return typeof value === "object" && value !== null;
}

/** Users may choose the keys, and an assignment to `__proto__` would create none. */
export function put<Value>(container: Container, key: string | number, value: Value): Value {
  if (key !== "__proto__") return container[key] = value;
  Object.defineProperty(container, key, { value, writable: true, enumerable: true, configurable: true });
  return value;
}
