import { Buffer } from "node:buffer";
import { types } from "node:util";
import type { Bytes } from "../../lib/bytes.ts";
import { decodeCbor, encodeCbor } from "../../lib/codec/cbor.ts";
import { FlotillaError } from "../../lib/errors.ts";

/** The maximum nesting depth of a value from a client: see `checkDepth()`. */
const CLIENT_DEPTH_MAX = 256;
/** How many pieces a `TextBuilder` collects before it joins them. */
const PIECES_MAX = 4_096;

type Binary = ArrayBuffer | ArrayBufferView;
type Key = string | number;

/**
 * An instruction that tells `decodeValue()` where to restore binary data. The steps form a depth-first walk
 * through the value. `depth` selects one of the objects that the walk has entered, and `key` names a property
 * of that object.
 * - With an `index`, the step sets the property to the attachment with that index.
 * - Without an `index`, the step descends into the property.
 */
type Step = readonly [depth: number, key: Key, index?: number];

/**
 * The JSON of a value, its binary parts, and their positions in the value. Each part is stored once, and positions
 * share their path prefixes. Otherwise, a 1 MB packet with thousands of references to one part could grow to
 * gigabytes.
 */
interface Encoding {
  readonly json: TextBuilder;
  readonly indexes: Map<Binary, number>;
  readonly steps: Step[];
}

/** Joins millions of short pieces. With `+=`, V8 would keep 32 bytes or more for each piece. */
class TextBuilder {
  #joined = "";
  #pieces: string[] = [];

  append(piece: string): void {
    if (this.#pieces.push(piece) < PIECES_MAX) return;
    this.#joined = this.text();
    this.#pieces = [];
  }

  text(): string {
    return this.#joined + this.#pieces.join("");
  }
}

/**
 * Encodes an application value for other servers, with Socket.IO's semantics: JSON, but binary data is
 * preserved. Like Socket.IO, throws if the value cannot be serialized.
 */
export function encodeValue(value: unknown): Bytes {
  if (!hasBytes(value)) return encodeCbor([JSON.stringify({ value, steps: [] }), []]);
  const encoding: Encoding = { json: new TextBuilder(), indexes: new Map(), steps: [] };
  write(plainOf(value), 0, "value", encoding);
  // Encodes `steps` as JSON, like the value, so that both have the same property names. CBOR could alter a name.
  const json = `{"value":${encoding.json.text()},"steps":${JSON.stringify(encoding.steps)}}`;
  return encodeCbor([json, [...encoding.indexes.keys()].map(bytesOf)]);
}

/** Reverses `encodeValue()`. Binary values are returned as Buffers, as in Socket.IO. */
export function decodeValue(encoded: Uint8Array): unknown {
  const [json, attachments] = decodeCbor(encoded) as [string, Uint8Array[]];
  // Copy the bytes. A view would keep the whole batch of messages in memory. Also, each Socket.IO server on
  // this node needs its own copy.
  const buffers = attachments.map((bytes) => Buffer.from(bytes));
  const root = JSON.parse(json) as { value?: unknown; steps: Step[] };
  const parents: unknown[] = [root];
  for (const [depth, key, index] of root.steps) {
    // A step may not match the value, because V8's `JSON.parse()` misreads some keys with escapes
    // (nodejs/node#63785). A client could use that to make a step lead to `Object.prototype`.
    const child = ownProperty(parents[depth], key);
    if (index === undefined) parents[depth + 1] = child;
    else if (child === null) (parents[depth] as Record<Key, unknown>)[key] = buffers[index];
  }
  return root.value;
}

function ownProperty(parent: unknown, key: Key): unknown {
  const isOwn = typeof parent === "object" && parent !== null && Object.hasOwn(parent, key);
  return isOwn ? Reflect.get(parent, key) : undefined;
}

/**
 * Throws if a client's value is nested too deeply. `JSON.stringify()` can take time proportional to size times depth,
 * so one value of 1 MB could block a server for more than 10 s.
 */
export function checkDepth(value: unknown, levelsLeft: number = CLIENT_DEPTH_MAX): void {
  const plain = plainOf(value);
  if (typeof plain !== "object" || plain === null || isBytes(plain)) return;
  if (levelsLeft === 0) {
    throw new FlotillaError("too-large", `cannot encode a value with more than ${CLIENT_DEPTH_MAX} levels`);
  }
  for (const each of childrenOf(plain)) checkDepth(each, levelsLeft - 1);
}

/**
 * Whether the value contains binary data. Throws if the value is circular: waiting for the stack to overflow would
 * take seconds, because everything beside the cycle would be visited thousands of times.
 */
function hasBytes(value: unknown, ancestors = new Set<unknown>()): boolean {
  const plain = plainOf(value);
  if (typeof plain !== "object" || plain === null) return false;
  if (isBytes(plain)) return true;
  if (ancestors.has(value)) {
    throw new FlotillaError("malformed", "cannot encode a value that contains itself");
  }
  ancestors.add(value);
  let isFound = false;
  for (const each of childrenOf(plain)) isFound = hasBytes(each, ancestors) || isFound;
  ancestors.delete(value);
  return isFound;
}

/**
 * Returns the elements of an array, or the property values of an object. Avoids `Object.values()`, which is very slow
 * on Bun for keys like "999".
 */
function childrenOf(value: object): unknown[] {
  return Array.isArray(value) ? value : Object.keys(value).map((key) => Reflect.get(value, key));
}

/**
 * Appends the JSON of `plain`, a result of `plainOf()`, to `encoding`. Writes null for each binary value, and records
 * its position. Calling `JSON.stringify()` on a copy would be simpler, but V8 needs 12 kB to copy `{"1023":0}`.
 */
function write(plain: unknown, depth: number, key: Key, encoding: Encoding): void {
  if (typeof plain !== "object" || plain === null) {
    encoding.json.append(JSON.stringify(plain) ?? "null");
    return;
  }
  const { indexes, steps } = encoding;
  if (isBytes(plain)) {
    const index = indexes.get(plain) ?? indexes.size;
    indexes.set(plain, index);
    steps.push([depth, key, index]);
    encoding.json.append("null");
    return;
  }
  const stepCount = steps.push([depth, key]);
  if (Array.isArray(plain)) writeArray(plain, depth + 1, encoding);
  else writeObject(plain, depth + 1, encoding);
  // Removes this object's `Step` if the object contains no binary value for `decodeValue()` to restore.
  if (steps.length === stepCount) steps.pop();
}

function writeArray(array: readonly unknown[], depth: number, encoding: Encoding): void {
  // For a long list of numbers, one call is much faster than the loop below.
  if (!array.some((each) => typeof each === "object")) return encoding.json.append(JSON.stringify(array));
  encoding.json.append("[");
  for (let index = 0; index < array.length; index++) {
    if (index > 0) encoding.json.append(",");
    write(plainOf(array[index]), depth, index, encoding);
  }
  encoding.json.append("]");
}

function writeObject(object: object, depth: number, encoding: Encoding): void {
  let separator = "";
  encoding.json.append("{");
  for (const key of Object.keys(object)) {
    const plain = plainOf(Reflect.get(object, key));
    if (plain === undefined || typeof plain === "function" || typeof plain === "symbol") continue;
    encoding.json.append(`${separator}${JSON.stringify(key)}:`);
    separator = ",";
    write(plain, depth, key, encoding);
  }
  encoding.json.append("}");
}

/** Calls `toJSON()` if the value has this method, as `JSON.stringify()` does. Buffers are left unchanged. */
function plainOf(value: unknown): unknown {
  if (typeof value !== "object" || value === null || isBytes(value)) return value;
  // A client can forge a Buffer, too: see `isBytes()`. On Node 22, its `toJSON()` would create `length` elements.
  if (value instanceof Buffer) {
    throw new FlotillaError(
      "malformed",
      "cannot encode an object that inherits from a Buffer but is not one",
    );
  }
  const { toJSON } = value as { toJSON?: unknown };
  return typeof toJSON === "function" ? toJSON.call(value) : value;
}

function isBytes(value: object): value is Binary {
  // `instanceof` is not enough. With the MessagePack parser, a client can send an object that inherits from an
  // ArrayBuffer and has a huge `length`. `new Uint8Array()` would then allocate and fill that many bytes.
  return ArrayBuffer.isView(value) || (value instanceof ArrayBuffer && types.isArrayBuffer(value));
}

function bytesOf(value: Binary): Uint8Array {
  return value instanceof ArrayBuffer
    ? new Uint8Array(value)
    : new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
}
