/** Decides how far back a subscriber may read. Without the right `history`, that is to where it was admitted. */
import { isChannel } from "../../delivery/channel/audiences.ts";
import type { Subscriber } from "../../delivery/channel/history/subscriber.ts";
import { FlotillaError, hasCode, shown } from "../../lib/errors.ts";
import type { ClientRights } from "./client_rights.ts";
import type { Node } from "../../node/node.ts";

type Rights = Pick<ClientRights, "check">;

/** The nodes that have warned of a `last` without the right. */
const warned = new WeakSet<Node>();

/** Rejects like `ClientRights.check`, except for a refusal. */
export async function mayReadPast(rights: Rights, channel: string): Promise<boolean> {
  try {
    await rights.check("history", channel);
    return true;
  } catch (thrown) {
    if (hasCode(thrown, "unauthorized")) return false;
    throw thrown;
  }
}

/**
 * Resolves with the `notBefore` of a subscriber's read, or with undefined if it may have all. `after` is the position
 * that it names. Rejects like `mayReadPast()`, and with `not-found` if the subscription ends first.
 */
export async function limitOf(
  subscriber: Subscriber,
  rights: Rights,
  after: string = "",
): Promise<string | undefined> {
  const { start, feed: { audience } } = subscriber;
  if (!isChannel(audience)) return undefined;
  // A client that only recovers costs no call of `authorize`.
  if (start !== undefined && after >= start.offset) return start.offset;
  const channel = audience.slice(1);
  if (await mayReadPast(rights, channel)) return undefined;
  const found = await subscriber.findStart();
  if (found !== undefined) return found.offset;
  throw new FlotillaError("not-found", `cannot read channel ${shown(channel)}: the subscription has ended`);
}

/** Must be called when a client without the right has asked for earlier messages. */
export function warnOfLast(node: Node, channel: string): void {
  if (warned.has(node)) return;
  warned.add(node);
  node.logger.warn(
    "a client without the right history gets no earlier messages through last: " +
      "allow the action history in authorize or in its token, or set last to 0",
    { channel },
  );
}
