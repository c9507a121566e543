/** Draws the sizes of a run, so that no code can be tuned to them. */
import { randomBelow, seededRandom } from "../../src/lib/random.ts";

const RANGES = {
  small: [150, 300, "bytes in a small message"],
  large: [80_000, 120_000, "bytes in a large one"],
  few: [15, 30, "entries or paragraphs in a small read"],
  many: [700, 1_000, "in a large one"],
  crowd: [80, 120, "clients in a crowd"],
  beside: [150, 250, "of each kind of data beside the rows"],
} as const;

export type Sizes = Readonly<Record<keyof typeof RANGES, number>>;

const NAMES = Object.keys(RANGES) as (keyof Sizes)[];

export function sizesOf(seed: number): Sizes {
  const random = seededRandom(seed);
  const draw = ([min, max]: typeof RANGES[keyof Sizes]) => min + randomBelow(random, max - min);
  return Object.fromEntries(NAMES.map((name) => [name, draw(RANGES[name])])) as Sizes;
}

export function describeSizes(sizes: Sizes): string {
  return NAMES.map((name) => `${sizes[name]} ${RANGES[name][2]}`).join(", ");
}
