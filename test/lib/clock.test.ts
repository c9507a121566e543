import { once } from "node:events";
import net from "node:net";
import { describe, expect, test } from "bun:test";
import { createCluster } from "../../mod.ts";
import { systemClock, type Timer } from "../../src/lib/clock.ts";
import { PacedJobs } from "../../src/lib/paced_jobs.ts";
import { pausingClock } from "../../src/lib/server_clock.ts";
import { SimClock } from "../support/sim_clock.ts";

describe("systemClock", () => {
  test("a 0 ms timer fires in a later turn of the event loop, even if the runtime lacks setImmediate", async () => {
    const { setImmediate } = globalThis;
    const fired: string[] = [];
    for (const [name, immediate] of [["with", setImmediate], ["without", undefined]] as const) {
      Object.assign(globalThis, { setImmediate: immediate });
      try {
        systemClock.timer(0, () => void fired.push(`${name}, cancelled`)).cancel();
        const later = new Promise<void>((resolve) => void systemClock.timer(0, resolve))
          .then(() => fired.push(`${name}, later`));
        for (let microtask = 0; microtask < 10; microtask++) await Promise.resolve();
        fired.push(`${name}, now`);
        await later;
      } finally {
        Object.assign(globalThis, { setImmediate });
      }
    }
    expect(fired).toEqual(["with, now", "with, later", "without, now", "without, later"]);
  });
});

describe("the clock of a node", () => {
  test("lets the node read its sockets between the turns of a long job", async () => {
    const { clock } = createCluster({ nodeId: "a", dev: true }).serving;
    const server = net.createServer().listen(0, "127.0.0.1");
    await once(server, "listening");
    const sender = net.connect((server.address() as net.AddressInfo).port, "127.0.0.1").setNoDelay();
    const [[receiver]] = await Promise.all([once(server, "connection"), once(sender, "connect")]);
    let reads = 0;
    receiver.on("data", () => reads++);
    const { promise: done, resolve } = Promise.withResolvers<void>();
    function* job() {
      for (let turn = 0; turn < 20; turn++) {
        sender.write("x");
        for (const until = clock.now() + 10; clock.now() < until;);
        yield 1;
      }
      resolve();
    }
    new PacedJobs(clock, 1).run(job());
    await done;
    sender.destroy();
    receiver.destroy();
    server.close();
    expect(reads).toBeGreaterThan(2);
  });

  test("on Deno, pauses only the 0 ms timers that continue a long chain, and can still cancel them", async () => {
    const sim = new SimClock();
    let busyMs = 0;
    const clock = pausingClock({ ...systemClock, timer: sim.timer.bind(sim), now: () => sim.now() + busyMs });
    const fired: string[] = [];
    const timer = (name: string): Timer => clock.timer(0, () => void fired.push(`${name} ${sim.now()}`));
    let cancelled: Timer | undefined;
    clock.timer(0, () => {
      timer("chained");
      cancelled = timer("cancelled");
      busyMs = 100;
    });
    timer("single");
    await sim.advance(0);
    cancelled?.cancel();
    await sim.advance(1);
    expect(fired).toEqual(["single 0", "chained 1"]);
  });
});
