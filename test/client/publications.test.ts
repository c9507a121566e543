/** Publishing in channels that have a history. */
import { expect, test } from "bun:test";
import { connect } from "../../mod.ts";
import { systemClock } from "../../src/lib/clock.ts";
import { TIMER_MS_MAX } from "../../src/lib/limits.ts";
import { LogNodes } from "../support/log_nodes.ts";

test("a publication with the longest timeout succeeds on a browser's clock, which counts in tenths of a millisecond", async () => {
  await using nodes = await LogNodes.start(1, { channels: { room: { history: { entries: 20 } } } }, {
    authenticate: () => ({ userId: "ann" }),
    authorize: () => true,
  });
  let now = 0;
  await using client = await connect(`${nodes.nodes[0].url}/ws`, {
    clock: { ...systemClock, now: () => now },
  });
  for (let tenths = 1_000; tenths < 1_010; tenths++) {
    now = tenths / 10;
    await client.channel("room").publish(`${now}`, { timeoutMs: TIMER_MS_MAX });
  }
  expect((await client.channel("room").history()).length).toBe(10);
});
