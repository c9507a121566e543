/** A source of random numbers: `float` for jitter and random choices, `bytes` for ids and nonces. */
export interface Random {
  /** Returns a uniformly distributed number in [0, 1). */
  float(): number;
  /** Returns `length` new random bytes. */
  bytes(length: number): Uint8Array<ArrayBuffer>;
}

const float = (): number => Math.random();

/**
 * The part of `systemRandom` that the SDK client needs. Browser bundles that import only this part are
 * smaller.
 */
export const systemJitter: Pick<Random, "float"> = { float };

/** The runtime's generators. `bytes` is cryptographically secure; `float` is not. */
export const systemRandom: Random = {
  float,
  bytes: (length) => crypto.getRandomValues(new Uint8Array(length)),
};

/**
 * A deterministic, seeded generator for tests and simulations. Not cryptographically secure.
 * Algorithm: sfc32 (Chris Doty-Humphrey, PractRand), seeded through splitmix32.
 */
export function seededRandom(seed: number): Random {
  let mix = seed | 0;
  const splitmix = (): number => {
    mix = (mix + 0x9e3779b9) | 0;
    let z = mix ^ (mix >>> 16);
    z = Math.imul(z, 0x21f0aaad);
    z ^= z >>> 15;
    z = Math.imul(z, 0x735a2d97);
    return z ^ (z >>> 15);
  };
  let a = splitmix(), b = splitmix(), c = splitmix(), counter = 1;
  const next = (): number => {
    const sum = (a + b + counter) | 0;
    counter = (counter + 1) | 0;
    a = b ^ (b >>> 9);
    b = (c + (c << 3)) | 0;
    c = (((c << 21) | (c >>> 11)) + sum) | 0;
    return sum >>> 0;
  };
  for (let round = 0; round < 12; round++) next();
  return {
    float: () => next() / 4_294_967_296,
    bytes(length) {
      const out = new Uint8Array(length);
      for (let index = 0; index < length; index++) out[index] = next() & 0xff;
      return out;
    },
  };
}

/** Returns a random integer in [0, below). */
export function randomBelow(random: Random, below: number): number {
  return Math.floor(random.float() * below);
}

/**
 * Multiplies `delayMs` by a random factor in [0.5, 1.5), so that several nodes do not retry at the same
 * moment.
 */
export function jittered(random: Pick<Random, "float">, delayMs: number): number {
  return delayMs * (0.5 + random.float());
}
