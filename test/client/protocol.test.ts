/** Encoding and decoding the protocol between nodes and SDK clients. */
import { describe, expect, test } from "bun:test";
import {
  CANCEL_REASON_BYTES_MAX,
  decodeFromClient,
  decodeToClient,
  encodeAbort,
  encodeCancel,
  encodeCredit,
  encodeData,
  encodeEnd,
  encodeFinished,
  encodeHello,
  encodeMessage,
  encodeOpen,
  encodePong,
  type FromClient,
  KIND,
  type ToClient,
} from "../../src/protocol/sdk/frames.ts";
import { type Bytes, concatBytes, utf8 } from "../../src/lib/bytes.ts";
import { FlotillaError } from "../../src/lib/errors.ts";
import { randomBelow, seededRandom } from "../../src/lib/random.ts";
import { firstSeed } from "../support/measure.ts";
import { mutated } from "../support/mutated.ts";

const U32_MAX = 4_294_967_295;
const U48_MAX = 281_474_976_710_655;

const TO_CLIENT: readonly (readonly [string, Bytes, ToClient])[] = [
  ["a message", encodeMessage(utf8("hi")), { kind: "message", payload: utf8("hi") }],
  ["an empty message", encodeMessage(new Uint8Array(0)), { kind: "message", payload: new Uint8Array(0) }],
  ["hello", encodeHello("aliçe", "n1", 9), {
    kind: "hello",
    connectionId: "aliçe",
    nodeId: "n1",
    messageBytesMax: 9,
    capabilities: ["move", "renew", "state", "latest", "cleared", "dropped", "probe"],
  }],
  ["open", encodeOpen(7, { text: true, totalBytes: 9, metadata: { name: "a.png", tags: [1, null] } }), {
    kind: "open",
    stream: 7,
    head: { text: true, totalBytes: 9, metadata: { name: "a.png", tags: [1, null] } },
  }],
  [
    "open without metadata and length",
    encodeOpen(U32_MAX, { text: false, totalBytes: null, metadata: undefined }),
    {
      kind: "open",
      stream: U32_MAX,
      head: { text: false, totalBytes: null, metadata: null },
    },
  ],
  ["data", encodeData(1, utf8("xyz")), { kind: "data", stream: 1, payload: utf8("xyz") }],
  ["end", encodeEnd(1, U48_MAX, 0xffff_fffe), {
    kind: "end",
    stream: 1,
    bytes: U48_MAX,
    checksum: 0xffff_fffe,
  }],
  ["abort", encodeAbort(1, "timeout", "too slow"), {
    kind: "abort",
    stream: 1,
    code: "timeout",
    message: "too slow",
  }],
  ["pong", encodePong(), { kind: "pong" }],
];

const FROM_CLIENT: readonly (readonly [string, Bytes, FromClient])[] = [
  ["a message", encodeMessage(utf8("hi")), { kind: "message", payload: utf8("hi") }],
  ["credit", encodeCredit(U32_MAX, U48_MAX, 4_294_967_296), {
    kind: "credit",
    stream: U32_MAX,
    bytes: U48_MAX,
    chunks: 4_294_967_296,
  }],
  ["cancel", encodeCancel(2, "genug"), { kind: "cancel", stream: 2, reason: "genug" }],
  ["finished", encodeFinished(3), { kind: "finished", stream: 3 }],
];

const json = (kind: number, text: string, stream = [0, 0, 0, 1]): Bytes =>
  concatBytes(new Uint8Array(kind === KIND.hello ? [kind] : [kind, ...stream]), utf8(text));

/** Returns whether `decode` throws `malformed`. Rethrows other errors. */
function isRefused(decode: () => unknown): boolean {
  try {
    decode();
    return false;
  } catch (thrown) {
    if (thrown instanceof FlotillaError && thrown.code === "malformed") return true;
    throw thrown;
  }
}

describe("encoding and decoding", () => {
  test.each(TO_CLIENT)("a frame to the client survives an encoding round trip: %s", (_, frame, meant) => {
    expect(decodeToClient(frame)).toEqual(meant);
  });

  test.each(FROM_CLIENT)("a frame to the node survives an encoding round trip: %s", (_, frame, meant) => {
    expect(decodeFromClient(frame)).toEqual(meant);
  });

  test("the payload of a decoded frame is a view, not a copy", () => {
    const frame = encodeData(1, utf8("xyz"));
    const data = decodeToClient(frame);
    expect(data.kind === "data" && data.payload.buffer === frame.buffer).toBe(true);
  });

  test("a long cancellation reason is truncated at a character boundary", () => {
    const frame = encodeCancel(1, "ä".repeat(1 + CANCEL_REASON_BYTES_MAX / 2) + "x");
    expect(decodeFromClient(frame)).toEqual({
      kind: "cancel",
      stream: 1,
      reason: "ä".repeat(CANCEL_REASON_BYTES_MAX / 2),
    });
    expect(decodeFromClient(encodeCancel(1, "x" + "ä".repeat(600)))).toEqual({
      kind: "cancel",
      stream: 1,
      reason: "x" + "ä".repeat(CANCEL_REASON_BYTES_MAX / 2 - 1),
    });
  });
});

describe("malformed frames from the node", () => {
  test.each<[string, Bytes]>([
    ["an empty frame", new Uint8Array(0)],
    ["an unknown kind", new Uint8Array([99, 0, 0, 0, 1])],
    ["a frame that only clients send", encodeFinished(1)],
    ["an incomplete stream number", new Uint8Array([KIND.data, 0, 0])],
    ["an incomplete end", encodeEnd(1, 2, 3).slice(0, 14)],
    ["an end that is too long", concatBytes(encodeEnd(1, 2, 3), new Uint8Array(1))],
    ["a hello that is not JSON", json(KIND.hello, "{")],
    ["a hello that is a number", json(KIND.hello, "5")],
    ["a hello that is null", json(KIND.hello, "null")],
    ["a hello without ids", json(KIND.hello, "{}")],
    ["a hello whose id is a number", json(KIND.hello, '{"connectionId":1,"nodeId":"n"}')],
    ["a hello that is not UTF-8", new Uint8Array([KIND.hello, 0xff, 0xfe])],
    ["an open that is an array", json(KIND.open, "[]")],
    ["an open without its text flag", json(KIND.open, '{"totalBytes":null}')],
    ["an open with a fractional totalBytes", json(KIND.open, '{"text":true,"totalBytes":1.5}')],
    ["an open with a negative totalBytes", json(KIND.open, '{"text":true,"totalBytes":-1}')],
    ["an open without totalBytes", json(KIND.open, '{"text":true}')],
    ["an open with deeply nested JSON", json(KIND.open, "[".repeat(200_000))],
    ["an abort without a code", json(KIND.abort, '{"message":"m"}')],
    ["an abort whose message is an object", json(KIND.abort, '{"code":"timeout","message":{}}')],
  ])("the client rejects %s", (_, frame) => {
    expect(isRefused(() => decodeToClient(frame))).toBe(true);
  });
});

describe("malformed frames from the client", () => {
  test.each<[string, Bytes]>([
    ["an empty frame", new Uint8Array(0)],
    ["an unknown kind", new Uint8Array([19, 0, 0, 0, 1])],
    ["a frame that only nodes send", encodeData(1, utf8("x"))],
    ["an incomplete credit", encodeCredit(1, 2, 3).slice(0, 16)],
    ["a credit that is too long", concatBytes(encodeCredit(1, 2, 3), new Uint8Array(1))],
    ["a finished that is too long", concatBytes(encodeFinished(1), new Uint8Array(1))],
    ["a cancel whose reason is not UTF-8", concatBytes(encodeCancel(1, ""), new Uint8Array([0xc3]))],
    [
      "a cancel whose reason is too long",
      concatBytes(encodeCancel(1, ""), new Uint8Array(CANCEL_REASON_BYTES_MAX + 1)),
    ],
  ])("the node rejects %s", (_, frame) => {
    expect(isRefused(() => decodeFromClient(frame))).toBe(true);
  });
});

test("randomly mutated frames are either decoded or rejected as malformed, on both sides", () => {
  const random = seededRandom(firstSeed(11));
  const frames = [...TO_CLIENT, ...FROM_CLIENT].map(([, frame]) => frame);
  let refused = 0;
  for (let round = 0; round < 20_000; round++) {
    const changes = [randomBelow(random, 60_000), randomBelow(random, 60_000)];
    const frame = mutated(frames[round % frames.length] as Bytes, changes);
    for (const decode of [decodeToClient, decodeFromClient]) {
      if (isRefused(() => decode(frame))) refused++;
    }
  }
  expect(refused).toBeGreaterThan(1_000);
});
