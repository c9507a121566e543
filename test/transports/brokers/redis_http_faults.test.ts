/** Tests how a cluster survives failures of Redis's HTTP endpoint. Uses the real clock. */
import { afterAll, beforeAll, describe } from "bun:test";
import { startUpstashServer } from "../../../examples/upstash_server.ts";
import { listen, type Listener } from "../../../mod.ts";
import { type Redis, startRedis, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { survivesFaults } from "./broker_faults.ts";

const START_MS = 60_000;

/**
 * `passes`: forwards requests. `nothing`: leaves them unanswered. A number: answers with this HTTP status.
 */
type Mode = "passes" | "nothing" | 429 | 500;

/** A proxy in front of the HTTP endpoint that can intercept requests and answer them itself. */
class Front {
  readonly #target: string;
  #mode: Mode = "passes";
  #changed = new AbortController();
  /** The number of requests received since the last mode change. */
  requests = 0;
  listener: Listener | undefined;

  constructor(target: string) {
    this.#target = target;
  }

  /** Changes the mode, breaks all open streams and ends all unanswered requests. */
  set mode(mode: Mode) {
    this.#mode = mode;
    this.requests = 0;
    this.#changed.abort();
    this.#changed = new AbortController();
  }

  async start(): Promise<string> {
    const { port } = this.listener = await listen({ port: 0, fetch: (request) => this.#answer(request) });
    return `http://:T@127.0.0.1:${port}`;
  }

  async #answer(request: Request): Promise<Response> {
    this.requests++;
    const { signal } = this.#changed;
    if (this.#mode === "nothing") {
      await new Promise((resolve) => signal.addEventListener("abort", resolve));
      return new Response("too late", { status: 503 });
    }
    if (this.#mode !== "passes") return Response.json({ error: "ERR not now" }, { status: this.#mode });
    const { pathname } = new URL(request.url);
    const headers = new Headers();
    for (const name of ["authorization", "accept", "content-type", "upstash-encoding"]) {
      const value = request.headers.get(name);
      if (value !== null) headers.set(name, value);
    }
    const body = await request.text();
    try {
      const answer = await fetch(this.#target + pathname, { method: "POST", headers, body });
      const type = answer.headers.get("content-type") ?? "";
      return new Response(answer.body === null ? null : endedBy(signal, answer.body), {
        status: answer.status,
        headers: { "content-type": type },
      });
    } catch {
      return new Response("cut", { status: 502 });
    }
  }
}

/** Returns a copy of `body` that ends when `signal` aborts. */
function endedBy(signal: AbortSignal, body: ReadableStream<Uint8Array>): ReadableStream<Uint8Array> {
  const reader = body.getReader();
  const cut = (): void => void reader.cancel().catch(() => undefined);
  signal.addEventListener("abort", cut);
  return new ReadableStream({
    async pull(controller) {
      const { value, done } = await reader.read().catch(() => ({ value: undefined, done: true }));
      if (done || value === undefined) controller.close();
      else controller.enqueue(value);
    },
    cancel: cut,
  });
}

describe.skipIf(withoutBrokers)("a cluster over Redis by HTTP", () => {
  let redis: Redis;
  let server: Listener;
  let front: Front;
  let url: string;
  beforeAll(async () => {
    redis = await startRedis();
    server = await startUpstashServer({ port: 0, redis: redis.url, token: "T" });
    front = new Front(server.url);
    url = await front.start();
  }, START_MS);
  afterAll(async () => {
    if (front !== undefined) front.mode = "passes";
    await front?.listener?.close();
    await server?.close();
    await redis?.[Symbol.asyncDispose]();
  });

  /** Returns a fault that puts the proxy into `mode` until the given number of requests has arrived. */
  const answers = (mode: Mode, requests: number) => async () => {
    front.mode = mode;
    await until(`${requests} requests`, () => front.requests >= requests);
    front.mode = "passes";
  };
  // One round of connection attempts makes six requests: each of the three nodes subscribes to its own
  // channel and to the discovery channel.
  survivesFaults("redis by HTTP", () => ({ transportType: "redis", redisConnectionString: url }), [
    { what: "cuts every stream", harm: answers("passes", 0) },
    { what: "answers 429 to several attempts to connect", harm: answers(429, 18) },
    { what: "answers 500 to several attempts to connect", harm: answers(500, 18) },
    { what: "does not answer attempts to connect", harm: answers("nothing", 6) },
  ]);
});
