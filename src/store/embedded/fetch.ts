import { type Bytes, joinBytes } from "../../lib/bytes.ts";
import { decode } from "../../lib/codec/codec.ts";
import { ByteReader } from "../../lib/codec/varint.ts";
import { FlotillaError } from "../../lib/errors.ts";
import type { Session } from "../../peers/link/contract.ts";
import type { Calls, Topic } from "../../peers/rpc/log_calls.ts";
import { exists, HEAD, type Head, type HeadFields, offsetAt } from "./head.ts";
import { CLOSE, ENTRIES, HEADS, OPEN, SNAPSHOT, TRANSFER_MS, type Wanted } from "./snapshot_transfers.ts";
import type { Counters, LogTable } from "./table.ts";

/**
 * Copies a peer's logs, piece by piece, beside this node's own. Asks only for the entries that this node lacks. The
 * table must not change until `install()` or `discard()`.
 */
export class Fetch {
  readonly #table: LogTable;
  readonly #calls: Pick<Calls, "call" | "tell">;
  readonly #peer: Session;
  readonly #heads: Head[] = [];
  /** For each new head that continues a log of this node, the head of that log. Both have the same key. */
  readonly #continued = new Map<Head, Head>();
  #counters: Counters | undefined;
  #isOver = false;

  constructor(table: LogTable, calls: Pick<Calls, "call" | "tell">, peer: Session) {
    this.#table = table;
    this.#calls = calls;
    this.#peer = peer;
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  /** Resolves with the encoded snapshot that belongs to the copy. */
  async run(): Promise<Bytes> {
    try {
      this.#table.save(true);
      const { counters, snapshotBytes, heads, ...later } = await this.#ask(OPEN, undefined);
      this.#counters = { ...counters, ...later };
      const parts: Uint8Array[] = [];
      for (let at = 0; at < snapshotBytes; at += (parts.at(-1) as Uint8Array).byteLength) {
        parts.push(await this.#ask(SNAPSHOT, at));
      }
      while (this.#heads.length < heads) {
        const piece = await this.#ask(HEADS, this.#heads.length);
        let wanted = piece.map((bytes) => this.#add(decode(HEAD, bytes, "the head of a log")))
          .filter(({ from, to }) => from <= to);
        while (wanted.length > 0) wanted = this.#store(await this.#ask(ENTRIES, wanted), wanted);
      }
      return joinBytes(parts);
    } finally {
      this.#calls.tell(this.#peer, CLOSE, undefined);
    }
  }

  /** Replaces the table's content with the copy. Does not commit the table file. */
  install(): void {
    this.#isOver = true;
    for (const [head, { blocks }] of this.#continued) {
      if (blocks !== undefined) head.blocks = [...blocks, ...head.blocks ?? []];
    }
    this.#table.replace(this.#counters as Counters, this.#heads);
  }

  /** Removes what was copied. Idempotent. Throws `storage-failed`. */
  discard(): void {
    const { tableFile } = this.#table, isOver = this.#isOver;
    this.#isOver = true;
    if (isOver || tableFile === undefined || this.#heads.length === 0) return;
    for (const head of this.#heads) {
      const own = this.#continued.get(head);
      if (own === undefined) this.#table.discard(head.key);
      // The log's next entries will get these positions.
      else if (own.count < head.count) {
        tableFile.dropBlocks(own.key, own.count + 1, head.count, Number.MAX_SAFE_INTEGER);
      }
    }
    tableFile.commit();
  }

  /** Ends the fetch without touching the table file, which may have failed. The next table removes the leftovers. */
  abandon(): void {
    this.#isOver = true;
  }

  async #ask<Argument, Result>(topic: Topic<Argument, Result>, argument: Argument): Promise<Result> {
    const result = await this.#calls.call(this.#peer, topic, argument, TRANSFER_MS);
    if (this.#isOver) {
      throw new FlotillaError("aborted", `cannot ${topic.action}: this node's copy has changed`);
    }
    return result;
  }

  /** Adds a head to the copy, and returns which of its entries are missing. */
  #add(fields: HeadFields): Wanted {
    const found = this.#table.get(fields.name);
    const own = found !== undefined && isPrefix(found, fields) ? found : undefined;
    const head = this.#table.newHead(fields, own?.key);
    if (own !== undefined) this.#continued.set(head, own);
    return { head: this.#heads.push(head) - 1, from: (own?.count ?? head.dropped) + 1, to: head.count };
  }

  /** Stores a piece of entries, and returns which ones are still missing. */
  #store(piece: Uint8Array, wanted: readonly Wanted[]): Wanted[] {
    const reader = new ByteReader(piece, "entries of logs"), { blocks, tableFile } = this.#table;
    const missing: Wanted[] = [];
    if (reader.done) throw reader.malformed("is empty");
    for (const each of wanted) {
      const head = this.#heads[each.head] as Head;
      let { from } = each;
      while (from <= each.to && !reader.done) {
        blocks.append(head, from++, reader.varint(), reader.bytes(Infinity));
      }
      blocks.moveToFile(head);
      if (from <= each.to) missing.push({ ...each, from });
    }
    tableFile?.commit();
    return missing;
  }
}

/** Whether the entries of `own` are the first of `later`, or end just before them. An offset names one entry only. */
function isPrefix(own: HeadFields, later: HeadFields): boolean {
  return exists(own) && exists(later) && own.dropped <= later.dropped && later.dropped <= own.count &&
    (later.editedAt ?? 0) <= own.count && own.count <= later.count &&
    offsetAt(own, own.count) === offsetAt(later, own.count);
}
