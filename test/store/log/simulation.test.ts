import { afterEach, describe, expect, test } from "bun:test";
import { LogCopy } from "../../../src/store/embedded/copy.ts";
import { LogTable } from "../../../src/store/embedded/table.ts";
import { errorOf } from "../../support/code_of.ts";
import { longTest } from "../../support/long_test.ts";
import { firstSeed, report } from "../../support/measure.ts";
import { scale } from "../../support/scale.ts";
import { simulate } from "./simulation.ts";

const LIMIT_MS = scale(180_000, 1_500_000);

test(
  "logs keep their promises through crashes, lost and full disks, partitions and changes of members",
  async () => {
    const tally = { appends: 0, reads: 0, losses: 0, failedWriters: 0 }, seeds = scale(1, 36);
    const first = firstSeed(2);
    for (let seed = first; seed < first + seeds; seed++) {
      const plan = {
        seed,
        nodes: seed % 5 === 0 ? 5 : 3,
        disks: ["none", "some", "all"][seed % 3],
        isReckless: seed % 2 === 0,
      };
      const outcome = await simulate({ ...plan, harms: scale(4, 10) });
      for (const name in tally) tally[name] += outcome[name];
    }
    expect(tally.appends).toBeGreaterThan(100 * seeds);
    report("logs in simulation", { seeds, ...tally });
  },
  LIMIT_MS,
);

describe("the simulation finds a planted bug", () => {
  const undo = [];
  afterEach(() => undo.splice(0).forEach((restore) => restore()));

  const bugs = [
    [
      "a recovered cluster gives the old era to entries that were not committed",
      "lose a tail and recover",
      /names "|got sequence/,
      LogCopy,
      "reform",
      (original) =>
        function (rest) {
          for (const command of rest) this.apply(command);
          original.call(this, []);
        },
    ],
    [
      "Raft compacts its log before the logs are in the table file",
      "kill all with a disk",
      /older than the snapshot|lacks/,
      LogTable,
      "save",
      () => () => {},
    ],
    [
      "a transfer shows changes that were made after it began",
      "kill and wipe",
      /counts|lacks|twice|names "/,
      LogTable,
      "beginChange",
      (original) =>
        function (head) {
          const receivers = [...this.receivers];
          this.receivers.clear();
          original.call(this, head);
          for (const receiver of receivers) this.receivers.add(receiver);
        },
    ],
  ];

  for (const [title, only, symptom, { prototype }, method, plant] of bugs) {
    longTest(title, async () => {
      // With disks, each leader begins an era of its own, which makes up for the first bug.
      const disks = method === "reform" ? "none" : "all";
      const plan = { seed: 1, nodes: 3, disks, isReckless: true, harms: 6, only },
        original = prototype[method];
      await simulate(plan);
      undo.push(() => prototype[method] = original);
      prototype[method] = plant(original);
      // Not every schedule meets the bug, and any change of a timer changes the schedules.
      const inSeveralSchedules = async () => {
        for (let seed = 1; seed <= 8; seed++) await simulate({ ...plan, seed });
      };
      expect((await errorOf(inSeveralSchedules())).message).toMatch(symptom);
    }, LIMIT_MS);
  }
});
