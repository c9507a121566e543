import { describe, expect, test } from "bun:test";
import { ChannelList } from "../../../src/delivery/channel/channel_list.ts";
import { FlotillaError } from "../../../src/lib/errors.ts";
import { codeOf } from "../../support/code_of.ts";
import { SimClock } from "../../support/sim_clock.ts";

/** Asks for ten pages at once, from a table whose scan blocks the node for `scanMs`. */
function burst(scanMs: number, { deliveryTimeoutMs = 5_000, stopsAfterScans = Infinity } = {}) {
  const sim = new SimClock();
  const table = { scans: 0, names: () => (table.scans++, []), nodesOf: () => [] };
  const clock = Object.assign(sim.view(), { now: () => sim.now() + table.scans * scanMs });
  const context = {
    clock,
    joined: () =>
      table.scans > stopsAfterScans
        ? Promise.reject(new FlotillaError("not-running", "stopped"))
        : Promise.resolve(undefined),
    options: { deliveryTimeoutMs },
  };
  const list = new ChannelList(context, table, { call: () => Promise.resolve([]) });
  const codes = Promise.all(Array.from({ length: 10 }, () => codeOf(list.page({ limit: 1 }))));
  const scansInFirstTurn = new Promise((resolve) => sim.timer(0, () => resolve(table.scans)));
  return sim.advance(1_000).then(async () => ({
    codes: await codes,
    scansInFirstTurn: await scansInFirstTurn,
  }));
}

describe("ChannelList", () => {
  test("answers a burst of requests at once if the table is small", async () => {
    expect(await burst(0.5)).toEqual({ codes: Array(10).fill("resolved"), scansInFirstTurn: 10 });
  });

  test("spreads a burst of requests over turns of the event loop if the table is large", async () => {
    expect(await burst(20)).toEqual({ codes: Array(10).fill("resolved"), scansInFirstTurn: 2 });
  });

  test("rejects queued requests if the node stops", async () => {
    const { codes } = await burst(20, { stopsAfterScans: 2 });
    expect(codes).toEqual([...Array(2).fill("resolved"), ...Array(8).fill("not-running")]);
  });

  test("rejects the requests that have waited longer than deliveryTimeoutMs", async () => {
    const { codes } = await burst(20, { deliveryTimeoutMs: 50 });
    expect([codes[0], codes.at(-1)]).toEqual(["resolved", "backpressure"]);
  });
});
