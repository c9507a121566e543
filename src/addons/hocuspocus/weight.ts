/**
 * Estimates the heap and the time that Yjs needs. Both grow with its _structs_: one for each cell of a table, and for each
 * run of typed characters.
 */
import { countsOf } from "./yjs_adapter.ts";

export const STRUCT_BYTES = 300;
/** What a nested map, array or text takes besides its struct. */
const TYPE_BYTES = 500;
/** How much larger than its encoding an object is in the heap. */
const OBJECT_FACTOR = 8;
/** The scheduler's steps to apply or to encode one struct, and how many bytes take one step. */
const STRUCT_STEPS = 4;
const BYTES_PER_STEP = 200;

export interface Weight {
  readonly structs: number;
  /** How many ranges the update deletes. Each may split a struct. */
  readonly deletions: number;
  /** The heap of its texts, values and nested types, in bytes. */
  readonly contentBytes: number;
  /** For each author, the clock at which the update begins. */
  readonly from: ReadonlyMap<number, number>;
}

/** Reads a whole update, and keeps none of it. Throws if it is malformed. */
export function weigh(update: Uint8Array): Weight {
  const { structs, types, objectBytes, deletions, from } = countsOf(update);
  // A character of the heap's strings may take two bytes.
  const contentBytes = 2 * update.length + TYPE_BYTES * types + OBJECT_FACTOR * objectBytes;
  return { structs, deletions, contentBytes, from };
}

export function stepsFor(structs: number, bytes: number): number {
  return Math.ceil(STRUCT_STEPS * structs + bytes / BYTES_PER_STEP);
}
