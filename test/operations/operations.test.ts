import { afterEach, describe, expect, test } from "bun:test";
import { Feed } from "../../src/delivery/channel/history/feed.ts";
import { LogTable } from "../../src/store/embedded/table.ts";
import { errorOf } from "../support/code_of.ts";
import { longTest } from "../support/long_test.ts";
import { firstSeed, report } from "../support/measure.ts";
import { scale } from "../support/scale.ts";
import { STEPS } from "./steps.ts";
import { operate } from "./world.ts";

const LIMIT_MS = scale(120_000, 3_000_000);

test("stored data survive each kind of an operator's steps", async () => {
  const steps = ["crash a minority", ...Object.keys(STEPS).slice(0, -1)];
  expect((await operate({ seed: 1, disks: "unnamed", nodes: 3, steps })).taken).toEqual(steps);
}, LIMIT_MS);

test("stored data survive random sequences of these steps", async () => {
  const seeds = scale(3, 500), first = firstSeed(3), tally = {};
  for (let seed = first; seed < first + seeds; seed++) {
    const disks = ["none", "named", "unnamed", "some"][seed % 4];
    const { taken, ...figures } = await operate({ seed, disks, steps: Array(6).fill() });
    for (const [name, count] of [...Object.entries(figures), ...taken.map((step) => [step, 1])]) {
      tally[name] = (tally[name] ?? 0) + count;
    }
  }
  expect(tally.acknowledged).toBeGreaterThan(50 * seeds);
  report("operations in simulation", { seed: first, seeds, ...tally });
}, LIMIT_MS);

describe("the test of operations finds a planted bug", () => {
  const undo = [];
  afterEach(() => undo.splice(0).forEach((restore) => restore()));

  const bugs = [
    [
      "a fetch discards the blocks of logs that stay",
      /damaged|lacks/,
      LogTable,
      "replace",
      (original) =>
        function (counters, heads) {
          for (const { key } of this.all()) this.discard(key);
          original.call(this, counters, heads);
        },
    ],
    ["the feed of a history is never released", /deserted rooms/, Feed, "end", () => () => {}],
    ["dropped entries stay on the shelf", /given back their space/, LogTable, "discard", () => () => {}],
  ];

  for (const [title, symptom, { prototype }, method, plant] of bugs) {
    longTest(title, async () => {
      const plan = { seed: 1, disks: "named", nodes: 3, steps: ["fill the store"] },
        original = prototype[method];
      await operate(plan);
      undo.push(() => prototype[method] = original);
      prototype[method] = plant(original);
      expect((await errorOf(operate(plan))).message).toMatch(symptom);
    }, LIMIT_MS);
  }
});
