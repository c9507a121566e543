/** Runs the simulation of one seed. */
import { seededRandom } from "../../../src/lib/random.ts";
import { atHandover, atTurningPoint, startChaos } from "./chaos.ts";
import { type Core, realCore } from "../core.ts";
import { checkLiveness } from "./liveness.ts";
import { startOperator } from "./operator.ts";
import { planFor } from "./plan.ts";
import { World } from "./world.ts";

export interface Outcome {
  readonly seed: number;
  readonly steps: number;
  readonly committed: number;
  /**
   * Whether the cluster recovered after the faults. Also false if recovery was not checked: see
   * `checkLiveness()`.
   */
  readonly recovered: boolean;
  /** The invariant violation or thrown error. Undefined if the simulation passed. */
  readonly failure: string | undefined;
}

/** Runs the simulation of `seed`. `trace` is called with a line for every event. */
export function simulate(seed: number, core: Core = realCore, trace?: (line: string) => void): Outcome {
  const random = seededRandom(seed);
  const plan = planFor(random);
  trace?.(JSON.stringify(plan));
  const world = new World(plan, random, core, trace);
  let recovered = false, failure: string | undefined;
  try {
    world.hooks = {
      ...world.hooks,
      turningPoint: (machine) => atTurningPoint(world, machine),
      handedOver: (machine) => atHandover(world, machine),
    };
    startChaos(world, plan.chaosMs);
    startOperator(world, plan.chaosMs);
    world.runUntil(plan.chaosMs);
    recovered = checkLiveness(world);
  } catch (thrown) {
    // An exception from the Raft core fails the simulation, just as a violated invariant does.
    failure = thrown instanceof Error ? thrown.stack ?? thrown.message : String(thrown);
  }
  return { seed, steps: world.steps, committed: world.history.maxCommitted, recovered, failure };
}
