/** All rows of table.ts, on each runtime and store, or on GREEDY_RUNTIME and GREEDY_STORE. */
import { describe, test } from "bun:test";
import process from "node:process";
import { withoutBrokers } from "../support/redis.ts";
import { RUNTIMES } from "../support/runtimes.ts";
import { FLOODS, HEAVY_USES, runRow } from "./table.ts";

const runtimes = process.env["GREEDY_RUNTIME"]?.split(",") ?? RUNTIMES;
const stores = process.env["GREEDY_STORE"]?.split(",") ?? ["embedded", "engine"];

describe.skipIf(withoutBrokers)("ordinary users go on beside one who", () => {
  for (const [name, row] of Object.entries({ ...FLOODS, ...HEAVY_USES })) {
    for (const runtime of runtimes) {
      for (const store of stores) {
        test(`${name}, on ${runtime} with the store ${store}`, () => runRow(row, runtime, store), 170_000);
      }
    }
  }
});
