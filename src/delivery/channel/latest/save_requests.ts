/** Asks all nodes to store the values of a user that they hold back. */
import type { Links } from "../../../peers/link/contract.ts";
import type { ListRequests } from "../member_queries.ts";
import { type Hosts, PASSED_MS_MAX } from "../../bans/contract.ts";

interface Context {
  readonly links: Pick<Links, "nodeId" | "sessions">;
  readonly hosts: Pick<Hosts, "unreached">;
}

/** Resolves with false if a node has not done that in time, or may be cut off. */
export async function saveEverywhere(
  { links, hosts }: Context,
  requests: ListRequests,
  userId: string,
  timeoutMs: number,
): Promise<boolean> {
  const ask = (nodeId: string): Promise<boolean> =>
    requests.call(nodeId, "saveValues", userId, { timeoutMs }).catch(() => false);
  const answers = await Promise.all([links, ...links.sessions()].map(({ nodeId }) => ask(nodeId)));
  return answers.every((isSaved) => isSaved) && hosts.unreached(PASSED_MS_MAX).length === 0;
}
