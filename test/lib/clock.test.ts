import { once } from "node:events";
import net from "node:net";
import { describe, expect, test } from "bun:test";
import { createCluster } from "../../mod.ts";
import { type Clock, systemClock, type Timer } from "../../src/lib/clock.ts";
import { PacedJobs } from "../../src/lib/paced_jobs.ts";
import { PAUSE_TURNS, pausingClock } from "../../src/lib/server_clock.ts";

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
  test.each([
    ["idle", 0],
    ["busy too", 3],
  ])(
    "lets the node read its sockets between the turns of a long job (other code is %s)",
    async (_, otherTurns) => {
      const { clock } = createCluster({ nodeId: "a", dev: true }).serving;
      const server = net.createServer().listen(0, "127.0.0.1");
      await once(server, "listening");
      const sender = net.connect((server.address() as net.AddressInfo).port, "127.0.0.1").setNoDelay();
      const [[receiver]] = await Promise.all([once(server, "connection"), once(sender, "connect")]);
      let reads = 0;
      receiver.on("data", () => reads++);
      const { promise: done, resolve } = Promise.withResolvers<void>();
      function work(ms: number): void {
        for (const until = clock.now() + ms; clock.now() < until;);
      }
      function otherWork(turnsLeft: number): void {
        if (turnsLeft === 0) return;
        work(2);
        setImmediate(otherWork, turnsLeft - 1);
      }
      function* job() {
        for (let turn = 0; turn < 20; turn++) {
          sender.write("x");
          work(10);
          otherWork(otherTurns);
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
    },
  );

  /** Returns a pausing clock whose turns the test runs by hand. `turn(ms)` runs one turn that takes `ms`. */
  function manualTurns(): { clock: Clock; turn(ms?: number): void } {
    const due = new Set<{ fire(): void }>();
    let now = 0;
    function timer(_: number, fire: () => void): Timer {
      const entry = { fire };
      due.add(entry);
      return { cancel: () => void due.delete(entry) };
    }
    function turn(ms = 0): void {
      for (const entry of [...due]) if (due.delete(entry)) entry.fire();
      now += ms;
    }
    return { clock: pausingClock({ ...systemClock, timer, now: () => now }), turn };
  }

  test("on Deno, pauses only the 0 ms timers that continue a long chain, and can still cancel them", () => {
    const { clock, turn } = manualTurns();
    const fired: string[] = [];
    const timer = (name: string): Timer => clock.timer(0, () => void fired.push(name));
    const cancelled: Timer[] = [];
    clock.timer(0, () => {
      timer("chained");
      cancelled.push(timer("cancelled in the pause"), timer("cancelled at its end"));
    });
    turn(100);
    turn();
    timer("single");
    cancelled[0]?.cancel();
    for (let count = 0; count < PAUSE_TURNS; count++) turn();
    expect(fired).toEqual(["single"]);
    cancelled[1]?.cancel();
    turn();
    expect(fired).toEqual(["single", "chained"]);
  });

  test("on Deno, ends a pause early if the application's turns are long", () => {
    const { clock, turn } = manualTurns();
    let hasFired = false;
    clock.timer(0, () => clock.timer(0, () => hasFired = true));
    for (let count = 0; count < 5; count++) turn(100);
    expect(hasFired).toBe(true);
  });
});
