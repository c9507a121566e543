import { Buffer } from "node:buffer";
import type { Bytes } from "../lib/bytes.ts";
import { decodeCbor, encodeCbor } from "../lib/cbor.ts";

/** The sequence of keys that locates a nested value. */
type Path = readonly (string | number)[];
/**
 * A binary value and its `Path`. The path is encoded as JSON, because CBOR would alter keys that contain a
 * lone surrogate. With such a key, a client could make `decodeValue()` write to the
 * wrong object, such as `Object.prototype`.
 */
type Attachment = readonly [path: string, bytes: Uint8Array];

/**
 * Encodes an application value for other servers, with Socket.IO's semantics: JSON, but binary data is
 * preserved. Like Socket.IO, throws if the value cannot be serialized.
 */
export function encodeValue(value: unknown): Bytes {
  const attachments: Attachment[] = [];
  const json = JSON.stringify({ value: hasBytes(value) ? detach(value, ["value"], attachments) : value });
  return encodeCbor([json, attachments]);
}

/** Reverses `encodeValue()`. Binary values are returned as Buffers, as in Socket.IO. */
export function decodeValue(encoded: Uint8Array): unknown {
  const [json, attachments] = decodeCbor(encoded) as [string, Attachment[]];
  const root = JSON.parse(json) as { value?: unknown };
  for (const [pathJson, bytes] of attachments) {
    const path = JSON.parse(pathJson) as Path;
    let parent = root as Record<string | number, unknown>;
    for (const key of path.slice(0, -1)) parent = parent[key] as typeof parent;
    parent[path.at(-1) ?? ""] = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }
  return root.value;
}

function hasBytes(value: unknown): boolean {
  const plain = plainOf(value);
  if (typeof plain !== "object" || plain === null) return false;
  return isBytes(plain) || Object.values(plain).some(hasBytes);
}

/**
 * Returns a copy of `value` with each binary value replaced by null. Adds the binary values to `attachments`.
 */
function detach(value: unknown, path: (string | number)[], attachments: Attachment[]): unknown {
  const plain = plainOf(value);
  if (typeof plain !== "object" || plain === null) return plain;
  if (isBytes(plain)) {
    attachments.push([JSON.stringify(path), bytesOf(plain)]);
    return null;
  }
  const detachAt = (key: string | number, each: unknown): unknown => {
    path.push(key);
    const detached = detach(each, path, attachments);
    path.pop();
    return detached;
  };
  if (Array.isArray(plain)) return plain.map((each, index) => detachAt(index, each));
  return Object.fromEntries(Object.entries(plain).map(([key, each]) => [key, detachAt(key, each)]));
}

/** Calls `toJSON()` if the value has this method, as `JSON.stringify()` does. Buffers are left unchanged. */
function plainOf(value: unknown): unknown {
  if (typeof value !== "object" || value === null || isBytes(value)) return value;
  return "toJSON" in value && typeof value.toJSON === "function" ? value.toJSON() : value;
}

function isBytes(value: object): value is ArrayBuffer | ArrayBufferView {
  return value instanceof ArrayBuffer || ArrayBuffer.isView(value);
}

function bytesOf(value: ArrayBuffer | ArrayBufferView): Uint8Array {
  return value instanceof ArrayBuffer
    ? new Uint8Array(value)
    : new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
}
