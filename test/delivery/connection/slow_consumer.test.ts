/** The conditions under which an outbox treats its client as too slow, and what happens then. */
import { describe, expect, test } from "bun:test";
import { SLOW_MS } from "../../../src/delivery/connection/client_memory.ts";
import type { Outbox, SendOutcome } from "../../../src/delivery/connection/outbox.ts";
import { Outboxes } from "../../../src/delivery/connection/outboxes.ts";
import { FakeSink } from "../../support/fake_sink.ts";
import { SimClock } from "../../support/sim_clock.ts";
import { Fixture } from "./outbox_fixture.ts";

describe("a client that reads too slowly", () => {
  const options = { outboxBytesMax: 1_000, sinkBytesMax: 300 };
  const message = "x".repeat(200);

  test("a client that reads too slowly is closed with 4008", async () => {
    const fixture = new Fixture(0, options);
    // Four messages fill the queue, and four more may wait behind them.
    await fixture.sendSlowly(...Array<string>(8).fill(message));
    expect(fixture.sink.closedWith).toBe(undefined);
    fixture.send(message);
    expect(fixture.sink.closedWith?.code).toBe(4008);
    // The first two messages have no outcome yet: they are in the socket's buffer and may still be sent.
    expect(fixture.outcomes).toEqual([undefined, undefined, ...Array(7).fill("closed")]);
    fixture.outbox.closed();
    expect(fixture.outcomes).toEqual(Array<SendOutcome>(9).fill("closed"));
  });

  test("under the policy `drop`, a slow client loses new messages, but no message that the outbox has already accepted", async () => {
    const fixture = new Fixture(0, { ...options, slowConsumer: "drop" });
    await fixture.sendSlowly(...Array<string>(10).fill(message));
    fixture.sink.bytesPerMs = 200;
    await fixture.clock.advance(10);
    fixture.send(message);
    await fixture.clock.advance(2);
    const taken = Array<string>(8).fill("delivered");
    expect(fixture.outcomes as string[]).toEqual([...taken, "backpressure", "backpressure", "delivered"]);
  });

  test("under the policy `wait`, the outbox calls each `whenWritable` listener once, when the queue is half empty", async () => {
    const fixture = new Fixture(0, { ...options, slowConsumer: "wait" });
    await fixture.sendSlowly(...Array<string>(5).fill(message));
    expect(fixture.outcomes[4]).toBe("backpressure");
    const queuedThen: number[] = [];
    fixture.outbox.whenWritable(() => queuedThen.push(fixture.outbox.queuedBytes));
    fixture.sink.bytesPerMs = 50;
    await fixture.clock.advance(20);
    // The listener is called when the queue is at most half full. Half of the queue has room for only one
    // message (200 bytes plus 64 bytes of overhead).
    expect(queuedThen).toEqual([200]);
  });
});

describe("a message longer than the whole queue", () => {
  const options = { outboxBytesMax: 1_000, sinkBytesMax: 300 };

  test.each([
    ["first", []],
    ["behind a message in the socket's buffer", [10]],
    ["behind messages that fill the socket's buffer", [200, 200]],
  ])("a message longer than the queue does not make the client too slow when it is %s", async (_, before) => {
    const fixture = new Fixture(0, options);
    for (const bytes of before) fixture.send("x".repeat(bytes));
    fixture.send("x".repeat(50_000));
    for (let index = 0; index < 3; index++) fixture.send("behind it");
    expect(fixture.sink.closedWith).toBe(undefined);
    expect(new Set(fixture.outcomes)).toEqual(new Set([undefined]));
    fixture.sink.bytesPerMs = 1_000;
    await fixture.clock.advance(60);
    expect(new Set(fixture.outcomes)).toEqual(new Set(["delivered"]));
    expect(fixture.counters.queuedBytes).toBe(0);
  });

  test("under the policy `wait`, a single oversized message does not count towards outboxBytesMax", () => {
    const fixture = new Fixture(0, { ...options, slowConsumer: "wait" });
    fixture.send("x".repeat(5_000));
    for (let index = 0; index < 5; index++) fixture.send("x".repeat(200));
    expect(fixture.outcomes.slice(0, 5)).toEqual(Array(5).fill(undefined));
    expect(fixture.outcomes[5]).toBe("backpressure");
  });

  test("an outbox refuses new messages while it holds two messages that each exceed outboxBytesMax", async () => {
    const fixture = new Fixture(0, { ...options, slowConsumer: "drop" });
    await fixture.sendSlowly("x".repeat(5_000), "x".repeat(5_000), "too much");
    fixture.sink.bytesPerMs = 1_000;
    await fixture.clock.advance(6);
    fixture.send("not too much");
    expect(fixture.outcomes).toEqual(["delivered", undefined, "backpressure", undefined]);
    await fixture.clock.advance(6);
    expect(fixture.outcomes).toEqual(["delivered", "delivered", "backpressure", "delivered"]);
    expect(fixture.outbox.full).toBe(false);
  });
});

describe("a burst of messages in one turn", () => {
  const options = { outboxBytesMax: 1_000, sinkBytesMax: 300 };

  test.each([4, 40])(
    "a burst of %d messages in one turn does not make the client too slow, nor does the next message",
    async (count) => {
      const fixture = new Fixture(0, options);
      for (let index = 0; index < count; index++) fixture.send("x".repeat(300));
      fixture.send("behind it");
      // From now on the client reads one message per millisecond, so it is not too slow.
      fixture.sink.bytesPerMs = 300;
      await fixture.clock.advance(2);
      fixture.send("in a later turn");
      await fixture.clock.advance(count + 2);
      expect(new Set(fixture.outcomes)).toEqual(new Set(["delivered"]));
      expect(fixture.sink.closedWith).toBe(undefined);
    },
  );

  test("a message that exactly fills the queue does not mark the client as too slow", async () => {
    const fixture = new Fixture(0, options);
    await fixture.sendSlowly("x".repeat(1_000), "behind it");
    expect(fixture.outcomes).toEqual([undefined, undefined]);
  });

  test.each([16, 20])(
    "a message of %d MiB leaves room for outboxBytesMax more bytes in its turn",
    (mebibytes) => {
      const fixture = new Fixture(0, options);
      for (const bytes of [mebibytes * 1_048_576, 500, 500]) fixture.send("x".repeat(bytes));
      expect(fixture.sink.closedWith).toBe(undefined);
      fixture.send("too much");
      expect(fixture.sink.closedWith?.code).toBe(4008);
    },
  );

  test("the outbox accepts a short message after two long ones that together exceed 16 MiB", async () => {
    const fixture = new Fixture(100_000);
    const long = "x".repeat(9_000_000);
    for (let index = 0; index < 2; index++) fixture.send(long);
    await fixture.clock.advance(1);
    await fixture.sendSlowly("behind it");
    expect(fixture.outcomes).toEqual(["delivered", "delivered", "delivered"]);
  });

  test("a client counts as too slow when outboxBytesMax bytes wait behind a burst of 16 MiB", () => {
    const fixture = new Fixture(0, options);
    const long = "x".repeat(4 * 1_048_576);
    for (let index = 0; index < 5; index++) fixture.send(long);
    expect(fixture.sink.closedWith).toBe(undefined);
    fixture.send("too much");
    expect(fixture.sink.closedWith?.code).toBe(4008);
  });
});

describe("a burst of messages over several turns", () => {
  const MIB = 1_048_576;
  const quarter = "x".repeat(MIB / 4);

  /** Sends 256 KiB every `pauseMs` until the client is closed. Returns how many MiB the outbox has accepted. */
  async function mebibytesUntilClosed(fixture: Fixture, pauseMs: number): Promise<number> {
    for (let quarters = 0; quarters < 400; quarters++) {
      fixture.send(quarter);
      if (fixture.sink.closedWith?.code === 4008) return quarters / 4;
      await fixture.clock.advance(pauseMs);
    }
    return Infinity;
  }

  test("a burst may queue 16 MiB, even if the socket takes no data meanwhile", async () => {
    expect(await mebibytesUntilClosed(new Fixture(0), 10)).toBe(16 + 1);
  });

  test("a burst ends after one second, and outboxBytesMax more bytes may wait behind it", async () => {
    // 1 MiB fills the queue, and 2.25 MiB arrive before the second has passed.
    expect(await mebibytesUntilClosed(new Fixture(0), 100)).toBe(1 + 2.25 + 1);
  });

  test("a client that reads steadily is closed if it keeps falling behind", async () => {
    expect(await mebibytesUntilClosed(new Fixture(1_000), 100)).toBeLessThan(10);
  });

  test("a client may take its time to read a burst, and then get another one", async () => {
    const fixture = new Fixture(1_000);
    for (let burst = 0; burst < 2; burst++) {
      for (let count = 0; count < 40; count++) {
        fixture.send(quarter);
        await fixture.clock.advance(1);
      }
      await fixture.sendSlowly(...Array<string>(11).fill("behind it"));
    }
    expect(new Set(fixture.outcomes)).toEqual(new Set(["delivered"]));
  });

  test("a fast client is not closed while a sender keeps 4 MiB in flight for several seconds", async () => {
    const { clock, outbox, sink } = new Fixture(10_000);
    const data = new Uint8Array(MIB / 4);
    const send = (): void =>
      outbox.send(data, data.byteLength, (outcome) => outcome === "delivered" && queueMicrotask(send));
    for (let count = 0; count < 16; count++) send();
    await clock.advance(3 * SLOW_MS);
    expect([sink.closedWith, outbox.queuedBytes]).toEqual([undefined, 4 * MIB]);
  });

  test("a client that has read most of a burst may get the next one", async () => {
    const fixture = new Fixture(1_000);
    for (let count = 0; count < 12; count++) fixture.send(quarter);
    await fixture.clock.advance(1_300);
    await fixture.sendSlowly("behind it");
    for (let count = 0; count < 12; count++) fixture.send(quarter);
    expect(fixture.sink.closedWith).toBe(undefined);
  });

  test("under the policy `drop`, a client that keeps losing messages gets no further bursts", async () => {
    const fixture = new Fixture(1_000, { slowConsumer: "drop" });
    let longest = 0;
    for (let tenth = 0; tenth < 200; tenth++) {
      fixture.send(quarter);
      if (tenth >= 120) longest = Math.max(longest, fixture.outbox.queuedBytes);
      await fixture.clock.advance(100);
    }
    expect(longest).toBeLessThanOrEqual(1.25 * MIB);
  });

  test("the next burst can begin once the queue is half empty", async () => {
    const fixture = new Fixture(0);
    await fixture.sendSlowly(quarter, quarter, quarter, quarter);
    fixture.sink.bytesPerMs = MIB / 4;
    await fixture.clock.advance(3);
    fixture.sink.bytesPerMs = 0;
    expect(await mebibytesUntilClosed(fixture, 10)).toBe(16 + 1 - 0.25);
  });

  test("delayed messages extend a burst only until 16 MiB are queued", async () => {
    const { clock, outbox } = new Fixture(0, { slowConsumer: "drop" });
    const data = new Uint8Array(MIB / 4);
    for (let count = 0; count < 100; count++) {
      outbox.sendOnce(data, data.byteLength, () => {}, "delayed");
      await clock.advance(100);
    }
    expect(outbox.queuedBytes / MIB).toBe(16 + 1);
  });

  test("within one turn of the event loop, a burst may use more than half of the node's memory", () => {
    const fixture = new Fixture(0, {}, 10 * MIB);
    for (let count = 0; count < 32; count++) fixture.send(quarter);
    expect(fixture.outbox.queuedBytes).toBe(8 * MIB);
  });

  test("the time during which the node itself is blocked does not end a burst", async () => {
    const clock = new SimClock();
    const view = clock.view();
    const sink = new FakeSink(view, 0);
    const outbox = new Outboxes(view, {}).open(sink);
    for (let turn = 0; turn < 4; turn++) {
      for (let count = 0; count < 8; count++) outbox.send(quarter, quarter.length, () => {});
      view.pause();
      await clock.advance(3 * SLOW_MS);
      view.resume();
      await clock.advance(0);
    }
    expect(sink.closedWith).toBe(undefined);
  });

  test("a burst for a client that never reads grows only while half of the node's memory is free", async () => {
    expect(await mebibytesUntilClosed(new Fixture(0, {}, 10 * MIB), 1)).toBe(4.75 + 1);
  });

  test.each([
    ["keeps reading", undefined],
    ["stops reading", 4008],
  ])(
    "while others hold half of the memory, a burst grows only if the client reads: it %s",
    async (_, code) => {
      const clock = new SimClock();
      const node = new Outboxes(clock, { clientBytesMax: 80 * MIB });
      node.memory.add(21 * MIB);
      const sink = new FakeSink(clock, 1_000);
      const outbox = node.open(sink);
      for (let count = 0; count < 40; count++) {
        outbox.send(quarter, quarter.length, () => {});
        if (count === 10 && code !== undefined) sink.bytesPerMs = 0;
        await clock.advance(10);
      }
      expect(sink.closedWith?.code).toBe(code);
    },
  );
});

describe("a message that the queue does not limit", () => {
  test("a slow client is not disconnected for a message that is exempt from outboxBytesMax", async () => {
    const fixture = new Fixture(0, { outboxBytesMax: 1_000 });
    await fixture.sendSlowly("x".repeat(5_000));
    fixture.outbox.send("x", 1, () => {}, Infinity, false);
    await fixture.sendSlowly("behind it");
    expect(fixture.sink.closedWith).toBe(undefined);
  });

  test("a message that is exempt from outboxBytesMax takes up none of that limit and is accepted by a full queue", async () => {
    const fixture = new Fixture(0, { outboxBytesMax: 1_000, slowConsumer: "drop" });
    const send = (bytes: number): void =>
      fixture.outbox.send(
        "x".repeat(bytes),
        bytes,
        (outcome) => void fixture.outcomes.push(outcome),
        Infinity,
        false,
      );
    send(5_000);
    await fixture.sendSlowly(...Array<string>(9).fill("x".repeat(200)));
    expect(fixture.outcomes).toEqual([...Array(8).fill(undefined), "backpressure"]);
    send(5_000);
    expect(fixture.outbox.full).toBe(true);
    fixture.sink.bytesPerMs = 20_000;
    await fixture.clock.advance(1);
    expect(fixture.sink.received.length).toBe(10);
  });
});

describe("the memory for all clients", () => {
  const KIB = 1_024;
  function clients(speeds: readonly number[]) {
    const clock = new SimClock();
    const node = new Outboxes(clock, { clientBytesMax: 200 * KIB });
    const sinks = speeds.map((bytesPerMs) => new FakeSink(clock, bytesPerMs));
    const outboxes = sinks.map((sink) => node.open(sink));
    const send = (index: number, kib: number): string[] => {
      const outcomes: string[] = [];
      outboxes[index]?.send(new Uint8Array(kib * KIB), kib * KIB, (outcome) => outcomes.push(outcome));
      return outcomes;
    };
    return { clock, memory: node.memory, outboxes, sinks, send };
  }

  test("when the shared client memory is full, the slowest client is closed, even if it keeps reading slowly", async () => {
    const { clock, memory, sinks, send } = clients([1, 200, 1_000]);
    const slow = send(0, 60);
    for (let tenth = 0; tenth < 20; tenth++) {
      send(1, 20);
      await clock.advance(100);
    }
    expect([slow, send(1, 20), send(2, 40)]).toEqual([["closed"], [], []]);
    await clock.advance(1_000);
    expect(sinks.map(({ closedWith }) => closedWith?.code)).toEqual([4008, undefined, undefined]);
    expect(memory.used).toBe(0);
  });

  test("a fast client still gets messages when stalled clients have filled all memory except the reserve", () => {
    const clock = new SimClock();
    const node = new Outboxes(clock, { clientBytesMax: 16_384 * KIB });
    const send = (outbox: Outbox): string[] => {
      const outcomes: string[] = [];
      outbox.send("x".repeat(100 * KIB), 100 * KIB, (outcome) => outcomes.push(outcome));
      return outcomes;
    };
    const stalled = Array.from({ length: 10 }, () => node.open(new FakeSink(clock, 0)));
    for (let round = 0; round < 10; round++) stalled.forEach(send);
    expect(stalled.flatMap(send)).toEqual(Array(10).fill("backpressure"));
    const reader = node.open(new FakeSink(clock, 1_000));
    expect([send(reader), send(reader)]).toEqual([[], []]);
  });

  test("the time during which the node itself is blocked does not make a client slow", async () => {
    const clock = new SimClock();
    const view = clock.view();
    const node = new Outboxes(view, { clientBytesMax: 200 * KIB });
    const sink = new FakeSink(view, 0);
    node.open(sink).send(new Uint8Array(60 * KIB), 60 * KIB, () => {});
    view.pause();
    await clock.advance(3_000);
    expect(node.memory.makeRoom(60 * KIB)).toBe(false);
    view.resume();
    await clock.advance(500);
    expect(node.memory.makeRoom(60 * KIB)).toBe(false);
    await clock.advance(5_000);
    expect(clock.timers).toBe(0);
    expect([node.memory.makeRoom(60 * KIB), sink.closedWith?.code]).toEqual([true, 4008]);
  });

  test("when the shared client memory is full and no client is slow, new messages end with the outcome `backpressure`", async () => {
    const { clock, outboxes, sinks, send } = clients([100, 100]);
    expect([send(0, 60), send(1, 60)]).toEqual([[], ["backpressure"]]);
    let isWritable = false;
    outboxes[1]?.whenWritable(() => isWritable = true);
    await clock.advance(1_000);
    expect([isWritable, send(1, 60)]).toEqual([true, []]);
    await clock.advance(1_000);
    expect(sinks.map(({ received, closedWith }) => [received.length, closedWith])).toEqual([
      [1, undefined],
      [1, undefined],
    ]);
  });
});
