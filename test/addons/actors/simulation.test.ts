import { expect, test } from "bun:test";
import process from "node:process";
import { firstSeed } from "../../support/measure.ts";
import { scale } from "../../support/scale.ts";
import { Simulation } from "./simulation.ts";

const SEEDS = Number(process.env.ACTORS_SEEDS ?? scale(3, 500));

test(
  "each actor has one history, with each acknowledged message once, and nothing seen is taken back",
  async () => {
    for (let seed = firstSeed(1), count = 0; count < SEEDS; seed++, count++) {
      await using simulation = new Simulation(seed);
      const faults = await simulation.run();
      expect(faults.length === 0 ? [] : [`seed ${seed}`, ...simulation.steps, ...faults.slice(0, 5)]).toEqual(
        [],
      );
    }
  },
  3_600_000,
);
