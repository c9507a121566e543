/** Tests that an HTTP connection on Bun times out between requests, but not while a request is being answered. */
import net from "node:net";
import { describe, expect, test } from "bun:test";
import { listen } from "../../mod.ts";
import { utf8 } from "../../src/lib/bytes.ts";
import type { Listener, ListenOptions } from "../../src/server/sockets/contract.ts";
import { until } from "../support/until.ts";

/** The test caps all timeouts at this value. Bun's timer ticks every 4 s, so the value must be above 4. */
const SECONDS_MAX = 5;

async function listenWithShortTimeouts(fetch: ListenOptions["fetch"]): Promise<Listener> {
  const { serve } = Bun;
  Bun.serve = (options) => {
    const { idleTimeout } = options as { idleTimeout: number };
    const server = serve(Object.assign(options, { idleTimeout: Math.min(idleTimeout, SECONDS_MAX) }));
    const timeout = server.timeout.bind(server);
    server.timeout = (request, seconds) => timeout(request, Math.min(seconds, SECONDS_MAX));
    return server;
  };
  return await listen({ port: 0, fetch }).finally(() => Bun.serve = serve);
}

describe.skipIf(!("Bun" in globalThis))("HTTP connections on Bun", () => {
  test(
    "an unfinished second request times out, but a slow handler and a silent response do not",
    async () => {
      const released = Promise.withResolvers<void>();
      async function* slowBody(): AsyncGenerator<Uint8Array> {
        yield utf8("early, ");
        await released.promise;
        yield utf8("late");
      }
      const listener = await listenWithShortTimeouts(async ({ url }) => {
        if (url.endsWith("/handler")) await released.promise;
        return new Response(url.endsWith("/body") ? slowBody() : "late");
      });
      try {
        const responses = [fetch(`${listener.url}/handler`), await fetch(`${listener.url}/body`)];
        const stranger = net.connect(listener.port, "127.0.0.1").on("error", () => {});
        stranger.once("data", () => stranger.write("GET /")).write("GET / HTTP/1.1\r\nhost: x\r\n\r\n");
        await until("the server has closed the connection", () => stranger.closed);
        released.resolve();
        const texts = await Promise.all(responses.map(async (response) => (await response).text()));
        expect(texts).toEqual(["late", "early, late"]);
      } finally {
        released.resolve();
        await listener.close();
      }
    },
    20_000,
  );

  test(
    "after a file was sent, a connection stays open longer than one that never sent a request",
    async () => {
      const listener = await listen({ port: 0, fetch: () => new Response(Bun.file(import.meta.path)) });
      const open = (): net.Socket => net.connect(listener.port, "127.0.0.1").on("error", () => {}).resume();
      const request = "GET / HTTP/1.1\r\nhost: x\r\n\r\n";
      try {
        const balancer = open();
        balancer.write(request);
        await until("the file has arrived", () => balancer.bytesRead > Bun.file(import.meta.path).size);
        const stranger = open();
        await until("the server has closed the unused connection", () => stranger.closed);
        const { bytesRead } = balancer;
        balancer.write(request);
        await until("the second response has arrived", () => balancer.bytesRead > bytesRead);
      } finally {
        await listener.close();
      }
    },
    30_000,
  );
});
