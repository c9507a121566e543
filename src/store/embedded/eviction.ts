/**
 * Makes room in a full store. The largest histories drop their oldest entries first. A history gives nothing to a log
 * that would be larger than itself. The result depends only on the replicated heads, and not on their order.
 */
import { Heap } from "../../lib/collections/heap.ts";
import { isHistory } from "../log/store.ts";
import { entryBytesOf, type Head } from "./head.ts";
import type { LogTable } from "./table.ts";

const VICTIMS_MAX = 1_024;
/** A search visits all heads. So it frees this much more for each head, up to 1% of the store, and the next comes later. */
const SLACK_BYTES_PER_HEAD = 16;
const SLACK_BYTES_MAX = 1_048_576;
/** A victim gives at least this share of its size at a time, so that equal ones do not take turns for each entry. */
const RUN_SHARE = 1 / 64;

export interface Need {
  /** Undefined for a new log. */
  readonly writer: Head | undefined;
  /** Whether the writer may drop entries of its own. */
  readonly retains: boolean;
  readonly bytes: number;
  readonly bytesMax: number;
}

/** Returns false, and changes nothing, if there is no room to take. `now` is as in `LogTable.drop()`. */
export function makeRoom(table: LogTable, { writer, retains, bytes, bytesMax }: Need, now: number): boolean {
  const excess = table.bytes + bytes - bytesMax;
  // A store whose limit was lowered gets down to it with the slack of many writes.
  const needed = Math.min(excess, bytes), heads = table.all().filter(({ role }) => role !== "consumers");
  const smallest = bytes + (retains || writer === undefined ? 0 : entryBytesOf(writer));
  const sizeOf = (head: Head): number => entryBytesOf(head) + (head === writer ? bytes : 0);
  const precedes = (a: Head, b: Head): boolean => {
    const lead = sizeOf(a) - sizeOf(b) || b.appendedAt - a.appendedAt;
    return lead === 0 ? a.name < b.name : lead > 0;
  };
  const largest = new Heap<Head>((a, b) => precedes(b, a));
  for (const head of heads) {
    if (largest.size === VICTIMS_MAX && !precedes(head, largest.peek() as Head)) continue;
    if (head === writer ? !retains : entryBytesOf(head) < smallest || !isHistory(head.name)) continue;
    largest.push(head);
    if (largest.size > VICTIMS_MAX) largest.pop();
  }
  // Below this size, a victim may be smaller than a history that was not chosen.
  const floor = largest.size === VICTIMS_MAX ? sizeOf(largest.peek() as Head) : smallest;
  const victims = new Heap<Head>(precedes);
  let available = 0;
  for (let head; (head = largest.pop()) !== undefined; available += entryBytesOf(head)) victims.push(head);
  if (available < needed) return false;
  const slack = excess - needed + Math.min((heads.length - 1) * SLACK_BYTES_PER_HEAD, bytesMax / 100);
  const enough = table.bytes - needed, plenty = enough - Math.min(slack, SLACK_BYTES_MAX);
  while (victims.size > 0) {
    const head = victims.pop() as Head, next = victims.peek(), size = sizeOf(head);
    const wanted = table.bytes - (size < floor ? enough : plenty);
    if (wanted <= 0) break;
    const lead = size - (next === undefined ? floor : sizeOf(next));
    const goal = size - Math.min(Math.max(lead, size * RUN_SHARE), wanted);
    table.beginChange(head);
    table.drop(head, () => sizeOf(head) > goal, now);
    table.endChange(head);
    if (head.count > head.dropped) victims.push(head);
  }
  return true;
}
