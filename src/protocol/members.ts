/** Members as nodes keep them, and as JSON for the protocols and the HTTP API. */
import type { Member } from "./values.ts";

/**
 * A member whose `info` and `state` are JSON text. A node stores and forwards members in this form, because 1 KiB can take 20 KB
 * when it is parsed, and 8 MB on Bun.
 */
export interface StoredMember extends Member {
  readonly info: string;
  readonly state?: string;
  readonly states?: readonly string[];
}

/** `listJson()` joins this many members at a time, because many short strings take more memory than one long string. */
const SLICE_MEMBERS = 1_000;

/**
 * Returns `members` as a JSON array, without parsing any `info`. A result longer than `lengthMax` may be
 * incomplete, so the caller must discard it. Encoding stops early because the whole list could exceed the
 * runtime's maximum string length.
 */
export function listJson(members: readonly StoredMember[], lengthMax: number): string {
  const slices: string[] = [];
  for (let at = 0, length = 0; at < members.length && length <= lengthMax; at += SLICE_MEMBERS) {
    const slice = members.slice(at, at + SLICE_MEMBERS).map(memberJson).join(",");
    slices.push(slice);
    length += slice.length;
  }
  return `[${slices.join(",")}]`;
}

/** Returns `member` as JSON text, without parsing its `info`. */
export function memberJson(
  { connectionId, userId, info, nodeId, joinedAt, state, states, updatedAt }: StoredMember,
): string {
  // Inserts `info` and `state`, which are already JSON text, before the closing brace.
  const head = JSON.stringify({ connectionId, userId, nodeId, joinedAt, updatedAt }).slice(0, -1);
  const own = state === undefined ? "" : `,"state":${state}`;
  const all = states === undefined ? "" : `,"states":[${states.join(",")}]`;
  return `${head},"info":${info}${own}${all}}`;
}
