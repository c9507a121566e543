import type { FlotillaError } from "../../lib/errors.ts";

export type Phase = "starting" | "running" | "stopping" | "ended";

/** The phase of an instance, and the signal that tells its actor of the end. */
export class Life {
  /** False for an instance that was only acquired for a repair or an erasure. */
  readonly runsActor: boolean;
  /** Why the signal has fired. */
  interruption: FlotillaError | undefined;
  #phase: Phase = "starting";
  #nextPhase: PromiseWithResolvers<void> | undefined;
  /** Made when the actor takes the signal. */
  #ending: AbortController | undefined;

  constructor(runsActor: boolean) {
    this.runsActor = runsActor;
  }

  /** Whether the instance takes messages, calls and alarms. */
  get isRunning(): boolean {
    return this.#phase === "running" && this.runsActor;
  }

  is(phase: Phase): boolean {
    return this.#phase === phase;
  }

  enter(phase: Exclude<Phase, "starting">): void {
    this.#phase = phase;
    this.#nextPhase?.resolve();
    this.#nextPhase = undefined;
  }

  nextPhase(): Promise<void> {
    return (this.#nextPhase ??= Promise.withResolvers()).promise;
  }

  /** Resolves when the instance is in none of these phases. */
  async after(...phases: readonly Phase[]): Promise<void> {
    while (phases.includes(this.#phase)) await this.nextPhase();
  }

  get signal(): AbortSignal {
    this.#ending ??= new AbortController();
    if (this.interruption !== undefined) this.#ending.abort(this.interruption);
    return this.#ending.signal;
  }

  /** Whether the actor has taken `this.signal`. */
  get hasSignal(): boolean {
    return this.#ending !== undefined;
  }

  /** Fires the signal. The first reason stays. */
  interrupt(reason: FlotillaError): void {
    this.interruption ??= reason;
    this.#ending?.abort(this.interruption);
  }
}
