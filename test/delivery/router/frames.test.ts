import { describe, expect, test } from "bun:test";
import fc from "fast-check";
import { FlotillaError } from "../../../src/lib/errors.ts";
import { CONTROL, type Lane, MESSAGES, STREAMS } from "../../../src/peers/link/contract.ts";
import { ROUTER_PORT } from "../../../src/peers/link/ports.ts";
import { WANTS } from "../../../src/delivery/router/contract.ts";
import {
  decodeControl,
  decodeMessage,
  encodeAnswers,
  encodeClose,
  encodeMessage,
  isCloseCode,
} from "../../../src/delivery/router/frames.ts";
import { FakeCluster } from "./fake_cluster.ts";

const target = fc.record({ handle: fc.nat({ max: 2 ** 47 - 1 }), starts: fc.boolean() });
const message = fc.record({
  text: fc.boolean(),
  messageId: fc.option(fc.string({ minLength: 1, maxLength: 20 }), { nil: undefined }),
  wants: fc.constantFrom(...WANTS),
  remainingMs: fc.nat({ max: 2 ** 31 - 1 }),
  first: fc.nat({ max: 2 ** 48 - 1 }),
  targets: fc.array(target, { minLength: 1, maxLength: 20 }),
  payload: fc.uint8Array({ maxLength: 100 }),
});
const run = fc.record({
  code: fc.constantFrom(0, 3, 8, 32, 33, 34, 35),
  first: fc.nat({ max: 2 ** 48 - 1 }),
  count: fc.nat({ max: 2 ** 32 - 1 }),
});

function malformed(read: () => unknown): boolean {
  try {
    read();
    return false;
  } catch (thrown) {
    return thrown instanceof FlotillaError && thrown.code === "malformed";
  }
}

test("isCloseCode() accepts exactly the close codes that the servers of all runtimes can send", () => {
  const codes = Array.from({ length: 5_100 }, (_, code) => code).filter(isCloseCode);
  const ranges = codes.filter((code, index) =>
    codes[index - 1] !== code - 1 || codes[index + 1] !== code + 1
  );
  expect(ranges).toEqual([1000, 1003, 1007, 1013, 3000, 4999]);
});

describe("frames of the router", () => {
  test("router frames survive an encode/decode round trip", () => {
    fc.assert(fc.property(message, ({ targets, first, payload, ...header }) => {
      const decoded = decodeMessage(encodeMessage(header, first, targets, new Uint8Array(payload)));
      expect({ ...decoded, payload: [...decoded.payload] }).toEqual({
        ...header,
        first,
        targets,
        payload: [...payload],
      });
    }));
    fc.assert(fc.property(fc.array(run, { maxLength: 20 }), (runs) => {
      expect(decodeControl(encodeAnswers(runs))).toEqual({ kind: "answers", runs });
    }));
    const request = { number: 7, handle: 2 ** 40, code: 4321, reason: "enough, é" };
    expect(decodeControl(encodeClose(request))).toEqual({ kind: "close", request });
  });

  test("truncated or corrupted router frames are rejected as malformed", () => {
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 60 }), fc.nat({ max: 3 }), (bytes, kind) => {
        const frame = new Uint8Array([kind, ...bytes]);
        for (const decode of [decodeMessage, decodeControl]) {
          try {
            decode(frame);
          } catch (thrown) {
            expect(thrown).toBeInstanceOf(FlotillaError);
          }
        }
      }),
      { numRuns: 2_000 },
    );
    expect(malformed(() => decodeMessage(new Uint8Array(0)))).toBe(true);
    expect(malformed(() => decodeControl(new Uint8Array(0)))).toBe(true);
    const header = { text: false, messageId: "id", wants: "nothing", remainingMs: 1 } as const;
    const frame = encodeMessage(header, 0, [{ handle: 1, starts: true }], new Uint8Array(0));
    for (let length = 0; length < frame.byteLength; length++) {
      expect(malformed(() => decodeMessage(frame.slice(0, length)))).toBe(true);
    }
    const flagged = frame.slice();
    flagged[1] = 6;
    expect(malformed(() => decodeMessage(flagged))).toBe(true);
    expect(malformed(() => decodeControl(encodeAnswers([{ code: 9, first: 0, count: 1 }])))).toBe(true);
    const close = { number: 0, handle: 1, code: 1006, reason: "" };
    expect(malformed(() => decodeControl(encodeClose(close)))).toBe(true);
  });
});

describe("invalid frames from a peer", () => {
  const header = { text: true, messageId: undefined, wants: "nothing", remainingMs: 1_000 } as const;
  const hostile: [string, Lane, Uint8Array<ArrayBuffer>][] = [
    ["a truncated message", MESSAGES, new Uint8Array([1, 0, 0])],
    [
      "a text message that is not UTF-8",
      MESSAGES,
      encodeMessage(header, 0, [{ handle: 1, starts: true }], new Uint8Array([255])),
    ],
    ["an answer to a message that was never sent", CONTROL, encodeAnswers([{ code: 0, first: 0, count: 2 }])],
    ["answers to four billion messages", CONTROL, encodeAnswers([{ code: 0, first: 0, count: 2 ** 32 - 1 }])],
    ["a control frame of an unknown kind", CONTROL, new Uint8Array([9])],
    ["a frame on the streams lane", STREAMS, new Uint8Array([1])],
  ];

  test.each(hostile)(
    "an invalid frame ends the session in which it arrived, and no other session: %s",
    async (_, lane, frame) => {
      const cluster = new FakeCluster(3);
      const [a, b, c] = [cluster.node(0), cluster.node(1), cluster.node(2)];
      const sink = a.connect("alice");
      b.connect("bob", 0);
      await cluster.clock.advance(5);
      const waiting = a.router.deliver(["bob"], "x");
      await cluster.clock.advance(5);
      b.sessionWith(a).send(lane, ROUTER_PORT, frame);
      expect([...await cluster.run(waiting)]).toEqual([["bob", "node-lost"]]);
      expect(cluster.network.faults.length).toBe(1);
      expect(sink.received).toEqual([]);
      expect(await cluster.run(c.router.routeMessage("alice", "still here"))).toBe(true);
    },
  );

  test("a router ignores an answer that is a duplicate or that refers to an unknown connection", async () => {
    const cluster = new FakeCluster(2);
    const [a, b] = [cluster.node(0), cluster.node(1)];
    b.connect("bob");
    await cluster.clock.advance(5);
    expect(await cluster.run(a.router.routeMessage("bob", "x"))).toBe(true);
    const runs = [0, 32, 33, 34, 35].map((code) => ({ code, first: 0, count: 1 }));
    b.sessionWith(a).send(CONTROL, ROUTER_PORT, encodeAnswers(runs));
    const whole = [33, 34, 35].map((code) => ({ code, first: 0, count: 2 ** 32 - 1 }));
    b.sessionWith(a).send(CONTROL, ROUTER_PORT, encodeAnswers(whole));
    await cluster.clock.advance(5);
    expect(cluster.network.faults).toEqual([]);
    expect(await cluster.run(a.router.routeMessage("bob", "y"))).toBe(true);
  });
});
