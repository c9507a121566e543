/**
 * A provider has a new session for each token. A timer or an effect may still have a function of an earlier one. That
 * function acts through the latest session, as long as the user has stayed the same.
 */
import { type FlotillaClient, FlotillaError } from "../../client/mod.ts";
import { REPLY_TIMEOUT_MS_DEFAULT } from "../../lib/limits.ts";
import { systemClock } from "../../lib/clock.ts";
import { within } from "../../lib/within.ts";
import type { Session } from "./session.ts";

/** Must be called when a provider begins to use `next` in place of `earlier`. */
export function succeed(earlier: Session, next: Session): void {
  if (earlier === next || earlier.hasUserLeft) return;
  earlier.hasUserLeft = !mayBeSameUser(earlier, next);
  if (earlier.hasUserLeft) return;
  earlier.next = next;
  next.inheritFrom(earlier);
}

/** Whose a token is, only a node can say. */
function mayBeSameUser({ props, isSignedOut }: Session, next: Session): boolean {
  const stays = (before: unknown, now: unknown): boolean => (before ?? now) === now;
  const isNamedAlike = stays(props.user, next.props.user) && stays(userIdIn(props), userIdIn(next.props));
  return isNamedAlike && (isSignedOut || (!next.isSignedOut && String(props.url) === String(next.props.url)));
}

function userIdIn({ userId, options }: Session["props"]): unknown {
  return userId ?? options?.userId;
}

/**
 * Runs `action` with the latest successor of `session`: at once, unless a node has yet to name the user of a new token.
 * Rejects with `unauthorized` if the user has left, and with `timeout`.
 */
export async function asSameUser<Result>(
  session: Session,
  action: (latest: Session) => Result | Promise<Result>,
): Promise<Result> {
  let userId: string | null = null;
  for (let each = session;; each = each.next) {
    // When React shows a hidden provider again, the effects of its children come first.
    if (each.next === undefined && each.isUnmounted) await Promise.resolve();
    const mustWait = userId !== null && each.userId === null;
    if (mustWait && each.next === undefined && !each.isUnmounted) await signIn(each.client);
    const isOtherUser = userId !== null && (each.userId ?? userId) !== userId;
    if (each.hasUserLeft || isOtherUser) throw userHasLeft();
    userId ??= each.userId;
    if (each.next !== undefined) continue;
    if (each.isUnmounted || each.userId !== userId) throw userHasLeft();
    return await action(each);
  }
}

/** Resolves when a node has accepted the client, or when that has ended. */
async function signIn(client: FlotillaClient): Promise<void> {
  if (client.nodeId !== "") return;
  let stop = (): void => {};
  const accepted = new Promise((resolve) => stop = client.on("connect", resolve));
  const late = (): never => {
    const why = `no node has accepted the new token within ${REPLY_TIMEOUT_MS_DEFAULT} ms`;
    throw new FlotillaError("timeout", `cannot act for the user of an earlier render: ${why}`);
  };
  await within(systemClock, REPLY_TIMEOUT_MS_DEFAULT, Promise.race([accepted, client.closed]), late).finally(
    stop,
  );
}

function userHasLeft(): FlotillaError {
  const why = "that user has signed out, or the provider is gone; call the function of the latest render";
  return new FlotillaError("unauthorized", `cannot act for the user of an earlier render: ${why}`);
}
