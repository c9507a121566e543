import { type Bytes, fromUtf8 } from "../bytes.ts";
import { FlotillaError } from "../errors.ts";

/** Decodes a peer's text. Throws `malformed` for bytes that are not UTF-8. `what` names the text in the error. */
export function asText(bytes: Bytes, what: string): string {
  try {
    return fromUtf8(bytes);
  } catch (cause) {
    const why = `its ${bytes.byteLength} bytes are not valid UTF-8`;
    throw new FlotillaError("malformed", `cannot read ${what} from a peer: ${why}`, { cause });
  }
}
