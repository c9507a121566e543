/** The time of alarms and of `Actor.now()`, on a node that can only estimate the store's clock. */
import { expect, test } from "bun:test";
import { seededRandom } from "../../../src/lib/random.ts";
import { RemoteClock } from "../../../src/store/log/remote_clock.ts";
import { SAME_MS, StoreTime } from "../../../src/store/log/store_time.ts";

const EPOCH_MS = Date.UTC(2027, 0, 1);

/** Time passes with each look at a clock, and the node's own clock counts whole milliseconds, as `Date.now()` does. */
function nodeWith(skewMs) {
  let elapsedMs = 0;
  let estimate = new RemoteClock();
  const now = () => elapsedMs += 0.01;
  const clock = { now, wallTime: () => Math.floor(EPOCH_MS + now() + skewMs) };
  const node = {
    time: new StoreTime({ timeOf: () => estimate.at(now()) }, clock),
    stepMs: 0,
    storeTime: () => EPOCH_MS + elapsedMs + node.stepMs,
    wait: (ms) => elapsedMs += ms,
    reconnect: () => estimate = new RemoteClock(),
    /** An answer of the store arrives, to a call that was sent `tripMs` ago. */
    hear(tripMs) {
      const told = node.storeTime() - tripMs / 2;
      estimate.sample(told, told, elapsedMs - tripMs, elapsedMs);
    },
  };
  return node;
}

test.each([0, SAME_MS, -SAME_MS, 250, 3_000, -3_000])(
  "with a clock that is %i ms ahead, the time does not go back among slow answers and new connections",
  (skewMs) => {
    const node = nodeWith(skewMs), random = seededRandom(1);
    node.hear(1);
    let highest = 0, backMs = 0;
    for (let look = 0; look < 20_000; look++) {
      if (look % 1_000 === 500) {
        node.reconnect();
        node.hear(800 * random.float());
      }
      if (look % 100 === 99) node.hear(2 * random.float());
      const time = node.time.wallTime();
      backMs = Math.max(backMs, highest - time);
      highest = Math.max(highest, time);
      node.wait(random.float());
    }
    expect(backMs).toBe(0);
    expect(Math.abs(highest - node.storeTime())).toBeLessThan(SAME_MS + 3);
  },
);

test("the time follows a store whose clock is set back by a minute", () => {
  const node = nodeWith(0);
  node.hear(1);
  node.time.wallTime();
  node.stepMs = -60_000;
  node.hear(1);
  expect(Math.abs(node.time.wallTime() - node.storeTime())).toBeLessThan(3);
});

test("a clock that is ahead leaves no trace once the store has told its time", () => {
  const node = nodeWith(600);
  node.time.wallTime();
  node.hear(1);
  expect(Math.abs(node.time.wallTime() - node.storeTime())).toBeLessThan(3);
});
