/** Keeps a missing sign-in from admitting strangers. A client is anonymous only if the application says so. */
import { FlotillaError } from "../../lib/errors.ts";
import type { Node } from "../../node/node.ts";
import type { Identity, RouteOptions } from "./options.ts";

/** The nodes whose log has the warning of `namesNobody()`. Each stranger would cause another line. */
const warned = new WeakSet<Node>();

/** The `authenticate` of `--allow-anonymous`. */
export function admitEverybody(): Identity {
  return {};
}

/** Whether the application looks at who a client is. */
export function checksClients({ authenticate = admitEverybody }: RouteOptions): boolean {
  return authenticate !== admitEverybody;
}

/** Throws `invalid-option` unless a node that serves clients has `authenticate` or `dev`. */
export function demandAuthenticate({ options }: Node, { authenticate }: RouteOptions): void {
  if (authenticate !== undefined || options.dev) return;
  throw new FlotillaError(
    "invalid-option",
    "cannot serve clients without the option authenticate: set it to a function that checks who a client is; " +
      "authenticate: () => ({}) admits everybody, and authenticate: () => null suits a server that has only " +
      "documents or Socket.IO",
  );
}

/**
 * Whether `identity` has an empty id where it should say who the client is. That is what
 * `{ userId: await userOf(request) }` gives for a stranger. `identity` has the ids as they were read from `original`.
 */
export function namesNobody(
  identity: { readonly original: Identity; readonly userId: unknown; readonly connectionId: unknown },
  node: Node,
): boolean {
  const key = "userId" in identity.original ? "userId" : "connectionId";
  if (!(key in identity.original) || (identity[key] ?? "") !== "") return false;
  if (!warned.has(node)) {
    warned.add(node);
    node.logger.warn(
      `refused a client whose identity has an empty ${key}: return null for a stranger, or leave the key out to ` +
        "admit an anonymous client",
    );
  }
  return true;
}
