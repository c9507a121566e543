import { infoOf } from "../../delivery/channel/member_info.ts";
import { isPlainObject } from "../../lib/plain_object.ts";
import type { Grant } from "./admission.ts";
import type { Node } from "../../node/node.ts";
import type { ChannelAccess, RouteOptions } from "./options.ts";
import { withDeadline } from "./with_deadline.ts";

/**
 * Asks `authorize` for a right that is not cached, as that to an actor or a document. Resolves with undefined if it is
 * refused. Rejects if the function throws, takes too long, or returns an invalid `info`.
 */
export async function permissionFor(
  { clock, options: { dev } }: Pick<Node, "clock" | "options">,
  authorize: RouteOptions["authorize"],
  access: ChannelAccess,
): Promise<Grant | undefined> {
  const answer: unknown = authorize === undefined ? dev : await withDeadline(clock, () => authorize(access));
  if (answer === true) return {};
  return isPlainObject(answer) && "info" in answer ? { info: infoOf(answer) } : undefined;
}
