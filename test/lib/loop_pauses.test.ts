import { expect, test } from "bun:test";
import { systemClock } from "../../src/lib/clock.ts";
import { LoopPauses } from "../../src/lib/loop_pauses.ts";
import { NEEDS_IDLE_TIME } from "../../src/lib/server_clock.ts";
import { SimClock } from "../support/sim_clock.ts";

/** Simulates ten turns in which each send takes 5 ms. Returns the number of turns that end with a pause. */
async function countPauses(sendsPerTurn: number): Promise<number> {
  const sim = new SimClock();
  let busyMs = 0, count = 0;
  const pauses = new LoopPauses({
    ...systemClock,
    timer: sim.timer.bind(sim),
    now: () => sim.now() + busyMs,
  });
  for (let turn = 0; turn < 10; turn++) {
    let pause: Promise<void> | undefined;
    for (let send = 0; send < sendsPerTurn; send++) {
      busyMs += 5;
      pause = pauses.afterSend();
    }
    if (pause !== undefined) count++;
    await sim.advance(1);
  }
  return count;
}

test("a long turn of sends causes a pause, and single sends never do", async () => {
  expect([await countPauses(5), await countPauses(1)]).toEqual([10, 0]);
});

test("short turns of sends add up to a pause only if the runtime needs idle time", async () => {
  expect(await countPauses(3)).toBe(NEEDS_IDLE_TIME ? 5 : 0);
});

test("the timer of a pause starts in the next turn of the event loop", async () => {
  const sim = new SimClock();
  const delays: number[] = [];
  const pauses = new LoopPauses({
    ...systemClock,
    timer(delayMs, fire) {
      delays.push(delayMs);
      return sim.timer(delayMs, fire);
    },
  });
  pauses.pause();
  expect(delays).not.toContain(1);
  await sim.advance(0);
  expect(delays).toContain(1);
});
