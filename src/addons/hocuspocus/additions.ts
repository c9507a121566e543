import { type Doc, Y } from "../../lib/runtime/packages/yjs.ts";
import {
  keysEverSetIn,
  lengthOf,
  sharesAuthor,
  type StateVector,
  twinOf,
  writesSince,
} from "./yjs_adapter.ts";

/** What a hook has written into a document that had content. */
export class Additions {
  readonly #doc: Doc;
  readonly #before: StateVector;

  /** Must be called before the hook runs. */
  constructor(doc: Doc) {
    this.#doc = doc;
    this.#before = Y.decodeStateVector(Y.encodeStateVector(doc));
  }

  /** Whether the hook has set a key that existed, or has inserted into a sequence that had elements. */
  get collide(): boolean {
    return writesSince(this.#doc, this.#before).some(({ collides }) => collides);
  }

  /** Whether the hook has only written what it also writes into an empty document, which then is `loaded`. */
  repeat(loaded: Doc): boolean {
    // With a common author, the database has Yjs's own bytes, which merge.
    if (sharesAuthor(loaded, this.#before)) return false;
    return writesSince(this.#doc, this.#before).every(({ type, keys, length }) => {
      const twin = twinOf(type, loaded);
      if (twin === undefined) return keys.length === 0 && length === 0;
      return keys.every((key) => keysEverSetIn(twin).has(key)) && (length === 0 || length === lengthOf(twin));
    });
  }
}
