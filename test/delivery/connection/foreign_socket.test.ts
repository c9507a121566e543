import { expect, test } from "bun:test";
import { ForeignSocket } from "../../../src/delivery/connection/foreign_socket.ts";
import { utf8 } from "../../../src/lib/bytes.ts";

test("a non-ASCII text is encoded once for all sockets of the ws package", () => {
  const sent: unknown[] = [];
  const wsSocket = {
    binaryType: "nodebuffer",
    readyState: 1,
    bufferedAmount: 0,
    send: (data: unknown) => void sent.push(data),
    on() {},
    close() {},
    terminate() {},
    addEventListener() {},
    removeEventListener() {},
  };
  const texts = ["café", "café", "thé"];
  for (const text of texts) new ForeignSocket(wsSocket).send(text);
  expect(sent).toEqual(texts.map(utf8));
  expect(sent[1]).toBe(sent[0]);
});
