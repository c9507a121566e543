import { expect, test } from "bun:test";
import { decode, encode, list, record, repeating, text, whole } from "../../src/lib/codec/codec.ts";

const PAIR = record<{ name: string; size: number }>({ name: text("a name"), size: whole("a size", 0) });

test("repeating() keeps the encoding, and shares only equal values", () => {
  const first = { name: "a", size: 1 }, values = [first, first, { name: "a", size: 129 }, first];
  const codec = list(repeating(PAIR)), bytes = encode(codec, values), decoded = decode(codec, bytes, "pairs");
  expect(bytes).toEqual(encode(list(PAIR), values));
  expect(decoded).toEqual(values);
  expect(decoded[1]).toBe(decoded[0]);
  expect(() => decode(codec, bytes.subarray(0, -1), "pairs")).toThrow("ends too early");
});

test("an encoding has nothing of an earlier one that was refused halfway", () => {
  const before = encode(PAIR, { name: "a", size: 1 });
  expect(() => encode(PAIR, { name: "b", size: -1 })).toThrow();
  expect(encode(PAIR, { name: "a", size: 1 })).toEqual(before);
});
