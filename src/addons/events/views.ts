/**
 * The views of an actor, as JSON text. `at` numbers the views of one instance of the actor, from the time of its start on.
 * `epoch` numbers the instances.
 *
 *   a whole view   {"view":…,"at":7,"epoch":2}
 *   its changes    {"patch":[…],"from":7,"at":9}, with `add`, `remove` and `replace` of JSON Patch (RFC 6902).
 *                  A `move` of a key to its own path makes it the last of its object.
 *   a reply        {"at":9,"epoch":2,"data":…}: these numbers name the view that shows what the call has done.
 */
import { decode } from "./wire.ts";

export interface Operation {
  readonly op: "add" | "remove" | "replace" | "move";
  readonly from?: string;
  readonly path: string;
  readonly value?: unknown;
}

interface Fields {
  readonly view?: unknown;
  readonly patch?: readonly Operation[];
  readonly from?: number;
  readonly at: number;
  readonly epoch?: number;
}

type Container = Record<string, unknown>;

export function isViewMessage(message: unknown): boolean {
  return typeof message === "string" && (message.startsWith('{"view":') || message.startsWith('{"patch":'));
}

/** Adds the numbers of a view to a reply in the format of wire.ts. */
export function replyAfterView(reply: string, at: number, epoch: number): string {
  const numbers = `{"at":${at},"epoch":${epoch}`;
  return reply === "{}" ? `${numbers}}` : `${numbers},${reply.slice(1)}`;
}

/** Keeps the newest view of one client. It never changes an earlier one, and reuses the parts that are equal. */
export class ViewReader {
  /** Undefined until the first view. */
  view: unknown;
  #at = 0;
  #epoch = 0;

  /** Takes a message for which `isViewMessage()` is true. */
  read(message: unknown): void {
    const { view, patch, from, at, epoch = this.#epoch } = decode(message) as unknown as Fields;
    // A view of an earlier host may arrive late. Either number alone can also fall: by a restore, or by a wrong clock.
    if (epoch < this.#epoch && at < this.#at) return;
    // The actor closes a client that has missed a message. The next connection begins with a whole view.
    if (patch !== undefined && from !== this.#at) return;
    this.view = patch === undefined ? sharing(this.view, view) : patched(this.view, patch);
    this.#at = at;
    this.#epoch = epoch;
  }

  /** Whether the view that a reply names has yet to arrive. */
  isBehind(reply: unknown): boolean {
    const { at = 0, epoch = 0 } = decode(reply) as Partial<Fields>;
    return epoch === this.#epoch ? at > this.#at : epoch > this.#epoch;
  }
}

export function patched(view: unknown, operations: readonly Operation[]): unknown {
  const copies = new Set<unknown>();
  const copyOf = (container: unknown): Container => {
    if (copies.has(container)) return container as Container;
    const copy = Array.isArray(container) ? [...container] : { ...container as Container };
    copies.add(copy);
    return copy as Container;
  };
  const root = copyOf(view);
  for (const { op, path, value } of operations) {
    const keys = path.split("/").slice(1).map((key) => key.replaceAll("~1", "/").replaceAll("~0", "~"));
    const last = keys.pop() as string;
    let parent = root;
    for (const key of keys) parent = put(parent, key, copyOf(parent[key]));
    if (op === "move") moveToEnd(parent, last);
    else if (Array.isArray(parent) && op === "add") parent.splice(Number(last), 0, value);
    else if (op !== "remove") put(parent, last, value);
    else if (Array.isArray(parent)) parent.splice(Number(last), 1);
    else delete parent[last];
  }
  return root;
}

function moveToEnd(container: Container, key: string): void {
  const value = container[key];
  delete container[key];
  put(container, key, value);
}

/** Returns `next` with the parts of `earlier` that are equal, or `earlier` itself. */
function sharing(earlier: unknown, next: unknown): unknown {
  if (!isContainer(earlier) || !isContainer(next) || Array.isArray(earlier) !== Array.isArray(next)) {
    return next;
  }
  const keys = Object.keys(next);
  const earlierKeys = Object.keys(earlier);
  let isEqual = keys.length === earlierKeys.length;
  for (const [at, key] of keys.entries()) {
    if (Object.hasOwn(earlier, key)) next[key] = sharing(earlier[key], next[key]);
    isEqual &&= key === earlierKeys[at] && next[key] === earlier[key];
  }
  return isEqual ? earlier : next;
}

export function isContainer(value: unknown): value is Container {
  return typeof value === "object" && value !== null;
}

/** Users may choose the keys, and an assignment to `__proto__` would create none. */
function put<Value>(container: Container, key: string, value: Value): Value {
  Object.defineProperty(container, key, { value, writable: true, enumerable: true, configurable: true });
  return value;
}
