import { expect, test } from "bun:test";
import { leavesReserve, Quotas, storeHasRoomFor } from "../../../src/lib/load/growth.ts";

test("one holder cannot take the last quarter of an account, in steps of any size", () => {
  const account = { used: 0, bytesMax: 1_000 };
  for (const step of [300, 50, 1]) {
    while (leavesReserve(account, step, () => account.used)) account.used += step;
  }
  expect(account.used).toBe(750);
  expect([leavesReserve(account, 100, () => 0), leavesReserve(account, 200, () => 0)]).toEqual([true, false]);
});

test("a store that fills up refuses the largest first", () => {
  const fits = (fullness) => [10_000, 500_000, 5_000_000].map((bytes) => storeHasRoomFor(bytes, fullness));
  expect([undefined, 0.8, 0.9, 0.99].map(fits)).toEqual([
    [true, true, true],
    [true, true, true],
    [true, true, false],
    [true, false, false],
  ]);
});

test("a quota holds for one holder, and comes back with time or a refund", () => {
  let now = 0;
  const quotas = new Quotas({ now: () => now }, 600);
  quotas.charge("ann", 600);
  expect([quotas.allows("ann", 1), quotas.allows("bob", 600), quotas.allows("bob", 601)]).toEqual([
    false,
    true,
    false,
  ]);
  now += 600_000;
  expect([quotas.allows("ann", 100), quotas.allows("ann", 101)]).toEqual([true, false]);
  quotas.charge("ann", -5_000);
  expect([quotas.allows("ann", 600), quotas.allows("ann", 601)]).toEqual([true, false]);
});
