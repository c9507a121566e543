/** Tests of `Assembly`, which collects the chunks of a stream and joins them into one message. */
import { describe, expect, test } from "bun:test";
import fc from "fast-check";
import { concatBytes, utf8 } from "../../../src/lib/bytes.ts";
import { Assembly } from "../../../src/delivery/stream/assembly.ts";
import { pattern } from "../../support/stream_world.ts";

describe("an Assembly", () => {
  test("an Assembly returns all chunks in order, whatever their sizes", () => {
    const sizes = fc.array(fc.oneof(fc.nat({ max: 50 }), fc.nat({ max: 10_000 }), fc.constant(70_000)), {
      maxLength: 40,
    });
    fc.assert(
      fc.property(sizes, (each) => {
        const assembly = new Assembly(null);
        const chunks = each.map((size, index) => pattern(size, index));
        for (const chunk of chunks) assembly.add(chunk);
        const wanted = concatBytes(...chunks);
        expect(assembly.bytes).toBe(wanted.byteLength);
        const whole = assembly.whole(false);
        expect(typeof whole === "string" || wanted.every((byte, at) => byte === whole[at])).toBe(true);
        expect(whole.length).toBe(wanted.byteLength);
      }),
      { numRuns: 200 },
    );
  });

  test("an Assembly stores long chunks without copying them, and copies short ones so that their frames can be freed", () => {
    const assembly = new Assembly(null);
    const long = pattern(65_536);
    assembly.add(long);
    expect(assembly.whole(false)).toBe(long);
    const tiny = Array.from({ length: 1_000 }, (_, index) => pattern(3, index));
    const wanted = concatBytes(...tiny);
    for (const chunk of tiny) {
      assembly.add(chunk);
      // Overwrites the chunk. The message must not change, because short chunks are copied.
      chunk.fill(0);
    }
    expect(assembly.whole(false)).toEqual(wanted);
  });

  test("an Assembly returns text even if chunks split characters, and throws for text that is not UTF-8", () => {
    const assembly = new Assembly(null);
    for (const byte of utf8("aä€😀")) assembly.add(new Uint8Array([byte]));
    expect(assembly.whole(true)).toBe("aä€😀");
    assembly.add(new Uint8Array([0xe2, 0x82]));
    expect(() => assembly.whole(true)).toThrow(TypeError);
  });
});
