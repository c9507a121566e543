/**
 * All that Flotilla knows of the insides of Yjs. `checkYjs()` checks these assumptions with a small document:
 *
 * 1. `store.clients` has the _structs_ of each _author_, which is the random id of a page or a hook that has written.
 *    `store.pendingStructs` and `store.pendingDs` are null unless an update waits for an earlier one.
 * 2. A shared type has the last item of each key in `_map`, and the first item of its sequence in `_start`. Items are
 *    linked by `left` and `right`, and stay when they are deleted. `_item` is the item that holds a nested type.
 * 3. An update begins with the number of its authors, and ends with its deletions. Yjs reads it through the methods of a
 *    decoder, with one `readInfo()` for each struct.
 * 4. A transaction has its deletions in `deleteSet`, and their content is still there in `afterTransaction`.
 */
import { isBytes } from "../../lib/bytes.ts";
import { type Doc, type Transaction, Y } from "../../lib/runtime/packages/yjs.ts";
import { demandMembers, type Members, unfit } from "./members.ts";

const PACKAGE = { name: "yjs", tested: "13.6.33" } as const;

const DOC_MEMBERS: Members = {
  function: ["share.get", "store.clients.keys"],
  object: ["store.pendingStructs", "store.pendingDs"],
};
const TYPE_MEMBERS: Members = { function: ["_map.get"], object: ["_start", "_item"], number: ["_length"] };
const ITEM_MEMBERS: Members = {
  function: ["content.getContent", "write"],
  object: ["left", "right", "parent", "parentSub"],
  number: ["id.client", "id.clock", "length"],
  boolean: ["deleted", "countable"],
};

export type SharedType = Doc["share"] extends Map<string, infer Type> ? Type : never;
type Item = NonNullable<SharedType["_start"]>;
/** For each author, the clock after her last struct. */
export type StateVector = ReadonlyMap<number, number>;

/** Throws `unsupported` unless the assumptions hold. */
export function checkYjs(): void {
  const doc = new Y.Doc();
  const text = doc.getText("text");
  demandMembers(PACKAGE, "Doc", doc, DOC_MEMBERS);
  demandMembers(PACKAGE, "AbstractType", text, TYPE_MEMBERS);
  text.insert(0, "ab", { bold: true });
  demandMembers(PACKAGE, "Item", text._start, ITEM_MEMBERS);
  demandBehaviour("ContentFormat or ContentString", () => {
    const [format, characters] = elementsOf(doc.get("text"));
    const isBold = format?.kind === "format" && format.key === "bold" && format.value === true;
    return isBold && characters?.kind === "text" && characters.text === "ab";
  });
  demandBehaviour("ContentType", () => {
    doc.getMap("map").set("key", Y.Array.from([{}]));
    const entry = entriesOf(doc.get("map"))[0]?.[1];
    return entry?.kind === "type" && twinOf(entry.type, doc) === entry.type;
  });
  demandBehaviour("Transaction.deleteSet", () => {
    let deletedBytes = 0;
    doc.on("afterTransaction", (transaction) => deletedBytes += bytesDeletedBy(transaction));
    text.delete(0, 1);
    return deletedBytes > 0;
  });
  demandBehaviour("UpdateDecoderV1", () => {
    const { structs, types, objectBytes, deletions } = countsOf(Y.encodeStateAsUpdate(doc));
    return structs === structsIn(doc) && types === 1 && objectBytes > 0 && deletions === 1;
  });
  doc.destroy();
}

function demandBehaviour(member: string, holds: () => boolean): void {
  let cause: unknown;
  try {
    if (holds()) return;
  } catch (thrown) {
    cause = thrown;
  }
  throw unfit(PACKAGE, `has changed ${member}`, cause);
}

// --- Authors and structs ---

/** Shows later authors, too. */
export function authorsOf(doc: Doc): Pick<ReadonlyMap<number, unknown>, "has" | "keys" | "size"> {
  return doc.store.clients;
}

export function sharesAuthor(doc: Doc, others: { has(author: number): boolean }): boolean {
  return doc.store.clients.keys().some((author) => others.has(author));
}

/** The clock after the author's last struct, or 0. */
export function clockOf(doc: Doc, author: number): number {
  return Y.getState(doc.store, author);
}

/** Whether nobody has written to the document. */
export function isUnwritten({ store }: Doc): boolean {
  return store.clients.size === 0 && store.pendingStructs === null;
}

/** Whether Yjs holds an update back until it has what that builds on. */
export function hasWaitingUpdate({ store }: Doc): boolean {
  return store.pendingStructs !== null || store.pendingDs !== null;
}

export function structsIn(doc: Doc): number {
  let structs = 0;
  for (const { length } of doc.store.clients.values()) structs += length;
  return structs;
}

/** Call it before Yjs collects the transaction's garbage. */
export function bytesDeletedBy(transaction: Transaction): number {
  if (transaction.deleteSet.clients.size === 0) return 0;
  const encoder = new Y.UpdateEncoderV1();
  Y.iterateDeletedStructs(transaction, transaction.deleteSet, (struct) => struct.write(encoder, 0));
  return encoder.toUint8Array().length;
}

// --- The content of shared types ---

/** A part of a sequence, or the value of a key. */
export type Element =
  | { readonly kind: "text"; readonly text: string }
  /** Holds for the text after it. The value null ends the format. */
  | { readonly kind: "format"; readonly key: string; readonly value: unknown }
  | { readonly kind: "type"; readonly type: SharedType }
  | { readonly kind: "document"; readonly guid: string }
  /** An embed is a value within a text. */
  | { readonly kind: "values" | "embed"; readonly values: readonly unknown[] };

/** By name. A root does not know its class until somebody asks for it, and exists from then on, also if it is empty. */
export function rootsOf(doc: Doc): ReadonlyMap<string, SharedType> {
  return doc.share;
}

/** Yields the sequence of a type, whatever its class, without what was deleted. */
export function* elementsOf(type: SharedType): Generator<Element, undefined> {
  for (let item = type._start; item !== null; item = item.right) {
    if (!item.deleted) yield elementIn(item);
  }
}

/** Returns the keys of a type, whatever its class, without those that were deleted. */
export function entriesOf(type: SharedType): [string, Element][] {
  return [...type._map].filter(([, item]) => !item.deleted).map(([key, item]) => [key, elementIn(item)]);
}

/** Includes the keys that were deleted. */
export function keysEverSetIn(type: SharedType): Pick<ReadonlySet<string>, "has" | "size"> {
  return type._map;
}

/** The length of a type's sequence, whatever its class. */
export function lengthOf(type: SharedType): number {
  return type._length;
}

function elementIn({ content }: Item): Element {
  if (content instanceof Y.ContentString) return { kind: "text", text: content.str };
  if (content instanceof Y.ContentFormat) return { kind: "format", key: content.key, value: content.value };
  if (content instanceof Y.ContentType) return { kind: "type", type: content.type };
  if (content instanceof Y.ContentDoc) return { kind: "document", guid: content.doc.guid };
  return { kind: content instanceof Y.ContentEmbed ? "embed" : "values", values: content.getContent() };
}

/** Finds the type in `doc` that has the same keys on its way from the root. */
export function twinOf(type: SharedType, doc: Doc): SharedType | undefined {
  const item = type._item;
  if (item === null) return doc.share.get(Y.findRootTypeKey(type));
  if (item.parentSub === null) return undefined;
  const content = twinOf(item.parent as SharedType, doc)?._map.get(item.parentSub)?.content;
  return content instanceof Y.ContentType ? content.type : undefined;
}

/** What was written into one shared type. */
export interface Write {
  readonly type: SharedType;
  readonly keys: readonly string[];
  /** How many elements were added to its sequence, and are still there. */
  readonly length: number;
  /** Whether one of the keys existed, or the write went into a sequence that had elements. */
  readonly collides: boolean;
}

/** Returns the writes after `before` into roots, and into the nested types that existed then. */
export function writesSince(doc: Doc, before: StateVector): Write[] {
  // Null stands for a root.
  const isOld = (item: Item | null): boolean =>
    item === null || item.id.clock < (before.get(item.id.client) ?? 0);
  const hasOld = (first: Item | null, direction: "left" | "right"): boolean => {
    for (let item = first; item !== null; item = item[direction]) {
      if (isOld(item)) return true;
    }
    return false;
  };
  const written = [...doc.store.clients.values()].flat()
    .filter((struct) => struct instanceof Y.Item)
    .filter((item) => !isOld(item) && isOld((item.parent as SharedType)._item));
  return Array.from(Map.groupBy(written, ({ parent }) => parent as SharedType), ([type, items]) => {
    const keys = items.flatMap(({ parentSub }) => parentSub ?? []);
    const length = items.filter(({ parentSub, countable, deleted }) =>
      parentSub === null && countable && !deleted
    )
      .reduce((sum, item) => sum + item.length, 0);
    const collides = keys.some((key) => hasOld(type._map.get(key) ?? null, "left")) ||
      (keys.length < items.length && hasOld(type._start, "right"));
    return { type, keys, length, collides };
  });
}

// --- Updates ---

export interface Counts {
  readonly structs: number;
  /** How many of the structs are nested maps, arrays or texts. */
  readonly types: number;
  /** The encoded size of the values that are objects or arrays. */
  readonly objectBytes: number;
  /** How many ranges the update deletes. */
  readonly deletions: number;
  /** For each author, the clock at which the update begins. */
  readonly from: ReadonlyMap<number, number>;
}

/** Counts while Yjs reads an update. */
class Counter extends Y.UpdateDecoderV1 {
  static latest: Counter | undefined;
  structs = 0;
  types = 0;
  objectBytes = 0;

  constructor(...args: ConstructorParameters<typeof Y.UpdateDecoderV1>) {
    super(...args);
    Counter.latest = this;
  }

  override readInfo(): number {
    this.structs++;
    return super.readInfo();
  }

  override readTypeRef(): number {
    this.types++;
    return super.readTypeRef();
  }

  override readAny(): unknown {
    const start = this.restDecoder.pos;
    const value: unknown = super.readAny();
    if (typeof value === "object" && !isBytes(value)) this.objectBytes += this.restDecoder.pos - start;
    return value;
  }

  /** Reads the end of an update. */
  countDeletions(): number {
    let count = 0;
    for (let clients = this.readLen(); clients > 0; clients--) {
      this.readClient();
      for (let ranges = this.readLen(); ranges > 0; ranges--) {
        this.readDsClock();
        this.readDsLen();
        count++;
      }
    }
    return count;
  }
}

/** Reads a whole update, and keeps none of it. Throws if it is malformed. */
export function countsOf(update: Uint8Array): Counts {
  const { from } = Y.parseUpdateMetaV2(update, Counter);
  const counter = Counter.latest as Counter;
  Counter.latest = undefined;
  const { structs, types, objectBytes } = counter;
  return { structs, types, objectBytes, deletions: counter.countDeletions(), from };
}

export function onlyDeletes(update: Uint8Array): boolean {
  return update[0] === 0;
}
