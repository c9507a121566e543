/** When a node writes publications, with sockets whose writes take virtual time. */
import { expect, test } from "bun:test";
import { OfferedWrites } from "../../src/server/sockets/offered_writes.ts";
import { SimClock } from "../support/sim_clock.ts";

/** A room of 100, in which each round of writes takes 5 ms. */
function room(writeDelayMs: number) {
  const clock = new SimClock();
  let workMs = 0;
  const now = () => clock.now() + workMs;
  const writes = new OfferedWrites(writeDelayMs, {
    now,
    wallTime: now,
    timer: (ms, fire) => clock.timer(ms, fire),
  });
  const waitsMs: number[] = [], counts = { writes: 0 };
  const sockets = Array.from({ length: 100 }, (_, number) => ({
    held: [] as number[],
    writeOffered() {
      const held = this.held.splice(0);
      if (number === 0) waitsMs.push(...held.map((at) => clock.now() - at));
      if (number === 0) counts.writes++;
      workMs += 0.05;
    },
  }));
  /** Publishes `count` times, with a pause after each. */
  const chat = async (count: number, pauseMs: number) => {
    for (let number = 0; number < count; number++) {
      for (const socket of sockets) writes.add(socket, 200, socket.held.push(clock.now()) === 1);
      await clock.advance(pauseMs);
    }
    await clock.advance(2_000);
  };
  return { chat, waitsMs, counts };
}

test("an idle node writes each publication in the turn in which it is made", async () => {
  const { chat, waitsMs } = room(10);
  await chat(20, 50);
  expect(waitsMs).toEqual(Array(20).fill(0));
});

test.each([4, 10])("a busy node joins publications, and holds none for more than %i ms", async (ms) => {
  const { chat, waitsMs, counts } = room(ms);
  await chat(200, 1);
  expect(waitsMs.length).toBe(200);
  expect(Math.max(...waitsMs)).toBeLessThanOrEqual(ms);
  expect(counts.writes).toBeLessThan(200 / (ms / 2));
});

test("with writeDelayMs 0, a busy node never waits", async () => {
  const { chat, waitsMs } = room(0);
  await chat(200, 1);
  expect(waitsMs).toEqual(Array(200).fill(0));
});

test("a node stops waiting if nothing joins what it holds", async () => {
  const { chat, waitsMs } = room(10);
  await chat(40, 8);
  expect(waitsMs.filter((ms) => ms > 0).length).toBeLessThanOrEqual(2);
});
