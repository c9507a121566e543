/** Seeded choices. Each activity has its own dice, so that timing does not change the choices of another. */
import { setTimeout as sleep } from "node:timers/promises";
import { randomBelow, seededRandom } from "../../../../src/lib/random.ts";

export function diceOf(seed) {
  const random = seededRandom(seed), below = (count) => randomBelow(random, count);
  return {
    below,
    pick: (items) => items[below(items.length)],
    pause: (msMin, msMax) => sleep(msMin + below(msMax - msMin)),
    fork: () => diceOf(below(2 ** 30)),
    /** Returns a function that deals all `items` in a random order, and then again. */
    deck(items) {
      const left = [];
      return () => {
        if (left.length === 0) left.push(...items);
        return left.splice(below(left.length), 1)[0];
      };
    },
  };
}
