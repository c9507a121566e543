/** Runs 50 of 100 paced calls, one per turn, and prints how many of their results stay in memory. Needs `gc()`. */
import { setTimeout as sleep } from "node:timers/promises";
import { PacedJobs } from "../../src/lib/paced_jobs.ts";

declare function gc(): void;

const turns: (() => void)[] = [];
/** Exported so that `gc()` cannot free the whole queue. */
export const jobs: PacedJobs = new PacedJobs(
  { timer: (_ms, fire) => (turns.push(fire), { cancel() {} }) },
  1,
);
const results: WeakRef<object>[] = [];
for (let count = 0; count < 100; count++) {
  void jobs.call(() => ({ result: {}, cost: 1 })).then((result) => void results.push(new WeakRef(result)));
}
for (let turn = 1; turn < 50; turn++) turns.shift()?.();
// A WeakRef keeps its target alive until the current turn of the event loop ends.
await sleep(0);
gc();
console.log(
  `${results.filter((result) => result.deref() !== undefined).length} of ${results.length} results`,
);
