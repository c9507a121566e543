/** Tests promises that are not instances of the global `Promise`, as in a process with zone.js. */
import { expect, test } from "bun:test";
import { runInNewContext } from "node:vm";
import { Emitter } from "../../src/lib/events.ts";
import { InOrder } from "../../src/peers/link/in_order.ts";
import { isPromise } from "../../src/lib/is_promise.ts";
import { silentLogger } from "../../src/lib/logger.ts";

const OtherPromise = runInNewContext("Promise") as PromiseConstructor;

test("InOrder waits for a promise from another realm", async () => {
  const results: number[] = [];
  const inOrder = new InOrder<number>((result) => results.push(result));
  inOrder.push(OtherPromise.resolve(1));
  inOrder.push(2);
  await inOrder.idle();
  expect(results).toEqual([1, 2]);
});

test("an emitter logs the failure of a listener that returns a promise from another realm", async () => {
  const logged = Promise.withResolvers<string>();
  const emitter = new Emitter<{ message: string }>({ ...silentLogger, error: logged.resolve });
  emitter.on("message", () => OtherPromise.reject(new Error("the database is down")));
  emitter.emit("message", "hello");
  expect(await logged.promise).toContain("listener");
});

test("isPromise() is false for other thenables, such as a lazy database query that then() would start", () => {
  expect([{ then: () => {}, catch: () => {} }, null, undefined, "text"].filter(isPromise)).toEqual([]);
});
