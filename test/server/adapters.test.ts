/** Tests requests, upgrades and messages with the current runtime's adapter. */
import net from "node:net";
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { systemClock } from "../../src/lib/clock.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import { listen } from "../../src/server/sockets/listen.ts";
import {
  AdapterFixture,
  ADAPTERS,
  closeOf,
  fasterClock,
  MESSAGE_BYTES_MAX,
  UNSENDABLE,
} from "./adapter_fixture.ts";
import { OPCODE, RawClient } from "./raw_client.ts";
import { codeOf, errorOf } from "../support/code_of.ts";
import { until } from "../support/until.ts";

let fixture: AdapterFixture;
beforeAll(async () => {
  fixture = await AdapterFixture.start();
});
afterAll(() => fixture.listener.close());

describe("requests", () => {
  test("the listener answers HTTP requests on its port", async () => {
    expect(fixture.listener.port).toBeGreaterThan(0);
    expect(fixture.listener.url).toBe(`http://127.0.0.1:${fixture.listener.port}`);
    const response = await fetch(`${fixture.listener.url}/http`);
    expect(response.headers.get("content-type")?.toLowerCase()).toBe("text/plain;charset=utf-8");
    expect(await response.text()).toBe("plain answer");
  });

  test("idle connections stay open for more than 60 s, because load balancers reuse them for that long", async () => {
    const response = await fetch(`${fixture.listener.url}/http`);
    await response.text();
    // Bun does not send the header `keep-alive`. See `idle_connections.test.ts` for its timeouts.
    const [, seconds = "Infinity"] = /timeout=(\d+)/.exec(response.headers.get("keep-alive") ?? "") ?? [];
    expect(Number(seconds)).toBeGreaterThan(60);
  });

  test("the handler gets the remote address of each request", async () => {
    await (await fetch(`${fixture.listener.url}/http`)).text();
    expect(fixture.remote?.address).toBe("127.0.0.1");
    expect(fixture.remote?.loopback).toBe(true);
    expect(fixture.remote?.port).toBeGreaterThan(0);
  });

  test("a request without a Host header, as HTTP/1.0 allows, has the same URL on every runtime", async () => {
    const tcp = net.connect(fixture.listener.port, "127.0.0.1");
    let answer = "";
    tcp.setEncoding("utf8").on("data", (data: unknown) => answer += String(data));
    tcp.write("GET /url HTTP/1.0\r\n\r\n");
    await until("it is answered", () => /http:\/\/localhost(:\d+)?\/url$/.test(answer));
    expect(answer).toMatch(/^HTTP\/1\.[01] 200 /);
    tcp.destroy();
  });

  test("requests and handshakes with a non-canonical path are refused, because they could bypass a proxy's path rules", async () => {
    const statusOf = async (path: string, headers: Record<string, string> = {}): Promise<number> => {
      const client = await RawClient.connect(fixture.listener.port, path, headers);
      await until("it is answered", () => client.head !== "" || client.ended);
      client.destroy();
      return client.status;
    };
    const disguised = (name: string): readonly string[] => [
      `/.\\${name}`,
      `/\\${name}`,
      `/./${name}`,
      `/x/../${name}`,
      `/x/%2E./${name}`,
      `/x/..\\${name}`,
      `//${name}`,
      `//x/${name}`,
      `/x/..//${name}`,
      `/%${name.charCodeAt(0).toString(16)}${name.slice(1)}`,
      `/${name}/x/..`,
      `/${name}/.`,
      `/${name}#x`,
      `/${"x/".repeat(70)}${"../".repeat(70)}${name}`,
      `http://localhost/x/../${name}`,
    ];
    const plain = { upgrade: "", connection: "close" };
    const statuses: Record<string, number> = {};
    for (const path of disguised("http")) statuses[path] = await statusOf(path, plain);
    expect(Object.entries(statuses).filter(([, status]) => status !== 400)).toEqual([]);
    fixture.latest = undefined;
    for (const path of disguised("echo")) await statusOf(path);
    expect(fixture.latest).toBeUndefined();
    for (const path of ["/http", "/http?x=/../\\", "http://localhost/http"]) {
      expect([path, await statusOf(path, plain)]).toEqual([path, 200]);
    }
    // A proxy reads the path `/x/http` here, but URL parsers take `x` for the host.
    expect(await statusOf("http:///x/http", plain)).not.toBe(200);
    // `/http;x=1` is a different path from `/http`, and the fixture does not serve it.
    expect(await statusOf("/http;x=1", plain)).toBe(400);
    expect(await statusOf("http://localhost/echo")).toBe(101);
  });

  test("a text response keeps its content type when the request has `connection: close`", async () => {
    const tcp = net.connect(fixture.listener.port, "127.0.0.1");
    let answer = "";
    tcp.setEncoding("utf8").on("data", (data: unknown) => answer += String(data));
    tcp.write(
      "POST /length HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length: 3\r\n\r\nabc",
    );
    await until("it is answered", () => tcp.closed);
    expect(answer.toLowerCase()).toContain("content-type: text/plain");
  });

  test("a response keeps the content type of its Blob, even if the request has `connection: close` and an unread body", async () => {
    const listener = await listen({
      port: 0,
      fetch: () => new Response(new Blob(["x"], { type: "image/png" })),
    });
    const tcp = net.connect(listener.port, "127.0.0.1");
    let answer = "";
    tcp.setEncoding("utf8").on("data", (data: unknown) => answer += String(data));
    tcp.write("POST / HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length: 3\r\n\r\nabc");
    await until("it is answered", () => tcp.closed);
    await listener.close();
    expect(answer.toLowerCase()).toContain("content-type: image/png");
  });

  test("a request can have a body of 3 MB", async () => {
    const response = await fetch(`${fixture.listener.url}/length`, {
      method: "POST",
      body: "x".repeat(3_000_000),
    });
    expect(await response.text()).toBe("3000000");
  });

  test("a request is answered with 500 and a JSON error when the handler throws", async () => {
    const response = await fetch(`${fixture.listener.url}/fails`);
    expect(response.status).toBe(500);
    expect(await response.json()).toEqual({
      error: { code: "internal", message: "the request handler failed" },
    });
  });

  test.each(Object.keys(UNSENDABLE))(
    "a response that cannot be sent is replaced by a response with 500 and a JSON error: %s",
    async (path) => {
      // Sends two requests, because a handler that reuses its Response object fails only the second time.
      const all = await Promise.all([1, 2].map(() => fetch(fixture.listener.url + path)));
      expect(all.map(({ status }) => status)).toContain(500);
      const failed = all.find(({ status }) => status === 500);
      expect(await failed?.json()).toMatchObject({ error: { code: "internal" } });
      expect(await (await fetch(`${fixture.listener.url}/http`)).text()).toBe("plain answer");
    },
  );

  test("a client cannot flood the log by making a handler fail repeatedly", async () => {
    const lines: string[] = [];
    const log = (message: string): void => void lines.push(message);
    const listener = await listen({
      port: 0,
      logger: { debug: log, info: log, warn: log, error: log },
      fetch: ({ url }) => Promise.reject(new Error(`no ${url}`)),
    });
    for (let time = 0; time < 50; time++) await (await fetch(`${listener.url}/${time}`)).text();
    await listener.close();
    expect(lines).toEqual(Array(10).fill("a request handler failed"));
  });

  test.each([
    ["was blocked", 10, 15, (next: () => void): unknown => setTimeout(next, 0)],
    ["is never idle", 300, 2, (next: () => void): unknown => setImmediate(next)],
  ])(
    "a listener does not reopen its port just because the event loop %s",
    async (_, turns, turnMs, schedule) => {
      const errors: string[] = [];
      const logger = { ...silentLogger, error: (message: string) => void errors.push(message) };
      const listener = await listen({
        port: 0,
        clock: fasterClock(100),
        logger,
        fetch: () => new Response(),
      });
      for (let turn = 0; turn < turns; turn++) {
        const end = performance.now() + turnMs;
        while (performance.now() < end);
        await new Promise<void>((resolve) => schedule(resolve));
      }
      await listener.close();
      expect(errors).toEqual([]);
    },
  );

  test("listen() rejects a port that is in use, and the error names the address", async () => {
    expect(await errorOf(listen({ port: fixture.listener.port, fetch: () => new Response() }))).toMatchObject(
      {
        code: "invalid-option",
        message: `cannot listen on 127.0.0.1:${fixture.listener.port}: the port is in use`,
      },
    );
  });

  test.each(["192.0.2.1", "fe80::1"])(
    "listen() rejects the address %s, which this machine does not have, and the error names the address",
    async (hostname) => {
      const problem = listen({ port: 0, hostname, fetch: () => new Response() });
      expect(await errorOf(problem)).toMatchObject({
        code: "invalid-option",
        message: expect.stringContaining(hostname),
      });
    },
  );

  test("listen() accepts an IPv6 address in brackets", async () => {
    // Listens on `hostname`. Returns the listener's address, or the error if this machine has no IPv6.
    const listenOn = async (hostname: string): Promise<string> => {
      const listener = await listen({ hostname, port: 0, fetch: () => new Response() });
      await listener.close();
      return new URL(listener.url).hostname;
    };
    const outcomes = ["::1", "[::1]"].map((hostname) => listenOn(hostname).catch((thrown) => thrown.message));
    const [bare, bracketed] = await Promise.all(outcomes);
    expect(["[::1]", "cannot listen on ::1:0: this machine has no such address"]).toContain(bare);
    expect(bracketed).toBe(bare);
  });

  test("listen() rejects the port 70000", async () => {
    expect(await codeOf(listen({ port: 70_000, fetch: () => new Response() }))).toBe("invalid-option");
  });
});

describe.each([...ADAPTERS])("upgrades with %s", (adapter) => {
  let fixture: AdapterFixture;
  beforeAll(async () => {
    fixture = await AdapterFixture.start(undefined, systemClock, {}, adapter);
  });
  afterAll(() => fixture.listener.close());

  test("a handler can refuse an upgrade with a normal HTTP response", async () => {
    const client = await RawClient.connect(fixture.listener.port, "/refused");
    await until("the refusal is there", () => client.body.includes("not you"));
    expect(client.status).toBe(403);
    expect(client.head.toLowerCase()).toContain("x-why: because");
    client.destroy();
  });

  test("a handshake that the `refuse` callback rejects gets a 403 and never reaches the handler", async () => {
    fixture.remote = undefined;
    const client = await RawClient.connect(fixture.listener.port, "/echo", {
      "sec-websocket-protocol": "stranger",
    });
    await until("the server has answered", () => client.head !== "");
    expect(client.status).toBe(403);
    await until("the refusal is complete", () => client.ended);
    expect(JSON.parse(client.body)).toEqual({ error: { code: "unauthorized", message: "not you" } });
    expect(fixture.remote).toBe(undefined);
  });

  test("middleware can refuse an upgrade after the route has accepted it", async () => {
    fixture.latest = undefined;
    const client = await RawClient.connect(fixture.listener.port, "/refused-late");
    await until("the refusal is there", () => client.body.includes("changed my mind"));
    expect(client.status).toBe(401);
    expect(fixture.latest).toBe(undefined);
    client.destroy();
  });

  test("an upgrade succeeds if middleware copies the response", async () => {
    const { client } = await fixture.raw("/decorated");
    expect(client.status).toBe(101);
    client.destroy();
  });

  test("a plain HTTP request to a WebSocket route is answered with 400", async () => {
    const response = await fetch(`${fixture.listener.url}/echo`);
    expect(response.status).toBe(400);
    await response.text();
  });

  const broken: readonly (readonly [string, Record<string, string>])[] = [
    ["without a version", { "sec-websocket-version": "" }],
    ["of another version", { "sec-websocket-version": "12" }],
    ["without a key", { "sec-websocket-key": "" }],
    ["with an invalid key", { "sec-websocket-key": "abc" }],
  ];
  test.each(broken)("a handshake %s is answered with 400 and a JSON error", async (_what, headers) => {
    fixture.latest = undefined;
    const client = await RawClient.connect(fixture.listener.port, "/echo", headers);
    await until("the refusal is there", () => client.body.includes('"bad-request"'));
    expect(client.status).toBe(400);
    expect(client.head.toLowerCase()).toContain("sec-websocket-version: 13");
    expect(fixture.latest).toBe(undefined);
    client.destroy();
  });

  test.each(["a,b", "a, b", "b , a", "b"])(
    "the server accepts the subprotocol that the handler chose from the offer '%s'",
    async (offer) => {
      const { client } = await fixture.raw("/plain", { "sec-websocket-protocol": offer });
      expect(client.head.toLowerCase()).toMatch(/sec-websocket-protocol: b(\r|$)/);
      client.destroy();
    },
  );
});

describe.each([...ADAPTERS])("messages with %s", (adapter) => {
  let fixture: AdapterFixture;
  beforeAll(async () => {
    fixture = await AdapterFixture.start(undefined, systemClock, {}, adapter);
  });
  afterAll(() => fixture.listener.close());

  test("text, binary and empty messages arrive unchanged", async () => {
    const { client, served, received } = await fixture.standard("/echo");
    client.send("grüße 🚢");
    client.send("");
    client.send(new Uint8Array([0, 1, 255]));
    client.send(new Uint8Array(0));
    await until("all four are back", () => received.length === 4);
    expect(received[0]).toBe("grüße 🚢");
    expect(received[1]).toBe("");
    expect([...new Uint8Array(received[2] as ArrayBuffer)]).toEqual([0, 1, 255]);
    expect((received[3] as ArrayBuffer).byteLength).toBe(0);
    expect(served.messages[2]?.constructor).toBe(Uint8Array);
    client.close();
  });

  test("messages of 1 MiB arrive in both directions", async () => {
    const { client, received } = await fixture.standard("/echo");
    const sent = new Uint8Array(1024 * 1024).map((_, index) => index * 7);
    client.send(sent);
    await until("it is back", () => received.length === 1);
    expect(new Uint8Array(received[0] as ArrayBuffer)).toEqual(sent);
    client.close();
  });

  test("long messages arrive whole, and are not overtaken by the short messages and the close frame behind them", async () => {
    const { client, served, received } = await fixture.standard("/plain");
    const closed = closeOf(client);
    const text = "größer ".repeat(100_000);
    const bytes = new Uint8Array(1_000_003).fill(7);
    for (const message of ["first", text, "short", bytes, "last"]) served.socket.send(message);
    served.socket.close(4008, "done");
    expect(await closed).toEqual({ code: 4008, reason: "done" });
    const [first, long, short, binary, last, ...more] = received;
    expect([first, long === text, short, last, more]).toEqual(["first", true, "short", "last", []]);
    const arrived = new Uint8Array(binary as ArrayBuffer);
    expect([arrived.byteLength, arrived.every((byte) => byte === 7)]).toEqual([1_000_003, true]);
  });

  test("1,000 text and binary messages keep their order", async () => {
    const { client, received } = await fixture.standard("/echo");
    for (let index = 0; index < 1_000; index++) {
      client.send(index % 2 === 0 ? `message ${index}` : new Uint8Array([index & 255, index >> 8]));
    }
    await until("all are back", () => received.length === 1_000);
    const numbers = received.map((data) => {
      if (typeof data === "string") return Number(data.slice(8));
      const bytes = new Uint8Array(data);
      return (bytes[0] ?? 0) + 256 * (bytes[1] ?? 0);
    });
    expect(numbers).toEqual(Array.from({ length: 1_000 }, (_, index) => index));
    client.close();
  });

  test("sending the same array again after changing it delivers the new bytes", async () => {
    const { client, served, received } = await fixture.standard("/plain");
    const bytes = new Uint8Array(1);
    for (const number of [1, 2, 3]) {
      served.socket.send(bytes.fill(number));
      await until("the message has arrived", () => received.length === number);
    }
    client.close();
    expect(received.map((data) => new Uint8Array(data as ArrayBuffer)[0])).toEqual([1, 2, 3]);
  });

  test("changing the bytes of a received message does not change other messages", async () => {
    const { client, served } = await fixture.raw("/plain");
    served.onMessage = (data) => {
      if (typeof data !== "string") new Uint8Array(data.buffer).fill(255, 1);
    };
    for (let index = 0; index < 200; index++) client.send(OPCODE.binary, new Uint8Array([index, 7, 7, 7]));
    await until("all have arrived", () => served.messages.length === 200);
    expect(served.messages.map((data) => (data as Uint8Array)[0])).toEqual(
      Array.from({ length: 200 }, (_, index) => index),
    );
    expect(served.messages.every((data) => (data as Uint8Array).buffer.byteLength === 4)).toBe(true);
    client.destroy();
  });

  test.each(
    [["text", "x".repeat(MESSAGE_BYTES_MAX + 1)], ["binary", new Uint8Array(MESSAGE_BYTES_MAX + 1)]] as const,
  )(
    "a %s message above the limit closes the socket with 1009 and is dropped",
    async (_kind, data) => {
      const { client, served } = await fixture.standard("/plain");
      const closed = closeOf(client);
      client.send(data);
      expect((await closed).code).toBe(1009);
      await until("the server side has ended", () => served.closes.length === 1);
      expect(served.closes[0]?.code).toBe(1009);
      expect(served.messages).toEqual([]);
    },
  );

  test("the size limit for text messages counts UTF-8 bytes, not characters", async () => {
    const { client, served } = await fixture.standard("/plain");
    const closed = closeOf(client);
    client.send("€".repeat(Math.floor(MESSAGE_BYTES_MAX / 3)));
    client.send("€".repeat(Math.floor(MESSAGE_BYTES_MAX / 3) + 1));
    expect((await closed).code).toBe(1009);
    expect(served.messages.length).toBe(1);
  });
});

describe.each([...ADAPTERS])("backpressure with %s", (adapter) => {
  let fixture: AdapterFixture;
  beforeAll(async () => {
    fixture = await AdapterFixture.start(undefined, systemClock, {}, adapter);
  });
  afterAll(() => fixture.listener.close());

  test(
    "the server buffers all messages for a client that does not read, and calls drain once the buffer is flushed",
    async () => {
      const { client, served } = await fixture.raw("/plain");
      client.pause();
      const chunk = new Uint8Array(64 * 1024);
      const count = 512;
      for (let index = 0; index < count; index++) {
        const message = chunk.slice();
        message[0] = index & 255;
        expect(served.socket.send(message)).toBe(true);
        if (index % 32 === 0) await new Promise((resolve) => setTimeout(resolve, 0));
      }
      expect(served.socket.bufferedBytes).toBeGreaterThan(4 * 1024 * 1024);
      const drains = served.drains;
      client.resume();
      await until("everything has left", () => served.socket.bufferedBytes === 0);
      await until("all messages have arrived", () => client.frames.length === count);
      await until("drain was announced", () => served.drains > drains);
      expect(client.frames.map((frame) => frame.payload[0])).toEqual(
        Array.from({ length: count }, (_, index) => index & 255),
      );
      client.destroy();
    },
    20_000,
  );

  test("buffered bytes do not count as sent when the client resets the connection", async () => {
    const { client, served } = await fixture.raw("/plain");
    client.pause();
    for (let count = 0; count < 2_000; count++) served.socket.send(new Uint8Array(10_000));
    await fixture.roundTrip();
    const reported: number[] = [];
    served.onDrain = () => void reported.push(served.socket.bufferedBytes);
    client.destroy();
    await until("the socket has closed", () => served.closes.length === 1);
    expect(reported).not.toContain(0);
  });

  test("bufferedBytes returns to 0 after a short message", async () => {
    const { client, served } = await fixture.raw("/plain");
    served.socket.send("small");
    await until("it has left", () => served.socket.bufferedBytes === 0);
    await until("it has arrived", () => client.frames.length === 1);
    client.destroy();
  });
});
