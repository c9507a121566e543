/** Checks data against their schemas. */
import { shown } from "../../lib/errors.ts";
import { isPromise } from "../../lib/is_promise.ts";
import type { Events, Issue, Schema, Validated } from "./contract.ts";
import { InvalidDataError } from "./wire.ts";

/** Issues repeat what a client has sent, so their number and length are bounded. */
const ISSUES_MAX = 10;
const MESSAGE_CHARACTERS_MAX = 200;
const PATH_KEYS_MAX = 8;
const KEY_CHARACTERS_MAX = 40;

/** The schema's output, or why there is none. */
export type Checked = { readonly value: unknown } | InvalidDataError;

export function checkEvent(
  allowed: NonNullable<Events["events"]>,
  event: string,
  data: unknown,
): Checked | Promise<Checked> {
  if (Object.hasOwn(allowed, event)) return check(allowed[event], data, () => `the event ${shown(event)}`);
  return new InvalidDataError(`${shown(event)} is not an event that you may emit`);
}

export function check(
  schema: Schema | undefined,
  data: unknown,
  what: () => string,
): Checked | Promise<Checked> {
  const checkedOf = (result: Validated<unknown>): Checked => {
    if (result.issues === undefined) return { value: result.value };
    // The issues of arktype are a subclass of Array, which `map()` would keep, and whose `toJSON()` would then fail.
    const issues = Array.from(result.issues.slice(0, ISSUES_MAX), ({ message, path = [] }): Issue => ({
      message: message.slice(0, MESSAGE_CHARACTERS_MAX),
      path: Array.from(path.slice(0, PATH_KEYS_MAX), (step) => {
        const key = typeof step === "object" && step !== null ? step.key : step;
        return typeof key === "number" ? key : String(key).slice(0, KEY_CHARACTERS_MAX);
      }),
    }));
    const [{ message = "", path = [] } = {}] = issues;
    const where = path.length > 0 ? ` at ${shown(path.join("."))}` : "";
    return new InvalidDataError(`${what()} is invalid${where}: ${message}`, issues);
  };
  const result = schema?.["~standard"].validate(data) ?? { value: undefined };
  return isPromise(result)
    ? Promise.resolve(result).then(checkedOf)
    : checkedOf(result as Validated<unknown>);
}

export function valueOf(checked: Checked): unknown {
  if (checked instanceof InvalidDataError) throw checked;
  return checked.value;
}
