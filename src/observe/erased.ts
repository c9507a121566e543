import type { Erased } from "../cluster/contract.ts";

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
