/** The HTTP transport of one or two nodes: its hosts, its guards and its limits. */
import { describe, expect, test } from "bun:test";
import { createServer } from "node:http";
import { type AddressInfo, connect as connectTcp } from "node:net";
import { Hono } from "hono";
import { attach, bunSockets, createCluster, flotillaRoutes, type ServeOptions } from "../../../mod.ts";
import { overHttp } from "../../../src/client/http/mod.ts";
import {
  connect,
  type ConnectOptions,
  type FlotillaClient,
  type WebSocketConstructor,
} from "../../../src/client/mod.ts";
import { type Bytes, concatBytes, fromUtf8, utf8 } from "../../../src/lib/bytes.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import type { Signal } from "../../../src/protocol/http.ts";
import { RECORD, recordHead, RecordReader } from "../../../src/protocol/sdk/records.ts";
import type { ServerBindings } from "../../../src/server/sockets/contract.ts";
import { serveApp } from "../own_server.ts";
import { codeOf, errorOf } from "../../support/code_of.ts";
import { type ServedNode, serveNode } from "../../support/served_node.ts";
import { until } from "../../support/until.ts";
import { PAGE, QUICK_CLUSTER, ROUTES } from "./app.ts";
import { PageSource } from "./page_source.ts";

const WAIT_MS = 20_000;

function node(options: Partial<ServeOptions> = {}, peer?: ServedNode): Promise<ServedNode> {
  return serveNode({ ...QUICK_CLUSTER, nodeId: peer ? "b" : "a", nodes: peer ? [peer.url] : [] }, {
    ...ROUTES,
    ...options,
  });
}

const Blocked = class {
  constructor() {
    throw new Error("blocked");
  }
} as unknown as WebSocketConstructor;

function sdk(url: string, options: ConnectOptions = {}): Promise<FlotillaClient> {
  return connect(`${url}/ws`, {
    token: "ann",
    fallback: overHttp,
    WebSocket: Blocked,
    logger: silentLogger,
    ...options,
  });
}

const textRecord = (text: string): Bytes =>
  concatBytes(recordHead(RECORD.text, utf8(text).length), utf8(text));

async function statusOf(url: string, init: RequestInit = {}): Promise<number> {
  const response = await fetch(url, init);
  await response.body?.cancel();
  return response.status;
}

interface RawSession extends Disposable {
  readonly address: string;
  readonly texts: string[];
  readonly closed: Promise<number>;
  post(sequence: number, body: Bytes, headers?: Record<string, string>, at?: ServedNode): Promise<number>;
}

/** A plain client that speaks the wire format by hand, and answers no ping. */
async function rawSession(owner: ServedNode, given: Record<string, string> = {}): Promise<RawSession> {
  const end = new AbortController(), texts: string[] = [];
  const response = await fetch(`${owner.listener.url}/ws?token=ann`, {
    method: "POST",
    headers: { "flotilla-protocol": "plain", ...given },
    signal: end.signal,
  });
  const address = response.headers.get("flotilla-session") ?? "", records = new RecordReader(Infinity);
  const read = async (): Promise<number> => {
    for await (const chunk of response.body as unknown as AsyncIterable<Bytes>) {
      records.push(chunk);
      for (let signal: Signal | undefined; (signal = records.next()) !== undefined;) {
        if (signal.kind === "close") return signal.code;
        if (signal.kind === "message") texts.push(signal.data as string);
      }
    }
    return 1006;
  };
  return {
    address,
    texts,
    closed: read().catch(() => 1006),
    post: (sequence, body, headers = given, at = owner) =>
      statusOf(`${at.listener.url}/ws`, {
        method: "POST",
        body,
        headers: { "flotilla-session": address, "flotilla-sequence": `${sequence}`, ...headers },
      }),
    [Symbol.dispose]: () => end.abort(),
  };
}

const connectionsOf = ({ cluster }: Pick<ServedNode, "cluster">): number => cluster.view().connections.local;

describe("the SDK over HTTP", () => {
  test("gets streams, histories and close codes", async () => {
    await using a = await node();
    await using client = await sdk(a.url);
    const bytes = Uint8Array.from({ length: 3_000_000 }, (_, at) => at % 251);
    const got = new Promise<Bytes>((resolve) => client.on("stream", (stream) => resolve(stream.bytes())));
    await a.cluster.routeStream(client.connectionId, new Blob([bytes]).stream());
    expect((await got).every((byte, at) => byte === bytes[at]) && (await got).length).toBe(bytes.length);
    await client.channel("room:1").publish("kept");
    expect((await client.channel("room:1").history()).map(({ data }) => data)).toEqual(["kept"]);
    await a.cluster.closeConnection(client.connectionId, 1000, "schluß");
    expect(await client.closed).toEqual({ code: 1000, reason: "schluß" });
    expect(await codeOf(sdk(a.url, { token: "wrong" }))).toBe("unauthorized");
  });

  test("delivers what it has sent before close()", async () => {
    const got: unknown[] = [];
    await using a = await node({ onMessage: (_id, data) => got.push(data) });
    const client = await sdk(a.url), sent = Array.from({ length: 1_000 }, (_, at) => `${at}`.padEnd(600));
    for (const text of sent) client.send(text);
    client.close();
    await until("the end of the connection", () => connectionsOf(a) === 0, WAIT_MS);
    await until("all messages", () => got.length >= sent.length, WAIT_MS);
    expect(got).toEqual(sent);
  });

  test("falls back when the WebSocket hangs, and uses a WebSocket that works", async () => {
    await using a = await node();
    let made = 0, isHanging = true;
    const Hanging = class extends EventTarget {
      close(): void {}
    };
    const Counted = function (url: string, protocols: string[]): object {
      made++;
      return isHanging ? new Hanging() : new WebSocket(url, protocols);
    } as unknown as WebSocketConstructor;
    await using client = await sdk(a.url, {
      WebSocket: Counted,
      connectTimeoutMs: 1_500,
      reconnectDelayMs: 1,
    });
    await new Promise((resolve) => (client.on("reconnect", resolve), client.reconnect()));
    expect([await client.request("hi"), made]).toEqual(["hi", 1]);
    isHanging = false;
    await using without = await node({ httpClients: false });
    await using second = await sdk(without.url, { WebSocket: Counted });
    expect(await second.request("hi")).toBe("hi");
    expect((await errorOf(sdk(without.url))).message).toMatch("httpClients");
  });

  test("stays connected while idle, unlike a client that answers no ping", async () => {
    await using a = await node({ heartbeatTimeoutMs: 1_000 });
    await using client = await sdk(a.url, { reconnect: false });
    using page = new PageSource(`${a.listener.url}/events?token=ann`);
    await until("the page", () => page.events.length > 0, WAIT_MS);
    using silent = await rawSession(a);
    expect(await silent.closed).toBe(1006);
    expect([await client.request("hi"), page.events.length, connectionsOf(a)]).toEqual(["hi", 1, 2]);
  });

  test.each(["attach", "own server"])("works with %s, as /events does", async (host) => {
    const cluster = createCluster({ ...QUICK_CLUSTER, nodeId: "a", allowInMemory: true });
    const start = async (): Promise<{ port: number; close(): unknown }> => {
      if (host !== "attach") {
        const app = new Hono<ServerBindings>().route("/", flotillaRoutes(cluster, ROUTES));
        return await serveApp(app, cluster, ROUTES, { attach, bunSockets });
      }
      const server = createServer((_request, response) => response.writeHead(418).end());
      attach(cluster, server, ROUTES);
      await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
      return { port: (server.address() as AddressInfo).port, close: () => server.close() };
    };
    const server = await start();
    try {
      await cluster.start();
      const client = await sdk(`ws://127.0.0.1:${server.port}`);
      using page = new PageSource(`http://127.0.0.1:${server.port}/events?token=bob&channel=news`);
      await until("the page", () => page.dataOf("subscribed").length === 2, WAIT_MS);
      await client.channel("news").publish("hi");
      await until("the message", () => page.dataOf("message").length > 0, WAIT_MS);
      client.close();
      page.close();
      await until("the end of both connections", () => connectionsOf({ cluster }) === 0, WAIT_MS);
    } finally {
      await cluster.shutdown({ force: true });
      await server.close();
    }
  });
});

describe("an HTTP session", () => {
  test("takes POSTs at any node, but only with its secret, its protocol and its origin", async () => {
    await using a = await node();
    await using b = await node({}, a);
    await until("the peer", () => b.cluster.view().nodes.length === 2, WAIT_MS);
    using session = await rawSession(a, { origin: PAGE });
    const hi = textRecord("hi"), secret = session.address.slice(0, 32);
    for (const at of [a, b]) {
      const guess = { origin: PAGE, "flotilla-session": `${"0".repeat(32)}.a` };
      expect(await session.post(1, hi, guess, at)).toBe(410);
      expect(await session.post(1, new Uint8Array(100_000), guess, at)).toBe(410);
      expect(await session.post(1, hi, { origin: "https://other.example" }, at)).toBe(410);
      expect(await session.post(1, hi, {}, at)).toBe(410);
      expect(await session.post(1, hi, { origin: "https://evil.example" }, at)).toBe(403);
      const body = JSON.stringify({ node: "a", session: secret, data: "{}" });
      expect(
        await statusOf(`${at.listener.url}/emulation`, { method: "POST", body, headers: { origin: PAGE } }),
      ).toBe(410);
    }
    expect(await session.post(1, hi, { origin: PAGE, "flotilla-session": `${secret}.nobody` })).toBe(503);
    for (const at of [b, a]) expect(await session.post(1, hi, { origin: PAGE }, at)).toBe(204);
    await session.post(2, textRecord("last"));
    await until("the echo", () => session.texts.includes("last"), WAIT_MS);
    expect(session.texts).toEqual(["hi", "last"]);
    expect(JSON.stringify(await a.cluster.listConnections({ limit: 10 }))).not.toContain(secret);
    expect([await session.post(4, hi), await session.closed]).toEqual([410, 1002]);
  });

  test("is unknown to a node that has no HTTP clients", async () => {
    await using a = await node();
    await using b = await node({ httpClients: false }, a);
    await until("the peer", () => a.cluster.view().nodes.length === 2, WAIT_MS);
    using session = await rawSession(a);
    expect(await session.post(1, textRecord("hi"), { "flotilla-session": `${"0".repeat(32)}.b` })).toBe(410);
    expect(await statusOf(`${b.listener.url}/events?token=ann`)).toBe(404);
  });

  test.each(["/ws", "/events", "/connection/http_stream", "/connection/sse", "/emulation"])(
    "can be asked for at %s only by allowed pages",
    async (path) => {
      await using a = await node();
      const url = a.listener.url + path, method = path === "/events" ? "GET" : "POST";
      const preflight = await fetch(url, { method: "OPTIONS", headers: { origin: PAGE } });
      expect([preflight.status, preflight.headers.get("access-control-allow-origin")]).toEqual([204, PAGE]);
      for (const each of [method, "OPTIONS"]) {
        expect(await statusOf(url, { method: each, headers: { origin: "https://evil.example" } })).toBe(403);
      }
      expect(await statusOf(url, { method, headers: { "sec-fetch-site": "cross-site" } })).toBe(403);
    },
  );

  test("ends with 1009 at the head of a long message, and with 1002 for a wrong record", async () => {
    await using a = await node({ limits: { messageBytes: 1_000 } });
    for (const [body, code] of [[recordHead(RECORD.text, 1_001), 1009], [recordHead(7, 0), 1002]] as const) {
      using session = await rawSession(a);
      expect(await session.post(1, new Uint8Array(262_145))).toBe(413);
      await session.post(1, body);
      expect(await session.closed).toBe(code);
    }
  });

  test("of Centrifugo's protocol ends with that protocol's own error", async () => {
    await using a = await node({ limits: { messageBytes: 1_000 } });
    const url = `${a.listener.url}/connection/http_stream`, connect = '{"id":1,"connect":{"token":"ann"}}';
    for (const body of ["nonsense", '{"id":1,"subscribe":{}}', `${connect}\n{"id":"two"}`]) {
      const lines = (await (await fetch(url, { method: "POST", body })).text()).trimEnd().split("\n");
      expect(JSON.parse(lines.at(-1) ?? "").push.disconnect.code).toBe(3501);
    }
    for (const each of [url, `${a.listener.url}/emulation`]) {
      expect(await statusOf(each, { method: "POST", body: " ".repeat(150_000) })).toBe(413);
      expect(await statusOf(each, { method: "POST" })).toBe(400);
    }
  });

  test("delays the answer to a fast client until its messages are handled", async () => {
    let handled = 0;
    await using a = await node({ limits: { messagesPerSecond: 400 }, onMessage: () => handled++ });
    using session = await rawSession(a);
    const many = (count: number): Bytes =>
      Uint8Array.from({ length: 5 * count }, (_, at) => at % 5 === 0 ? 1 : 0);
    expect([await session.post(1, many(200)), handled]).toEqual([204, 200]);
  });

  test("ends when its client floods it without waiting for answers", async () => {
    await using a = await node({ limits: { bytesPerSecond: 1_000 } });
    const { body } = await fetch(`${a.listener.url}/connection/http_stream`, {
      method: "POST",
      body: '{"id":1,"connect":{"token":"ann"}}',
    });
    let text = "", posts: Promise<number>[] | undefined;
    for await (const chunk of body as unknown as AsyncIterable<Bytes>) {
      text += fromUtf8(chunk);
      if (posts !== undefined || !text.includes("\n")) continue;
      const { node, session } = JSON.parse(text.slice(0, text.indexOf("\n"))).connect;
      const post = { method: "POST", body: JSON.stringify({ node, session, data: "{}".padEnd(900_000) }) };
      posts = Array.from({ length: 6 }, () => statusOf(`${a.listener.url}/emulation`, post));
    }
    await Promise.all(posts ?? []);
    expect(text).toContain('"disconnect":{"code":3013');
  });

  test("makes room for newer messages within limits.unfinishedBytes", async () => {
    await using a = await node({ limits: { unfinishedBytes: 500_000 } });
    using first = await rawSession(a);
    using second = await rawSession(a);
    const half = concatBytes(recordHead(RECORD.bytes, 400_000), new Uint8Array(200_000));
    for (const session of [first, second]) expect(await session.post(1, half)).toBe(204);
    expect([await first.closed, await second.post(2, new Uint8Array(1))]).toEqual([1008, 204]);
  });

  test("counts towards limits.connections until its client has gone", async () => {
    await using a = await node({ limits: { connections: 1 } });
    expect(await statusOf(`${a.listener.url}/events?token=ann`, { method: "HEAD" })).toBe(200);
    const first = await rawSession(a);
    expect((await errorOf(sdk(a.url))).message).toMatch("503");
    const full = await fetch(`${a.listener.url}/events?token=ann`);
    expect([full.status, /^retry: \d+\n$/.test(await full.text())]).toEqual([200, true]);
    first[Symbol.dispose]();
    await until("the end of the connection", () => connectionsOf(a) === 0, WAIT_MS);
    await using client = await sdk(a.url, { reconnect: false });
    await a.listener.close();
    expect((await client.closed).code).toBe(1001);
  });

  test("ends when its client does not read", async () => {
    await using a = await node();
    const tcp = connectTcp(a.listener.port, "127.0.0.1").on("error", () => {}).pause();
    tcp.write("GET /events?token=ann&channel=news HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n");
    try {
      const publish = async (): Promise<number> =>
        (await a.cluster.channel("news").publish("x".repeat(200_000))).connections;
      await until("the subscription", async () => await publish() === 1, WAIT_MS);
      for (let count = 0; count < 500 && await publish() === 1; count++) {
        await new Promise((go) => setTimeout(go, 1));
      }
      await until("the refusal", () => a.cluster.stats().rejected["slow-consumer"] === 1, WAIT_MS);
    } finally {
      tcp.destroy();
    }
  });
});
