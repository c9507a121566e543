/** The quick rows of table.ts. `npm run verify -- greedy` runs all, on each runtime and store. */
import { describe, test } from "bun:test";
import { withoutBrokers } from "../support/redis.ts";
import { FLOODS, HEAVY_USES, runRow } from "./table.ts";

describe.skipIf(withoutBrokers)("ordinary users go on beside one who", () => {
  test.each([
    ["opens large tables", "node", "engine"],
    ["has a photo in her cursor", "deno", "embedded"],
    ["pins long notes on many boards", "bun", "engine"],
    ["sends pictures faster than a phone reads", "node", "embedded"],
    ["has 300 small documents on one socket", "bun", "embedded"],
  ])(
    "%s, on %s with the store %s",
    (name, runtime, store) => runRow(FLOODS[name] ?? HEAVY_USES[name], runtime, store),
    120_000,
  );
});
