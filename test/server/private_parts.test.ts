/** A new version of a runtime may lack the undocumented parts that the server uses. */
import { expect, test } from "bun:test";
import { silentLogger } from "../../src/lib/logger.ts";
import { ensureTlsBackpressure, guardTlsConnection } from "../../src/server/sockets/deno_tls.ts";

test.each([
  ["has no handle", ensureTlsBackpressure, { encrypted: true }],
  ["has a handle without the known methods", ensureTlsBackpressure, {
    encrypted: true,
    _handle: { _parent: {} },
  }],
  ["cannot be found from its TCP connection", guardTlsConnection, { _handle: {} }],
])("Deno warns once if a TLS socket %s", (_, guard, socket) => {
  const effects = [], logger = { ...silentLogger, warn: (_message, { effect }) => effects.push(effect) };
  guard(socket, logger);
  guard(socket, logger);
  expect(effects).toEqual("Deno" in globalThis ? [expect.stringContaining("fill the memory")] : []);
});
