/**
 * The simulated connection from one node of a MemoryHub to another. Decides whether and when packets arrive.
 */
import { FlotillaError } from "../src/lib/errors.ts";
import { Deque } from "../src/lib/collections/deque.ts";
import type { Bytes } from "../src/lib/bytes.ts";
import type { Random } from "../src/lib/random.ts";

/** Faults that affect packets from one node to another. */
export interface FaultPlan {
  /** The probability that a packet is lost, from 0 to 1. */
  readonly lossProbability: number;
  /** The probability that a packet arrives twice, from 0 to 1. Each copy has its own delay. */
  readonly duplicationProbability: number;
  /** The probability (0 to 1) that a packet gets an extra delay of up to `reorderMs` milliseconds. */
  readonly reorderProbability: number;
  readonly reorderMs: number;
  /** The base latency of every packet and the maximum jitter added to it, in milliseconds. */
  readonly latencyMs: number;
  readonly jitterMs: number;
  /** The bandwidth. Excess packets queue at the sender. Infinity: no limit. */
  readonly bytesPerSecond: number;
  /**
   * The size limit of the sender's queue, in bytes. A lossy hub drops packets beyond the limit, like a
   * router.
   */
  readonly queueBytesMax: number;
}

/** No faults: all packets arrive in the next turn of the event loop. */
export const NO_FAULTS: FaultPlan = {
  lossProbability: 0,
  duplicationProbability: 0,
  reorderProbability: 0,
  reorderMs: 20,
  latencyMs: 0,
  jitterMs: 0,
  bytesPerSecond: Infinity,
  queueBytesMax: 1_048_576,
};

/**
 * Returns a copy of `NO_FAULTS` with `changes` applied. A `lossless` hub allows no loss, duplication or
 * reordering.
 *
 * @throws FlotillaError `invalid-option` for a value that is out of range.
 */
export function faultPlan(changes: Partial<FaultPlan>, lossless: boolean): FaultPlan {
  const plan = { ...NO_FAULTS, ...changes };
  for (const [name, value] of Object.entries(plan)) {
    const max = name.endsWith("Probability") ? (lossless ? 0 : 1) : Infinity;
    const min = name === "bytesPerSecond" ? 1 : 0;
    if (value >= min && value <= max) continue;
    const hub = lossless ? "a lossless hub" : "a hub";
    throw new FlotillaError(
      "invalid-option",
      `invalid fault plan of ${hub}: ${name} is ${value} but must be from ${min} to ${max}`,
    );
  }
  return plan;
}

export class Wire {
  readonly from: string;
  readonly to: string;
  /** If set, overrides the hub's default faults for this wire. */
  plan: FaultPlan | undefined;
  blocked = false;
  cut = false;
  /** How many times the wire was cut. Packets sent before the latest cut never arrive. */
  epoch = 0;
  /** Packets that a lossless hub holds back while the wire is blocked. */
  held: Bytes[] = [];
  #heldBytes = 0;
  #freeAtMs = 0;
  #lastArrivalMs = 0;
  readonly #leaving = new Deque<{ atMs: number; bytes: number }>();
  #leavingBytes = 0;

  constructor(from: string, to: string) {
    this.from = from;
    this.to = to;
  }

  hold(packet: Bytes): void {
    this.held.push(packet);
    this.#heldBytes += packet.byteLength;
  }

  /** Removes and returns the held packets. */
  release(): Bytes[] {
    const held = this.held;
    this.held = [];
    this.#heldBytes = 0;
    return held;
  }

  /** Breaks the path and drops all packets in flight. */
  cutNow(): void {
    this.cut = true;
    this.epoch++;
    this.release();
    this.#leaving.clear();
    this.#leavingBytes = 0;
    this.#freeAtMs = 0;
  }

  /** When the last packet arrived or will arrive. Updated only if the hub is lossless. */
  get lastArrivalMs(): number {
    return this.#lastArrivalMs;
  }

  /** Returns how many bytes are still queued at the sender at time `nowMs`. */
  queuedBytes(nowMs: number): number {
    for (let next = this.#leaving.front(); next !== undefined && next.atMs <= nowMs;) {
      this.#leavingBytes -= next.bytes;
      this.#leaving.popFront();
      next = this.#leaving.front();
    }
    return this.#leavingBytes + this.#heldBytes;
  }

  /**
   * Returns the arrival times of a packet that is sent at `nowMs`: two if it is duplicated, and none if it
   * is lost.
   */
  arrivals(bytes: number, nowMs: number, plan: FaultPlan, lossless: boolean, random: Random): number[] {
    let departsMs = nowMs;
    if (plan.bytesPerSecond !== Infinity) {
      if (!lossless && this.queuedBytes(nowMs) + bytes > plan.queueBytesMax) return [];
      departsMs = Math.max(nowMs, this.#freeAtMs) + (bytes * 1_000) / plan.bytesPerSecond;
      this.#freeAtMs = departsMs;
      this.#leaving.pushBack({ atMs: departsMs, bytes });
      this.#leavingBytes += bytes;
    }
    const happens = (probability: number): boolean => probability > 0 && random.float() < probability;
    const arrival = (): number => {
      let atMs = departsMs + plan.latencyMs;
      if (plan.jitterMs > 0) atMs += random.float() * plan.jitterMs;
      if (happens(plan.reorderProbability)) atMs += random.float() * plan.reorderMs;
      if (!lossless) return atMs;
      this.#lastArrivalMs = Math.max(atMs, this.#lastArrivalMs);
      return this.#lastArrivalMs;
    };
    if (happens(plan.lossProbability)) return [];
    return happens(plan.duplicationProbability) ? [arrival(), arrival()] : [arrival()];
  }
}
