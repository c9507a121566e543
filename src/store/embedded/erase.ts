/** Deletes messages in a copy of the logs: see ../log/deletions.ts. The head must be between `beginChange` and `endChange`. */
import { countOf } from "../../lib/offset.ts";
import { isMessage, NOTICE, TOMBSTONE } from "../log/deletions.ts";
import { type Head, offsetAt } from "./head.ts";
import type { LogTable } from "./table.ts";

const ERASED = Uint8Array.of(TOMBSTONE);

/** Returns the offsets that named a message. The table must be staged before the table file commits. */
export function eraseMessages(table: LogTable, head: Head, offsets: readonly string[]): string[] {
  const positions = offsets.filter((offset) => offsetAt(head, countOf(offset)) === offset).map(countOf);
  const left = new Set(positions.filter((at) => at > head.dropped && at <= head.count).sort((a, b) => a - b));
  const erased: string[] = [];
  for (const next of left) {
    const block = table.blocks.blockAt(head, next);
    table.blocks.rewrite(head, block, block.first, (position, bytes) => {
      if (!left.delete(position) || !isMessage({ bytes })) return bytes;
      for (const receiver of table.receivers) receiver.keep(head, position, bytes);
      erased.push(offsetAt(head, position));
      head.bytes -= bytes.byteLength;
      head.tombstones++;
      return ERASED;
    });
  }
  return erased;
}

/** Drops all entries without reading them. None lingers. */
export function dropAll(table: LogTable, head: Head): void {
  head.dropped = head.count;
  head.bytes = head.tombstones = head.notices = 0;
  head.eras = head.eras.slice(-1);
  table.free(head, head.dropped);
}

/** Appends a tombstone or a notice. */
export function appendDeletion(table: LogTable, head: Head, time: number, entry: Uint8Array): void {
  table.append(head, time, entry);
  head.bytes -= entry.byteLength;
  head[entry[0] === NOTICE ? "notices" : "tombstones"]++;
  head.editedAt = head.count;
}
