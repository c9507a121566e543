/** Tests the timeout for opening a stream. */
import { describe, expect, test } from "bun:test";
import type { Route } from "../../../src/delivery/directory/contract.ts";
import { Scheduler } from "../../../src/lib/load/scheduler.ts";
import { StreamCall } from "../../../src/delivery/stream/call.ts";
import { STREAM_DEFAULTS } from "../../../src/delivery/stream/contract.ts";
import type { OwnerNode } from "../../../src/delivery/stream/leg.ts";
import { StallWatch } from "../../../src/delivery/stream/stall_watch.ts";
import { SimClock } from "../../support/sim_clock.ts";

describe("a stream to several connections", () => {
  test("a stream to several connections is not opened for a connection whose outcome is already `timeout`", async () => {
    const clock = new SimClock();
    const opened: number[] = [];
    /** A node that has only the connection with handle 0. */
    const owner: OwnerNode = {
      nodeId: "b",
      open(leg, { handles }) {
        opened.push(...handles);
        for (const [target, handle] of handles.entries()) {
          if (handle === 0) continue;
          leg.settled({ stream: 0, target, outcome: "not-found", bytes: 0, chunks: 0, reason: "" });
        }
        leg.credited({ stream: 0, windowBytes: 131_072, bytes: 0, chunks: 0 });
        return true;
      },
      data: () => true,
      end: () => true,
      abort: () => true,
      close: () => {},
    };
    const route = (handle: number): Route => ({ nodeId: "b", handle, stamp: handle, local: false });
    const routes = new Map([["stays", route(0)], ["moves", route(1)], ["vanishes", route(2)]]);
    const directory = {
      lookup: (id: string): Route | undefined => routes.get(id),
      // The new route is only found at the deadline.
      resolve: (id: string, signal?: AbortSignal): Promise<Route | undefined> =>
        new Promise((resolve) =>
          signal?.addEventListener("abort", () => resolve(id === "moves" ? route(3) : undefined))
        ),
    };
    const options = { ...STREAM_DEFAULTS, deliveryTimeoutMs: 1_000 };
    const node = {
      clock,
      directory,
      stallWatch: new StallWatch(clock),
      scheduler: Scheduler.of(clock),
      options,
      ownerNode: () => owner,
    };
    const call = new StreamCall(node, [...routes.keys()], {});
    const opening = call.open();
    routes.delete("moves");
    routes.delete("vanishes");
    await clock.advance(1_000);
    await opening;
    expect(opened).toEqual([0, 1, 2]);
    call.giveUp("timeout", "the test ends");
    const outcomes = [...await call.results].map(([id, { reason }]) => [id, reason]);
    const late = "the stream could not be opened within 1000 ms";
    expect(outcomes).toEqual([["stays", "the test ends"], ["moves", late], ["vanishes", late]]);
  });
});
