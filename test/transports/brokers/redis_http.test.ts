import { expect, test } from "bun:test";
import { listen } from "../../../mod.ts";
import { utf8 } from "../../../src/lib/bytes.ts";
import { openRedisHttp } from "../../../transports/brokers/redis_http.ts";
import { until, within } from "../../support/until.ts";

const CLOSE_MS = 2_000;

/**
 * Starts a fake Redis HTTP endpoint. It confirms each subscription and then keeps the response open forever.
 */
async function startEndless() {
  const open = new Set<string>();
  const listener = await listen({
    port: 0,
    fetch(request) {
      const channel = new URL(request.url).pathname.replace("/subscribe/", "");
      const body = new ReadableStream<Uint8Array>({
        start(controller) {
          open.add(channel);
          controller.enqueue(utf8(`data: subscribe,${channel},1\n\n`));
        },
        cancel: () => void open.delete(channel),
      });
      return new Response(body, { headers: { "content-type": "text/event-stream" } });
    },
  });
  return { open, listener };
}

test("closing a connection over HTTP ends its streams, even if fetch ignores the signal", async () => {
  const { open, listener } = await startEndless();
  const { fetch } = globalThis;
  const forgetful = (url: string, init?: RequestInit) => fetch(url, { ...init, signal: null });
  globalThis.fetch = forgetful as typeof fetch;
  try {
    const ignored = { message() {}, lost() {} };
    const endpoint = { origin: listener.url, token: "T" };
    const { signal } = new AbortController();
    const connection = await openRedisHttp(endpoint, ["one", "two"], ignored, signal);
    expect([...open].sort()).toEqual(["one", "two"]);
    await within("the connection to close", connection.close(), CLOSE_MS);
    await until("the streams to end", () => open.size === 0);
  } finally {
    globalThis.fetch = fetch;
    await listener.close();
  }
});
