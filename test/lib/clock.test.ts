import { once } from "node:events";
import net from "node:net";
import { describe, expect, test } from "bun:test";
import { createCluster, type ServableCluster, silentLogger } from "../../mod.ts";
import { type Clock, sleep, systemClock, type Timer } from "../../src/lib/clock.ts";
import { LoopPauses } from "../../src/lib/loop_pauses.ts";
import { PacedJobs } from "../../src/lib/paced_jobs.ts";
import { Rests } from "../../src/lib/rests.ts";
import { NEEDS_IDLE_TIME, PAUSE_TURNS, pausingClock, TurnPauses } from "../../src/lib/server_clock.ts";
import { FakeSink } from "../support/fake_sink.ts";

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

/** The total time for which `readsDuring()` has blocked on purpose, in ms. */
let workedMs = 0;

/**
 * Returns how often a socket is read while `run` works. Each `step()` writes to that socket and blocks for 10 ms. Then
 * other code fills the next three turns, as a database client or a TLS socket may.
 */
async function readsDuring(run: (step: () => void) => Promise<unknown>): Promise<number> {
  const server = net.createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const sender = net.connect((server.address() as net.AddressInfo).port, "127.0.0.1").setNoDelay();
  const [[receiver]] = await Promise.all([once(server, "connection"), once(sender, "connect")]);
  let reads = 0;
  receiver.on("data", () => reads++);
  function work(ms: number, turnsLeft: number): void {
    for (const until = systemClock.now() + ms; systemClock.now() < until;);
    workedMs += ms;
    if (turnsLeft > 0) setImmediate(work, 2, turnsLeft - 1);
  }
  await run(() => {
    sender.write("x");
    work(10, 3);
  });
  sender.destroy();
  receiver.destroy();
  server.close();
  return reads;
}

describe("a node reads its sockets", () => {
  const newNode = (options: { clock?: Clock } = {}): ServableCluster =>
    createCluster({ nodeId: "a", dev: true, raft: false, logger: silentLogger, ...options });

  test("between the turns of a long job", async () => {
    const jobs = new PacedJobs(newNode().serving.clock, 1);
    const work = (step: () => void) => () => ({ result: step(), cost: 1 });
    const reads = await readsDuring((step) =>
      Promise.all(Array.from({ length: 20 }, () => jobs.call(work(step))))
    );
    expect(reads).toBeGreaterThan(2);
  });

  test("during a loop of awaited sends", async () => {
    const pauses = new LoopPauses(newNode().serving.clock);
    const reads = await readsDuring(async (step) => {
      for (let count = 0; count < 20; count++) {
        step();
        await pauses.afterSend();
      }
    });
    expect(reads).toBeGreaterThan(2);
  });

  test("during a burst of publications", async () => {
    // On a busy machine, real time would make the pauses look long, and the node would then skip some of them.
    const cluster = newNode({ clock: { ...systemClock, now: () => workedMs } });
    await cluster.start();
    let onSend = (): void => {};
    for (let id = 0; id < 400; id++) {
      const sink = Object.assign(new FakeSink(systemClock), { send: () => (onSend(), true) });
      cluster.registerConnection(`${id}`, {}, sink);
      await cluster.channel("room").add(`${id}`);
    }
    const reads = await readsDuring((step) => {
      let copies = 0;
      onSend = () => void (copies++ % 40_000 === 0 && step());
      return Promise.all(Array.from({ length: 800 }, () => cluster.channel("room").publish("x")));
    });
    await cluster.shutdown({ force: true });
    expect(reads).toBeGreaterThan(4);
  });
});

describe("on Deno, the clock of a node", () => {
  /** A clock whose turns the test runs by hand. Time passes only in `work()`. */
  class ManualClock implements Clock {
    readonly #due = new Set<{ fire(): void }>();
    #now = 0;
    now = (): number => this.#now;
    wallTime = this.now;

    timer(_: number, fire: () => void): Timer {
      const entry = { fire };
      this.#due.add(entry);
      return { cancel: () => void this.#due.delete(entry) };
    }

    work(ms: number): void {
      this.#now += ms;
    }

    /** Runs `count` turns, in each of which other code works for `otherMs`. */
    async turns(count: number, otherMs = 0): Promise<void> {
      for (let turn = 0; turn < count; turn++) {
        this.work(otherMs);
        for (const entry of [...this.#due]) if (this.#due.delete(entry)) entry.fire();
        await sleep(systemClock, 0);
      }
    }
  }

  test("a rest lasts until the sockets have been checked, even if other work fills its time", async () => {
    const manual = new ManualClock();
    const jobs = new Rests(manual).jobs(1);
    let hasResumed = false;
    void jobs.call(() => ({ result: manual.work(20), cost: 1 }));
    void jobs.call(() => ({ result: hasResumed = true, cost: 0 }));
    await manual.turns(PAUSE_TURNS, 25);
    expect(hasResumed).toBe(!NEEDS_IDLE_TIME);
    await manual.turns(2);
    expect(hasResumed).toBe(true);
  });

  test("pauses only the 0 ms timers that continue a long chain, and can still cancel them", async () => {
    const manual = new ManualClock();
    const clock = pausingClock(manual);
    const fired: string[] = [];
    const timer = (name: string): Timer => clock.timer(0, () => void fired.push(name));
    const cancelled: Timer[] = [];
    clock.timer(0, () => {
      manual.work(100);
      timer("chained");
      cancelled.push(timer("cancelled in the pause"), timer("cancelled at its end"));
    });
    await manual.turns(1);
    timer("single");
    cancelled[0]?.cancel();
    await manual.turns(PAUSE_TURNS);
    expect(fired).toEqual(["single"]);
    cancelled[1]?.cancel();
    await manual.turns(1);
    expect(fired).toEqual(["single", "chained"]);
  });

  test("does not pause between two timers that were set together", async () => {
    const manual = new ManualClock();
    const clock = pausingClock(manual);
    let hasFired = false;
    clock.timer(0, () => {
      clock.timer(0, () => manual.work(100));
      clock.timer(0, () => hasFired = true);
    });
    await manual.turns(2);
    expect(hasFired).toBe(true);
  });

  test.each([1, 4, 10])(
    "pauses a job for less than half of the time if other code works %d ms in each turn",
    async (otherMs) => {
      const manual = new ManualClock();
      const clock = pausingClock(manual);
      let steps = 0;
      function step(): void {
        steps++;
        manual.work(10);
        clock.timer(0, step);
      }
      clock.timer(0, step);
      await manual.turns(400, otherMs);
      expect(steps * (10 + otherMs)).toBeGreaterThan(manual.now() / 2);
    },
  );

  test("pauses less often if other code fills only every fourth turn of a pause", async () => {
    const manual = new ManualClock();
    const pauses = new TurnPauses(manual);
    void pauses.pause();
    for (let turn = 0; turn < PAUSE_TURNS; turn++) await manual.turns(1, turn % 4 === 0 ? 20 : 0);
    expect(pauses.isDue).toBe(false);
  });

  test("neither shortens nor skips a pause because its first turns are long", async () => {
    const manual = new ManualClock();
    let hasEnded = false;
    const pauses = new TurnPauses(manual);
    void pauses.pause().then(() => hasEnded = true);
    await manual.turns(2, 1_000);
    await manual.turns(PAUSE_TURNS - 3);
    expect(hasEnded).toBe(false);
    await manual.turns(1);
    expect([hasEnded, pauses.isDue]).toEqual([true, true]);
  });
});
