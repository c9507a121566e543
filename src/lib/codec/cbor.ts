/**
 * Encodes and decodes CBOR with cbor-x. `vendor/` has a copy of that package in plain JavaScript, without
 * native addons and `eval`. Decoded values are `unknown`, and the caller checks their shape.
 */
import { Encoder } from "../vendor/cbor_x.mjs";

/** The encoder's buffer never shrinks, so it is replaced after encoding a value above this size. */
const LONG_VALUE_BYTES = 2 * 1_048_576;
const INITIAL_BUFFER_BYTES = 8_192;

const codec = new Encoder({ useRecords: false, tagUint8Array: false });

/** Returns `value` as CBOR. The returned array shares its buffer with no other array. */
export function encodeCbor(value: unknown): Uint8Array<ArrayBuffer> {
  const encoded = codec.encode(value);
  if (encoded.byteLength > LONG_VALUE_BYTES) {
    // cbor-x needs a `Buffer` on runtimes that have that class. This call copies into an array of the same class.
    codec.useBuffer(Uint8Array.prototype.slice.call(encoded, 0, INITIAL_BUFFER_BYTES));
  }
  return new Uint8Array(encoded);
}

/**
 * Decodes `bytes`. Byte strings in the result are views of `bytes`. Throws unless `bytes` is one CBOR item.
 */
export function decodeCbor(bytes: Uint8Array): unknown {
  return codec.decode(bytes);
}
