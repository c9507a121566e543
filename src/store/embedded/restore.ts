/**
 * Executes the steps of a restore on a copy of the logs. The hold is a head of its own, so it is stored and transferred
 * like any log. Its `order` is the token, and it is `closed` once the store is locked.
 */
import { countOf, eraOf } from "../../lib/offset.ts";
import type { LogImage, Piece } from "../log/archive.ts";
import { isMessage } from "../log/deletions.ts";
import { isHistory, PASSING_PRODUCER_MS, type Written } from "../log/store.ts";
import type { Batch, RestoreStep } from "./codecs.ts";
import { appendDeletion } from "./erase.ts";
import { ENTRY_BYTES, type Head, HEAD_BYTES } from "./head.ts";
import { HOLD_NAME, type LogTable } from "./table.ts";

const DONE: Written = { outcome: "done", offset: "", isClosed: false };

export function runRestoreStep(table: LogTable, batch: Batch, name: string, step: RestoreStep): Written {
  const order = String(step.token);
  if (table.hold === undefined && step.kind === "release") return DONE;
  if (table.hold === undefined && step.kind === "hold") {
    const eras = [{ era: 0, from: 1 }];
    table.add(table.newHead({ name: HOLD_NAME, settings: { contentType: "" }, createdAt: batch.time, eras }));
  }
  const { hold } = table;
  if (hold === undefined || (step.kind !== "hold" && hold.order !== order)) {
    return { ...DONE, outcome: "fenced" };
  }
  if (step.kind === "load") return load(table, batch, name, step.piece);
  if (step.kind === "release") table.delete(hold);
  else {
    table.beginChange(hold);
    hold.order = order;
    if (step.kind === "claim") hold.state = "closed";
    table.endChange(hold);
  }
  return DONE;
}

function load(table: LogTable, batch: Batch, name: string, piece: Piece | null): Written {
  const found = table.get(name), { counters } = table;
  if (found !== undefined && (piece === null || piece.image !== undefined)) table.delete(found);
  if (piece === null) return DONE;
  const { image, era, from, entries } = piece;
  if (image !== undefined) {
    // The hold has the room of one head.
    if (table.headBytes - HEAD_BYTES >= batch.headBytesMax) {
      return { ...DONE, outcome: "full", isCrowded: true };
    }
    table.add(headOfImage(table, name, image, batch.time));
    counters.lastEra = Math.max(counters.lastEra, eraOf(image.lastOffset));
    counters.eraFloor = counters.lastEra + 1;
  }
  const head = table.get(name);
  if (head === undefined || from > head.count + 1) return { ...DONE, outcome: "gap" };
  if (from <= head.count || entries.length === 0) return DONE;
  const size = entries.reduce((sum, entry) => sum + ENTRY_BYTES + entry.bytes.byteLength, 0);
  if (table.bytes + size > batch.bytesMax) return { ...DONE, outcome: "full" };
  table.beginChange(head);
  if (head.eras.at(-1)?.era !== era) head.eras = [...head.eras, { era, from }];
  for (const entry of entries) {
    if (isMessage(entry) || !isHistory(name)) table.append(head, entry.time, entry.bytes);
    else appendDeletion(table, head, entry.time, entry.bytes);
  }
  table.endChange(head);
  return DONE;
}

function headOfImage(table: LogTable, name: string, image: LogImage, time: number): Head {
  const count = countOf(image.firstOffset), eras = [{ era: eraOf(image.firstOffset), from: 1 }];
  // The producers of a history are passing ones, which Redis remembers for longer.
  const passedAt = isHistory(name) ? image.appendedAt : 0;
  const known = passedAt > 0 && passedAt + PASSING_PRODUCER_MS <= time ? [] : image.producers;
  const producers = known.length === 0 ? undefined : new Map(
    known.map(({ offset, ...mark }) => [mark.id, { ...mark, position: countOf(offset), passedAt }]),
  );
  return table.newHead({ ...image, name, eras, dropped: count, count, producers });
}
