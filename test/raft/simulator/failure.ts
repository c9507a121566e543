/** Thrown when a Raft invariant is violated. */
export class SimulationFailure extends Error {}

export function fail(rule: string, detail: string): never {
  throw new SimulationFailure(`${rule}: ${detail}`);
}
