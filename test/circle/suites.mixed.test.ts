/** Runs the suites of outcomes, order, moves, presence and consumers again, on nodes with an index in memory. */
import { expect, test } from "bun:test";
import { runChild } from "../support/child.ts";
import { longTest } from "../support/long_test.ts";
import { programOf, ROOT } from "../support/runtimes.ts";

const SUITE_MS = 600_000;
const QUICK = [
  "channel/model",
  "channel/presence_model",
  "channel/moving",
  "cluster/exactly_once",
  "stream/many",
];
const FURTHER = [
  "channel/channels",
  "channel/clients",
  "channel/history",
  "channel/member_state",
  "channel/messages",
  "channel/missed_frames",
  "channel/revocation",
  "channel/rights_model",
  "cluster/drain",
  "cluster/guest",
  "client/moving",
  "client/tokens",
  "stream/deliveries",
  "stream/faults",
  "stream/model",
  "stream/opening",
  "consumer/consumers",
  "consumer/model",
  "centrifuge/clients",
  "http_clients/transport",
];

test.each(QUICK)("%s passes with an index", passes, SUITE_MS);
longTest.each(FURTHER)("%s passes with an index", passes, SUITE_MS);

async function passes(suite: string): Promise<void> {
  const { code, output } = await runChild(programOf("bun"), [
    "test",
    "--timeout=60000",
    `./test/${suite}.test.ts`,
  ], {
    cwd: ROOT,
    env: { FLOTILLA_INDEX: "1", FLOTILLA_FULL: "0", FLOTILLA_REPORT: undefined },
    timeoutMs: SUITE_MS,
  });
  expect(code === 0 ? "" : output.replaceAll(/^\(pass\).*\n/gm, "")).toBe("");
}
