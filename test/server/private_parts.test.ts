/** A new version of a runtime may lack the undocumented parts that the server uses. */
import { expect, test } from "bun:test";
import { once } from "node:events";
import { connect } from "node:tls";
import { silentLogger } from "../../src/lib/logger.ts";
import { listen } from "../../src/server/sockets/listen.ts";
import { ensureTlsBackpressure, guardTlsConnection } from "../../src/server/sockets/deno_tls.ts";
import { CERTIFICATE, PRIVATE_KEY } from "../support/certificates.ts";
import { emptyFolder } from "../support/getting.ts";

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

test("this runtime has all private parts that a TLS server uses", async () => {
  const lines = [], logger = { ...silentLogger, warn: (message) => lines.push(message) };
  await using folder = emptyFolder();
  const tls = {
    certFile: folder.write("cert.pem", CERTIFICATE),
    keyFile: folder.write("key.pem", PRIVATE_KEY),
  };
  const listener = await listen({ port: 0, tls, logger, fetch: () => new Response("ok") });
  const socket = connect({ host: "127.0.0.1", port: listener.port, rejectUnauthorized: false });
  socket.write("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n");
  await once(socket, "data");
  socket.destroy();
  await listener.close();
  expect(lines).toEqual([]);
});
