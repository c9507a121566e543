import { expect, test } from "bun:test";
import { Outboxes } from "../../../src/delivery/connection/outboxes.ts";
import { SimClock } from "../../support/sim_clock.ts";

function opened() {
  const outboxes = new Outboxes(new SimClock());
  const take = (data: string) => Boolean(sink.bufferedBytes += data.length);
  const sink = { bufferedBytes: 0, onDrain: undefined, send: take, offer: take, close() {} };
  const drainTo = (bytes: number) => {
    sink.bufferedBytes = bytes;
    sink.onDrain?.();
  };
  return { outboxes, outbox: outboxes.open(sink), drainTo };
}

test("offered bytes that the kernel leaves in the socket count until they have gone", () => {
  const { outboxes, outbox, drainTo } = opened();
  expect([outbox.offer("a".repeat(300), 300), outbox.offer("b".repeat(200), 200)]).toEqual([true, true]);
  drainTo(120);
  expect([outboxes.counters.queuedBytes, outboxes.memory.used > 120, outbox.offer("c", 1)]).toEqual([
    120,
    true,
    false,
  ]);
  drainTo(0);
  expect([outboxes.counters.queuedBytes, outboxes.memory.used, outbox.offer("c", 1)]).toEqual([0, 0, true]);
});

test("a message behind offered ones is delivered only when its own last byte has left", () => {
  const { outboxes, outbox, drainTo } = opened(), outcomes: string[] = [];
  outbox.offer("a".repeat(300), 300);
  outbox.send("b".repeat(50), 50, (outcome) => outcomes.push(outcome));
  drainTo(150);
  expect([outcomes, outboxes.counters.queuedBytes]).toEqual([[], 150]);
  drainTo(1);
  expect(outcomes).toEqual([]);
  drainTo(0);
  expect([outcomes, outboxes.memory.used]).toEqual([["delivered"], 0]);
});

test("closing frees the memory of offered bytes", () => {
  const { outboxes, outbox, drainTo } = opened();
  outbox.offer("a".repeat(300), 300);
  drainTo(300);
  outbox.closed();
  expect([outboxes.memory.used, outbox.offer("b", 1)]).toEqual([0, false]);
});
