import type { StoredMember } from "../protocol/members.ts";
import type { Member } from "./contract.ts";

/** Matches the userId and `joinedAt` at the start of an encoded member. */
const HEAD = /^\[(null|"(?:[^"\\]|\\.)*"),([^,]+),/;

/** Returns a member's value in the replicated table: a JSON array of the userId, `joinedAt` and `info`. */
export function encodeMember(
  { userId, joinedAt, info }: Pick<StoredMember, "userId" | "joinedAt" | "info">,
): string {
  return `[${JSON.stringify(userId)},${joinedAt},${info}]`;
}

/** Reverses `encodeMember()`, without parsing the `info`. */
export function decodeMember(connectionId: string, nodeId: string, value: string): StoredMember {
  const [head, userId, joinedAt] = HEAD.exec(value) as unknown as [string, string, string];
  const info = value.slice(head.length, -1);
  return { connectionId, userId: JSON.parse(userId), info, nodeId, joinedAt: Number(joinedAt) };
}

export function withParsedInfo(member: StoredMember): Member {
  return { ...member, info: JSON.parse(member.info) };
}
