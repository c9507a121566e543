/**
 * Removes deleted content from a database and its write-ahead log, in steps that are short enough for a running node.
 * `VACUUM` would do the same, but blocks for as long as it takes to copy the file.
 *
 * `secure_delete` overwrites deleted rows. But when SQLite rearranges a page, it leaves old copies of rows in the page's
 * unallocated space, which keeps about one in a thousand deleted rows readable. No statement reaches that space, so it
 * is overwritten in the file. SQLite never interprets it, so a crash in between does no harm. The layout is that of
 * sqlite.org/fileformat2.html.
 */
import { closeSync, fsyncSync, openSync, readSync, writeSync } from "node:fs";
import { dirname } from "node:path";
import type { DatabaseSync } from "node:sqlite";
import { reasonOf } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";

const PAGE_BYTES = 4_096;
const INCREMENTAL = 2;
/** How many pages one step gives back to the disk. */
const SHRINK_PAGES = 2_048;
/** Without a wipe, the file keeps this many unused pages and a quarter of its size, for the next writes. */
const SPARE_PAGES = 4_096;
/** A pointer map has the types of the pages after it. The first one is page 2. */
const MAP_ENTRY_BYTES = 5;
const MAPPED_PAGES = Math.floor(PAGE_BYTES / MAP_ENTRY_BYTES);
const TREE_TYPES: readonly number[] = [1, 5];
const MAPS_PER_STEP = 4;
const TABLE_LEAF = 0x0d;
const LEAF_HEADER_BYTES = 8;

export function pragmaOf(db: DatabaseSync, name: string): number {
  return Number(db.prepare(`PRAGMA ${name}`).get()?.[name]);
}

export function isWipeable(db: DatabaseSync): boolean {
  return pragmaOf(db, "auto_vacuum") === INCREMENTAL && pragmaOf(db, "page_size") === PAGE_BYTES;
}

/** Rewrites the file of an earlier release once, which gives it pointer maps. That release can still read it. */
export function makeWipeable(path: string, db: DatabaseSync, logger: Logger): void {
  if (pragmaOf(db, "auto_vacuum") === INCREMENTAL) return;
  logger.info("rewriting Raft's storage once, so that it can shrink", { file: path });
  try {
    // A container may have no other folder with enough room.
    db.exec(`PRAGMA temp_store_directory = '${dirname(path).replaceAll("'", "''")}'`);
    db.exec("PRAGMA auto_vacuum = INCREMENTAL; VACUUM");
    checkpoint(db);
  } catch (thrown) {
    const remedy = "restart this node once with twice the file's size free on its disk, and on Deno with -A";
    logger.warn(`Raft's storage cannot shrink, and may keep erased messages: ${remedy}`, {
      file: path,
      reason: reasonOf(thrown),
    });
  } finally {
    db.exec("PRAGMA temp_store_directory = ''");
  }
}

/** All steps must run outside of transactions. */
export class SqliteWiper {
  readonly #path: string;
  readonly #db: DatabaseSync;
  /** Stays open as long as the database, because closing any descriptor of a file releases the process's locks on it. */
  #file: number | undefined;

  constructor(path: string, db: DatabaseSync) {
    this.#path = path;
    this.#db = db;
  }

  shrink(): void {
    const db = this.#db, surplus = pragmaOf(db, "freelist_count") - SPARE_PAGES;
    if (surplus <= 0 || surplus <= pragmaOf(db, "page_count") / 4 || !isWipeable(db)) return;
    this.#giveBack();
    checkpoint(db);
  }

  *wipe(): Generator<void, void> {
    const db = this.#db;
    if (!isWipeable(db)) return checkpoint(db);
    for (let left = pragmaOf(db, "freelist_count"); left > 0; left -= SHRINK_PAGES) yield this.#giveBack();
    const file = this.#file ??= openSync(this.#path, "r+");
    for (let map = 2, pages = Infinity; map < pages; yield) {
      // Makes the file current, and keeps SQLite from writing the old bytes back from its cache.
      checkpoint(db);
      db.exec("PRAGMA shrink_memory");
      pages = pragmaOf(db, "page_count");
      for (let count = 0; count < MAPS_PER_STEP && map < pages; count++, map += MAPPED_PAGES + 1) {
        wipeLeaves(file, map, Math.min(MAPPED_PAGES, pages - map));
      }
      fsyncSync(file);
    }
  }

  close(): void {
    if (this.#file !== undefined) closeSync(this.#file);
    this.#file = undefined;
  }

  #giveBack(): void {
    // On Deno, `exec` would stop after the first page.
    this.#db.prepare(`PRAGMA incremental_vacuum(${SHRINK_PAGES})`).all();
  }
}

function checkpoint(db: DatabaseSync): void {
  db.prepare("PRAGMA wal_checkpoint(TRUNCATE)").get();
}

/** Zeroes the space between the cell pointers and the cells, in the table leaves among the `count` pages after `map`. */
function wipeLeaves(file: number, map: number, count: number): void {
  const types = new Uint8Array(PAGE_BYTES),
    page = new Uint8Array(PAGE_BYTES),
    header = new DataView(page.buffer);
  readSync(file, types, 0, PAGE_BYTES, (map - 1) * PAGE_BYTES);
  for (let index = 0; index < count; index++) {
    if (!TREE_TYPES.includes(types[index * MAP_ENTRY_BYTES] as number)) continue;
    const start = (map + index) * PAGE_BYTES;
    if (readSync(file, page, 0, PAGE_BYTES, start) < PAGE_BYTES || page[0] !== TABLE_LEAF) continue;
    const end = Math.min(header.getUint16(5), PAGE_BYTES);
    let at = LEAF_HEADER_BYTES + 2 * header.getUint16(3);
    while (at < end && page[at] === 0) at++;
    if (at < end) writeSync(file, page.fill(0), at, end - at, start + at);
  }
}
