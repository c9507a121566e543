import { expect, test } from "bun:test";
import { connect, silentLogger } from "../../mod.ts";
import { decodeCommand } from "../../src/protocol/sdk/commands.ts";
import { encodeRenewal } from "../../src/protocol/sdk/frames.ts";
import { SDK } from "../../src/protocol/sdk/protocol.ts";
import { protocolSuite } from "./suite.ts";

protocolSuite(SDK, async (url, { token, channel }) => {
  const client = await connect(url, { token, logger: silentLogger }), messages = [], publications = [];
  client.on("message", (data) => messages.push(typeof data === "string" ? data : new Uint8Array(data)));
  await client.subscribe(channel, {
    onMessage: (data) => publications.push(typeof data === "string" ? data : new Uint8Array(data)),
  }).ready;
  return {
    send: (data) => client.send(data),
    close: () => client.close(),
    messages,
    publications,
    closed: client.closed,
  };
});

test("credentials of more than 64 KiB are malformed", () => {
  expect(decodeCommand(encodeRenewal({ token: "x".repeat(65_000) })).kind).toBe("renewal");
  expect(() => decodeCommand(encodeRenewal({ token: "x".repeat(66_000) }))).toThrow("too long");
});
