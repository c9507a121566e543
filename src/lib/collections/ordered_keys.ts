/** Maximum number of keys in a block. Adding a key moves only the keys of its block. */
const BLOCK_KEYS_MAX = 512;

/**
 * Keeps keys in order, in blocks. Sorting starts with the first call of `page()`, because many clusters never
 * list their keys.
 */
export class OrderedKeys {
  #blocks: string[][] | undefined;

  /** Adds a key, which must not be present yet. */
  add(key: string): void {
    const blocks = this.#blocks;
    if (blocks === undefined) return;
    const at = blockOf(blocks, key);
    const block = blocks[at];
    if (block === undefined) {
      blocks.push([key]);
      return;
    }
    block.splice(placeOf(block, key), 0, key);
    if (block.length > BLOCK_KEYS_MAX) blocks.splice(at + 1, 0, block.splice(BLOCK_KEYS_MAX >> 1));
  }

  delete(key: string): void {
    const blocks = this.#blocks;
    if (blocks === undefined) return;
    const at = blockOf(blocks, key);
    const block = blocks[at];
    if (block === undefined) return;
    const place = placeOf(block, key);
    if (block[place] === key) block.splice(place, 1);
    if (block.length === 0) blocks.splice(at, 1);
  }

  /**
   * Returns, in order, up to `limit` keys that start with `prefix` and are greater than `after`. The first
   * call builds the sorted index from `all`, so `all` must contain every key.
   */
  page(all: { keys(): Iterable<string> }, prefix: string, after: string, limit: number): string[] {
    const blocks = this.#blocks ??= inBlocks([...all.keys()].sort());
    const from = after > prefix ? after : prefix;
    const page: string[] = [];
    let at = blockOf(blocks, from);
    let place = placeOf(blocks[at] ?? [], from);
    for (let block = blocks[at]; block !== undefined; block = blocks[++at], place = 0) {
      for (; place < block.length; place++) {
        const key = block[place] as string;
        // Keys with the prefix are contiguous, and the scan starts at or after the first of them. So the
        // first key without the prefix ends the scan.
        if (page.length >= limit || !key.startsWith(prefix)) return page;
        if (key !== after) page.push(key);
      }
    }
    return page;
  }
}

function inBlocks(sorted: readonly string[]): string[][] {
  const blocks: string[][] = [];
  for (let at = 0; at < sorted.length; at += BLOCK_KEYS_MAX >> 1) {
    blocks.push(sorted.slice(at, at + (BLOCK_KEYS_MAX >> 1)));
  }
  return blocks;
}

/** Index of the last block that starts at or before `key`; 0 if there is none. */
function blockOf(blocks: readonly (readonly string[])[], key: string): number {
  let low = 1;
  let high = blocks.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((blocks[middle]?.[0] as string) <= key) low = middle + 1;
    else high = middle;
  }
  return low - 1;
}

/** Index of `key` in `block`, or the index at which to insert it. */
function placeOf(block: readonly string[], key: string): number {
  let low = 0;
  let high = block.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((block[middle] as string) < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
