/** The conditions under which an outbox treats its client as too slow, and what happens then. */
import { describe, expect, test } from "bun:test";
import type { SendOutcome } from "../../src/connection/outbox.ts";
import { Outboxes } from "../../src/connection/outboxes.ts";
import { FakeSink } from "../support/fake_sink.ts";
import { SimClock } from "../support/sim_clock.ts";
import { Fixture } from "./outbox_fixture.ts";

describe("a client that reads too slowly", () => {
  const options = { outboxBytesMax: 1_000, sinkBytesMax: 300 };
  const message = "x".repeat(200);

  test("a client that reads too slowly is closed with 4008", async () => {
    const fixture = new Fixture(0, options);
    await fixture.sendInTurns(...Array<string>(6).fill(message));
    expect(fixture.sink.closedWith?.code).toBe(4008);
    // The first two messages have no outcome yet: they are in the socket's buffer and may still be sent.
    expect(fixture.outcomes).toEqual([undefined, undefined, "closed", "closed", "closed", "closed"]);
    fixture.outbox.closed();
    expect(fixture.outcomes).toEqual(Array<SendOutcome>(6).fill("closed"));
  });

  test("under the policy `drop`, a slow client loses new messages, but no message that the outbox has already accepted", async () => {
    const fixture = new Fixture(0, { ...options, slowConsumer: "drop" });
    await fixture.sendInTurns(...Array<string>(6).fill(message));
    fixture.sink.bytesPerMs = 200;
    await fixture.clock.advance(10);
    fixture.send(message);
    await fixture.clock.advance(2);
    const taken = ["delivered", "delivered", "delivered", "delivered"];
    expect(fixture.outcomes as string[]).toEqual([...taken, "backpressure", "backpressure", "delivered"]);
  });

  test("under the policy `wait`, the outbox calls each `whenWritable` listener once, when the queue is half empty", async () => {
    const fixture = new Fixture(0, { ...options, slowConsumer: "wait" });
    await fixture.sendInTurns(...Array<string>(5).fill(message));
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
    await fixture.sendInTurns("x".repeat(5_000), "x".repeat(5_000), "too much");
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
    await fixture.sendInTurns("x".repeat(1_000), "behind it");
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

  test("a client counts as too slow after a burst of more than 16 MiB", () => {
    const fixture = new Fixture(0, options);
    const long = "x".repeat(4 * 1_048_576);
    for (let index = 0; index < 5; index++) fixture.send(long);
    expect(fixture.sink.closedWith?.code).toBe(4008);
  });
});

describe("a burst of messages over several turns", () => {
  const quarter = "x".repeat(262_144);

  /** Sends 1.25 MiB in each turn. The socket finishes one write per turn, like a TLS socket of Node. */
  async function afterTurns(turns: number): Promise<Fixture> {
    const fixture = new Fixture(0);
    for (let turn = 0; turn < turns; turn++) {
      for (let index = 0; index < 5; index++) fixture.send(quarter);
      fixture.sink.flush();
      await fixture.clock.advance(0);
    }
    return fixture;
  }

  test("a client whose socket takes data in every turn is too slow only when 16 MiB are queued", async () => {
    expect((await afterTurns(15)).sink.closedWith).toBe(undefined);
    expect((await afterTurns(17)).sink.closedWith?.code).toBe(4008);
  });

  test("a client that stops reading during a burst is too slow after outboxBytesMax more bytes", async () => {
    const fixture = await afterTurns(4);
    await fixture.sendInTurns(quarter, quarter, quarter, quarter);
    expect(fixture.sink.closedWith).toBe(undefined);
    fixture.send("too much");
    expect(fixture.sink.closedWith?.code).toBe(4008);
  });
});

describe("a socket that takes data only between two turns, like a socket of Deno.serve", () => {
  const quarter = "x".repeat(262_144);

  /** Sends `text` `count` times in each of 10 turns, and calls `between` after each turn. */
  async function closeCodeAfter(
    count: number,
    between: (fixture: Fixture, turn: number) => unknown,
    text = quarter,
  ): Promise<number | undefined> {
    const fixture = new Fixture(0);
    for (let turn = 0; turn < 10; turn++) {
      for (let index = 0; index < count; index++) fixture.send(text);
      await fixture.clock.advance(0);
      await between(fixture, turn);
    }
    return fixture.sink.closedWith?.code;
  }

  test("a burst over several turns does not close a client whose socket takes data after each turn", async () => {
    expect(await closeCodeAfter(5, ({ sink }) => sink.flush())).toBe(undefined);
  });

  test("a burst over several turns does not close a client whose socket reports its progress a turn late", async () => {
    const reportLate = ({ sink }: Fixture, turn: number): void => {
      const { onDrain } = sink;
      if (turn % 2 === 1) return onDrain?.();
      sink.onDrain = undefined;
      sink.flush();
      sink.onDrain = onDrain;
    };
    expect(await closeCodeAfter(5, reportLate)).toBe(undefined);
  });

  test("large messages with long pauses between them still close a client that falls behind", async () => {
    const pauseAndRead = ({ clock, sink }: Fixture): Promise<void> =>
      clock.advance(100).then(() => sink.flush());
    expect(await closeCodeAfter(2, pauseAndRead)).toBe(4008);
  });

  test("a steady stream of small messages still closes a client that falls behind", async () => {
    const readSlowly = ({ clock, sink }: Fixture): Promise<void> => {
      sink.bytesPerMs = 50_000;
      return clock.advance(1);
    };
    expect(await closeCodeAfter(25, readSlowly, "x".repeat(10_000))).toBe(4008);
  });
});

describe("a message that the queue does not limit", () => {
  test("a slow client is not disconnected for a message that is exempt from outboxBytesMax", async () => {
    const fixture = new Fixture(0, { outboxBytesMax: 1_000 });
    await fixture.sendInTurns("x".repeat(5_000));
    fixture.outbox.send("x", 1, () => {}, Infinity, false);
    await fixture.sendInTurns("behind it");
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
    await fixture.sendInTurns(...Array<string>(5).fill("x".repeat(200)));
    expect(fixture.outcomes).toEqual([undefined, undefined, undefined, undefined, "backpressure"]);
    send(5_000);
    expect(fixture.outbox.full).toBe(true);
    fixture.sink.bytesPerMs = 20_000;
    await fixture.clock.advance(1);
    expect(fixture.sink.received.length).toBe(6);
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
