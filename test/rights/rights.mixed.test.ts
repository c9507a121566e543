/** The test of rights: a ban holds through a fault, and no late order throws out a user who is let back in. */
import { describe, expect, test } from "bun:test";
import { firstSeed } from "../support/measure.ts";
import { withoutBrokers } from "../support/redis.ts";
import { runSequence } from "./sequence.ts";

describe.skipIf(withoutBrokers)("the test of rights", () => {
  test.each([
    ["a ban holds although Redis was away", "server", {
      fault: "redisAway",
      action: "ban",
      isLong: true,
      isEarly: false,
    }],
    ["a late removal spares newer memberships", "embedded", {
      fault: "cutOff",
      action: "remove",
      isLong: true,
      isEarly: true,
    }],
    ["a ban reaches a user who is being moved", "embedded", { fault: "movingPastCut", action: "ban" }],
    ["reauthorize() reaches a user who is being moved", "server", { fault: "moving", action: "reauthorize" }],
    [
      "each order has its place among the publications",
      "server",
      ["ban", "remove", "reauthorize", "closeEach"].map((action) => ({ action, awaits: false })),
    ],
  ])("%s", async (_, store, rounds) => {
    expect((await runSequence(store, firstSeed(1), [rounds].flat())).probes).toBeGreaterThan(1);
  }, 170_000);
});
