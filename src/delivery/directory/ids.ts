import { FlotillaError, shown } from "../../lib/errors.ts";
import { CONNECTION_ID_RULE, isConnectionId } from "../../lib/ids.ts";

/** Throws `invalid-option` unless `id` is a valid connectionId. */
export function checkConnectionId(id: string): void {
  if (isConnectionId(id)) return;
  throw new FlotillaError(
    "invalid-option",
    `cannot register connection ${shown(id)}: a connectionId is ${CONNECTION_ID_RULE}`,
  );
}

const ROUTE_PREFIX = "r";

/** Returns the name of a connection's circle. It differs from that of any audience. */
export function routeName(connectionId: string): string {
  return ROUTE_PREFIX + connectionId;
}

/** Returns the connectionId in a name from `routeName()`, and nothing for any other name. */
export function routesIn(name: string): string[] {
  return name.startsWith(ROUTE_PREFIX) ? [name.slice(ROUTE_PREFIX.length)] : [];
}
