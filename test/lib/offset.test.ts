import { expect, test } from "bun:test";
import { countOf, eraOf, isOffset, nextOffset, offsetOf, ZERO_OFFSET } from "../../src/lib/offset.ts";

test("offsets keep their era and count, also when the count gets another digit", () => {
  expect(offsetOf(0, 0)).toBe(ZERO_OFFSET);
  for (const count of [0, 8, 9, 10, 99, 2 ** 31, 10 ** 15 - 1]) {
    for (const era of [1, 1_842_000_000_000_001]) {
      const offset = offsetOf(era, count);
      expect([isOffset(offset), eraOf(offset), countOf(offset)]).toEqual([true, era, count]);
      expect(nextOffset(offset)).toBe(offsetOf(era, count + 1));
    }
  }
});
