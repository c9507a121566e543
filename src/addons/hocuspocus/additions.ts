import { type Doc, Y } from "../../lib/runtime/packages/yjs.ts";

type SharedType = Doc["share"] extends Map<string, infer Type> ? Type : never;
type Item = NonNullable<SharedType["_start"]>;

/** What a hook has written into a document that had content. */
export class Additions {
  readonly #doc: Doc;
  /** The state vector from before the hook. */
  readonly #before: ReadonlyMap<number, number>;

  /** Must be called before the hook runs. */
  constructor(doc: Doc) {
    this.#doc = doc;
    this.#before = Y.decodeStateVector(Y.encodeStateVector(doc));
  }

  /** Whether the hook has set a key that existed, or has inserted into a sequence that had elements. */
  get collide(): boolean {
    for (const [parent, items] of this.#byParent()) {
      const keys = items.flatMap(({ parentSub }) => parentSub ?? []);
      if (keys.some((key) => this.#hasOld(parent._map.get(key) ?? null, "left"))) return true;
      if (keys.length < items.length && this.#hasOld(parent._start, "right")) return true;
    }
    return false;
  }

  /** Whether the hook has only written what it also writes into an empty document, which then is `loaded`. */
  repeat(loaded: Doc): boolean {
    // With a common author, the database has Yjs's own bytes, which merge.
    if (loaded.store.clients.keys().some((client) => this.#before.has(client))) return false;
    return this.#byParent().entries().every(([parent, items]) => {
      const twin = twinOf(parent, loaded);
      const elements = items.filter(({ parentSub, countable, deleted }) =>
        parentSub === null && countable && !deleted
      );
      const length = elements.reduce((sum, item) => sum + item.length, 0);
      const hasKeys = items.every(({ parentSub }) =>
        parentSub === null || twin?._map.has(parentSub) === true
      );
      return hasKeys && (length === 0 || length === twin?._length);
    });
  }

  /** The new items in types that are not new themselves. */
  #byParent(): Map<SharedType, Item[]> {
    const items = [...this.#doc.store.clients.values()].flat()
      .filter((struct) => struct instanceof Y.Item)
      .filter((item) => !this.#isOld(item) && this.#isOld((item.parent as SharedType)._item));
    return Map.groupBy(items, ({ parent }) => parent as SharedType);
  }

  /** Null stands for a root. */
  #isOld(item: Item | null): boolean {
    return item === null || item.id.clock < (this.#before.get(item.id.client) ?? 0);
  }

  #hasOld(first: Item | null, direction: "left" | "right"): boolean {
    for (let item = first; item !== null; item = item[direction]) {
      if (this.#isOld(item)) return true;
    }
    return false;
  }
}

/** Finds the type that has the same keys on its way from the root. */
function twinOf(type: SharedType, doc: Doc): SharedType | undefined {
  const item = type._item;
  if (item === null) return doc.share.get(Y.findRootTypeKey(type));
  if (item.parentSub === null) return undefined;
  const content = twinOf(item.parent as SharedType, doc)?._map.get(item.parentSub)?.content;
  return content instanceof Y.ContentType ? content.type : undefined;
}
