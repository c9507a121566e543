/**
 * Keeps the entries of logs in blocks: the newest in memory, and the others in the table file, if there is one. An
 * entry's _position_ counts from 1 through the life of its log. A block is a run of `time | length | bytes`, with
 * varints.
 */
import { type Bytes, getUint32, setUint32 } from "../../lib/bytes.ts";
import { Checksum } from "../../lib/codec/checksum.ts";
import { ByteReader, ByteWriter } from "../../lib/codec/varint.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import type { TableFile } from "../../raft/state_machine.ts";

/** A block takes no further entries beyond this size. Finding an entry can mean reading its block up to there. */
const BLOCK_BYTES = 8_192;
const ENTRY_HEAD_BYTES_MAX = 12;
/** For how many logs the block that was last read from the table file stays in memory. */
const CACHED_MAX = 512;

export interface Block {
  readonly first: number;
  last: number;
  /** Grows at its end, so views of its first `length` bytes stay valid. */
  bytes: Uint8Array;
  length: number;
  /**
   * Where the last entry begins, and where the latest visit of an earlier one has ended. A live history is read at its
   * end and trimmed at its start, and neither should walk through the block.
   */
  lastAt: number | undefined;
  visited: number;
  visitedAt: number;
}

export interface Owner {
  readonly name: string;
  /** Identifies the blocks in this node's table file. */
  readonly key: number;
  /** The blocks that are not in the table file, oldest first. */
  blocks: Block[] | undefined;
}

/** Gets a view of an entry. Returns false to get no further ones. */
export type Visitor = (position: number, time: number, bytes: Uint8Array) => boolean;

export class Blocks {
  readonly #tableFile: TableFile | undefined;
  readonly #cache = new Map<number, Block>();

  constructor(tableFile: TableFile | undefined) {
    this.#tableFile = tableFile;
  }

  /** Copies an entry to the end of a log. */
  append(owner: Owner, position: number, time: number, entry: Uint8Array): void {
    const size = ENTRY_HEAD_BYTES_MAX + entry.byteLength;
    let block = owner.blocks?.at(-1);
    if (block === undefined || block.length + size > BLOCK_BYTES) {
      // A log that has filled a block will probably fill the next one, too.
      const bytes = new Uint8Array(block === undefined || size > BLOCK_BYTES / 2 ? size : BLOCK_BYTES);
      block = blockOf(position, position, bytes, 0);
      if (owner.blocks === undefined) owner.blocks = [block];
      else owner.blocks.push(block);
    } else if (block.length + size > block.bytes.byteLength) {
      const larger = new Uint8Array(Math.min(Math.ceil(1.5 * (block.length + size)), BLOCK_BYTES));
      larger.set(block.bytes);
      block.bytes = larger;
    }
    block.lastAt = block.length;
    const at = putVarint(block.bytes, putVarint(block.bytes, block.length, time), entry.byteLength);
    block.bytes.set(entry, at);
    block.length = at + entry.byteLength;
    block.last = position;
  }

  /** Passes the entries from position `from` to `to` to `visitor`. Throws `storage-failed`. */
  visit(owner: Owner, from: number, to: number, visitor: Visitor): void {
    while (from <= to) {
      const block = this.blockAt(owner, from), { last, lastAt, bytes } = block;
      const end = Math.min(last, to);
      let position = block.first, at = 0;
      if (from === last && lastAt !== undefined) [position, at] = [last, lastAt];
      else if (from >= block.visited) [position, at] = [block.visited, block.visitedAt];
      for (; position <= end; position++) {
        const timeAt = at;
        at = varintEnd(bytes, at);
        const length = getVarint(bytes, at);
        at = varintEnd(bytes, at) + length;
        if (position < from) continue;
        if (position < last) [block.visited, block.visitedAt] = [position, timeAt];
        if (!visitor(position, getVarint(bytes, timeAt), bytes.subarray(at - length, at))) return;
      }
      from = end + 1;
    }
  }

  /** Returns the block that has the entry at `position`. Throws `storage-failed`. */
  blockAt(owner: Owner, position: number): Block {
    const { blocks, key } = owner;
    if (blocks !== undefined && position >= (blocks[0]?.first ?? Infinity)) return search(blocks, position);
    const cached = this.#cache.get(key);
    if (cached !== undefined && cached.first <= position && position <= cached.last) return cached;
    const row = this.#tableFile?.block(key, position), content = row && unsealed(row.bytes);
    const reader = content && new ByteReader(content, "a block"), first = reader?.varint() ?? Infinity;
    if (row === undefined || reader === undefined || first > position) {
      const why = "it is damaged in dataDir: move this node's files away, and it copies the logs from a peer";
      throw new FlotillaError("storage-failed", `cannot read the log ${shown(owner.name)}: ${why}`);
    }
    const bytes = reader.rest(), block = blockOf(first, row.number, bytes);
    if (this.#cache.size >= CACHED_MAX) this.#cache.clear();
    if (block.length <= BLOCK_BYTES) this.#cache.set(key, block);
    return block;
  }

  /** Moves the blocks of a log from memory to the table file. Does nothing if there is no table file. */
  moveToFile(owner: Owner): void {
    if (this.#tableFile === undefined) return;
    for (const block of owner.blocks ?? []) this.#tableFile.putBlock(owner.key, block.last, rowOf(block));
    owner.blocks = undefined;
  }

  /**
   * Replaces `block` with one that begins at position `first`, and has the entries that `edit` returns. Views of the old
   * block stay as they are. Does not commit the table file.
   */
  rewrite(
    owner: Owner,
    block: Block,
    first: number,
    edit: (position: number, bytes: Uint8Array) => Uint8Array,
  ): void {
    const content = new ByteWriter(), { last } = block, at = owner.blocks?.indexOf(block) ?? -1;
    this.visit(owner, first, last, (position, time, bytes) => {
      content.varint(time);
      content.bytes(edit(position, bytes));
      return true;
    });
    const bytes = content.take(), next = blockOf(first, last, bytes);
    if (at >= 0) return void owner.blocks?.splice(at, 1, next);
    this.#cache.delete(owner.key);
    this.#tableFile?.dropBlocks(owner.key, last, last, 1);
    this.#tableFile?.putBlock(owner.key, last, rowOf(next));
  }

  uncache(owner: Owner): void {
    this.#cache.delete(owner.key);
  }

  clearCache(): void {
    this.#cache.clear();
  }

  /** Frees the blocks in memory that end at or before `position`. */
  release(owner: Owner, position: number): void {
    const count = owner.blocks?.findIndex(({ last }) => last > position);
    if (count === -1) owner.blocks = undefined;
    else if (count !== 0) owner.blocks?.splice(0, count);
  }
}

const writer = new ByteWriter();

function blockOf(first: number, last: number, bytes: Uint8Array, length: number = bytes.byteLength): Block {
  return { first, last, bytes, length, lastAt: undefined, visited: first, visitedAt: 0 };
}

function rowOf({ first, bytes, length }: Block): Bytes {
  return sealed((writer) => {
    writer.varint(first);
    writer.rest(bytes.subarray(0, length));
  });
}

/** Returns what `write` writes, behind its CRC-32. */
export function sealed(write: (writer: ByteWriter) => void): Bytes {
  writer.uint32(0);
  write(writer);
  const bytes = writer.take();
  setUint32(bytes, 0, checksumOf(bytes.subarray(4)));
  return bytes;
}

/** Returns the content of `sealed()` bytes, or undefined if they are damaged. */
export function unsealed(bytes: Uint8Array): Uint8Array | undefined {
  const content = bytes.subarray(4);
  return content.byteLength > 0 && getUint32(bytes, 0) === checksumOf(content) ? content : undefined;
}

function checksumOf(bytes: Uint8Array): number {
  const checksum = new Checksum();
  checksum.update(bytes);
  return checksum.value;
}

function search(blocks: readonly Block[], position: number): Block {
  let low = 0, high = blocks.length - 1;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((blocks[middle] as Block).last < position) low = middle + 1;
    else high = middle;
  }
  return blocks[low] as Block;
}

// `ByteReader` and `ByteWriter` would create a view for each entry that is skipped, and copy each one twice.

function putVarint(bytes: Uint8Array, at: number, value: number): number {
  for (; value >= 0x80; value = Math.floor(value / 0x80)) bytes[at++] = value & 0x7f | 0x80;
  bytes[at] = value;
  return at + 1;
}

function getVarint(bytes: Uint8Array, at: number): number {
  for (let value = 0, unit = 1;; unit *= 0x80) {
    const byte = bytes[at++] as number;
    value += (byte & 0x7f) * unit;
    if (!(byte >= 0x80)) return value;
  }
}

function varintEnd(bytes: Uint8Array, at: number): number {
  while ((bytes[at] as number) >= 0x80) at++;
  return at + 1;
}
