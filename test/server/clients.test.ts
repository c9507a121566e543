/**
 * `GET /ws` over real sockets: which clients may connect, which ids they get, and how the server treats them.
 */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { silentLogger } from "../../src/lib/logger.ts";
import type { Listener } from "../../src/server/sockets/contract.ts";
import { serve, type ServeOptions } from "../../src/server/serve.ts";
import type { Identity } from "../../src/server/gateway/options.ts";
import { ACCEPTS_ALL, FakeCluster } from "../support/fake_cluster.ts";
import { OPCODE, RawClient } from "./raw_client.ts";
import { until } from "../support/until.ts";

let cluster: FakeCluster;
let listeners: Listener[];
let clients: RawClient[];

beforeEach(() => {
  cluster = new FakeCluster();
  listeners = [];
  clients = [];
});
afterEach(async () => {
  for (const client of clients) client.destroy();
  await Promise.all(listeners.map((listener) => listener.close()));
});

async function served(options: Partial<ServeOptions> = {}): Promise<Listener> {
  const listener = await serve(cluster, { port: 0, ...options });
  listeners.push(listener);
  return listener;
}

/** Connects and waits for the server's answer. */
async function connect(
  listener: Listener,
  path: string,
  headers: Record<string, string> = {},
): Promise<RawClient> {
  const client = await RawClient.connect(listener.port, path, headers);
  clients.push(client);
  await until("the server has answered", () => client.head !== "");
  return client;
}

/** Expects the server to accept the upgrade and then close the socket. Returns the close frame. */
async function turnedAway(client: RawClient): Promise<{ code: number; reason: string }> {
  expect(client.status).toBe(101);
  await until("the close frame is there", () => client.closeFrame() !== undefined);
  return client.closeFrame() ?? { code: 0, reason: "" };
}

async function onlyConnection(): Promise<string> {
  await until("a connection is registered", () => cluster.connections.size === 1);
  return [...cluster.connections.keys()][0] ?? "";
}

describe("connectionIds", () => {
  test("the connectionId of a client is the ?id= of the URL if the cluster has the option `dev`", async () => {
    const listener = await served();
    await connect(listener, "/ws?id=alice%20%C3%A4");
    expect(await onlyConnection()).toBe("alice ä");
    const details = cluster.connections.get("alice ä")?.details;
    expect(details).toMatchObject({ endpoint: "/ws", ownId: true, tags: {} });
    expect(details?.remoteAddress).toMatch(/^127\.0\.0\.1:\d+$/);
    expect(Math.abs((details?.connectedAt ?? 0) - Date.now())).toBeLessThan(10_000);
  });

  test("the connectionId of a client is 16 random bytes in base64url if the URL has no ?id=", async () => {
    const listener = await served();
    await connect(listener, "/ws");
    expect(await onlyConnection()).toMatch(/^[A-Za-z0-9_-]{22}$/);
    expect([...cluster.connections.values()][0]?.details.ownId).toBe(false);
  });

  test("a client that chooses its connectionId with ?id= is closed with 4001 if `authenticate` admits everybody", async () => {
    cluster.dev = false;
    const listener = await served({ authenticate: () => ({}) });
    const client = await connect(listener, "/ws?id=alice");
    await until(
      "the server has decided",
      () => cluster.connections.size > 0 || client.closeFrame() !== undefined,
    );
    expect(cluster.connections.size).toBe(0);
    expect(await turnedAway(client)).toEqual({
      code: 4001,
      reason: "?id= needs an authenticate that returns this connectionId, or dev for development",
    });
    expect(cluster.rejected.unauthorized).toBe(1);
  });

  test.each([["empty", ""], ["too long", "x".repeat(257)], ["with a control character", "a%00b"], [
    "that URLs cannot name",
    "..",
  ]])(
    "the connectionId cannot be a text that is %s: the client is closed with 4001",
    async (_what, id) => {
      const listener = await served();
      const client = await connect(listener, `/ws?id=${id}`);
      expect((await turnedAway(client)).code).toBe(4001);
      expect(cluster.connections.size).toBe(0);
      expect(cluster.rejected["bad-request"]).toBe(1);
    },
  );
});

describe("authenticate", () => {
  test("the option `authenticate` sets the connectionId and the tags of the client", async () => {
    const listener = await served({
      authenticate: (request) => ({
        connectionId: request.headers.get("x-user") ?? "nobody",
        tags: { tenant: "blue" },
      }),
    });
    await connect(listener, "/ws", { "x-user": "bob" });
    expect(await onlyConnection()).toBe("bob");
    expect(cluster.connections.get("bob")?.details).toMatchObject({ ownId: false, tags: { tenant: "blue" } });
  });

  test("a client is closed with 1011 before it is registered if `authenticate` returns invalid tags", async () => {
    const listener = await served({ authenticate: () => ({ tags: { tenant: 42 as unknown as string } }) });
    const client = await connect(listener, "/ws");
    expect(await turnedAway(client)).toEqual({ code: 1011, reason: "authentication failed" });
    expect(cluster.connections.size).toBe(0);
  });

  test("a client gets the connectionId that it requested with ?id= if `authenticate` returns the same id", async () => {
    const listener = await served({ authenticate: () => Promise.resolve({ connectionId: "bob" }) });
    await connect(listener, "/ws?id=bob");
    expect(await onlyConnection()).toBe("bob");
    expect(cluster.connections.get("bob")?.details.ownId).toBe(true);
  });

  test.each([
    ["another connectionId", { connectionId: "carol" }, "the id belongs to another user"],
    [
      "no connectionId",
      {},
      "?id= needs an authenticate that returns this connectionId, or dev for development",
    ],
  ])(
    "the option `authenticate` has to confirm the ?id= of a client. If it returns %s, the client is closed with 4001, even on loopback",
    async (_what, identity, reason) => {
      const listener = await served({ authenticate: () => identity });
      const client = await connect(listener, "/ws?id=bob");
      expect(await turnedAway(client)).toEqual({ code: 4001, reason });
      expect(cluster.rejected.unauthorized).toBe(1);
    },
  );

  test("a client is closed with 4001 if `authenticate` returns null", async () => {
    const listener = await served({ authenticate: () => null });
    const client = await connect(listener, "/ws");
    expect(await turnedAway(client)).toEqual({ code: 4001, reason: "unauthorized" });
  });

  test("a client is closed with 1011 if `authenticate` throws or rejects", async () => {
    const listener = await served({
      authenticate(request) {
        if (request.url.endsWith("?how=throw")) throw new Error("on purpose");
        return Promise.reject(new Error("on purpose"));
      },
    });
    for (const how of ["throw", "reject"]) {
      const client = await connect(listener, `/ws?how=${how}`);
      expect((await turnedAway(client)).code).toBe(1011);
    }
    expect(cluster.connections.size).toBe(0);
    expect(cluster.rejected["handler-failed"]).toBe(2);
  });

  test("the option `authenticate` may return a class instance that has a connectionId getter and extra fields", async () => {
    class Login {
      readonly claims = { sub: "alice" };
      get connectionId(): string {
        return this.claims.sub;
      }
    }
    await connect(await served({ authenticate: () => new Login() }), "/ws");
    await until("alice is registered", () => cluster.connections.has("alice"));
  });

  const notIdentities: readonly (readonly [string, unknown])[] = [
    ["undefined", undefined],
    ["false", false],
    ["true", true],
    ["a string", "alice"],
    ["an object with other properties", { user: "alice" }],
    ["an empty array", []],
    ["a Response", new Response(null, { status: 401 })],
    ["an Error", new Error("no")],
    ["a time in seconds", { expiresAt: Date.now() / 1_000 + 60 }],
  ];
  test.each(notIdentities)(
    "a client is closed with 1011 if `authenticate` returns %s instead of an identity",
    async (_what, returned) => {
      const listener = await served({ authenticate: () => returned as Identity | null });
      const client = await connect(listener, "/ws");
      expect(await turnedAway(client)).toEqual({ code: 1011, reason: "authentication failed" });
      expect(cluster.connections.size).toBe(0);
      expect(cluster.rejected["handler-failed"]).toBe(1);
    },
  );
});

describe("upgrade requests from different origins", () => {
  const cases: [string, Record<string, string>, Partial<ServeOptions>, number][] = [
    ["software that is not a browser", {}, {}, 101],
    ["a page of the node's own host", { origin: "http://localhost:1", host: "localhost:1" }, {}, 101],
    ["a page of the node's own host behind TLS", { origin: "https://localhost", host: "localhost" }, {}, 101],
    ["a page of another host", { origin: "https://evil.example" }, {}, 403],
    ["a development server, with dev", { origin: "http://localhost:2", host: "localhost:1" }, {}, 101],
    ["a development server on IPv6, with dev", { origin: "http://[::1]:5173" }, {}, 101],
    ["a host whose name only begins with localhost", { origin: "http://localhost.example" }, {}, 403],
    ["a listed local file", { origin: "file://" }, { origins: ["file://"] }, 101],
    ["an unlisted local file", { origin: "file://" }, { authenticate: () => ({}) }, 403],
    ["a sandboxed page, if local files are listed", { origin: "null" }, { origins: ["file://"] }, 403],
    ["a page in a list with spaces and a gap", { origin: "https://b.example" }, {
      origins: ["", " https://b.example/ "],
    }, 101],
    ["a page with the origin null", { origin: "null" }, {}, 403],
    ["a page with an invalid origin", { origin: "::" }, {}, 403],
    ["a listed page", { origin: "https://app.example" }, { origins: ["https://app.example"] }, 101],
    [
      "a listed app with its own scheme",
      { origin: "capacitor://localhost" },
      { origins: ["capacitor://localhost"] },
      101,
    ],
    [
      "an unlisted app with its own scheme",
      { origin: "tauri://localhost" },
      { origins: ["capacitor://localhost"] },
      403,
    ],
    ["an unlisted page", { origin: "http://app.example" }, { origins: ["https://app.example"] }, 403],
    [
      "a listed page whose origin is padded to an impossible length",
      { origin: `https://app.example:${"0".repeat(300)}443` },
      { origins: ["https://app.example"] },
      403,
    ],
    ["any page if the option origins is *", { origin: "https://evil.example" }, { origins: "*" }, 101],
    [
      "a page whose name an attacker resolves to 127.0.0.1, without authentication",
      { origin: "http://evil.example", host: "evil.example" },
      {},
      403,
    ],
    [
      "a page of the same host name, with authentication",
      { origin: "https://app.example", host: "app.example" },
      { authenticate: () => ({}) },
      101,
    ],
  ];
  test.each(cases)(
    "the origin check decides whether to accept an upgrade request from %s",
    async (_who, headers, options, status) => {
      const listener = await served(options);
      const client = await connect(listener, "/ws", headers);
      expect(client.status).toBe(status);
      expect(cluster.rejected.origin).toBe(status === 403 ? 1 : 0);
    },
  );

  test("the refusal of a page names its origin and the option that admits it", async () => {
    const { url } = await served();
    const response = await fetch(`${url}/ws`, { headers: { origin: "https://app.example" } });
    expect(((await response.json()) as { error: { message: string } }).error.message).toBe(
      'a page from "https://app.example" may not connect: list its origin in the option origins (--origins)',
    );
  });

  test("without the option `dev`, a page served from localhost is refused unless the option `origins` lists it", async () => {
    cluster.dev = false;
    cluster.publicUrl = "ws://localhost:1";
    const page = { origin: "http://localhost:1", host: "localhost:1" };
    expect((await connect(await served(), "/ws", page)).status).toBe(403);
    expect((await connect(await served({ authenticate: () => ({}) }), "/ws", page)).status).toBe(403);
    expect((await connect(await served({ origins: [page.origin] }), "/ws", page)).status).toBe(101);
  });

  test("the server accepts a web page whose origin matches the public URL of a node", async () => {
    const listener = await served();
    cluster.publicUrl = "wss://node.example";
    for (const [origin, status] of [["https://node.example", 101], ["http://node.example", 403]] as const) {
      expect((await connect(listener, "/ws", { origin })).status).toBe(status);
    }
  });
});

describe("a connected client", () => {
  test("a client receives the text and binary messages that the cluster delivers", async () => {
    const listener = await served();
    const client = await connect(listener, "/ws?id=alice");
    await onlyConnection();
    await cluster.routeMessage("alice", "text ä");
    await cluster.routeMessage("alice", new Uint8Array([1, 2, 3]));
    await until("both are there", () => client.frames.length === 2);
    expect(client.frames[0]).toEqual({ opcode: OPCODE.text, payload: new TextEncoder().encode("text ä") });
    expect(client.frames[1]).toEqual({ opcode: OPCODE.binary, payload: new Uint8Array([1, 2, 3]) });
  });

  test("onMessage receives each client message with the client's connectionId and the cluster", async () => {
    const heard: unknown[] = [];
    const listener = await served({
      onMessage: (connectionId, data, from) => void heard.push([connectionId, data, from === cluster]),
    });
    const client = await connect(listener, "/ws?id=alice");
    client.send(OPCODE.text, "hello");
    client.send(OPCODE.binary, new Uint8Array([9]));
    await until("both were heard", () => heard.length === 2);
    expect(heard).toEqual([["alice", "hello", true], ["alice", new Uint8Array([9]), true]]);
  });

  test("onMessage can answer a client through its `cluster` argument", async () => {
    const listener = await served({
      onMessage: async (connectionId, data, from) => {
        await from.routeText(connectionId, `you said ${data}`);
        await from.closeConnection(connectionId);
      },
    });
    const client = await connect(listener, "/ws?id=alice");
    client.send(OPCODE.text, "hello");
    await until("it is answered", () => client.frames.length > 0);
    expect(new TextDecoder().decode(client.frames[0]?.payload)).toBe("you said hello");
  });

  test.each<[string, number | undefined, number]>([
    ["one after the other", undefined, 1],
    ["and at most two at the same time with concurrency: 2", 2, 2],
  ])(
    "the messages of a client are handled in order, %s",
    async (_how, concurrency, expected) => {
      const begun: unknown[] = [];
      let running = 0, most = 0;
      const listener = await served({
        concurrency,
        async onMessage(_connectionId, data) {
          begun.push(data);
          most = Math.max(most, ++running);
          // Earlier messages take longer to handle. If the node did not keep the order, later ones would
          // overtake them.
          for (let turns = 9 - Number(data); turns > 0; turns--) {
            await (await fetch(`${listener.url}/healthz`)).text();
          }
          running--;
        },
      });
      const client = await connect(listener, "/ws?id=alice");
      const sent = ["1", "2", "3", "4", "5"];
      for (const data of sent) client.send(OPCODE.text, data);
      await until("all are handled", () => begun.length === sent.length && running === 0);
      expect([begun, most]).toEqual([sent, expected]);
    },
  );

  test("when onMessage rejects, the server closes the client with 1011, drops its later messages and logs the error", async () => {
    const errors: unknown[] = [], heard: unknown[] = [];
    cluster.logger = { ...silentLogger, error: (...line) => void errors.push(line) };
    const listener = await served({
      onMessage(_connectionId, data) {
        heard.push(data);
        return Promise.reject(new Error("on purpose"));
      },
    });
    const client = await connect(listener, "/ws?id=alice");
    client.send(OPCODE.text, "hello");
    client.send(OPCODE.text, "dropped");
    expect((await turnedAway(client)).code).toBe(1011);
    client.sendClose(1011);
    await until("it is unregistered", () => cluster.connections.size === 0);
    expect(cluster.rejected["handler-failed"]).toBe(1);
    expect(heard).toEqual(["hello"]);
    expect(errors).toEqual([["closing a client: onMessage failed", {
      connectionId: "alice",
      reason: "on purpose",
      stack: expect.stringContaining("clients.test.ts"),
    }]]);
  });

  test("a client is closed with 1009 when it sends a message longer than messageBytesMax", async () => {
    const listener = await served();
    const client = await connect(listener, "/ws?id=alice");
    await onlyConnection();
    client.send(OPCODE.binary, new Uint8Array(cluster.messageBytesMax + 1));
    expect((await turnedAway(client)).code).toBe(1009);
    client.sendClose(1009);
    await until("it is unregistered", () => cluster.connections.size === 0);
    expect(cluster.rejected["too-large"]).toBe(1);
  });

  test("a client is unregistered when its connection drops", async () => {
    const listener = await served();
    const client = await connect(listener, "/ws?id=alice");
    await onlyConnection();
    client.destroy();
    await until("it is unregistered", () => cluster.connections.size === 0);
  });

  test("a client is closed with 4409 when a newer client has the same id, and the newer client stays registered", async () => {
    const listener = await served();
    const first = await connect(listener, "/ws?id=alice");
    await onlyConnection();
    await connect(listener, "/ws?id=alice");
    expect((await turnedAway(first)).code).toBe(4409);
    first.sendClose(4409);
    await until("the first has ended", () => first.ended);
    await cluster.routeMessage("alice", "still there");
    expect(cluster.connections.size).toBe(1);
  });

  test("a client gets the first of the subprotocols that it offers", async () => {
    const listener = await served();
    const client = await connect(listener, "/ws", { "sec-websocket-protocol": "token.abc, flotilla" });
    expect(client.head.toLowerCase()).toMatch(/sec-websocket-protocol: token\.abc(\r|$)/);
  });
});

describe("a node that accepts no clients", () => {
  test("during shutdown, a node closes new connections with 1001 and a redirect", async () => {
    const listener = await served();
    cluster.goodbye = '{"redirect":"ws://127.0.0.1:1/ws"}';
    const client = await connect(listener, "/ws");
    expect(await turnedAway(client)).toEqual({ code: 1001, reason: cluster.goodbye });
    expect(cluster.connections.size).toBe(0);
  });

  test("a node that is not running closes new clients with 1001", async () => {
    const listener = await served();
    cluster.running = false;
    const client = await connect(listener, "/ws");
    expect(await turnedAway(client)).toEqual({ code: 1001, reason: "{}" });
  });
});

describe("serve", () => {
  test("serve() listens only on loopback addresses if the cluster has the option `dev`", async () => {
    const error = await served({ hostname: "0.0.0.0" }).catch((thrown: unknown) => thrown);
    expect(error).toMatchObject({ code: "invalid-option" });
    expect((error as Error).message).toContain('serve on "0.0.0.0": other machines reach this address');
    const { port } = await served({ hostname: "localhost" });
    expect(cluster.port).toBe(port);
    cluster.dev = false;
    await served({ hostname: "0.0.0.0" });
  });

  test.each<[string, unknown]>([
    ["clusterPort", 0],
    ["origins", "https://example.com"],
    ["origins", ["example.com"]],
    ["origins", ["localhost:3000"]],
    ["authenticate", 5],
    ["onMessage", {}],
    ["shutdown", true],
    ["hostname", 5],
    ["port", "8080"],
    ["heartbeatTimeoutMs", 1],
    ["orgins", []],
  ])(
    "serve() rejects a wrong value of the option %s, and the error names the option",
    async (name, value) => {
      const error = await served({ [name]: value }).catch((thrown: unknown) => thrown);
      expect(error).toMatchObject({ code: "invalid-option" });
      expect((error as Error).message).toContain(name);
    },
  );

  test("serve() does not reveal an invalid apiToken in its error message", async () => {
    const error = await served({ apiToken: ["s3cret"] as unknown as string }).catch((thrown: unknown) =>
      thrown
    );
    expect((error as Error).message).toBe(
      "apiToken must be ASCII text without spaces, not the given value (hidden)",
    );
  });

  test("serve() answers 426 to a request for /ws that is not an upgrade", async () => {
    const listener = await served();
    const response = await fetch(`${listener.url}/ws`);
    expect(response.status).toBe(426);
    expect(await response.json()).toMatchObject({ error: { code: "bad-request" } });
  });
});

describe("GET <channelName>", () => {
  test.each<[string, ServeOptions["trustProxy"], boolean]>([
    ["", undefined, true],
    [" if trustProxy has the address", ["127.0.0.1"], false],
  ])(
    "the server passes the socket of a node and the address of the node to the transport%s",
    async (_, trustProxy, isPrivate) => {
      const accepted: unknown[] = [];
      cluster.acceptor = {
        ...ACCEPTS_ALL,
        channelName: "/peers",
        accept(socket, remote) {
          accepted.push(remote);
          return {
            message: (data) => void socket.send(data),
            drain() {},
            close: () => void accepted.push("closed"),
          };
        },
      };
      const listener = await served({ trustProxy });
      const client = await connect(listener, "/peers");
      client.send(OPCODE.binary, new Uint8Array([1, 2]));
      await until("the echo is there", () => client.frames.length === 1);
      expect(accepted[0]).toMatchObject({ private: isPrivate, sameHost: true });
      client.destroy();
      await until("the transport heard of the end", () => accepted[1] === "closed");
    },
  );

  test("without a secret or the `dev` option, the server refuses other nodes and logs how to set a secret", async () => {
    const warnings: string[] = [];
    cluster.logger = { ...cluster.logger, warn: (message) => void warnings.push(message) };
    const accepted: unknown[] = [];
    cluster.acceptor = {
      ...ACCEPTS_ALL,
      accept: (_, remote) => {
        accepted.push(remote);
        return { message() {}, drain() {}, close() {} };
      },
    };
    cluster.secured = false;
    cluster.dev = false;
    const listener = await served();
    const node = await connect(listener, "/cluster");
    await until("it is accepted or refused", () => accepted.length > 0 || node.closeFrame() !== undefined);
    expect(node.closeFrame()?.reason).toContain("no secret");
    expect([accepted, cluster.rejected.unauthorized, warnings.length]).toEqual([[], 1, 1]);
    expect(warnings[0]).toContain("set the option secret");
    cluster.dev = true;
    expect((await connect(await served(), "/cluster")).status).toBe(101);
  });

  test("when many peers connect at once with a wrong secret, only a few of them get the reason for the refusal", async () => {
    let accepted = 0;
    cluster.acceptor = {
      ...ACCEPTS_ALL,
      admits: (subprotocol) => subprotocol === "known",
      accept: () => {
        accepted++;
        return { message() {}, drain() {}, close() {} };
      },
    };
    const listener = await served();
    const wrong = { "sec-websocket-protocol": "guessed" };
    const first = await connect(listener, "/cluster", wrong);
    await until("it is accepted or refused", () => accepted > 0 || first.closeFrame() !== undefined);
    expect(first.closeFrame()).toEqual({ code: 4001, reason: "this node has another secret" });
    const others = await Promise.all(Array.from({ length: 20 }, () => connect(listener, "/cluster", wrong)));
    expect(others.filter(({ status }) => status === 403).length).toBe(13);
    expect([accepted, cluster.rejected.unauthorized]).toEqual([0, 21]);
    const node = await connect(listener, "/cluster", { "sec-websocket-protocol": "known" });
    expect([node.status, node.head.includes("known"), accepted]).toEqual([101, true, 1]);
  });

  test("the /cluster endpoint refuses web pages, and exists only if the transport accepts sockets", async () => {
    const without = await connect(await served(), "/cluster");
    expect(without.status).toBe(404);
    cluster.acceptor = ACCEPTS_ALL;
    const page = await connect(await served(), "/cluster", { origin: "http://127.0.0.1" });
    expect(page.status).toBe(403);
    expect(cluster.rejected.origin).toBe(1);
  });
});
