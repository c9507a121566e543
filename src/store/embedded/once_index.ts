/**
 * Finds the `once` keys of a history. They are the entries of a log of their own, so they are stored, transferred and
 * dropped like any entries. The index is only a cache of that log, and no result depends on what it has.
 */
import { type Codec, decode, record } from "../../lib/codec/codec.ts";
import { NameMap } from "../../lib/collections/name_map.ts";
import { type LogSettings, ONCE_MAX, ONCE_MS } from "../log/store.ts";
import type { Blocks } from "./blocks.ts";
import { NUMBER, TEXT } from "./codecs.ts";
import type { Head } from "./head.ts";

/** How many keys stay in memory. The index of a log counts as `LOG_KEYS` more. */
const CACHED_KEYS_MAX = 250_000;
const LOG_KEYS = 4;

export const ONCE_SETTINGS: LogSettings = {
  contentType: "",
  ttlMs: ONCE_MS,
  retain: { entries: ONCE_MAX, ageMs: ONCE_MS },
};

export interface Remembered {
  readonly key: string;
  readonly checksum: number;
  readonly offset: string;
}

/** This encoding is stored. */
export const REMEMBERED: Codec<Remembered> = record<Remembered>({
  key: TEXT,
  checksum: NUMBER,
  offset: TEXT,
});

interface Index {
  readonly positions: NameMap<number>;
  /** It has the entries after position `from`, up to position `to`. */
  readonly from: number;
  to: number;
}

export class OnceIndex {
  readonly #blocks: Blocks;
  /** The least recently used comes first. */
  readonly #indexes = new Map<Head, Index>();
  #keys = 0;

  constructor(blocks: Blocks) {
    this.#blocks = blocks;
  }

  /** Returns what the log `head` remembers of `key` at the given time. Throws `storage-failed`. */
  find(head: Head, key: string, time: number): Remembered | undefined {
    const position = this.#indexOf(head).positions.get(key) ?? 0;
    let found: Remembered | undefined;
    if (position <= head.dropped) return undefined;
    this.#blocks.visit(head, position, position, (_, at, bytes) => {
      if (at + ONCE_MS > time) found = decodeRemembered(bytes);
      return false;
    });
    return found;
  }

  forget(head: Head): void {
    const index = this.#indexes.get(head);
    if (index !== undefined) this.#keys -= LOG_KEYS + index.to - index.from;
    this.#indexes.delete(head);
  }

  clear(): void {
    this.#indexes.clear();
    this.#keys = 0;
  }

  #indexOf(head: Head): Index {
    const known = this.#indexes.get(head), { dropped, count } = head;
    const isUseful = known !== undefined && known.to >= dropped && dropped - known.from <= count - dropped;
    const index: Index = isUseful ? known : { positions: new NameMap(), from: dropped, to: dropped };
    this.forget(head);
    this.#blocks.visit(head, index.to + 1, count, (position, _, bytes) => {
      index.positions.set(decodeRemembered(bytes).key, index.to = position);
      return true;
    });
    for (const other of this.#indexes.keys()) {
      if (this.#keys <= CACHED_KEYS_MAX) break;
      this.forget(other);
    }
    this.#indexes.set(head, index);
    this.#keys += LOG_KEYS + index.to - index.from;
    return index;
  }
}

export function decodeRemembered(bytes: Uint8Array): Remembered {
  return decode(REMEMBERED, bytes, "the id of a message");
}
