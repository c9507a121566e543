import { expect, test } from "bun:test";
import fc from "fast-check";
import { FlotillaError } from "../../src/lib/errors.ts";

/** The encoder and decoder under test. */
interface Codec<Frame> {
  readonly encodeFrame: (frame: Frame) => Uint8Array;
  readonly decodeFrame: (bytes: Uint8Array) => Frame;
}

/** Decodes `bytes`. Returns undefined if the decoder throws `malformed`. Any other error fails the test. */
export function decoded<Frame>(
  { decodeFrame }: Pick<Codec<Frame>, "decodeFrame">,
  bytes: Uint8Array,
): Frame | undefined {
  try {
    return decodeFrame(bytes);
  } catch (thrown) {
    expect(thrown).toBeInstanceOf(FlotillaError);
    expect((thrown as FlotillaError).code).toBe("malformed");
    return undefined;
  }
}

/** Defines the tests that every frame codec must pass. `frame` generates random frames. */
export function testFrames<Frame>(frame: fc.Arbitrary<Frame>, codec: Codec<Frame>): void {
  const { encodeFrame, decodeFrame } = codec;

  test("frames are the same after encoding and decoding", () => {
    fc.assert(
      fc.property(frame, (sent) => {
        expect(decodeFrame(encodeFrame(sent))).toEqual(sent);
      }),
      { numRuns: 500 },
    );
  });

  test("decoding random bytes returns a frame or throws `malformed`", () => {
    fc.assert(fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => void decoded(codec, bytes)), {
      numRuns: 3_000,
    });
  });

  test("decoding altered or truncated frames returns a frame or throws `malformed`", () => {
    const edit = fc.record({ at: fc.nat(), to: fc.integer({ min: 0, max: 255 }) });
    fc.assert(
      fc.property(frame, fc.array(edit, { minLength: 1, maxLength: 4 }), fc.nat(), (sent, edits, cut) => {
        const bytes = encodeFrame(sent);
        for (const { at, to } of edits) bytes[at % bytes.length] = to;
        decoded(codec, bytes);
        decoded(codec, bytes.subarray(0, cut % (bytes.length + 1)));
      }),
      { numRuns: 2_000 },
    );
  });
}
