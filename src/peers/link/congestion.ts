/** The congestion window of NewReno (RFC 9002, section 7). Section numbers below refer to that RFC. */
export class CongestionWindow {
  readonly #packetBytes: number;
  #window: number;
  #slowStartThreshold = Number.POSITIVE_INFINITY;
  #inFlight = 0;
  /**
   * When the window last shrank. The loss of a packet that was sent before this time does not shrink the
   * window again (7.3.2).
   */
  #recoveryStart = Number.NEGATIVE_INFINITY;

  /** `packetBytes` is the length of the longest packet. The window grows in steps of this size. */
  constructor(packetBytes: number) {
    this.#packetBytes = packetBytes;
    this.#window = INITIAL_PACKETS * packetBytes;
  }

  get windowBytes(): number {
    return this.#window;
  }

  get inFlightBytes(): number {
    return this.#inFlight;
  }

  hasRoom(): boolean {
    return this.#inFlight < this.#window;
  }

  sent(bytes: number): void {
    this.#inFlight += bytes;
  }

  acknowledged(bytes: number, sentAt: number): void {
    const wasLimited = this.#inFlight * 2 >= this.#window;
    this.#inFlight -= bytes;
    // The window does not grow during loss recovery, or if less than half of the window was in use (7.8).
    if (sentAt <= this.#recoveryStart || !wasLimited) return;
    if (this.#window < this.#slowStartThreshold) this.#window += bytes;
    else this.#window += this.#packetBytes * bytes / this.#window;
  }

  lost(bytes: number, sentAt: number, now: number): void {
    this.#inFlight -= bytes;
    if (sentAt <= this.#recoveryStart) return;
    this.#recoveryStart = now;
    this.#slowStartThreshold = Math.max(this.#window / 2, this.#minimum);
    this.#window = this.#slowStartThreshold;
  }

  /** Shrinks the window to its minimum after a long time without any acknowledgement (RFC 9002, 7.6). */
  collapse(): void {
    this.#window = this.#minimum;
  }

  get #minimum(): number {
    return 2 * this.#packetBytes;
  }
}

const INITIAL_PACKETS = 10;
