/**
 * Events and calls as JSON text.
 *
 *   an event      {"event":"message","data":…}, perhaps with "proof": see src/node/typed_events.ts
 *   a call        {"call":"price","data":…}
 *   its reply     {"data":…}, or {"error":"…","issues":[…]}
 *
 * The reason for a refused event has two lines: one for people, and `{"error":"…","issues":[…]}`.
 */
import { FlotillaError } from "../../client/mod.ts";
import { reasonOf, shareAcrossBundles } from "../../lib/errors.ts";
import type { Issue } from "./contract.ts";

/** Data that do not match their schema, or an event or call that is not defined. The code is `malformed`. */
export class InvalidDataError extends FlotillaError {
  readonly issues: readonly Issue[];

  constructor(message: string, issues: readonly Issue[] = []) {
    super("malformed", message);
    this.issues = issues;
  }
}
shareAcrossBundles(InvalidDataError, "InvalidDataError");

/** Throws `invalid-option` if JSON cannot express the data. */
export function encode(
  fields: { readonly event?: string; readonly call?: string; readonly data: unknown },
): string {
  try {
    return JSON.stringify(fields);
  } catch (cause) {
    throw new FlotillaError("invalid-option", `cannot send the data as JSON: ${reasonOf(cause)}`, { cause });
  }
}

/** Returns the fields of a JSON object, and none for any other message. */
export function decode(message: unknown): Readonly<Record<string, unknown>> {
  try {
    return typeof message === "string" ? Object(JSON.parse(message)) : {};
  } catch {
    return {};
  }
}

export function encodeError({ message, issues }: InvalidDataError): string {
  return JSON.stringify({ error: message, issues });
}

export function decodeError(message: unknown): InvalidDataError | undefined {
  const { error, issues } = decode(message);
  return typeof error === "string" && Array.isArray(issues) ? new InvalidDataError(error, issues) : undefined;
}

/** Returns a listener for messages that passes on the data of one event. */
export function listenerFor<Rest extends unknown[]>(
  name: string,
  listener: (data: never, ...rest: Rest) => void,
): (message: unknown, ...rest: Rest) => void {
  return (message, ...rest) => {
    const { event, data } = decode(message);
    if (event === name) return listener(data as never, ...rest);
  };
}
