/**
 * Validates the options of public calls against a table of rules. Options that are not in the table are
 * rejected.
 */
import { FlotillaError, shown } from "./errors.ts";

export type Check = (value: unknown) => boolean;

/**
 * For each option, a check and a description of the valid values. The error message reads "<option> must be
 * <description>".
 */
export type OptionRules<Options> = {
  readonly [Name in keyof Required<Options>]: readonly [Check, string];
};

/**
 * Checks every option against its rule. An option whose value is undefined counts as not given. Error
 * messages do not show the values of `secretOptions`, for example URLs that may contain a password.
 * `prefix` comes before the name of a wrong option, for example "logs." for the options in `logs`.
 *
 * @throws FlotillaError `invalid-option`, which names the option, its value and the valid values.
 */
export function checkOptions<Options>(
  options: unknown,
  rules: OptionRules<Options>,
  secretOptions: readonly string[] = [],
  prefix: string = "",
): asserts options is Options {
  checkObject(options);
  const table: Readonly<Record<string, readonly [Check, string]>> = rules;
  for (const [name, value] of Object.entries(options)) {
    const rule = Object.hasOwn(table, name) ? table[name] : undefined;
    if (rule === undefined) {
      throw new FlotillaError(
        "invalid-option",
        `there is no option ${shown(name)}${hintFor(name, Object.keys(table))}`,
      );
    }
    if (value === undefined || rule[0](value)) continue;
    const found = secretOptions.includes(name) ? "the given value (hidden)" : shownFault(value, rule[0]);
    throw new FlotillaError("invalid-option", `${prefix}${name} must be ${rule[1]}, not ${found}`);
  }
}

/** Has a key for each option, so that the compiler finds one that is missing. */
export type Names<Options> = Readonly<Record<keyof Options, true>>;

/** For a call that checks the values of its options itself. Returns `options`, or throws `invalid-option`. */
export function checkNames<Options>(
  call: string,
  options: Options,
  names: Names<NonNullable<Options>>,
): Options {
  // An instance of a class, such as a `Request` with its signal, is no list of options.
  if ((options as object | undefined)?.constructor !== Object) return options;
  for (const name in options) checkName(call, "option", name, names);
  return options;
}

/** Like `checkNames()`, for a call that returns a promise. Returns a rejected one, or undefined if all names are known. */
export function rejectionOfNames<Options>(
  call: string,
  options: Options,
  names: Names<NonNullable<Options>>,
): Promise<never> | undefined {
  try {
    checkNames(call, options, names);
    return undefined;
  } catch (thrown) {
    return Promise.reject(thrown);
  }
}

export function checkName(call: string, kind: "option" | "event", name: string, names: object): void {
  if (Object.hasOwn(names, name)) return;
  const known = Object.keys(names);
  const hint = hintFor(name, known) || `; use one of ${known.join(", ")}`;
  throw new FlotillaError("invalid-option", `${call}() has no ${kind} ${shown(name)}${hint}`);
}

/** Returns the end of a message that suggests one of `known` for a misspelt `name`, or "" if none is close. */
export function hintFor(name: string, known: readonly string[]): string {
  const [closest = ""] = known.toSorted((a, b) => difference(name, a) - difference(name, b));
  return difference(name, closest) <= 2 ? `; did you mean ${closest}?` : "";
}

/** Shows a value that `check` has refused. For a list, shows the entry that is to blame, if there is one. */
function shownFault(value: unknown, check: Check): string {
  const index = Array.isArray(value) && check([]) ? value.findIndex((entry) => !check([entry])) : -1;
  return index < 0 ? shown(value) : `a list with the entry ${shown((value as unknown[])[index])}`;
}

/**
 * Estimates the edit distance between two names, ignoring case. Everything between their common prefix and
 * their common suffix counts as different.
 */
function difference(one: string, other: string): number {
  const [a, b] = [one.toLowerCase(), other.toLowerCase()];
  const shorter = Math.min(a.length, b.length);
  let start = 0;
  while (start < shorter && a[start] === b[start]) start++;
  let end = 0;
  while (end < shorter - start && a.at(-1 - end) === b.at(-1 - end)) end++;
  return Math.max(a.length, b.length) - start - end;
}

export function checkObject(options: unknown): asserts options is object {
  if (typeof options === "object" && options !== null) return;
  throw new FlotillaError("invalid-option", `the options must be an object, not ${shown(options)}`);
}

export function whole(low: number, high: number): Check {
  return (value) => typeof value === "number" && Number.isInteger(value) && value >= low && value <= high;
}

export function oneOf(...values: readonly unknown[]): Check {
  return (value) => values.includes(value);
}

/**
 * Accepts a list of strings whose `entriesOf()` all pass `check`. Such a list often comes from splitting an
 * environment variable at its commas.
 */
export function listOf(check: (entry: string) => boolean): Check {
  return (value) =>
    Array.isArray(value) && value.every((entry) => typeof entry === "string") &&
    entriesOf(value).every(check);
}

/** Returns the entries of `list` without the whitespace around them, and leaves out the empty ones. */
export function entriesOf(list: readonly string[]): string[] {
  return list.map((entry) => entry.trim()).filter((entry) => entry !== "");
}

/** Accepts objects that have all of `methods`. */
export function having(...methods: readonly string[]): Check {
  return (value) =>
    typeof value === "object" && value !== null &&
    methods.every((method) => typeof (value as Record<string, unknown>)[method] === "function");
}

export const text: Check = (value) => typeof value === "string" && value.length > 0 && value.isWellFormed();
export const callable: Check = (value) => typeof value === "function";

export const CLOCK_RULE: readonly [Check, string] = [
  /* @__PURE__ */ having("now", "wallTime", "timer"),
  "a clock",
];
export const LOGGER_RULE: readonly [Check, string] = [
  /* @__PURE__ */ having("debug", "info", "warn", "error"),
  "a logger",
];
