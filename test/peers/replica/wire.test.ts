import { describe, expect, test } from "bun:test";
import fc from "fast-check";
import { STAMP_MAX } from "../../../src/peers/replica/stamp.ts";
import { decodeFrame, encodeFrame, HANDLE_MAX, type ReplicaFrame } from "../../../src/peers/replica/wire.ts";
import { decoded, testFrames } from "../../support/frame_tests.ts";

const id = fc.oneof(
  fc.uuid(),
  fc.string({ unit: "grapheme", minLength: 1, maxLength: 20 }).filter((text) => text.isWellFormed()),
);
const value = fc.string({ unit: "grapheme", maxLength: 100 }).filter((text) => text.isWellFormed());
const handle = fc.oneof(fc.integer({ min: 0, max: 1_000 }), fc.integer({ min: 0, max: HANDLE_MAX }));
const stamp = fc.oneof(fc.integer({ min: 0, max: 1_000 }), fc.integer({ min: 0, max: STAMP_MAX }));
const number = fc.integer({ min: 0, max: Number.MAX_SAFE_INTEGER });
const uint32 = fc.integer({ min: 0, max: 2 ** 32 - 1 });
const claim = fc.record({ id, handle, stamp, value });
const state = fc.record({ number, digest: fc.record({ count: number, low: uint32, high: uint32 }) });
const change = fc.oneof(
  fc.record({ kind: fc.constant("put" as const), claim }),
  fc.record({ kind: fc.constant("remove" as const), id }),
);
const frame: fc.Arbitrary<ReplicaFrame> = fc.oneof(
  fc.record({ kind: fc.constant("changes" as const), first: number, changes: fc.array(change) }),
  fc.record({ kind: fc.constant("claims" as const), claims: fc.array(claim) }),
  fc.record({ kind: fc.constantFrom("snapshot-end" as const, "heartbeat" as const), state }),
  fc.record({ kind: fc.constantFrom("snapshot-request" as const, "behind" as const) }),
  fc.record({
    kind: fc.constantFrom("snapshot-begin" as const, "confirm" as const, "confirmed" as const),
    number,
  }),
);

describe("frames of a replicated table", () => {
  testFrames(frame, { encodeFrame, decodeFrame });

  test("a frame full of the shortest possible changes (three bytes each) is decoded", () => {
    const shortestChange = [0, 1, 97];
    const frame = decodeFrame(
      Uint8Array.from([1, 1, ...new Array<number[]>(300).fill(shortestChange).flat()]),
    );
    expect(frame.kind === "changes" && frame.changes.length).toBe(300);
  });

  test.each([
    ["an empty frame", []],
    ["an unknown kind", [99]],
    ["an entry of an unknown kind", [1, 1, 5, 1, 97]],
    ["an empty id", [1, 1, 0, 0]],
    ["an id above 1,024 bytes", [1, 1, 0, 0x81, 0x08, ...new Array<number>(1_025).fill(97)]],
    ["an id longer than the frame", [1, 1, 0, 50, 97]],
    ["a number above 2^53", [2, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f]],
    ["a number that does not end", [2, ...new Array<number>(20).fill(0x80)]],
    ["a handle above 2^47", [3, 2, 1, 97, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x40, 1]],
    ["a removal in a snapshot", [3, 0, 1, 97]],
    ["bytes after the end", [6, 0]],
  ])("decoding %s throws malformed", (_, bytes) => {
    expect(decoded({ decodeFrame }, Uint8Array.from(bytes))).toBeUndefined();
  });

  test("in a large frame, a claim takes less than 6 bytes in addition to its connection id", () => {
    const changes = Array.from({ length: 500 }, (_, index) => ({
      kind: "put" as const,
      claim: { id: `connection-${index}`, handle: 1_000_000 + index, stamp: 3.9e14 + index * 400, value: "" },
    }));
    const ids = changes.reduce((bytes, change) => bytes + change.claim.id.length, 0);
    expect(encodeFrame({ kind: "changes", first: 1, changes }).length - ids).toBeLessThan(500 * 6);
  });
});
