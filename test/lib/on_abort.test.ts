import { getEventListeners } from "node:events";
import { expect, test } from "bun:test";
import { onAbort } from "../../src/lib/on_abort.ts";

test("an abort calls the listeners that are not removed, in order", () => {
  const controller = new AbortController();
  const called: number[] = [];
  const stops = [0, 1, 2].map((number) => onAbort(controller.signal, () => void called.push(number)));
  stops[1]?.();
  controller.abort();
  expect(called).toEqual([0, 2]);
});

test("a signal keeps no listener after the last one is removed, and can be used again", () => {
  const controller = new AbortController();
  let calls = 0;
  const stop = onAbort(controller.signal, () => void calls++);
  stop();
  expect(getEventListeners(controller.signal, "abort")).toEqual([]);
  onAbort(controller.signal, () => void calls++);
  stop();
  controller.abort();
  expect(calls).toBe(1);
});
