/** Runs the suites of outcomes, order, moves, presence and consumers again, on nodes with an index in memory. */
import { expect, test } from "bun:test";
import { runChild } from "../../support/child.ts";
import { longTest } from "../../support/long_test.ts";
import { programOf, ROOT } from "../../support/runtimes.ts";

const SUITE_MS = 600_000;
const QUICK = [
  "delivery/channel/model",
  "delivery/channel/presence_model",
  "delivery/channel/moving",
  "node/exactly_once",
  "delivery/stream/many",
];
const FURTHER = [
  "delivery/channel/channels",
  "delivery/channel/clients",
  "delivery/channel/history",
  "delivery/channel/member_state",
  "delivery/channel/messages",
  "delivery/channel/missed_frames",
  "delivery/channel/revocation",
  "delivery/channel/rights_model",
  "node/drain",
  "node/guest",
  "client/moving",
  "client/tokens",
  "delivery/stream/deliveries",
  "delivery/stream/faults",
  "delivery/stream/model",
  "delivery/stream/opening",
  "store/consumer/consumers",
  "store/consumer/model",
  "addons/centrifuge/clients",
  "server/http_clients/transport",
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
