/** The SDK behind a proxy that holds each response back until it ends. */
import { describe, expect, test } from "bun:test";
import type { ServeOptions } from "../../../mod.ts";
import { overHttp } from "../../../src/client/http/mod.ts";
import { connect, type ConnectOptions, type FlotillaClient } from "../../../src/client/mod.ts";
import type { Bytes } from "../../../src/lib/bytes.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { randomBelow, seededRandom } from "../../../src/lib/random.ts";
import { codeOf } from "../../support/code_of.ts";
import { firstSeed } from "../../support/measure.ts";
import { type ServedNode, serveNode } from "../../support/served_node.ts";
import { until } from "../../support/until.ts";
import { PAGE, QUICK_CLUSTER, ROUTES } from "./app.ts";
import { type Balancer, startBalancer } from "./balancer.ts";

const WAIT_MS = 20_000;

interface Office extends AsyncDisposable {
  readonly a: ServedNode;
  readonly proxy: Balancer;
  /** Connects to `a`. Polls and POSTs go through the other node. */
  sdk(options?: ConnectOptions): Promise<FlotillaClient>;
}

async function office(routes: Partial<ServeOptions> = {}): Promise<Office> {
  const stack = new AsyncDisposableStack();
  const a = stack.use(await serveNode({ ...QUICK_CLUSTER, nodeId: "a" }, { ...ROUTES, ...routes }));
  const b = stack.use(await serveNode({ ...QUICK_CLUSTER, nodeId: "b", nodes: [a.url] }, ROUTES));
  await until("the peer", () => b.cluster.view().nodes.length === 2, WAIT_MS);
  const proxy = stack.use(await startBalancer([a.listener.port, b.listener.port]));
  proxy.buffers = "the response";
  const url = `ws://${proxy.host}/ws?at=${a.listener.port}`;
  return {
    a,
    proxy,
    sdk: (given) => connect(url, { token: "ann", fallback: overHttp, logger: silentLogger, ...given }),
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

/** Opens a session by hand, and waits until the node has ended its response. */
async function polledSession({ listener, cluster }: ServedNode) {
  const url = `${listener.url}/ws`, method = "POST";
  const first = await fetch(`${url}?token=ann`, {
    method,
    headers: { "flotilla-protocol": "plain", "flotilla-poll": "0", origin: PAGE },
  });
  const session = first.headers.get("flotilla-session") ?? "";
  return {
    received: (await first.arrayBuffer()).byteLength,
    id: (await cluster.user("ann").connections())[0]?.connectionId ?? "",
    async poll(received: number | string, given: Record<string, string> = {}): Promise<[number, number]> {
      const headers = { "flotilla-session": session, "flotilla-poll": `${received}`, origin: PAGE, ...given };
      const response = await fetch(url, { method, headers });
      return [response.status, (await response.arrayBuffer()).byteLength];
    },
  };
}

const connectionsOf = ({ cluster }: ServedNode): number => cluster.view().connections.local;

describe("the SDK behind a proxy that buffers", () => {
  test("gets each message once and in order, and the close, although answers are lost or cut", async () => {
    await using site = await office();
    const { a, proxy } = site, random = seededRandom(firstSeed(107));
    await using client = await site.sdk({ reconnect: false });
    const got: unknown[] = [], sent: string[] = [];
    let faults = 0, lost = 0;
    client.on("message", (data) => got.push(data));
    proxy.passes = (bytes) => {
      if (faults === 2 || random.float() < 0.4) return faults = 0, bytes;
      faults++;
      return random.float() < 0.5 ? (lost++, -1) : randomBelow(random, bytes + 1);
    };
    for (let step = 0; step < 40 || lost === 0; step++) {
      sent.push(`${step}`.padEnd(step === 20 ? 700_000 : randomBelow(random, 3_000), "ü"));
      await a.cluster.routeMessage(client.connectionId, sent.at(-1) as string);
      if (random.float() < 0.5) expect(await client.request(`${step}`)).toBe(`${step}`);
    }
    await until("all messages", () => got.length >= sent.length, WAIT_MS);
    faults = 0;
    proxy.passes = (bytes) => faults++ === 0 ? -1 : bytes;
    await a.cluster.closeConnection(client.connectionId, 4_100, "enough");
    expect(await client.closed).toEqual({ code: 4_100, reason: "enough" });
    expect(got).toEqual(sent);
  }, 60_000);

  test("gets a stream and closes, also if the proxy passes headers on", async () => {
    await using site = await office();
    site.proxy.buffers = "the body";
    const client = await site.sdk(), bytes = Uint8Array.from({ length: 3_000_000 }, (_, at) => at % 251);
    const got = new Promise<Bytes>((resolve) => client.on("stream", (stream) => resolve(stream.bytes())));
    await site.a.cluster.routeStream(client.connectionId, new Blob([bytes]).stream());
    expect((await got).every((byte, at) => byte === bytes[at]) && (await got).length).toBe(bytes.length);
    await client[Symbol.asyncDispose]();
    await until("the end of the connection", () => connectionsOf(site.a) === 0, WAIT_MS);
    expect(await codeOf(site.sdk({ token: "wrong" }))).toBe("unauthorized");
  }, 60_000);

  test("stays connected while idle, and says so when its polls stay unanswered", async () => {
    await using site = await office({ heartbeatTimeoutMs: 3_000 });
    await using client = await site.sdk({ reconnect: false });
    let polls = 0;
    site.proxy.passes = (bytes) => (polls++, bytes);
    await until("two pings", () => polls >= 2, WAIT_MS);
    expect(await client.request("hi")).toBe("hi");
    site.proxy.passes = () => -1;
    await site.a.cluster.routeMessage(client.connectionId, "lost");
    expect((await client.closed).code).toBe(1006);
    await until("the end of the connection", () => connectionsOf(site.a) === 0, WAIT_MS);
  }, 60_000);
});

describe("a session that is polled", () => {
  test("repeats only its latest batch, only so often, and only for its own page", async () => {
    await using a = await serveNode({ ...QUICK_CLUSTER, nodeId: "a" }, ROUTES);
    const { id, received, poll } = await polledSession(a);
    await a.cluster.routeMessage(id, "x".repeat(300_000));
    expect((await poll(received, { origin: "https://other.example" }))[0]).toBe(410);
    expect([(await poll("-1"))[0], (await poll(received + 1))[0]]).toEqual([400, 410]);
    for (let count = 0; count <= 16; count++) expect(await poll(received)).toEqual([200, 262_144]);
    expect((await poll(received))[0]).toBe(410);
    expect(await poll(received + 262_144)).toEqual([200, 300_005 - 262_144]);
    expect((await poll(received))[0]).toBe(410);
  }, 60_000);

  test("counts as a connection, and ends when its client does not poll", async () => {
    await using a = await serveNode({ ...QUICK_CLUSTER, nodeId: "a" }, {
      ...ROUTES,
      limits: { connections: 1 },
    });
    await polledSession(a);
    const second = await fetch(`${a.listener.url}/ws`, {
      method: "POST",
      headers: { "flotilla-protocol": "plain" },
    });
    await second.body?.cancel();
    expect(second.status).toBe(503);
    for (let count = 0; count < 500 && a.cluster.stats().rejected["slow-consumer"] !== 1; count++) {
      await a.cluster.broadcast("x".repeat(200_000));
    }
    expect(a.cluster.stats().rejected["slow-consumer"]).toBe(1);
    await until("the end of the connection", () => connectionsOf(a) === 0, WAIT_MS);
  }, 60_000);
});
