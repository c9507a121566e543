import type { StoredMember } from "../../protocol/members.ts";
import type { Member } from "./contract.ts";

/** Matches the start of an encoded member, up to its `info`. */
const HEAD = /^\[(null|"(?:[^"\\]|\\.)*"),([^,;]+)(?:;([^,;]+);([^,]*))?,/;
/** Stands for a comma in the state. JSON text never has this character. */
const COMMA = "\u0001";

/**
 * Returns a member's value in the replicated table: `[userId,joinedAt,info]`, as JSON. Once the member has changed,
 * `;updatedAt;state` follows `joinedAt`. A node without the capability `member-state` then misreads only that time.
 */
export function encodeMember(
  { userId, joinedAt, info, updatedAt, state = "" }: Omit<StoredMember, "connectionId" | "nodeId">,
): string {
  const change = updatedAt === undefined ? "" : `;${updatedAt};${state.replaceAll(",", COMMA)}`;
  return `[${JSON.stringify(userId)},${joinedAt}${change},${info}]`;
}

/** Reverses `encodeMember()`, without parsing the `info` and the `state`. */
export function decodeMember(connectionId: string, nodeId: string, value: string): StoredMember {
  const [head, userId, joinedAt, updatedAt, state] = HEAD.exec(value) as unknown as [
    string,
    string,
    string,
    string?,
    string?,
  ];
  const info = value.slice(head.length, -1);
  const member = { connectionId, userId: JSON.parse(userId), info, nodeId, joinedAt: Number(joinedAt) };
  if (updatedAt === undefined) return member;
  return { ...member, updatedAt: Number(updatedAt), ...state && { state: state.replaceAll(COMMA, ",") } };
}

export function withParsedInfo(member: StoredMember): Member {
  const { info, state, states } = member;
  return {
    ...member,
    info: JSON.parse(info),
    ...state !== undefined && { state: JSON.parse(state) },
    ...states && { states: states.map((each) => JSON.parse(each)) },
  };
}
