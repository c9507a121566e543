/** Tests the checker with random histories, and compares it with a brute-force check. */
import { describe, expect, test } from "bun:test";
import process from "node:process";
import { seededRandom } from "../../../src/lib/random.ts";
import { report } from "../../support/measure.ts";
import { scale } from "../../support/scale.ts";
import { bruteForce } from "./brute_force.ts";
import { checkLinearizable, type Operation } from "./checker.ts";
import { randomHistory, type Shape, withAnotherAnswer, withoutRevisions } from "./random_history.ts";
import { SPOILERS, spoilt } from "./spoil.ts";
import { longTest } from "../../support/long_test.ts";

const LARGE: Shape = { operations: 20_000, clients: 20, keys: 10, unknown: 0.04, refused: 0.02 };
const SMALL: Shape = { ...LARGE, operations: 300, keys: 3 };
/** The check needs less than a second. The limit is higher because the machine may be busy. */
const LARGE_LIMIT_MS = 15_000;

const WITHOUT_REVISIONS_STATES_MAX = 5_000;

const TINY_SEEDS = scale(500, 100_000);
const SMALL_SEEDS = scale(50, 2_000);

/** Returns a history of three to seven operations. Up to two of their answers are changed at random. */
function tinyHistory(seed: number, keys: number, unknown: number): Operation[] {
  const random = seededRandom(seed);
  const shape = { operations: 3 + seed % 5, clients: 2 + seed % 3, keys, unknown, refused: 0.05 };
  let history = randomHistory(random, shape);
  for (let change = 0; change < seed % 3; change++) history = withAnotherAnswer(random, history);
  return keys === 1 && seed % 7 === 0 ? withoutRevisions(history) : history;
}

/**
 * Compares the checker with brute force. Returns the seeds on which they disagree, and the number of
 * linearizable histories.
 */
function compare(keys: number, unknown: number): { differ: [number, boolean][]; good: number } {
  const differ: [number, boolean][] = [];
  let good = 0;
  for (let seed = 1; seed <= TINY_SEEDS; seed++) {
    const history = tinyHistory(seed, keys, unknown);
    const truth = bruteForce(history);
    if (truth) good++;
    if (checkLinearizable(history).ok !== truth) differ.push([seed, truth]);
  }
  return { differ, good };
}

describe("on tiny histories", () => {
  test.each([[1, 0.25], [2, 0], [3, 0]])(
    "the checker agrees with brute force (keys: %i, share of unknown outcomes: %f)",
    (keys, unknown) => {
      const { differ, good } = compare(keys, unknown);
      expect(differ).toEqual([]);
      expect(good).toBeGreaterThan(TINY_SEEDS / 4);
      expect(good).toBeLessThan(TINY_SEEDS * 3 / 4);
    },
    60_000,
  );

  test(
    "the checker accepts all linearizable histories and rejects almost all others (two keys, some writes with unknown outcomes)",
    () => {
      const { differ } = compare(2, 0.25);
      expect(differ.filter(([, truth]) => truth)).toEqual([]);
      // The checker accepts a few histories that are not linearizable, because it checks each key separately.
      // It may assign a revision to a write with an unknown outcome, although a write to another key already
      // has that revision.
      expect(differ.length).toBeLessThan(TINY_SEEDS / 200);
    },
    60_000,
  );
});

describe("checking random histories", () => {
  test("random histories of an atomic map are linearizable, with and without revisions", () => {
    const blamed: number[] = [];
    for (let seed = 1; seed <= SMALL_SEEDS; seed++) {
      const history = randomHistory(seededRandom(seed), SMALL);
      // With the revisions removed, the checker may give up, but it must not report a violation.
      const without = checkLinearizable(withoutRevisions(history), WITHOUT_REVISIONS_STATES_MAX).ok;
      if (checkLinearizable(history).ok !== true || without === false) blamed.push(seed);
    }
    expect(blamed).toEqual([]);
  }, 60_000);

  test.each(Object.keys(SPOILERS))("a random history with %s is not linearizable", (name) => {
    const missed: number[] = [];
    let spoiled = 0;
    for (let seed = 1; seed <= SMALL_SEEDS; seed++) {
      const random = seededRandom(seed);
      const history = spoilt(name, random, randomHistory(random, SMALL));
      if (history === undefined) continue;
      spoiled++;
      if (checkLinearizable(history).ok !== false) missed.push(seed);
    }
    expect(missed).toEqual([]);
    expect(spoiled).toBeGreaterThan(SMALL_SEEDS / 4);
  });

  longTest("checking 20,000 operations of 20 clients on 10 keys takes only a few seconds", () => {
    const random = seededRandom(1);
    const history = randomHistory(random, LARGE);
    const bad = spoilt("a read of a value that had been replaced before its call", random, history) ?? [];
    const times = [history, bad].map((each, index) => {
      const from = process.cpuUsage();
      expect(checkLinearizable(each).ok).toBe(index === 0);
      return process.cpuUsage(from).user / 1_000;
    });
    const [goodMs = Infinity, badMs = Infinity] = times;
    report("linearizability of 20,000 operations", { goodMs, badMs });
    expect(Math.max(goodMs, badMs)).toBeLessThan(LARGE_LIMIT_MS);
  }, 60_000);
});
