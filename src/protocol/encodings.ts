/** Keeps the encodings of one value, one for each encoder. Most values have only one, which needs no map. */
export class Encodings<Encoded> {
  #encoder: object | undefined = undefined;
  #encoded: Encoded | undefined = undefined;
  #others: Map<object, Encoded> | undefined = undefined;

  get(encoder: object): Encoded | undefined {
    return encoder === this.#encoder ? this.#encoded : this.#others?.get(encoder);
  }

  /** Returns `encoded`. */
  set(encoder: object, encoded: Encoded): Encoded {
    if (this.#encoder !== undefined) (this.#others ??= new Map()).set(encoder, encoded);
    else {
      this.#encoder = encoder;
      this.#encoded = encoded;
    }
    return encoded;
  }
}
