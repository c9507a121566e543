import { expect, test } from "bun:test";
import { falls, ratiosIn } from "../../bench/all/ratios.ts";

const report = (own: string, peer = "1.00", p50 = "1.25") =>
  `Text.\n\n| pair | contender | messages/s | × relay | × relay's p50 |\n| --- | --- | ---: | ---: | ---: |\n` +
  `| bun | flotilla | 500 | ${own} | ${p50} |\n| bun | relay | 900 | ${peer} | – |\n\n- a run\n`;
const compared = (before: string, after: string) =>
  falls(ratiosIn("messages", before), ratiosIn("messages", after));

test("a comparison names a ratio that fell by more than a tenth", () => {
  expect(compared(report("1.00"), report("0.85"))).toEqual([
    "messages: bun, flotilla, × relay: 1.00 → 0.85 (−15 %)",
  ]);
});

test("a comparison passes over a fall of a tenth, a rise, and the peers", () => {
  expect(compared(report("1.00"), report("0.90", "0.5", "1.00"))).toEqual([]);
});

test("a latency that grew counts as a fall", () => {
  expect(compared(report("1.00"), report("1.00", "1.00", "2.00"))).toEqual([
    "messages: bun, flotilla, × relay's p50, inverted: 0.80 → 0.50 (−38 %)",
  ]);
});
