import { expect, test } from "bun:test";
import { Fitness } from "../../../src/addons/postgres/fitness.ts";

/** Each check is a second, and whether the node is in service then. Returns the seconds at which it may take rows. */
function fitAt(...checks: (readonly [number, boolean])[]): number[] {
  const fitness = new Fitness();
  return checks.filter(([second, isInService]) => fitness.check(second * 1_000, isInService)).map(([at]) =>
    at
  );
}

test("a node takes rows as soon as it has first joined", () => {
  expect(fitAt([0, false], [30, false], [31, true], [32, true])).toEqual([31, 32]);
});

test("a node that was out of service leaves the rows to others for two more seconds", () => {
  expect(fitAt([0, true], [1, false], [2, true], [3, true], [4, true])).toEqual([0, 4]);
});

test("a node that was paused leaves the rows to others for two seconds", () => {
  expect(fitAt([0, true], [9, true], [10, true], [11, true])).toEqual([0, 11]);
});
