/**
 * A hash table that maps ids to slots, which are indexes of an array of ids. The caller owns that array. The
 * table uses open addressing with linear probing, and deletion closes the gap (Knuth, TAOCP 3, 6.4, algorithm
 * R). An entry takes 9 to 15 bytes; an entry of a Map takes 29 to 58.
 */
const SIZE_AT_FIRST = 512;

/** Returned instead of a slot if the id is not in the table. */
export const NONE = -1;

export class IdIndex {
  readonly #ids: readonly string[];
  readonly #seed: number;
  /**
   * The buckets ("places") of the hash table. Each holds `slot + 1`, or 0 if it is empty. The length is a
   * power of two.
   */
  #places = new Int32Array(SIZE_AT_FIRST);
  #size = 0;
  /** The hash of the id in each slot. */
  #hashes = new Int32Array(SIZE_AT_FIRST);

  /**
   * `ids` is the caller's array of ids. A secret `seed` makes it hard for clients to choose ids that have
   * the same hash.
   */
  constructor(ids: readonly string[], seed: number) {
    this.#ids = ids;
    this.#seed = seed;
  }

  get size(): number {
    return this.#size;
  }

  /** Returns the slot of `id`, or NONE. */
  find(id: string): number {
    return (this.#places[this.#placeOf(id, hashOf(id, this.#seed))] as number) - 1;
  }

  /**
   * Makes `find(id)` return `slot`. The caller must first store `id` in `ids[slot]`. When moving `id` to a
   * new slot, the caller must not clear the old slot until after this call.
   */
  set(id: string, slot: number): void {
    const hash = hashOf(id, this.#seed);
    const place = this.#placeOf(id, hash);
    if (this.#places[place] === 0) this.#size++;
    this.#places[place] = slot + 1;
    if (slot >= this.#hashes.length) this.#growHashes(slot);
    this.#hashes[slot] = hash;
    if (this.#size * 4 > this.#places.length * 3) this.#grow();
  }

  /** Removes `id` from the index. Call this before `id` is removed from `ids`. */
  delete(id: string): void {
    const mask = this.#places.length - 1;
    let hole = this.#placeOf(id, hashOf(id, this.#seed));
    if (this.#places[hole] === 0) return;
    this.#size--;
    for (let place = (hole + 1) & mask; this.#places[place] !== 0; place = (place + 1) & mask) {
      const home = (this.#hashes[(this.#places[place] as number) - 1] as number) & mask;
      // `find()` searches from `home` onwards, so the entry must not move to a hole before `home`.
      if (((place - home) & mask) < ((place - hole) & mask)) continue;
      this.#places[hole] = this.#places[place] as number;
      hole = place;
    }
    this.#places[hole] = 0;
  }

  /** Returns the bucket that holds `id`, or the empty bucket where `id` has to be inserted. */
  #placeOf(id: string, hash: number): number {
    const mask = this.#places.length - 1;
    let place = hash & mask;
    for (;;) {
      const entry = this.#places[place] as number;
      if (entry === 0 || (this.#hashes[entry - 1] === hash && this.#ids[entry - 1] === id)) return place;
      place = (place + 1) & mask;
    }
  }

  #grow(): void {
    const entries = this.#places;
    const places = new Int32Array(entries.length * 2);
    const mask = places.length - 1;
    for (const entry of entries) {
      if (entry === 0) continue;
      let place = (this.#hashes[entry - 1] as number) & mask;
      while (places[place] !== 0) place = (place + 1) & mask;
      places[place] = entry;
    }
    this.#places = places;
  }

  #growHashes(slot: number): void {
    const hashes = new Int32Array(Math.ceil((slot + 1) * 1.125));
    hashes.set(this.#hashes);
    this.#hashes = hashes;
  }
}

/**
 * Returns a seeded hash of the UTF-16 code units of `id`. Each step mixes the high bits into the low bits, so
 * that collisions depend on the whole seed.
 */
export function hashOf(id: string, seed: number): number {
  let hash = seed;
  for (let at = 0; at < id.length; at++) {
    hash = Math.imul(hash ^ id.charCodeAt(at), 0xc2b2ae35);
    hash ^= hash >>> 15;
  }
  hash = Math.imul(hash, 0x85ebca6b);
  return hash ^ (hash >>> 13);
}
