/** Counts what arrives, so that an operation can wait for its effects. */
export class Arrivals {
  #arrived = 0;
  #expected = 0;
  readonly #waiting: { readonly total: number; resolve(): void }[] = [];

  readonly add = (count = 1): void => {
    this.#arrived += count;
    while ((this.#waiting[0]?.total ?? Infinity) <= this.#arrived) this.#waiting.shift()?.resolve();
  };

  /** Resolves when `work` is done, and `count` more have arrived than all earlier calls have expected. */
  async after(work: unknown, count = 1): Promise<void> {
    this.#expected += count;
    const arrived = new Promise<void>((resolve) => this.#waiting.push({ total: this.#expected, resolve }));
    this.add(0);
    await Promise.all([work, arrived]);
  }
}
