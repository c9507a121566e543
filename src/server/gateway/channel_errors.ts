import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import { failed, type Result } from "../../protocol/commands.ts";

/** Returns a FlotillaError unchanged, and converts any other error to one with the code `malformed`. */
export function asChannelError(thrown: unknown): FlotillaError {
  if (thrown instanceof FlotillaError) return thrown;
  return new FlotillaError("malformed", `cannot use a channel: ${reasonOf(thrown)}`);
}

export function channelFailure(thrown: unknown): Result {
  return failed(asChannelError(thrown));
}
