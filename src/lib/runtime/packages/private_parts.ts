import type { Logger } from "../../logger.ts";

/** The parts that each logger has been told about. */
const reported = new WeakMap<Logger, Set<string>>();

/**
 * Logs, once for each part, that a runtime or a package lacks an undocumented part that Flotilla uses. A new
 * version may remove such a part at any time. `effect` says what no longer works.
 */
export function warnOfMissingPart(logger: Logger, part: string, effect: string): void {
  const parts = reported.get(logger) ?? new Set();
  if (parts.has(part)) return;
  reported.set(logger, parts.add(part));
  logger.warn(
    "cannot use a private part of a runtime or package: update Flotilla, or use their earlier version",
    {
      part,
      effect,
    },
  );
}
