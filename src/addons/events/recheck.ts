/** Checks events again for a server's listeners, because a backend or the application's `onPublish` may not have. */
import { isPromise } from "../../lib/is_promise.ts";
import type { TypedEvents } from "../../node/typed_events.ts";
import { type Checked, checkEvent, valueOf } from "./check.ts";
import type { Schemas } from "./contract.ts";
import { after, type Soon } from "./in_order.ts";
import { decode, encode, InvalidDataError } from "./wire.ts";

/**
 * Encodes the output of a check. Adds a proof unless a listener's check would give the same output again. `input` is the
 * data that were checked. Throws or rejects with the check's `InvalidDataError`.
 */
export function textOf(
  node: TypedEvents | undefined,
  schemas: Schemas,
  event: string,
  checking: Soon<Checked>,
  input: unknown,
): Soon<string> {
  return after(checking, (checked) => {
    const text = encode({ event, data: valueOf(checked) });
    // An asynchronous schema may ask a database, whose answer may change.
    // So may what a transform adds, such as the time.
    const isRepeatable = (): boolean =>
      !isPromise(checking) && isPartOf(valueOf(checked), input) && passesAgain(schemas, event, text);
    if (node === undefined || isRepeatable()) return text;
    return node.prove(text).then((proof) => `${text.slice(0, -1)},"proof":"${proof}"}`);
  });
}

/** Whether `output` has no value that `input` lacks. */
function isPartOf(output: unknown, input: unknown): boolean {
  if (output === input) return true;
  if (typeof output !== "object" || output === null || typeof input !== "object" || input === null) {
    return false;
  }
  return Object.entries(output).every(([key, value]) =>
    isPartOf(value, (input as Record<string, unknown>)[key])
  );
}

function passesAgain(schemas: Schemas, event: string, text: string): boolean {
  try {
    const checked = checkEvent(schemas, event, decode(text)["data"]);
    if (!isPromise(checked)) return encode({ event, data: valueOf(checked as Checked) }) === text;
    checked.catch(() => {});
  } catch {
    // The output is no valid input, or a transform cannot take it.
  }
  return false;
}

/** Returns the schema's output as JSON. `fields` are those of the message. */
export function checkArrival(
  node: TypedEvents | undefined,
  schemas: Schemas,
  event: string,
  { data, proof }: Readonly<Record<string, unknown>>,
): Soon<Checked> {
  if (node?.hasOlderPeer === true) return { value: data };
  const isProven = typeof proof === "string" && node !== undefined &&
    node.isProven(encode({ event, data }), proof);
  return after(
    isProven,
    (isChecked) => isChecked ? { value: data } : after(checkEvent(schemas, event, data), asJson),
  );
}

function asJson(checked: Checked): Checked {
  return checked instanceof InvalidDataError
    ? checked
    : { value: decode(encode({ data: checked.value }))["data"] };
}
