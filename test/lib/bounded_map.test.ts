import { expect, test } from "bun:test";
import { BoundedMap } from "../../src/lib/collections/bounded_map.ts";

test("a full map drops the entry that was set longest ago", () => {
  const map = new BoundedMap<number>(2);
  map.set("a", 1);
  map.set("b", 2);
  map.set("a", 3);
  map.set("c", 4);
  expect([...map]).toEqual([["a", 3], ["c", 4]]);
});
