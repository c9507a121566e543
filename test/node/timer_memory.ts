/** Cancels many long timers that do not keep the process alive, and prints how many bytes each keeps. Needs `gc()`. */
import { liveMemory } from "../../bench/support/live_memory.ts";
import { systemClock } from "../../src/lib/clock.ts";

const TIMERS = 20_000, before = await liveMemory();
for (let count = 0; count < TIMERS; count++) {
  const timer = systemClock.timer(86_400_000 + count, () => {});
  timer.unref?.();
  timer.cancel();
}
console.log(`${Math.round(((await liveMemory()).heapBytes - before.heapBytes) / TIMERS)} bytes`);
