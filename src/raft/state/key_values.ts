/** The map of the user's keys and values, with the revision at which each key was last changed. */
import { equalBytes } from "../../lib/bytes.ts";
import { utf8Length } from "../../lib/codec/utf8_length.ts";
import { ITEM_BYTES } from "./limits.ts";
import { OrderedKeys } from "../../lib/collections/ordered_keys.ts";

/** A stored value. Every reader gets the same bytes, so they must not be modified. */
export interface StoredValue {
  readonly value: Uint8Array<ArrayBuffer>;
  /** The map's revision at which the key was last changed. */
  readonly revision: number;
}

export interface Change {
  /** The map's revision after this change. Each change raises it by one. */
  readonly revision: number;
  readonly key: string;
  /** The new value, which must not be modified. Null: the key was deleted. */
  readonly value: Uint8Array<ArrayBuffer> | null;
}

export class KeyValues {
  /**
   * The values by key, least recently changed first. This order is the same on every node and needs no
   * sorting.
   */
  readonly #values: Map<string, StoredValue> = new Map();
  readonly #order: OrderedKeys = new OrderedKeys();
  #revision = 0;
  #bytes = 0;

  get size(): number {
    return this.#values.size;
  }

  get revision(): number {
    return this.#revision;
  }

  /** Bytes of all keys and values, plus `ITEM_BYTES` for each key. */
  get bytes(): number {
    return this.#bytes;
  }

  get(key: string): StoredValue | undefined {
    return this.#values.get(key);
  }

  /** All keys with their values, least recently changed first. */
  entries(): Iterable<[string, StoredValue]> {
    return this.#values;
  }

  /** The first `limit` keys after `after` that start with `prefix`, ordered by UTF-16 code units. */
  keys(prefix: string, after: string, limit: number): string[] {
    return this.#order.page(this.#values, prefix, after, limit);
  }

  /** The amount by which `bytes` would grow if `key` were set to a value of length `valueBytes`. */
  growth(key: string, valueBytes: number): number {
    const before = this.#values.get(key);
    return before === undefined
      ? utf8Length(key) + valueBytes + ITEM_BYTES
      : valueBytes - before.value.byteLength;
  }

  /** Writes a key. Copies `value`, because a view would keep the whole received packet in memory. */
  set(key: string, value: Uint8Array): Change {
    const before = this.#values.get(key);
    this.#bytes += this.growth(key, value.byteLength);
    const revision = ++this.#revision;
    const copy = new Uint8Array(value);
    if (before === undefined) this.#order.add(key);
    else this.#values.delete(key);
    this.#values.set(key, { value: copy, revision });
    return { revision, key, value: copy };
  }

  /** Deletes a key. Returns undefined if it does not exist. */
  delete(key: string): Change | undefined {
    const before = this.#values.get(key);
    if (before === undefined) return undefined;
    this.#bytes -= utf8Length(key) + before.value.byteLength + ITEM_BYTES;
    this.#values.delete(key);
    this.#order.delete(key);
    return { revision: ++this.#revision, key, value: null };
  }

  /**
   * Yields the changes from `before` to this map. Writes come first, ordered by revision. Deletions follow,
   * and all carry this map's current revision.
   */
  *changesFrom(before: KeyValues): Generator<Change> {
    for (const [key, { revision, value }] of this.#values) {
      const former = before.get(key);
      // Equal revisions do not imply equal values, because `before` may come from another cluster.
      if (former?.revision === revision && equalBytes(former.value, value)) continue;
      yield { revision, key, value };
    }
    for (const [key] of before.entries()) {
      if (!this.#values.has(key)) yield { revision: this.#revision, key, value: null };
    }
  }

  /** Makes all later revisions larger than `floor`. */
  skipTo(floor: number): void {
    this.#revision = Math.max(this.#revision, floor);
  }

  /** Restores the map from a snapshot. `values` must be in the order in which `entries()` returned them. */
  restore(revision: number, values: Iterable<StoredValue & { readonly key: string }>): void {
    this.#revision = revision;
    for (const { key, value, revision } of values) {
      this.#bytes += this.growth(key, value.byteLength);
      this.#values.set(key, { value, revision });
    }
  }
}
