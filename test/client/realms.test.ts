/** An iframe has its own `Uint8Array` and `ArrayBuffer` classes, and so has an application's test that uses jsdom. */
import { expect, test } from "bun:test";
import { runInNewContext } from "node:vm";
import { encodeMessage, encodeRequest, SENDER_BYTES, TOPIC } from "../../src/protocol/sdk/frames.ts";
import type { Bytes } from "../../src/lib/bytes.ts";
import { until } from "../support/until.ts";
import { connected } from "./fake_node.ts";

/** Returns a copy of `bytes` that belongs to another realm. */
function foreign(bytes: ArrayLike<number>): Bytes {
  return runInNewContext("new Uint8Array(bytes)", { bytes });
}

test("a client sends bytes from another realm, as a message and as a reply", async () => {
  const { client, socket } = await connected();
  client.send(foreign([1]));
  client.onRequest(() => foreign([2]));
  const sender = new Uint8Array(SENDER_BYTES);
  socket.say(encodeRequest({ number: 1, ageMs: 0, sender, topic: TOPIC.application, data: "" }));
  await until("the reply", () => socket.frames.length === 2);
  client.close();
  expect(socket.frames).toMatchObject([{ payload: Uint8Array.of(1) }, { data: Uint8Array.of(2) }]);
});

test("a client works with a WebSocket class from another realm", async () => {
  const { client, socket, messages } = await connected();
  socket.say(foreign(encodeMessage(Uint8Array.of(1))));
  client.close();
  expect(messages).toEqual([Uint8Array.of(1)]);
});
