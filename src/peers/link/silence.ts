/**
 * Measures how long a peer has been silent although it should have spoken. A quiet peer (quiet_links.ts) that owes
 * this node nothing may stay silent for any time, and that time does not count.
 */
export class Silence {
  #heardAt = 0;
  /** From when the silence counts. Never before `#heardAt`. */
  #since = 0;
  #isCounting = true;
  /** When this node began to ping the peer because of a presumed silence. */
  #presumedAt = -Infinity;

  heard(now: number): void {
    this.#heardAt = this.#since = now;
    this.#presumedAt = -Infinity;
  }

  /** Returns the length of the silence that counts, in ms. */
  ms(now: number): number {
    return now - this.#since;
  }

  /** Whether this node has itself waited for at least `ms`, or the silence is not a presumed one. */
  isConfirmed(now: number, ms: number): boolean {
    return now - this.#presumedAt >= ms;
  }

  /**
   * Must be called regularly. `isExpected` says whether the peer should speak. A silence that was not expected to end
   * counts for at most `creditMs`.
   */
  update(now: number, isExpected: boolean, creditMs: number): void {
    if (!this.#isCounting) this.#since = Math.max(this.#since, now - creditMs);
    this.#isCounting = isExpected;
  }

  /** Presumes that the peer has been unable to speak for `ms`, unless it was heard since. The caller must ping it. */
  presume(now: number, ms: number): void {
    const since = Math.max(this.#heardAt, now - ms);
    if (this.#isCounting && since >= this.#since) return;
    this.#since = since;
    this.#isCounting = true;
    this.#presumedAt = now;
  }

  /**
   * Discounts a pause of this process. The silence before the pause still counts. Otherwise, a node that pauses every
   * few seconds would never declare a peer down.
   */
  discount(pausedMs: number, now: number): void {
    this.#since = Math.min(this.#since + pausedMs, now);
  }
}
