import { describe, expect, test } from "bun:test";
import { decodeCbor, encodeCbor } from "../../src/lib/codec/cbor.ts";

// cbor-x handles short and long strings with different code.
describe.each([0, 20, 61, 62, 63, 64, 300])("with %d characters of padding in the string, CBOR", (length) => {
  const rest = "x".repeat(length);
  const received = (text: string): unknown => decodeCbor(encodeCbor({ [text]: text }));

  test("preserves a leading byte order mark", () => {
    expect(received(`\ufeff${rest}`)).toEqual({ [`\ufeff${rest}`]: `\ufeff${rest}` });
  });

  test("turns a lone surrogate into one replacement character", () => {
    expect(received(`\ud800${rest}`)).toEqual({ [`\ufffd${rest}`]: `\ufffd${rest}` });
  });
});

test("encodeCbor() still works after a long value has made it drop its buffer", () => {
  for (const length of [3_000_000, 100, 3_000_000, 10_000, 1]) {
    const text = "é".repeat(length);
    expect(decodeCbor(encodeCbor(text)) === text).toBe(true);
  }
});
