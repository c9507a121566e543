/** Runs a fixed set of simulations, and checks that the simulator finds planted bugs. */
import { describe, expect, test } from "bun:test";
import { textOf } from "../support/source.ts";
import { runScript } from "./scripting/run.ts";
import { plant, PLANTED_BUGS } from "./simulator/planted.ts";
import { simulate } from "./simulator/simulate.ts";

/**
 * The number of simulations. These are only a quick check: `npm run simulate` tries new seeds for as long as
 * you want.
 */
const SEEDS = 12;
/** The simulator must find a planted bug with one of the seeds from 1 to this number. */
const HUNT_SEEDS_MAX = 400;
/**
 * Planted bugs that the simulator finds too rarely: only once in several hundred seeds. Maps each bug to a
 * scripted scenario that must detect the bug.
 */
const FOUND_BY_SCRIPT = new Map([
  ["a lease remains valid after a leadership transfer", "test/raft/scripts/lease_ends_with_transfer.txt"],
]);

describe("simulation", () => {
  test("two simulations with the same seed have the same result", () => {
    expect(simulate(7)).toEqual(simulate(7));
  });

  test(`simulations with seeds 1 to ${SEEDS} commit entries and violate no Raft invariant`, () => {
    const failures: string[] = [];
    for (let seed = 1; seed <= SEEDS; seed++) {
      const { failure, committed } = simulate(seed);
      expect(committed).toBeGreaterThan(1);
      if (failure !== undefined) failures.push(`npm run simulate -- --seed ${seed} --trace: ${failure}`);
    }
    expect(failures).toEqual([]);
  });
});

describe("planted bugs", () => {
  test.each(PLANTED_BUGS.map((bug) => [bug.name, bug] as const))(
    "the simulator finds a planted bug: %s",
    async (name, bug) => {
      const core = await plant(bug);
      const script = FOUND_BY_SCRIPT.get(name);
      if (script !== undefined) {
        expect(runScript(textOf(script), core)).toMatchObject({
          actual: expect.stringContaining("ReadStates"),
        });
        return;
      }
      let found = simulate(bug.seed, core).failure;
      for (let seed = 1; seed <= HUNT_SEEDS_MAX && found === undefined; seed++) {
        found = simulate(seed, core).failure;
      }
      expect(found).toMatch(bug.breaks);
    },
    60_000,
  );
});
