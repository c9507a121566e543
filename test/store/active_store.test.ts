import { expect, test } from "bun:test";
import { systemClock } from "../../src/lib/clock.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import { movedAway } from "../../src/store/embedded/move.ts";
import { ActiveStore } from "../../src/store/active_store.ts";
import { errorOf } from "../support/code_of.ts";

const DONE = { outcome: "done", offset: "", isClosed: false };
const QUERY = { direction: "forward", limit: 1, bytesMax: 1, isFresh: false };
const STOP = { kind: "stop" };

/** A store whose calls the test settles. */
function fakeStore() {
  const calls = [];
  const call = (name) => calls[calls.push({ name, ...Promise.withResolvers() }) - 1].promise;
  return { calls, write: call, read: call, stop: () => Promise.resolve() };
}

function turn() {
  return new Promise((resolve) => setTimeout(resolve, 0));
}

test.each(["embedded", "redis"])(
  "outside of a move, a call returns the very promise of the %s store",
  (kind) => {
    const store = fakeStore();
    const activeStore = kind === "redis"
      ? new ActiveStore(fakeStore(), store, systemClock, silentLogger)
      : new ActiveStore(store, undefined, systemClock, silentLogger);
    expect(activeStore.write("a", STOP)).toBe(store.calls[0].promise);
    expect(activeStore.read("a", { ...QUERY, isFresh: true })).toBe(store.calls[1].promise);
    expect(activeStore.read("a", QUERY)).toBe(store.calls[2].promise);
  },
);

test("equal reads share one call if they begin together, and only then", async () => {
  const store = fakeStore(), activeStore = new ActiveStore(store, undefined, systemClock, silentLogger);
  for (const name of ["a", "a", "b"]) activeStore.read(name, QUERY);
  await turn();
  activeStore.read("a", QUERY);
  expect(store.calls.map(({ name }) => name)).toEqual(["a", "b", "a"]);
});

test("counts this node's writes, but not those of its peers", async () => {
  const store = fakeStore(), activeStore = new ActiveStore(store, undefined, systemClock, silentLogger);
  const writes = [
    activeStore.write("a", STOP),
    activeStore.write("b", STOP),
    activeStore.write("c", STOP),
    activeStore.inner.write("d", STOP),
  ];
  store.calls[0].resolve(DONE);
  store.calls[1].resolve({ ...DONE, outcome: "full" });
  store.calls[2].reject(new Error("refused"));
  store.calls[3].resolve(DONE);
  await Promise.allSettled(writes);
  expect(activeStore.writes).toEqual({ answered: 1, full: 1, failed: 1 });
});

test("writes that the frozen embedded store refuses reach Redis before later ones", async () => {
  const embedded = fakeStore(),
    redis = fakeStore(),
    activeStore = new ActiveStore(embedded, redis, systemClock, silentLogger);
  activeStore.use(embedded);
  activeStore.write("first", STOP);
  activeStore.use(redis);
  activeStore.write("second", STOP);
  expect(redis.calls).toEqual([]);
  embedded.calls[0].reject(movedAway("write to a log"));
  await turn();
  expect(redis.calls.map(({ name }) => name)).toEqual(["first", "second"]);
});

test("a node without a Redis passes on the error that the logs have moved", async () => {
  const store = fakeStore(), activeStore = new ActiveStore(store, undefined, systemClock, silentLogger);
  const written = activeStore.inner.write("a", STOP);
  store.calls[0].reject(movedAway("write to a log"));
  expect((await errorOf(written)).message).toMatch(/have moved to Redis/);
});
