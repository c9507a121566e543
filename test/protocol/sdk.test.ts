import { expect, test } from "bun:test";
import { decodeCommand } from "../../src/protocol/sdk/to_commands.ts";
import { encodeRenewal } from "../../src/protocol/sdk/frames.ts";
import { SDK_CLIENT } from "./clients.ts";
import { protocolSuite } from "./suite.ts";

protocolSuite(SDK_CLIENT);

test("credentials of more than 64 KiB are malformed", () => {
  expect(decodeCommand(encodeRenewal({ token: "x".repeat(65_000) })).kind).toBe("renewal");
  expect(() => decodeCommand(encodeRenewal({ token: "x".repeat(66_000) }))).toThrow("too long");
});
