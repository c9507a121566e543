import { expect, test } from "bun:test";
import { takeRange } from "../../src/lib/collections/take_range.ts";

const numbered = (size: number): Map<number, string> =>
  new Map(Array.from({ length: size }, (_, index) => [index, `item ${index}`]));

test("takeRange removes and returns the items of a range, even if the range is far larger than the map", () => {
  const items = numbered(5);
  expect(takeRange(items, 1, 2)).toEqual(["item 1", "item 2"]);
  expect(takeRange(items, 1, 1)).toEqual([]);
  expect(takeRange(items, 3, 2 ** 40)).toEqual(["item 3", "item 4"]);
  expect([...items.keys()]).toEqual([0]);
});

test("takeRange takes one item from a large map without iterating over the map", () => {
  const items = numbered(1_000);
  items.keys = () => {
    throw new Error("iterated over the map");
  };
  expect(takeRange(items, 500, 1)).toEqual(["item 500"]);
  expect(items.size).toBe(999);
});
