import { expect, test } from "bun:test";
import { faultIn } from "../../bench/crowd/faults.ts";

test.each([
  ["a missing message", [0, 3], /misses the messages 2/],
  ["a repeated message", [0, 2, 2, 3], /twice/],
  ["a repeated message that was not acknowledged", [0, 1, 1, 2, 3], /twice/],
  ["a wrong order", [0, 3, 2], /out of order/],
])("the benchmark of a crowd finds %s", (_, received, words) => {
  expect(faultIn(received, [0, 2, 3])).toMatch(words);
});

test("the benchmark of a crowd lets a message that was not acknowledged be missing or late", () => {
  for (const received of [[0, 2, 3], [0, 1, 2, 3], [0, 2, 1, 3]]) {
    expect(faultIn(received, [0, 2, 3])).toBeUndefined();
  }
});
