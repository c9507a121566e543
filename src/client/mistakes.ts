/** Reports an application's mistakes that would otherwise go unnoticed. */
import { FlotillaError } from "../lib/errors.ts";
import type { LogFields, Logger } from "../lib/logger.ts";

export const REQUEST_OPTIONS: readonly string[] = ["timeoutMs", "signal"];
/** Marks the options of a subscription whose `last` is a hook's default, and so is no mistake in any channel. */
export const IS_DEFAULT_LAST: symbol = Symbol.for("flotilla.defaultLast");

const warned = new WeakMap<Logger, Set<string>>();

export function warnOnce(logger: Logger, message: string, fields?: LogFields): void {
  const messages = warned.get(logger) ?? new Set();
  if (!messages.has(message)) logger.warn(message, fields);
  warned.set(logger, messages.add(message));
}

/** `kind` says what the `known` names are, such as "event". */
export function warnOfName(
  logger: Logger,
  call: string,
  kind: string,
  name: string,
  known: readonly string[],
): void {
  if (known.includes(name)) return;
  warnOnce(logger, `${call} has no ${kind} ${JSON.stringify(name)}: use one of ${known.join(", ")}`);
}

/**
 * Throws `invalid-option` for an unknown option. Looks only at plain objects, because a function may be the listener of a
 * click, and get its event. A name with a hyphen is an attribute, such as build tools add to each component.
 */
export function checkOptionNames(call: string, options: object | undefined, known: readonly string[]): void {
  if (options?.constructor?.name !== "Object") return;
  for (const name in options) {
    if (known.includes(name) || name.includes("-")) continue;
    const problem = `${call} has no option ${JSON.stringify(name)}: use one of ${known.join(", ")}`;
    throw new FlotillaError("invalid-option", problem);
  }
}
