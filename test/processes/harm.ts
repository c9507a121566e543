/** Injects random process and connection faults into a fleet. Up to two process faults can overlap. */
import { sleep, systemClock } from "../../src/lib/clock.ts";
import { type Random, randomBelow } from "../../src/lib/random.ts";
import { FAULTS } from "../support/tcp_proxy.ts";
import type { Fleet } from "./fleet.ts";
import type { Worker } from "./fleet_worker.ts";

const LOOPS = 2;
/** The longest duration of a fault, in milliseconds. Most faults are much shorter. */
const LASTING_MS_MAX = 4_000;
const BETWEEN_MS_MAX = 1_500;

/** The probability of each process fault. If none of them is drawn, a connection fault is injected. */
const PROCESS_HARMS = [
  ["kill", 0.06],
  ["kill while paused", 0.02],
  ["restart", 0.08],
  ["pause", 0.14],
] as const;
type ProcessHarm = typeof PROCESS_HARMS[number][0];

export class Harm {
  /** How many times each fault was caused. */
  readonly counts: Record<string, number> = {};
  readonly #fleet: Fleet;
  readonly #random: Random;
  /** Workers with an active fault. */
  readonly #victims = new Set<Worker>();
  /** The time by which all connection faults will have ended. */
  #lastsUntil = 0;

  constructor(fleet: Fleet, random: Random) {
    this.#fleet = fleet;
    this.#random = random;
  }

  /**
   * Injects faults for `forMs` milliseconds. Resolves when all processes are running again and all connection
   * faults have ended.
   */
  async causeFaults(forMs: number): Promise<void> {
    const end = performance.now() + forMs;
    await Promise.all(Array.from({ length: LOOPS }, async () => {
      while (performance.now() < end) {
        await this.#once();
        await sleep(systemClock, this.#random.float() * BETWEEN_MS_MAX);
      }
    }));
    await sleep(systemClock, Math.max(0, this.#lastsUntil - performance.now()));
  }

  async #once(): Promise<void> {
    const lastingMs = 50 + this.#random.float() ** 3 * LASTING_MS_MAX;
    let dice = this.#random.float();
    for (const [harm, share] of PROCESS_HARMS) {
      if (dice < share) return await this.#harmProcess(harm, lastingMs);
      dice -= share;
    }
    const fault = FAULTS[randomBelow(this.#random, FAULTS.length)] as typeof FAULTS[0];
    const proxy = this.#fleet.proxies[randomBelow(this.#random, this.#fleet.proxies.length)];
    if (proxy?.apply(fault, this.#random.float(), lastingMs) !== true) return;
    this.#count(fault);
    this.#lastsUntil = Math.max(this.#lastsUntil, performance.now() + lastingMs);
  }

  async #harmProcess(harm: ProcessHarm, lastingMs: number): Promise<void> {
    const free = this.#fleet.workers.filter((worker) => !this.#victims.has(worker));
    const victim = free[randomBelow(this.#random, free.length)] as Worker;
    this.#victims.add(victim);
    this.#count(harm);
    const again = async (): Promise<void> => {
      await sleep(systemClock, lastingMs);
      await victim.start();
      await victim.connect();
    };
    switch (harm) {
      case "restart":
        await victim.leave();
        await again();
        break;
      case "pause":
        victim.child.signal("SIGSTOP");
        await sleep(systemClock, lastingMs);
        victim.child.signal("SIGCONT");
        break;
      case "kill while paused":
        victim.child.signal("SIGSTOP");
        await sleep(systemClock, lastingMs);
        await victim.killWithClient(this.#fleet.workers, again);
        break;
      case "kill":
        await victim.killWithClient(this.#fleet.workers, again);
    }
    this.#victims.delete(victim);
  }

  #count(harm: string): void {
    this.counts[harm] = (this.counts[harm] ?? 0) + 1;
  }
}
