import { expect, test } from "bun:test";
import type { Clock } from "../../../src/lib/clock.ts";
import { Pulse } from "../../../src/raft/member/pulse.ts";
import { SimClock } from "../../support/sim_clock.ts";

test("if every timer fires 1 ms late, the measured lateness is 1 ms, and no tick is lost", async () => {
  const sim = new SimClock();
  const clock: Clock = {
    now: () => sim.now(),
    wallTime: () => sim.wallTime(),
    timer: (delayMs, fire) => sim.timer(delayMs + 1, fire),
  };
  let ticks = 0;
  const pulse = new Pulse({ clock, tickMs: 20, ticksMax: 5, tick: (count) => ticks += count, beat() {} });
  pulse.start();
  await sim.advance(4_200);
  pulse.stop();
  expect([Math.round(pulse.latenessMs), ticks]).toEqual([1, 210]);
});
