import { FlotillaError, shown } from "../lib/errors.ts";
import { CONNECTION_ID_RULE, isConnectionId } from "../lib/ids.ts";

/** Throws `invalid-option` unless `id` is a valid connectionId. */
export function checkConnectionId(id: string): void {
  if (isConnectionId(id)) return;
  throw new FlotillaError(
    "invalid-option",
    `cannot register connection ${shown(id)}: a connectionId is ${CONNECTION_ID_RULE}`,
  );
}
