import { describe, expect, test } from "bun:test";
import fc from "fast-check";
import { FlotillaError } from "../../../src/lib/errors.ts";
import { encodeCbor } from "../../../src/lib/codec/cbor.ts";
import { TAGS_CHARS_MAX } from "../../../src/lib/tags.ts";
import { checkDetails, decodeDetails, encodeDetails } from "../../../src/delivery/directory/details.ts";
import { STAMP_MAX } from "../../../src/peers/replica/stamp.ts";
import { HANDLE_MAX } from "../../../src/peers/replica/wire.ts";
import { decodeFrame, type DirectoryFrame, encodeFrame } from "../../../src/delivery/directory/wire.ts";
import { DETAILS } from "./nodes.ts";
import { decoded, testFrames } from "../../support/frame_tests.ts";

const id = fc.oneof(
  fc.uuid(),
  fc.string({ unit: "grapheme", minLength: 1, maxLength: 20 }).filter((text) => text.isWellFormed()),
);
const text = fc.string({ unit: "grapheme" }).filter((text) => text.isWellFormed());
const handle = fc.oneof(fc.integer({ min: 0, max: 1_000 }), fc.integer({ min: 0, max: HANDLE_MAX }));
const stamp = fc.oneof(fc.integer({ min: 0, max: 1_000 }), fc.integer({ min: 0, max: STAMP_MAX }));
const number = fc.integer({ min: 0, max: Number.MAX_SAFE_INTEGER });
const details = fc.record({
  endpoint: fc.string(),
  remoteAddress: fc.option(fc.string()),
  connectedAt: fc.integer({ min: 0, max: 4e12 }),
  userId: fc.option(fc.uuid()),
  ownId: fc.boolean(),
  tags: fc.dictionary(fc.string().filter((key) => key !== "__proto__"), fc.string(), {
    noNullPrototype: true,
  }),
});
const frame: fc.Arbitrary<DirectoryFrame> = fc.oneof(
  fc.record({ kind: fc.constantFrom("ask" as const, "describe" as const), question: number, id }),
  fc.record({
    kind: fc.constant("answer" as const),
    question: number,
    claim: fc.option(fc.record({ handle, stamp }), { nil: undefined }),
  }),
  fc.record({
    kind: fc.constant("description" as const),
    question: number,
    details: fc.option(details, { nil: undefined }),
  }),
  fc.record({
    kind: fc.constant("list" as const),
    question: number,
    after: handle,
    limit: number,
    prefix: text,
    tags: fc.array(fc.tuple(text, text)),
  }),
  fc.record({
    kind: fc.constant("listing" as const),
    question: number,
    isEnd: fc.boolean(),
    connections: fc.array(fc.record({ id, handle, details }), { maxLength: 3 }),
  }),
);

describe("directory frames", () => {
  testFrames(frame, { encodeFrame, decodeFrame });

  test.each([
    ["an empty frame", []],
    ["an unknown kind", [99]],
    ["an empty id", [16, 1, 0]],
    ["an id above 256 bytes", [16, 1, 0x81, 0x02, ...new Array<number>(257).fill(97)]],
    ["an id longer than the frame", [16, 1, 50, 97]],
    ["an id that is not UTF-8", [16, 1, 2, 0xc3, 0x28]],
    ["a handle above 2^47", [17, 1, 1, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x40, 1]],
    ["an answer with an invalid flag", [17, 1, 2]],
    ["bytes after the end", [17, 1, 0, 0]],
  ])("decoding %s throws malformed", (_, bytes) => {
    expect(decoded({ decodeFrame }, Uint8Array.from(bytes))).toBeUndefined();
  });
});

describe("details", () => {
  test("the details of a connection are the same after encoding and decoding", () => {
    const sent = { ...DETAILS, remoteAddress: null, tags: { user: "ÿ-π-✓", room: "7" } };
    expect(decodeDetails(encodeDetails(sent))).toEqual(sent);
  });

  test("tags of the maximum length can be decoded even if they contain lone surrogates", () => {
    const rest = "x".repeat(TAGS_CHARS_MAX - 8);
    const sent = { ...DETAILS, tags: { "\ud83d": "\ud83d", rest } };
    checkDetails("ann", sent);
    expect(decodeDetails(encodeDetails(sent)).tags).toEqual({ "\ufffd": "\ufffd", rest });
  });

  test.each<[string, unknown]>([
    ["a map", { endpoint: "/" }],
    ["five fields", ["/", null, 1, null, true]],
    ["a number as endpoint", [1, null, 1, null, true, {}]],
    ["a date as tags", ["/", null, 1, null, true, new Date(0)]],
    ["a list as tags", ["/", null, 1, null, true, ["x"]]],
    ["a tag that is a number", ["/", null, 1, null, true, { x: 1 }]],
    ["an infinite time", ["/", null, Infinity, null, true, {}]],
    ["tags that are too long", ["/", null, 1, null, true, { x: "x".repeat(10_000) }]],
  ])("decoding %s as details throws malformed", (_, fields) => {
    expect(() => decodeDetails(encodeCbor(fields))).toThrow(FlotillaError);
  });

  test("decoding the details of a connection from random bytes succeeds or throws `malformed`", () => {
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 60 }), (bytes) => {
        try {
          decodeDetails(bytes);
        } catch (thrown) {
          expect((thrown as FlotillaError).code).toBe("malformed");
        }
      }),
      { numRuns: 2_000 },
    );
  });
});
