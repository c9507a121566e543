/** Reads and writes the fields of binary frames whose first byte is their kind. Readers throw `malformed`. */
import { type Bytes, fromUtf8, setUint32, utf8 } from "../lib/bytes.ts";
import { FlotillaError, shown } from "../lib/errors.ts";

export const FORMAT = { bytes: 0, text: 1, error: 2 } as const;

export function headed(kind: number, bytes = 1): Bytes {
  const frame = new Uint8Array(bytes);
  frame[0] = kind;
  return frame;
}

export function numbered(kind: number, stream: number, bytes = 5): Bytes {
  const frame = headed(kind, bytes);
  setUint32(frame, 1, stream);
  return frame;
}

export function withText(head: Bytes, text: string): Bytes {
  const encoded = utf8(text);
  const frame = new Uint8Array(head.byteLength + encoded.byteLength);
  frame.set(head);
  frame.set(encoded, head.byteLength);
  return frame;
}

/**
 * Encodes a request or reply frame. Writes `kind`, `number`, the format (the last header byte) and `data`.
 * The caller fills in any other header fields.
 */
export function withData(
  kind: number,
  headerBytes: number,
  number: number,
  data: string | Uint8Array,
): Bytes {
  const payload = typeof data === "string" ? utf8(data) : data;
  const frame = numbered(kind, number, headerBytes + payload.byteLength);
  frame[headerBytes - 1] = typeof data === "string" ? FORMAT.text : FORMAT.bytes;
  frame.set(payload, headerBytes);
  return frame;
}

/** Decodes the payload that begins at offset `at`. The byte at offset `formatAt` gives its format. */
export function dataIn(frame: Bytes, at: number, formatAt: number = at - 1): string | Bytes {
  const format = frame[formatAt] as number;
  if (format === FORMAT.text) return textIn(frame, at);
  if (format !== FORMAT.bytes) throw malformed(`its format ${format} is unknown`);
  return frame.subarray(at);
}

/** Returns the parts of `text` before and after its first space. */
export function splitAtSpace(text: string): [string, string] {
  const at = text.indexOf(" ");
  if (at < 0) throw malformed(`${shown(text)} has no space`);
  return [text.slice(0, at), text.slice(at + 1)];
}

export function atLeast(frame: Bytes, bytes: number): Bytes {
  if (frame.byteLength < bytes) throw malformed(`it has ${frame.byteLength} bytes`);
  return frame;
}

export function sized(frame: Bytes, bytes: number): Bytes {
  if (frame.byteLength !== bytes) throw malformed(`it has ${frame.byteLength} bytes, not ${bytes}`);
  return frame;
}

export function textIn(frame: Bytes, at: number): string {
  try {
    return fromUtf8(frame.subarray(at));
  } catch (cause) {
    throw malformed("its text is not UTF-8", cause);
  }
}

/** Returns the error for a binary message that breaks the protocol. */
export function malformed(problem: string, cause?: unknown): FlotillaError {
  return new FlotillaError("malformed", `cannot read a binary message: ${problem}`, { cause });
}
