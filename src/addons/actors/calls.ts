/** The typed calls and events of an actor, in the wire format of ../events/wire.ts. */
import { FlotillaError, shown } from "../../lib/errors.ts";
import { isPromise } from "../../lib/is_promise.ts";
import { isPlainObject } from "../../lib/plain_object.ts";
import { type CarriedError, carriedError } from "../../peers/rpc/errors.ts";
import { check, type Checked, checkEvent } from "../events/check.ts";
import type { Events, Schema } from "../events/contract.ts";
import { decode, decodeError, encode, encodeError, InvalidDataError } from "../events/wire.ts";
import type { ActorConnection, AnyActor } from "./actor.ts";
import { lost } from "./context.ts";
import type { Outcome } from "./handlers.ts";
import type { Turn } from "./turn.ts";

export type Table = "calls" | "serverCalls";
type Functions = Readonly<Record<string, (input: unknown, connection?: ActorConnection) => unknown>>;

/** The errors of `emit()`, and the refusals of other actors. They say nothing about a caller's input, and are not for it. */
const ownMistakes = new WeakSet<Error>();

/** Returns the error for the refusal of a server call. */
export function refusalIn(reply: unknown): Error | undefined {
  const refusal = decodeError(reply);
  if (refusal !== undefined) ownMistakes.add(refusal);
  return refusal;
}

/** Returns what is wrong if the actor lacks the function for one of its calls. */
export function missingFunction(actor: AnyActor, events: Events): string | undefined {
  for (const table of ["calls", "serverCalls"] as const) {
    const missing = Object.keys(events[table] ?? {}).find((name) =>
      typeof functionsOf(actor, table)[name] !== "function"
    );
    if (missing !== undefined) {
      return `its class needs a function for ${shown(missing)} in the field ${table}`;
    }
  }
  return undefined;
}

function functionsOf(actor: AnyActor, table: Table): Functions {
  return (actor as unknown as Partial<Record<Table, Functions>>)[table] ?? {};
}

/** A call whose input has been through its schema. */
export interface CheckedCall {
  /** Whether a later class might understand it better: this one lacks its name, or has dropped a key of its input. */
  readonly isStrange: boolean;
  /** The reply to a call that reaches no function. */
  readonly refusal?: string | CarriedError;
  /**
   * Runs the function, and returns the reply: at once if the function and the schema of its output are synchronous, so that
   * the reply and the writes go into one record. Throws what the function throws, except a refusal.
   */
  run(actor: AnyActor, turn: Turn, connection?: ActorConnection): string | CarriedError | Promise<string>;
}

export function refusedCall(refusal: string | CarriedError, isStrange = false): CheckedCall {
  return { isStrange, refusal, run: () => refusal };
}

/** Returns a promise only for an asynchronous schema. Never fails: what a schema throws, `run()` throws. */
export function checkCall(
  key: string,
  events: Events | undefined,
  table: Table,
  request: unknown,
): CheckedCall | Promise<CheckedCall> {
  const { call: name, data } = decode(request);
  const calls = events?.[table] ?? {};
  if (typeof name !== "string" || !Object.hasOwn(calls, name)) {
    const why = events === undefined ? "its class has no static events" : `it has no call ${shown(name)}`;
    const error = new FlotillaError("unsupported", `cannot call the actor ${shown(key)}: ${why}`, {
      reason: "unknown-call",
    });
    return refusedCall(carriedError(error), typeof name === "string");
  }
  const { input, output } = calls[name] ?? {};
  const callWith = (checked: Checked): CheckedCall => {
    if (checked instanceof InvalidDataError) return refusedCall(encodeError(checked));
    const finish = (result: unknown): string | Promise<string> => replyWith(output, result, name);
    const run: CheckedCall["run"] = (actor, turn, connection) => {
      let result: unknown;
      try {
        result = turn.attempt(() => functionsOf(actor, table)[name]?.call(actor, checked.value, connection));
      } catch (thrown) {
        return refusalFor(thrown);
      }
      return isPromise(result) ? Promise.resolve(result).then(finish, refusalFor) : finish(result);
    };
    const isDropped = input === undefined && data !== undefined && data !== null;
    return { isStrange: isDropped || losesKey(data, checked.value), run };
  };
  try {
    const checked = check(input, data, () => `the input of the call ${shown(name)}`);
    return isPromise(checked)
      ? Promise.resolve(checked).then(callWith, failingCall)
      : callWith(checked as Checked);
  } catch (thrown) {
    return failingCall(thrown);
  }
}

function failingCall(thrown: unknown): CheckedCall {
  return {
    isStrange: false,
    run: () => {
      throw thrown;
    },
  };
}

/** Whether a schema's output lacks a key of its input, at any depth at which both are objects or lists. */
function losesKey(given: unknown, checked: unknown): boolean {
  if (given === checked) return false;
  if (Array.isArray(given)) {
    return Array.isArray(checked) && given.some((item, at) => losesKey(item, checked[at]));
  }
  if (!isPlainObject(given) || !isPlainObject(checked)) return false;
  return Object.entries(given).some(([key, item]) =>
    !(key in checked) || losesKey(item, Reflect.get(checked, key))
  );
}

function replyWith(output: Schema | undefined, result: unknown, name: string): string | Promise<string> {
  return then(check(output, result, () => `the output of the call ${shown(name)}`), (checked) => {
    if (checked instanceof InvalidDataError) throw checked;
    return encode({ data: checked.value });
  });
}

/** A function refuses a call by throwing an `InvalidDataError`. */
function refusalFor(thrown: unknown): string {
  if (thrown instanceof InvalidDataError && !ownMistakes.has(thrown)) return encodeError(thrown);
  throw thrown;
}

function then<Result>(
  checked: Checked | Promise<Checked>,
  next: (checked: Checked) => Result | Promise<Result>,
): Result | Promise<Result> {
  return isPromise(checked) ? Promise.resolve(checked).then(next) : next(checked as Checked);
}

/** Returns the text of an event. Throws an `InvalidDataError`, or `invalid-option`. */
export function eventText(events: Events | undefined, event: string, data: unknown): string {
  const refusal = (why: string): FlotillaError =>
    new FlotillaError("invalid-option", `cannot emit ${shown(event)}: ${why}`);
  if (events === undefined) throw refusal("the actor's class needs static events");
  const checked = checkEvent({ ...events.events, ...events.serverEvents }, event, data);
  if (isPromise(checked)) throw refusal("an actor's events need schemas that are not asynchronous");
  if (!(checked instanceof InvalidDataError)) return encode({ event, data: checked.value });
  ownMistakes.add(checked);
  throw checked;
}

/** The error for the caller of a handler that has not succeeded. */
export function failureOf(
  key: string,
  handler: string,
  outcome: Exclude<Outcome, "succeeded">,
): FlotillaError {
  if (outcome === "interrupted") return lost(key, `a handover has interrupted ${handler}`);
  const why = `${handler} has failed; its host's log says why`;
  return new FlotillaError("handler-failed", `cannot get a reply from the actor ${shown(key)}: ${why}`);
}
