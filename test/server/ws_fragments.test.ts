import { expect, test } from "bun:test";
import type { WebSocket } from "ws";
import { FRAGMENT_BYTES, Fragments } from "../../src/server/sockets/ws_fragments.ts";

/** Sends a long text to a new socket, and returns the buffer that holds the encoded text. */
function bufferOf(letter: string): ArrayBufferLike | undefined {
  const sent: Uint8Array[] = [];
  const webSocket = { send: (fragment: Uint8Array) => sent.push(fragment) } as unknown as WebSocket;
  new Fragments(webSocket, () => {}, () => true).add(letter.repeat(2 * FRAGMENT_BYTES));
  expect(sent[0]?.[0]).toBe(letter.charCodeAt(0));
  return sent[0]?.buffer;
}

test("a long text is encoded once for all sockets, and is not cached beyond the turn", async () => {
  const buffers = ["a", "a", "b", "b"].map(bufferOf);
  expect(new Set(buffers).size).toBe(2);
  await Promise.resolve();
  expect(buffers.includes(bufferOf("b"))).toBe(false);
});
