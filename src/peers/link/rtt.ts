/** Estimates the round-trip time in ms (RFC 9002, section 5). Section numbers below refer to that RFC. */
export class RttEstimator {
  #smoothed: number | undefined;
  #variation = 0;
  #latest = 0;
  #sampledAt = 0;

  sample(rttMs: number, now: number): void {
    const share = (now - this.#sampledAt) / OUTDATED_RTT_MS, weight = Math.max(share, 0.125);
    this.#latest = rttMs;
    this.#sampledAt = now;
    if (this.#smoothed === undefined || share >= 1) {
      this.#smoothed = rttMs;
      this.#variation = rttMs / 2;
      return;
    }
    this.#variation = 0.75 * this.#variation + 0.25 * Math.abs(this.#smoothed - rttMs);
    this.#smoothed = (1 - weight) * this.#smoothed + weight * rttMs;
  }

  /** The smoothed round-trip time. Undefined before the first sample. */
  get smoothedMs(): number | undefined {
    return this.#smoothed;
  }

  /** The smoothed deviation of the round-trip time. */
  get variationMs(): number {
    return this.#variation;
  }

  /**
   * The age at which an unacknowledged packet counts as lost. Applies only once a later packet has been
   * acknowledged (RFC 9002, 6.1.2).
   */
  get lossDelayMs(): number {
    return Math.max(1.125 * Math.max(this.#smoothed ?? INITIAL_RTT_MS, this.#latest), GRANULARITY_MS);
  }

  /** How long to wait for an acknowledgement before a probe is sent (RFC 9002, 6.2.1). */
  get probeTimeoutMs(): number {
    if (this.#smoothed === undefined) return 2 * INITIAL_RTT_MS;
    return this.#smoothed + Math.max(4 * this.#variation, GRANULARITY_MS);
  }
}

/**
 * The assumed round-trip time before the first sample. RFC 9002 (6.2.2) recommends 333 ms, but nodes are
 * usually near each other.
 */
const INITIAL_RTT_MS = 100;
const GRANULARITY_MS = 1;
/** An estimate fades out within this time. A quiet link has so few samples that it would otherwise show a past load for minutes. */
const OUTDATED_RTT_MS = 10_000;
