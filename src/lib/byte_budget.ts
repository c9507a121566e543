/** Limits the number of bytes held in a queue or other buffer. */
export class ByteBudget {
  readonly bytesMax: number;
  #used = 0;

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  get used(): number {
    return this.#used;
  }

  /**
   * Whether the budget has room for `bytes`. Always true while the whole budget is free, so that a single
   * message longer than the limit can still be queued.
   */
  fits(bytes: number): boolean {
    return this.#used === 0 || this.#used + bytes <= this.bytesMax;
  }

  /** Takes `bytes` from the budget. Returns false, and takes nothing, if they do not fit. */
  take(bytes: number): boolean {
    if (!this.fits(bytes)) return false;
    this.add(bytes);
    return true;
  }

  /** Counts `bytes` as used, even if this exceeds the budget. */
  add(bytes: number): void {
    this.#used += bytes;
  }

  give(bytes: number): void {
    this.#used -= bytes;
  }
}
