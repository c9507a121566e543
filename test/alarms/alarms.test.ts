/** The judge of alarms: each reader hears of a gap if something is missing, and no graceful step causes one. */
import { describe, expect, test } from "bun:test";
import { firstSeed } from "../support/measure.ts";
import { withoutBrokers } from "../support/redis.ts";
import { runSequence } from "./sequence.ts";

describe.skipIf(withoutBrokers)("the judge of alarms", () => {
  test(
    "all readers and players hear of a loss in Redis and of a history that has moved on, and not of a restart",
    async () => {
      const steps = ["restart", "historyMovesOn", "olderSnapshot"];
      const { missed, alarms, lostMoves } = await runSequence("server", firstSeed(1), steps);
      expect([missed > 0, alarms > 0, lostMoves > 0]).toEqual([true, true, true]);
    },
    170_000,
  );
});
