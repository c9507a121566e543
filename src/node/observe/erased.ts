import type { Erased } from "../contract.ts";

/** What the console and the command say about erasing a user. docs/data.md has the whole list. */
export const WHAT_STAYS: string =
  "What erasing leaves of a user: what servers have published without this userId, in channels and in other users' " +
  "inboxes; edits in documents; what actors have stored; logs; the shared state; the name of the empty inbox until it " +
  "expires; backups; and the copies of your backend.";

/** What the console and the command say after erasing. */
export function erasedLines({ messages, withinMs, absentMembers, filesSetAside }: Erased): string[] {
  const when = withinMs > 0 ? ` The bytes leave the store within ${Math.ceil(withinMs / 1_000)} s.` : "";
  return [
    messages === 0
      ? "No such message was kept."
      : `Erased ${messages} ${messages === 1 ? "message" : "messages"}.${when}`,
    ...absentMembers.map((nodeId) => `The node ${nodeId} is absent, and keeps its copy until it returns.`),
    ...filesSetAside.map(({ nodeId, path }) =>
      `The file ${path} on ${nodeId} may have a copy: delete it unless it has data that you need.`
    ),
  ];
}

/** What the console and the command say about erasing a document. docs/documents.md has the steps. */
export const ERASING_A_DOCUMENT: string =
  "Its row in your database stays: delete that, too, or the next new page loads it.";
