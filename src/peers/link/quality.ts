import { RttEstimator } from "./rtt.ts";

/** The measurements from which a link's score is calculated. */
export interface LinkObservation {
  /** Smoothed round-trip time in ms. Undefined before the first measurement. */
  readonly latencyMs: number | undefined;
  /** Smoothed deviation of the round-trip time in ms. */
  readonly variationMs: number;
  /** The share of recent packets that were lost, from 0 to 1. */
  readonly loss: number;
  /** The number of recent link interruptions, decayed with a half-life of `FLAP_HALF_LIFE_MS`. */
  readonly flaps: number;
  readonly sameHost: boolean;
}

export const FLAP_HALF_LIFE_MS = 30_000;

const LATENCY_POINTS = 8;
const LATENCY_SCALE_MS = 5;
const VARIATION_POINTS = 8;
const VARIATION_SCALE_MS = 2;
const LOSS_POINTS = 150;
const FLAP_POINTS = 30;
const SAME_HOST_POINTS = 5;
/** The lowest score of a link with a session. (A link without a session has 0.) */
const SCORE_MIN = 1;

/**
 * Returns the score of a live link, from 1 to 100. Latency and its variation lower the score logarithmically:
 * an increase from 100 to 200 ms costs hardly more points than one from 50 to 100 ms. Loss and interruptions
 * lower it linearly.
 */
export function scoreLink({ latencyMs, variationMs, loss, flaps, sameHost }: LinkObservation): number {
  const latency = LATENCY_POINTS * Math.log2(1 + (latencyMs ?? LATENCY_SCALE_MS) / LATENCY_SCALE_MS);
  const variation = VARIATION_POINTS * Math.log2(1 + variationMs / VARIATION_SCALE_MS);
  const penalty = latency + variation + LOSS_POINTS * loss + FLAP_POINTS * Math.min(flaps, 2);
  const score = 100 - penalty + (sameHost ? SAME_HOST_POINTS : 0);
  return Math.round(Math.min(100, Math.max(SCORE_MIN, score)));
}

/** Counts events and gives recent events more weight: the weight of an event halves every `halfLifeMs`. */
export class FadingCount {
  readonly #halfLifeMs: number;
  #value = 0;
  #at = 0;

  constructor(halfLifeMs: number) {
    this.#halfLifeMs = halfLifeMs;
  }

  add(now: number): void {
    this.#value = this.read(now) + 1;
    this.#at = now;
  }

  read(now: number): number {
    return this.#value * 2 ** (-(now - this.#at) / this.#halfLifeMs);
  }
}

/** Measures the loss rate over roughly the last 50 packets. */
export class LossMeter {
  #share = 0;

  /** Records that a packet was lost or acknowledged. */
  settled(lost: boolean): void {
    this.#share += ((lost ? 1 : 0) - this.#share) / 50;
  }

  get share(): number {
    return this.#share;
  }
}

/** Measures the quality of the link to one peer. The measurements carry over from one session to the next. */
export class LinkQuality {
  readonly rtt: RttEstimator = new RttEstimator();
  readonly loss: LossMeter = new LossMeter();
  readonly #flaps = new FadingCount(FLAP_HALF_LIFE_MS);

  /** Records that a path or a session ended. */
  interrupted(now: number): void {
    this.#flaps.add(now);
  }

  /** Returns the score of the link, which must have a session. See `scoreLink`. */
  score(now: number, sameHost: boolean): number {
    return scoreLink({
      latencyMs: this.rtt.smoothedMs,
      variationMs: this.rtt.variationMs,
      loss: this.loss.share,
      flaps: this.#flaps.read(now),
      sameHost,
    });
  }
}
