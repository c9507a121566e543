import { expect, test } from "bun:test";
import { withParameters } from "../../src/lib/query.ts";

test.each([
  ["", "", ""],
  ["", "a=1", "?a=1"],
  ["?a=%20&&b&?c", "", "?a=%20&&b&?c"],
  ["?a=%20&b=1", "a=+", "?a=%20&b=1"],
  ["?a=1&b=%20&a=2", "?a=3", "?a=3&b=%20"],
  ["?a=1&b=2&a=3", "a=1&b=2&a=3&a=4", "?a=1&b=2&a=3&a=4"],
  ["?expires=1&user=ann&signature=x", "expires=2&user=ann&signature=y", "?expires=2&user=ann&signature=y"],
  ["?%61=1", "a=2", "?a=2"],
  ["?a=1&a=2", "a=2", "?a=2"],
  ["??a=1", "a=2", "??a=1&a=2"],
])("withParameters() merges '%s' and '%s' into '%s'", (earlier, given, merged) => {
  expect(withParameters(`ws://node.test/ws${earlier}`, given).href).toBe(`ws://node.test/ws${merged}`);
});
