/** Runs 50 of 100 paced calls, one per turn, and prints how many of their results stay in memory. Needs `gc()`. */
import { setTimeout as sleep } from "node:timers/promises";
import { Scheduler } from "../../src/lib/load/scheduler.ts";

declare function gc(): void;

const turns: (() => void)[] = [];
/** Exported so that `gc()` cannot free the whole queue. */
export const scheduler = Scheduler.of({
  now: () => 0,
  timer: (_ms, fire) => (turns.push(fire), { cancel() {} }),
});
const results: WeakRef<object>[] = [];
for (let count = 0; count < 100; count++) {
  void scheduler.call("request", "client", () => {
    const result = {};
    results.push(new WeakRef(result));
    return { result, steps: 40_000 };
  });
}
while (results.length < 50) turns.shift()();
// A WeakRef keeps its target alive until the current turn of the event loop ends.
await sleep(0);
gc();
console.log(
  `${results.filter((result) => result.deref() !== undefined).length} of ${results.length} results`,
);
