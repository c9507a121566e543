/** Records the operations of clients and their results. */
import type { Clock } from "../../../src/lib/clock.ts";
import { FlotillaError } from "../../../src/lib/errors.ts";
import type { Answer, Call, Operation } from "./operation.ts";

/**
 * The outcome of a failed call. `refused`: its write was not applied and never will be. `unknown`: its write
 * may have been applied, or may still be applied.
 */
export type Fate = "unknown" | "refused";
/** Classifies a failed call by its error. Returns undefined for an unexpected error, which fails the test. */
export type FateOf = (thrown: unknown) => Fate | undefined;

/** Error codes that leave a write's outcome unknown: it may have been applied, or may still be applied. */
const UNKNOWN_CODES: readonly string[] = ["timeout", "node-lost", "aborted"];

export function leavesUnknown(code: string): boolean {
  return UNKNOWN_CODES.includes(code);
}

/**
 * Returns a function that classifies a failed call by its error code. `isRefused` returns whether a code
 * means that the write was not applied and never will be.
 */
export function fateByCode(isRefused: (code: string) => boolean): FateOf {
  return (thrown) => {
    if (!(thrown instanceof FlotillaError)) return undefined;
    if (leavesUnknown(thrown.code)) return "unknown";
    return isRefused(thrown.code) ? "refused" : undefined;
  };
}

/**
 * The smallest difference between two recorded times. It is larger than the rounding error of a millisecond
 * clock that has run for days, and shorter than any operation.
 */
const TICK_MS = 1e-5;

export class History {
  readonly #clock: Pick<Clock, "now">;
  readonly #fateOf: FateOf;
  readonly #ended: Operation[] = [];
  readonly #open = new Set<Operation>();
  #last = -Infinity;
  #writes = 0;

  constructor(clock: Pick<Clock, "now">, fateOf: FateOf) {
    this.#clock = clock;
    this.#fateOf = fateOf;
  }

  /** Number of acknowledged writes. */
  get writes(): number {
    return this.#writes;
  }

  /** All operations so far. Operations that have not ended have an unknown outcome. */
  operations(): Operation[] {
    return [...this.#ended, ...this.#open];
  }

  /**
   * Runs `act` and records its result. Returns undefined if the outcome is unknown. If `act` fails with an
   * unexpected error, records an unknown outcome and throws the error.
   */
  async record(
    client: number,
    key: string,
    call: Call,
    act: () => Promise<Answer>,
  ): Promise<Answer | undefined> {
    const unknown = { returnedAt: undefined, answer: undefined };
    const operation: Operation = { client, key, call, calledAt: this.#tick(), ...unknown };
    this.#open.add(operation);
    const end = (answer: Answer | undefined): Answer | undefined => {
      this.#open.delete(operation);
      const returnedAt = answer === undefined ? undefined : this.#tick();
      this.#ended.push({ ...operation, returnedAt, answer });
      return answer;
    };
    try {
      const answer = end(await act());
      if (answer?.kind === "done") this.#writes++;
      return answer;
    } catch (thrown) {
      const fate = this.#fateOf(thrown);
      end(fate === "refused" ? { kind: "refused" } : undefined);
      if (fate === undefined) throw thrown;
      return fate === "refused" ? { kind: "refused" } : undefined;
    }
  }

  /**
   * Returns the current time, but never returns the same time twice. This gives all calls and returns in this
   * process an order, even if the clock did not move.
   */
  #tick(): number {
    this.#last = Math.max(this.#clock.now(), this.#last + TICK_MS);
    return this.#last;
  }
}
