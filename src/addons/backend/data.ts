import type { Bytes } from "../../lib/bytes.ts";
import { toBase64 } from "../../lib/codec/base64.ts";

/** Returns the field that carries `data` in JSON. */
export function dataField(data: string | Bytes): { text: string } | { base64: string } {
  return typeof data === "string" ? { text: data } : { base64: toBase64(data) };
}
