import { expect, test } from "bun:test";
import { Scheduler } from "../../../src/lib/load/scheduler.ts";
import { TimeShare } from "../../../src/lib/load/time_share.ts";
import { SimClock } from "../../support/sim_clock.ts";

/** Returns a job of `parts` parts of a millisecond, each of which adds `name` to `done`. */
function* job(done, name, parts) {
  for (let part = 0; part < parts; part++) {
    done.push(name);
    yield 1_000;
  }
}

function world() {
  const clock = new SimClock();
  return { clock, scheduler: Scheduler.of(clock), done: [] };
}

test("short work runs at once, and long work goes on in later turns", async () => {
  const { clock, scheduler, done } = world();
  scheduler.run("delivery", job(done, "short", 2));
  expect(done).toEqual(["short", "short"]);
  scheduler.run("delivery", job(done, "long", 1_000));
  expect(done.length).toBeLessThan(100);
  await clock.advance(1);
  expect(done.length).toBe(1_002);
});

test("the jobs of one owner run in order, and another owner does not wait for them", async () => {
  const { clock, scheduler, done } = world();
  for (const name of ["first", "second"]) scheduler.run("request", job(done, name, 500), "eve");
  scheduler.run("request", job(done, "other", 1), "ann");
  await clock.advance(1);
  expect(done.indexOf("other")).toBeLessThan(100);
  expect(done.lastIndexOf("first")).toBeLessThan(done.indexOf("second"));
});

test("a higher priority gets more time, but does not starve a lower one", async () => {
  const { clock, scheduler, done } = world();
  scheduler.run("housekeeping", job(done, "low", 1_000));
  scheduler.run("closing", job(done, "high", 1_000));
  await clock.advance(1);
  const lowMeanwhile = done.slice(done.indexOf("high"), done.lastIndexOf("high")).filter((name) =>
    name === "low"
  );
  expect(lowMeanwhile.length).toBeGreaterThan(50);
  expect(lowMeanwhile.length).toBeLessThan(500);
});

test("a client gets its burst at once, then a tenth of the time, and the rest when it has gone", async () => {
  const { clock, scheduler, done } = world();
  const share = new TimeShare(clock);
  scheduler.run("request", job(done, "eve", 5_000), share);
  await clock.advance(0);
  const burst = done.length;
  expect(burst).toBeGreaterThanOrEqual(300);
  await clock.advance(10_000);
  expect(Math.round((done.length - burst) / 100)).toBe(10);
  share.end();
  await clock.advance(0);
  expect(done.length).toBe(5_000);
});

test("a call that throws rejects, and later work still runs", async () => {
  const { clock, scheduler, done } = world();
  scheduler.run("request", job(done, "before", 100), "eve");
  const failed = scheduler.call("request", "eve", () => {
    throw new Error("thrown on purpose");
  }).catch(({ message }) => message);
  scheduler.run("request", job(done, "after", 1), "eve");
  await clock.advance(1);
  expect([await failed, done.at(-1)]).toEqual(["thrown on purpose", "after"]);
});
