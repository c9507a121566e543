/**
 * Runs random steps on nodes with an index that fails over, is flushed, fails, hangs and sweeps, while nodes crash,
 * restart and are cut off. Their clocks differ, and in some runs not all have the index.
 * - A publication reaches each confirmed subscriber whose node has a session with the publisher, whatever the index does.
 * - A message finds its connection. Nothing arrives twice or out of order. The newer of two connections keeps an id.
 * - In the end, all nodes know the members, routes and counts, and the index is empty when they are gone.
 */
import { expect, test } from "bun:test";
import process from "node:process";
import { firstSeed, report } from "../../support/measure.ts";
import { scale } from "../../support/scale.ts";
import { World } from "./world.ts";

const STEPS = 150;

test("the index loses nothing through failovers, flushes, crashes and partitions", async () => {
  const seeds = Number(process.env["FLOTILLA_SEEDS"] ?? scale(12, 500)), first = firstSeed(1);
  const checked = { publications: 0, messages: 0, takeovers: 0 };
  for (let seed = first; seed < first + seeds; seed++) {
    const world = new World(seed);
    await world.run(STEPS);
    if (world.problems.length > 0 && process.env["FLOTILLA_SEED"]) console.log(world.trace.join("\n"));
    expect({ seed, problems: world.problems }).toEqual({ seed, problems: [] });
    for (const kind of Object.keys(checked)) checked[kind] += world.checked[kind];
  }
  expect(Math.min(...Object.values(checked))).toBeGreaterThan(seeds);
  report("the model of the index", { seed: first, seeds, steps: STEPS, ...checked });
}, scale(120_000, 2_400_000));
