/** Estimates the clock of a Redis server from the times in its answers. */
export class ServerClock {
  /** The server's time is at least `Clock.now()` plus this many milliseconds. */
  shiftMs: number = -Infinity;

  /** The server has named `time` between `sentAt` and `answeredAt`. The promptest answer gives the best estimate. */
  sample(time: number, sentAt: number, answeredAt: number): void {
    // The server rounds its time down.
    const hasGoneBack = this.shiftMs > time + 1 - sentAt;
    this.shiftMs = hasGoneBack ? time - answeredAt : Math.max(this.shiftMs, time - answeredAt);
  }
}
