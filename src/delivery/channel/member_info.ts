/** Encodes the `info` of a member. It comes from the application, so it is checked once, and is opaque text afterwards. */
import { FlotillaError, reasonOf, shown } from "../../lib/errors.ts";
import { checkObject } from "../../lib/option_rules.ts";
import { isLonger, utf8Length } from "../../lib/codec/utf8_length.ts";
import type { MemberOptions } from "./contract.ts";

/** The maximum size of a member's JSON-encoded `info`, and of its `state`, in bytes. */
export const INFO_BYTES_MAX = 1_024;

/** Returns the JSON text of a member's `info`, or undefined if there is none. Throws if the `info` is invalid. */
export function infoOf(options: MemberOptions): string | undefined {
  checkObject(options);
  const { info } = options;
  if (info === undefined) return undefined;
  const problem = "cannot subscribe: info is not JSON-serializable";
  let text: string | undefined;
  try {
    text = JSON.stringify(info);
  } catch (cause) {
    const remedy = /circular|cyclic/.test(reasonOf(cause))
      ? ": it contains a circular reference; copy only the fields that other members need"
      : "";
    throw new FlotillaError("invalid-option", problem + remedy, { cause });
  }
  if (text === undefined) throw new FlotillaError("invalid-option", problem);
  // `JSON.rawJSON()` can insert a lone surrogate, which other nodes would receive as U+FFFD.
  if (!isLonger(text, INFO_BYTES_MAX)) return text.toWellFormed();
  const rule = `info may have at most ${INFO_BYTES_MAX} bytes of JSON, and this one has ${utf8Length(text)}`;
  throw new FlotillaError("too-large", `cannot subscribe: ${rule}`);
}

/** Checks the JSON text of a client's `state`, which nodes insert into other JSON. Returns it without white space. */
export function stateOf(json: string): string {
  const refusal = (code: "too-large" | "invalid-option", why: string): FlotillaError =>
    new FlotillaError(code, `cannot set the state: ${why}`);
  const checkLength = (text: string): string => {
    if (!isLonger(text, INFO_BYTES_MAX)) return text;
    throw refusal(
      "too-large",
      `it may have at most ${INFO_BYTES_MAX} bytes of JSON, and has ${utf8Length(text)}`,
    );
  };
  let value: unknown;
  checkLength(json);
  try {
    value = JSON.parse(json);
  } catch {
    throw refusal("invalid-option", `it must be a JSON value, not ${shown(json)}`);
  }
  return checkLength(JSON.stringify(value));
}
