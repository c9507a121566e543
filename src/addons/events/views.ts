/**
 * The views of an actor, as JSON text. `at` numbers the views of one instance of the actor, from the time of its start on.
 * `epoch` numbers the instances.
 *
 *   a whole view   {"view":…,"at":7,"epoch":2}
 *   its changes    {"patch":[…],"from":7,"at":9}, with `add`, `remove` and `replace` of JSON Patch (RFC 6902).
 *                  A `move` of a key to its own path makes it the last of its object.
 *   a reply        {"at":9,"epoch":2,"data":…}: these numbers name the view that shows what the call has done.
 *
 * A client that has `COMPACT_VIEWS` in the query of its URL may also get these. Hosts of release 0.6 ignore that.
 *
 *   its changes    {"patch":{"view":…},"from":7,"at":9}, in the format of changes.ts
 *   a part         {"patch":"part","offset":0,"length":90000,"at":9,"epoch":2}, followed by a part of the text of a long
 *                  message. Other messages may come between the parts.
 */
import { changed, type Changes, type Container, copyOf, isContainer, put } from "./changes.ts";
import { decode } from "./wire.ts";

/**
 * The capability belongs to the reader and not to the SDK, whose `message` event shows views to programs that expect JSON
 * Patch. In the URL, it also reaches the host through a node of release 0.6.
 */
export const COMPACT_VIEWS = "flotilla-views=2";
const PART = '{"patch":"part"';

export interface Operation {
  readonly op: "add" | "remove" | "replace" | "move";
  readonly from?: string;
  readonly path: string;
  readonly value?: unknown;
}

interface Fields {
  readonly view?: unknown;
  readonly patch?: Operation[] | Changes;
  readonly from?: number;
  readonly at: number;
  readonly epoch?: number;
}

interface Numbers {
  readonly at: number;
  readonly epoch: number;
}

/** `offset` and `length` count the UTF-16 units of the whole message. */
interface PartHead extends Numbers {
  readonly offset: number;
  readonly length: number;
}

export function isViewMessage(message: unknown): boolean {
  return typeof message === "string" && (message.startsWith('{"view":') || message.startsWith('{"patch":'));
}

/** Adds the numbers of a view to a reply in the format of wire.ts. */
export function replyAfterView(reply: string, at: number, epoch: number): string {
  const numbers = `{"at":${at},"epoch":${epoch}`;
  return reply === "{}" ? `${numbers}}` : `${numbers},${reply.slice(1)}`;
}

export function partOf({ offset, length, at, epoch }: PartHead, text: string): string {
  return `${PART},"offset":${offset},"length":${length},"at":${at},"epoch":${epoch}}${text}`;
}

/** A view of an earlier host may arrive late. Either number alone can also fall: by a restore, or by a wrong clock. */
function isOlder(one: Numbers, other: Numbers): boolean {
  return one.epoch < other.epoch && one.at < other.at;
}

/** Keeps the newest view of one client. It never changes an earlier one, and reuses the parts that are equal. */
export class ViewReader {
  /** Undefined until the first view. */
  view: unknown;
  #numbers: Numbers = { at: 0, epoch: 0 };
  /** What has arrived of a long message. */
  #begun: Numbers & { text: string } | undefined;

  /** Takes a message for which `isViewMessage()` is true. */
  read(message: unknown): void {
    const text = String(message);
    if (text.startsWith(PART)) return this.#readPart(text);
    const { view, patch, from, at, epoch = this.#numbers.epoch } = decode(text) as unknown as Fields;
    if (isOlder({ at, epoch }, this.#numbers)) return;
    // The actor closes a client that has missed a message. The next connection begins with a whole view.
    if (patch !== undefined && from !== this.#numbers.at) return;
    if (patch === undefined) this.view = sharing(this.view, view);
    else if (Array.isArray(patch)) this.view = patched(this.view, patch);
    else this.view = (changed({ view: this.view }, patch) as Container)["view"];
    this.#numbers = { at, epoch };
  }

  #readPart(message: string): void {
    const start = message.indexOf("}") + 1;
    const { offset, length, at, epoch } = decode(message.slice(0, start)) as unknown as PartHead;
    if (offset === 0 && !isOlder({ at, epoch }, this.#begun ?? this.#numbers)) {
      this.#begun = { at, epoch, text: "" };
    }
    const begun = this.#begun;
    if (begun?.at !== at || begun.epoch !== epoch || begun.text.length !== offset) return;
    begun.text += message.slice(start);
    if (begun.text.length < length) return;
    this.#begun = undefined;
    this.read(begun.text);
  }

  /** Whether the view that a reply names has yet to arrive. */
  isBehind(reply: unknown): boolean {
    const { at = 0, epoch = 0 } = decode(reply) as Partial<Fields>;
    const own = this.#numbers;
    return epoch === own.epoch ? at > own.at : epoch > own.epoch;
  }
}

function patched(view: unknown, operations: readonly Operation[]): unknown {
  const copies = new Set<unknown>();
  const ownCopyOf = (container: unknown): Container => {
    const copy = copies.has(container) ? container as Container : copyOf(container);
    copies.add(copy);
    return copy;
  };
  const root = ownCopyOf(view);
  for (const { op, path, value } of operations) {
    const keys = path.split("/").slice(1).map((key) => key.replaceAll("~1", "/").replaceAll("~0", "~"));
    const last = keys.pop() as string;
    let parent = root;
    for (const key of keys) parent = put(parent, key, ownCopyOf(parent[key]));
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
  const rows = Array.isArray(earlier) ? rowsByText(earlier) : undefined;
  let isEqual = keys.length === earlierKeys.length;
  for (const [at, key] of keys.entries()) {
    const equalRow = isContainer(next[key]) ? rows?.get(JSON.stringify(next[key]))?.pop() : undefined;
    if (equalRow !== undefined) next[key] = equalRow;
    else if (Object.hasOwn(earlier, key)) next[key] = sharing(earlier[key], next[key]);
    isEqual &&= key === earlierKeys[at] && next[key] === earlier[key];
  }
  return isEqual ? earlier : next;
}

/** Equal rows are listed from the last to the first. */
function rowsByText(list: readonly unknown[]): Map<string, unknown[]> {
  const byText = new Map<string, unknown[]>();
  for (const row of list.filter(isContainer).reverse()) {
    const text = JSON.stringify(row);
    if (byText.get(text)?.push(row) === undefined) byText.set(text, [row]);
  }
  return byText;
}
