/**
 * With disks, each leader begins its term with a _mark_. After somebody has put back a copy of a folder, an index and a
 * term no longer identify an entry, but the mark before the entry does (../membership/forks.ts).
 */
import { type Codec, record, whole } from "../../lib/codec/codec.ts";

/** A node that has this capability also announces its marks (../peers/identity.ts). */
export const MARKS_CAPABILITY = "raft:marks";
/** How many of the latest marks a member remembers. */
export const MARKS_MAX = 128;
export const MARK_IDS: number = 2 ** 32;

export interface Mark {
  /** The index of the mark's entry. */
  readonly index: number;
  readonly term: number;
  /** By the leader's clock, in milliseconds since the Unix epoch. */
  readonly time: number;
  /** A random number below `MARK_IDS`. */
  readonly id: number;
}

const NUMBER = whole("a field of a mark", 0);
export const MARK_FIELDS: Record<"term" | "time" | "id", Codec<number>> = {
  term: NUMBER,
  time: NUMBER,
  id: NUMBER,
};
export const MARK: Codec<Mark> = record<Mark>({ index: NUMBER, ...MARK_FIELDS });
