/** Checks the options of `shutdown()` and `drain()`. The HTTP API uses the same rules. */
import { FlotillaError, shown } from "../lib/errors.ts";
import { TIMER_MS_MAX } from "../lib/limits.ts";
import { type Check, checkOptions, oneOf, type OptionRules } from "../lib/option_rules.ts";
import type { DrainOptions } from "./contract.ts";

/** The default of `DrainOptions.deadlineMs`. */
const DEADLINE_MS_DEFAULT = 30_000;

const DURATION_RULE: readonly [Check, string] = [
  (value) => typeof value === "number" && value >= 0 && value <= TIMER_MS_MAX,
  `milliseconds from 0 to ${TIMER_MS_MAX}`,
];

export const DRAIN_RULES: OptionRules<DrainOptions> = {
  force: [oneOf(true, false), "true or false"],
  deadlineMs: DURATION_RULE,
  noticeMs: DURATION_RULE,
  signal: [(value) => value instanceof AbortSignal, "an AbortSignal"],
};

/** `DrainOptions` with the defaults applied. */
export interface DrainSettings {
  readonly force: boolean;
  readonly deadlineMs: number;
  readonly noticeMs: number;
  readonly signal: AbortSignal | undefined;
}

/** Checks the options and applies the defaults. `action` appears in error messages: "cannot <action>". */
export function resolveDrainOptions(action: string, options: DrainOptions): DrainSettings {
  if (typeof (options as unknown) !== "object" || options === null) {
    const rule = "the options must be an object such as { force: true }";
    throw new FlotillaError("invalid-option", `cannot ${action}: ${rule}, not ${shown(options)}`);
  }
  checkOptions<DrainOptions>(options, DRAIN_RULES);
  const { force = false, deadlineMs = DEADLINE_MS_DEFAULT, noticeMs = 0, signal } = options;
  return { force, deadlineMs, noticeMs, signal };
}
