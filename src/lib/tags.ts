import { shown } from "./errors.ts";
import { isRecord } from "./plain_object.ts";

/**
 * The maximum combined length of a connection's tag names and values, in characters. Each tag adds 1 to this
 * length.
 */
export const TAGS_CHARS_MAX = 8_192;

/** Returns why `tags` are invalid, or undefined if they are valid. */
export function problemOfTags(tags: unknown): string | undefined {
  if (!isRecord(tags)) return "tags must be an object with string values";
  let chars = 0;
  for (const [key, tag] of Object.entries(tags)) {
    // CBOR decoders rename the key `__proto__` to protect the object's prototype, so the tag would arrive
    // under another name.
    if (key === "__proto__") return "a tag cannot be named __proto__";
    if (typeof tag !== "string") return `tag ${shown(key)} must be a string`;
    // Adds 1 per tag, so that even an empty tag counts towards the limit.
    chars += 1 + key.length + tag.length;
  }
  return chars > TAGS_CHARS_MAX ? `tags must be at most ${TAGS_CHARS_MAX} characters` : undefined;
}
