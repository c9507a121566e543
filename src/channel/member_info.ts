/** Encodes the `info` of a member. It comes from the application, so it is checked once, and is opaque text afterwards. */
import { FlotillaError, reasonOf } from "../lib/errors.ts";
import { checkObject } from "../lib/option_rules.ts";
import { isLonger, utf8Length } from "../lib/codec/utf8_length.ts";
import type { MemberOptions } from "./contract.ts";

/** The maximum size of a member's JSON-encoded `info`, in bytes. */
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
