import { describe, expect, test } from "bun:test";
import fc from "fast-check";
import { Outbox, OUTBOX_DEFAULTS, type SendOutcome } from "../../../src/delivery/connection/outbox.ts";
import { ClientMemory } from "../../../src/delivery/connection/client_memory.ts";
import { Outboxes } from "../../../src/delivery/connection/outboxes.ts";
import { utf8Length } from "../../../src/lib/codec/utf8_length.ts";
import { utf8 } from "../../../src/lib/bytes.ts";
import { FakeSink } from "../../support/fake_sink.ts";
import { SimClock } from "../../support/sim_clock.ts";
import { Fixture } from "./outbox_fixture.ts";

describe("an outbox", () => {
  test("an outbox reports `delivered` immediately when the kernel accepts all bytes", () => {
    const fixture = new Fixture(Infinity);
    fixture.send("a");
    fixture.send("");
    expect(fixture.outcomes).toEqual(["delivered", "delivered"]);
    expect(fixture.counters).toEqual({ messagesOut: 2, bytesOut: 1, queuedBytes: 0, slowConsumers: 0 });
  });

  test("an outbox reports `delivered` when the last byte of a message has left the socket's buffer", async () => {
    const fixture = new Fixture(10);
    for (const bytes of [15, 10, 0]) fixture.send("x".repeat(bytes));
    expect(fixture.counters.queuedBytes).toBe(25);
    await fixture.clock.advance(1);
    expect(fixture.outcomes).toEqual([undefined, undefined, undefined]);
    await fixture.clock.advance(1);
    expect(fixture.outcomes).toEqual(["delivered", undefined, undefined]);
    await fixture.clock.advance(1);
    expect(fixture.outcomes).toEqual(["delivered", "delivered", "delivered"]);
    expect(fixture.counters.queuedBytes).toBe(0);
    expect(fixture.clock.timers).toBe(0);
  });

  test("an outbox fills the socket's buffer up to `sinkBytesMax` bytes, and only the last message may exceed this limit", async () => {
    const fixture = new Fixture(100, { sinkBytesMax: 250 });
    for (let index = 0; index < 20; index++) fixture.send("x".repeat(100));
    while (fixture.outbox.queuedBytes > 0) {
      expect(fixture.sink.bufferedBytes).toBeLessThanOrEqual(350);
      await fixture.clock.advance(1);
    }
    expect(fixture.sink.received.length).toBe(20);
  });

  test("both long and empty messages count towards an outbox's limit", async () => {
    const fixture = new Fixture(0, { outboxBytesMax: 1_000, slowConsumer: "drop" });
    await fixture.sendSlowly("a short one", "x".repeat(5_000), "x".repeat(950), "x");
    expect(fixture.outcomes).toEqual([undefined, undefined, undefined, "backpressure"]);
    const empty = new Fixture(0, { outboxBytesMax: 1_000, sinkBytesMax: 1, slowConsumer: "drop" });
    await empty.sendSlowly("x", ...Array<string>(100).fill(""));
    // 16 messages fill the queue, and 16 more may wait behind them.
    expect(empty.outcomes.filter((outcome) => outcome === undefined).length).toBe(32);
  });

  test("an outbox drops messages that expire in the queue, but not those that are already in the socket's buffer", async () => {
    const fixture = new Fixture(0, { sinkBytesMax: 10 });
    fixture.send("in the socket", 5);
    fixture.send("expires", 5);
    fixture.send("stays", 100);
    await fixture.clock.advance(10);
    fixture.sink.bytesPerMs = 100;
    await fixture.clock.advance(10);
    expect(fixture.outcomes).toEqual(["delivered", "timeout", "delivered"]);
    expect(fixture.sink.received).toEqual(["in the socket", "stays"]);
  });

  test("when the socket closes, the outbox ends all pending messages with the outcome `closed`", async () => {
    const fixture = new Fixture(10, { sinkBytesMax: 20, slowConsumer: "wait" });
    let told = 0;
    fixture.outbox.whenWritable(() => told++);
    for (let index = 0; index < 4; index++) fixture.send("x".repeat(10));
    await fixture.clock.advance(1);
    fixture.sink.cut();
    fixture.outbox.closed();
    fixture.outbox.closed();
    fixture.send("late");
    fixture.outbox.whenWritable(() => told++);
    expect(fixture.outcomes).toEqual(["delivered", "closed", "closed", "closed", "closed"]);
    expect(told).toBe(2);
    expect(fixture.counters.queuedBytes).toBe(0);
  });

  test("if the queue drains during send(), the `whenWritable` listeners are called before send() returns", async () => {
    const fixture = new Fixture(0, { outboxBytesMax: 1_000, slowConsumer: "wait" });
    await fixture.sendSlowly("x".repeat(700));
    let told = 0;
    fixture.outbox.whenWritable(() => told++);
    // The fake socket adds the length of each message to `bufferedBytes`. Starting from -1, a message of one
    // byte leaves `bufferedBytes` at 0, as if the socket had already sent everything.
    fixture.sink.bufferedBytes = -1;
    fixture.send("y");
    expect(fixture.outcomes).toEqual(["delivered", "delivered"]);
    expect(told).toBe(1);
  });

  test("an outbox closes if a message is sent after the connection has dropped", () => {
    const fixture = new Fixture(0, { sinkBytesMax: 100 });
    fixture.send("first");
    fixture.sink.cut();
    fixture.send("second");
    expect(fixture.outcomes).toEqual(["closed", "closed"]);
    expect(fixture.outbox.open).toBe(false);
  });

  test("an outbox catches errors from the socket's `bufferedBytes` and `close()`", () => {
    const thrown = (): never => {
      throw new Error("this sink is broken");
    };
    const sink = { onDrain: undefined, send: () => true, close: thrown } as unknown as ConstructorParameters<
      typeof Outbox
    >[0];
    Object.defineProperty(sink, "bufferedBytes", { get: thrown });
    const outcomes: SendOutcome[] = [];
    const counters = { messagesOut: 0, bytesOut: 0, queuedBytes: 0, slowConsumers: 0 };
    const clock = new SimClock();
    const memory = new ClientMemory(Infinity, clock);
    const outbox = new Outbox(sink, clock, { ...OUTBOX_DEFAULTS, outboxBytesMax: 10 }, counters, memory);
    for (let sent = 0; sent < 3; sent++) {
      outbox.send("0123456789", 10, (outcome) => void outcomes.push(outcome));
    }
    outbox.close(1000, "");
    outbox.closed();
    expect(new Set(outcomes)).toEqual(new Set(["closed"]));
    expect(outcomes.length).toBe(3);
  });

  test("an outbox treats a socket as closed if the socket's send() throws", () => {
    const fixture = new Fixture(0);
    fixture.sink.send = () => {
      throw new Error("a bug of the application's");
    };
    fixture.send("x");
    expect(fixture.outcomes).toEqual(["closed"]);
  });

  test("an outbox releases a message's memory if the socket unregisters the connection during send()", () => {
    const fixture = new Fixture(0);
    fixture.sink.send = () => {
      fixture.outbox.closed();
      return false;
    };
    fixture.send("x");
    expect([fixture.outcomes, fixture.counters.queuedBytes]).toEqual([["closed"], 0]);
  });

  test.each<[string, SendOutcome, number]>([["sends", "delivered", Infinity], ["buffers", "closed", 0]])(
    "if a socket %s a message and unregisters its connection during send(), the outcome is `%s`",
    (_verb, outcome, bytesPerMs) => {
      const fixture = new Fixture(bytesPerMs);
      const send = fixture.sink.send.bind(fixture.sink);
      fixture.sink.send = (data) => {
        const isSent = send(data);
        fixture.outbox.closed();
        return isSent;
      };
      fixture.send("x");
      expect([fixture.outcomes, fixture.counters.queuedBytes]).toEqual([[outcome], 0]);
    },
  );

  test("an outbox hands all queued messages to the socket before closing it", async () => {
    const fixture = new Fixture(10, { sinkBytesMax: 20 });
    for (let index = 0; index < 5; index++) fixture.send(`message ${index}`);
    fixture.outbox.close(1001, "leaving");
    fixture.outbox.close(1000, "again");
    fixture.send("late");
    await fixture.clock.advance(10);
    expect(fixture.outcomes).toEqual([...Array<SendOutcome>(5).fill("delivered"), "closed"]);
    expect(fixture.sink.closedWith).toEqual({ code: 1001, reason: "leaving" });
  });

  test("an outbox closes the socket only once if close() is called after finish()", () => {
    const fixture = new Fixture(10);
    fixture.outbox.finish();
    expect(fixture.sink.closedWith).toBe(undefined);
    fixture.outbox.close(4000, "enough");
    fixture.outbox.close(1000, "again");
    expect(fixture.sink.closedWith).toEqual({ code: 4000, reason: "enough" });
  });

  test("retire() fails only the messages that are not yet in the socket's buffer", async () => {
    const fixture = new Fixture(10, { sinkBytesMax: 10 });
    for (let index = 0; index < 3; index++) fixture.send("x".repeat(10));
    fixture.outbox.retire();
    expect(fixture.outcomes).toEqual([undefined, "closed", "closed"]);
    await fixture.clock.advance(2);
    expect(fixture.outcomes).toEqual(["delivered", "closed", "closed"]);
  });
});

describe("a whenClosed listener", () => {
  test.each([
    ["is closed", (outbox: Outbox) => outbox.close(1000, "")],
    ["is retired", (outbox: Outbox) => outbox.retire()],
    ["has lost its socket", (outbox: Outbox) => outbox.closed()],
  ])("whenClosed calls each listener once when the outbox %s, and none that has unsubscribed", (_, end) => {
    const { outbox } = new Fixture(0);
    const told: string[] = [];
    outbox.whenClosed(() => told.push(`open: ${outbox.open}`));
    outbox.whenClosed(() => told.push("never"))();
    const stop = outbox.whenClosed(() => {
      told.push("second");
      // A listener may add another listener.
      outbox.whenClosed(() => told.push("late"));
      stop();
    });
    end(outbox);
    expect(told).toEqual(["open: false", "second", "late"]);
    end(outbox);
    outbox.closed();
    outbox.whenClosed(() => told.push("at once"))();
    expect(told).toEqual(["open: false", "second", "late", "at once"]);
  });

  test("an outbox calls the `whenClosed` listener when it disconnects a slow client, but not when it drops messages", async () => {
    const fixture = new Fixture(0, { outboxBytesMax: 100, slowConsumer: "drop" });
    let told = 0;
    fixture.outbox.whenClosed(() => told++);
    await fixture.sendSlowly(...Array<string>(5).fill("x".repeat(90)));
    expect(told).toBe(0);
    const slow = new Fixture(0, { outboxBytesMax: 100 });
    slow.outbox.whenClosed(() => told++);
    await slow.sendSlowly(...Array<string>(5).fill("x".repeat(90)));
    expect(told).toBe(1);
  });
});

describe("leftBytes", () => {
  test("leftBytes counts the bytes that have left the socket's buffer, even parts of a message", async () => {
    const { outbox, send, sink, clock } = bound(new Fixture(10, { sinkBytesMax: 100 }));
    send("x".repeat(30));
    send("x".repeat(30));
    const left: number[] = [];
    for (let index = 0; index < 7; index++) {
      left.push(outbox.leftBytes);
      await clock.advance(1);
    }
    expect(left).toEqual([0, 10, 20, 30, 40, 50, 60]);
    // A socket's buffer may also contain WebSocket headers, so its size can exceed the total size of the
    // messages. Even then, `leftBytes` must not be negative.
    sink.bufferedBytes = 1_000;
    expect(outbox.leftBytes).toBe(0);
  });
});

function bound(fixture: Fixture) {
  return { ...fixture, send: fixture.send.bind(fixture) };
}

describe("the outcomes of messages", () => {
  const step = fc.oneof(
    fc.record({ send: fc.nat({ max: 400 }), expiresInMs: fc.constantFrom(2, 10, Infinity) }),
    fc.record({ rate: fc.constantFrom(0, 10, 100, Infinity) }),
    fc.record({ pass: fc.nat({ max: 10 }) }),
  );
  const policy = fc.constantFrom("close" as const, "drop" as const, "wait" as const);

  test("an outbox reports `delivered` for exactly those messages that the client received", async () => {
    await fc.assert(
      fc.asyncProperty(fc.array(step, { maxLength: 40 }), policy, async (steps, slowConsumer) => {
        const fixture = new Fixture(Infinity, { outboxBytesMax: 1_000, sinkBytesMax: 200, slowConsumer });
        for (const step of steps) {
          if ("pass" in step) await fixture.clock.advance(step.pass);
          else if ("rate" in step) fixture.sink.bytesPerMs = step.rate;
          else fixture.send(`${fixture.outcomes.length} `.padEnd(step.send), step.expiresInMs);
          expect(fixture.counters.queuedBytes).toBe(fixture.outbox.queuedBytes);
        }
        fixture.sink.bytesPerMs = 1_000;
        await fixture.clock.advance(20);
        fixture.sink.cut();
        fixture.outbox.closed();
        const delivered = [...fixture.outcomes.keys()].filter((index) =>
          fixture.outcomes[index] === "delivered"
        );
        expect(fixture.sink.received.map((data) => parseInt(String(data), 10))).toEqual(delivered);
        expect(fixture.outcomes.includes(undefined)).toBe(false);
        expect(fixture.counters.queuedBytes).toBe(0);
        expect(fixture.counters.messagesOut).toBe(delivered.length);
      }),
      { numRuns: 200 },
    );
  });
});

describe("a replaced connection", () => {
  test("replacing a connection drops the messages in the outbox's queue, but not those in the socket's buffer", async () => {
    const clock = new SimClock();
    const outboxes = new Outboxes(clock, { sinkBytesMax: 10 });
    const sink = new FakeSink(clock, 10);
    const outcomes: string[] = [];
    const outbox = outboxes.open(sink);
    for (const text of ["twelve bytes", "queued"]) {
      outbox.send(text, text.length, (outcome) => outcomes.push(outcome));
    }
    outboxes.replace(outbox, 4409, "replaced");
    expect(sink.closedWith).toEqual({ code: 4409, reason: "replaced" });
    expect(outcomes).toEqual(["closed"]);
    await clock.advance(5);
    expect(outcomes).toEqual(["closed", "delivered"]);
  });

  test("a replaced connection loses the messages that are still in the socket's buffer when the socket closes", () => {
    const clock = new SimClock();
    const outboxes = new Outboxes(clock);
    const [first, second] = [new FakeSink(clock, 0), new FakeSink(clock)];
    const outcomes: string[] = [];
    const outbox = outboxes.open(first);
    outbox.send("in the buffer", 13, (outcome) => outcomes.push(outcome));
    outboxes.replace(outbox, 4409, "replaced");
    outboxes.socketClosed(second);
    expect(outcomes).toEqual([]);
    outboxes.socketClosed(first);
    expect(outcomes).toEqual(["closed"]);
    expect(outboxes.counters.queuedBytes).toBe(0);
  });
});

describe("utf8Length", () => {
  test("utf8Length equals the length of the encoded string, also with lone surrogates", () => {
    for (const text of ["", "a", "é", "€", "🛶", "\ud83d", "\udef6", "\ud83d\ud83d\udef6a\udef6"]) {
      expect(utf8Length(text)).toBe(utf8(text).byteLength);
    }
    // Generates strings of any UTF-16 code units. `fc.string()` with the unit `binary` would need seconds to
    // start.
    const surrogate = fc.integer({ min: 0xd800, max: 0xdfff });
    const codeUnits = fc.array(fc.oneof(fc.integer({ min: 0, max: 0xffff }), surrogate));
    fc.assert(fc.property(codeUnits.map((units) => String.fromCharCode(...units)), (text) => {
      expect(utf8Length(text)).toBe(utf8(text).byteLength);
      const cut = text.slice(1);
      expect(utf8Length(cut)).toBe(utf8(cut).byteLength);
    }));
  });
});

test("a short queued message does not keep the whole received packet in memory", async () => {
  const { clock, sink, outbox } = new Fixture(10_000);
  const fillsSocket = new Uint8Array(OUTBOX_DEFAULTS.sinkBytesMax);
  const packet = new Uint8Array(50_000);
  for (const data of [fillsSocket, packet.subarray(0, 2)]) outbox.send(data, data.byteLength, () => {});
  await clock.runUntil(() => sink.received.length === 2);
  expect((sink.received[1] as Uint8Array).buffer.byteLength).toBe(2);
});
