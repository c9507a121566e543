import type { Clock } from "../lib/clock.ts";
import type { NodeView } from "./contract.ts";

/** How long operators are told of a crash, in ms: a quarter of an hour. */
const NOTICE_MS = 900_000;

export interface Crash {
  readonly nodeId: string;
  /** When this node has lost it, in milliseconds since the Unix epoch. */
  readonly time: number;
}

/** Remembers the hosts that have not left in good order. With `engine`, the view of the cluster drops them at once. */
export class Crashes {
  readonly #clock: Clock;
  /** By nodeId. */
  readonly #times = new Map<string, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  lost(nodeId: string): void {
    this.#dropOld();
    this.#times.set(nodeId, this.#clock.wallTime());
  }

  met(nodeId: string): void {
    this.#times.delete(nodeId);
  }

  /** Returns the recent crashes of nodes that have not returned, and that `nodes` does not show. */
  missingFrom(nodes: readonly NodeView[]): Crash[] {
    this.#dropOld();
    const known = new Set(nodes.map(({ nodeId }) => nodeId));
    return Array.from(this.#times, ([nodeId, time]) => ({ nodeId, time })).filter(({ nodeId }) =>
      !known.has(nodeId)
    );
  }

  #dropOld(): void {
    for (const [nodeId, time] of this.#times) {
      if (this.#clock.wallTime() - time > NOTICE_MS) this.#times.delete(nodeId);
    }
  }
}
