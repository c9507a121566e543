/** How `connect()` succeeds and fails. Uses sockets in memory. */
import { describe, expect, test } from "bun:test";
import {
  decodeRenewal,
  encodeData,
  encodeHello,
  encodeRenew,
  SUBPROTOCOL,
} from "../../src/protocol/sdk/frames.ts";
import { connect } from "../../src/client/connect.ts";
import type { ConnectOptions, WebSocketConstructor } from "../../src/client/contract.ts";
import type { Bytes } from "../../src/lib/bytes.ts";
import { codeOf, errorOf } from "../support/code_of.ts";
import { until } from "../support/until.ts";
import { SimClock } from "../support/sim_clock.ts";
import { FakeNode, type FakeSocket, welcome } from "./fake_node.ts";

const onlySocket = (node: FakeNode): FakeSocket => node.sockets[0] as FakeSocket;

describe("a client that connects", () => {
  test("a new client offers the subprotocol, and takes its connectionId and nodeId from the hello", async () => {
    const node = new FakeNode();
    const client = await node.connect();
    expect(onlySocket(node).offered).toEqual([SUBPROTOCOL]);
    expect(onlySocket(node).url).toBe("ws://node.test/ws?token=secret");
    expect(onlySocket(node).binaryType).toBe("arraybuffer");
    expect([client.connectionId, client.nodeId]).toEqual(["alice", "n1"]);
    client.close();
  });

  test("a new client emits `message`, `stream` and `close` events in order, even if they directly follow the hello", async () => {
    const node = new FakeNode((socket) => {
      welcome(socket);
      socket.say("one");
      socket.stream(1, [new Uint8Array([5])]);
      socket.say("two");
      socket.lose(1001, "leaving");
    });
    // These async wrappers delay the `on()` calls below by a few microtasks, as an application's wrappers
    // would. The listeners must not miss any event.
    const open = async () => await (async () => await node.connect())();
    const client = await open();
    const heard: unknown[] = [];
    client.on("message", (data) => void heard.push(data));
    client.on("stream", (stream) => void heard.push(stream.id));
    client.on("close", (close) => void heard.push(close));
    const close = { code: 1001, reason: "leaving" };
    expect(await client.closed).toEqual(close);
    expect(heard).toEqual(["one", 1, "two", close]);
  });

  test("connecting fails with `timeout` if no hello arrives within connectTimeoutMs", async () => {
    const clock = new SimClock();
    const node = new FakeNode((socket) => socket.open());
    let said: unknown;
    node.connect({ clock, connectTimeoutMs: 500 }).catch((thrown) => void (said = thrown));
    await clock.advance(499);
    expect(said).toBe(undefined);
    await clock.advance(1);
    expect(said).toMatchObject({ code: "timeout" });
    expect(onlySocket(node).closedWith?.code).toBe(1000);
  });
});

describe("connect", () => {
  const unopened = (): void => undefined;

  test.each<[string, string, (socket: FakeSocket) => void]>([
    ["rejects with unauthorized if the node closes with 4001", "unauthorized", (socket) => {
      socket.open();
      socket.lose(4001, "who are you?");
    }],
    ["rejects with node-lost if the node closes with another code", "node-lost", (socket) => {
      socket.open();
      socket.lose(1001, "leaving");
    }],
    [
      "rejects with node-lost if the connection is refused",
      "node-lost",
      (socket) => socket.fail("ECONNREFUSED"),
    ],
    ["rejects with unsupported if the server answers without the subprotocol", "unsupported", (socket) => {
      socket.open("");
    }],
    ["rejects with malformed if the first message is a text", "malformed", (socket) => {
      socket.open();
      socket.say("hi");
    }],
    ["rejects with malformed if the first message is not a hello", "malformed", (socket) => {
      socket.open();
      socket.say(encodeData(1, new Uint8Array(1)));
    }],
    ["rejects with malformed if the hello cannot be decoded", "malformed", (socket) => {
      socket.open();
      socket.say(encodeHello("alice", "n1").slice(0, -1));
    }],
    ["rejects with timeout if the socket does not open", "timeout", unopened],
  ])("connect() %s", async (_, code, begin) => {
    const node = new FakeNode(begin);
    const thrown = await node.connect({ connectTimeoutMs: 20 }).catch((error) => error);
    expect(thrown).toMatchObject({ name: "FlotillaError", code });
    expect(thrown.message).toContain("connect to ws://node.test/ws: ");
    expect(thrown.message).not.toContain("secret");
    await until("no socket is left open", () => onlySocket(node).readyState === 3);
  });

  test.each([
    [4001, "who are you?", "who are you?"],
    [1001, "{}", "the node takes no clients, because it was not started or is shutting down"],
  ])(
    "connect() rejects with an error whose message explains the close code %d",
    async (code, reason, explanation) => {
      const node = new FakeNode((socket) => {
        socket.open();
        socket.lose(code, reason);
      });
      expect((await errorOf(node.connect())).message).toMatch(explanation);
    },
  );

  test("connect() rejects with `aborted` if the signal is aborted before the node's `hello` frame arrives", async () => {
    const node = new FakeNode((socket) => socket.open());
    const abort = new AbortController();
    const failed = node.connect({ signal: abort.signal }).catch((error) => error);
    await until("the socket is there", () => node.sockets.length === 1);
    abort.abort();
    expect(await failed).toMatchObject({ code: "aborted" });
    expect(onlySocket(node).closedWith).toBeDefined();
  });

  test("connect() opens no socket if the signal was aborted before the call", async () => {
    const node = new FakeNode();
    expect(await codeOf(node.connect({ signal: AbortSignal.abort() }))).toBe("aborted");
    expect(node.sockets).toEqual([]);
  });

  test("connect() ignores a signal that is aborted after the hello", async () => {
    const node = new FakeNode();
    const abort = new AbortController();
    const client = await node.connect({ signal: abort.signal });
    abort.abort();
    expect(client.send("still here")).toBe(true);
    expect(onlySocket(node).texts).toEqual(["still here"]);
    client.close();
  });

  test("connect() closes the socket if the hello arrives after connectTimeoutMs", async () => {
    const node = new FakeNode((socket) => socket.open());
    expect(await codeOf(node.connect({ connectTimeoutMs: 5 }))).toBe("timeout");
    onlySocket(node).say(encodeHello("alice", "n1"));
    await until("the socket is closed", () => onlySocket(node).readyState === 3);
    expect(onlySocket(node).closedWith?.code).toBe(1000);
  });
});

describe("query", () => {
  const hanging = (): Promise<never> => new Promise(() => undefined);

  test("the option `query` adds its parameters to those of the URL", async () => {
    const node = new FakeNode();
    const client = await node.connect({ query: async () => ({ token: "fresh", room: "1" }) });
    expect(onlySocket(node).url).toBe("ws://node.test/ws?token=fresh&room=1");
    client.close();
  });

  test("a renewal turns the values of `query` into text, as the URL does", async () => {
    const node = new FakeNode();
    const client = await node.connect({ query: () => JSON.parse('{ "after": 17, "room": null }') });
    const socket = onlySocket(node);
    expect(socket.url).toBe("ws://node.test/ws?token=secret&after=17&room=null");
    const renewal = new Promise<string | Bytes>((resolve) => socket.send = resolve);
    socket.say(encodeRenew());
    expect(decodeRenewal(await renewal as Bytes)).toBe("after=17&room=null");
    client.close();
  });

  test("the client does not send a renewal that the node would refuse as too long", async () => {
    const node = new FakeNode();
    const tokens = ["first", "x".repeat(17_000), "short"];
    const client = await node.connect({ query: () => ({ token: tokens.shift() ?? "" }) });
    const socket = onlySocket(node);
    const renewal = new Promise<string | Bytes>((resolve) => socket.send = resolve);
    socket.say(encodeRenew());
    socket.say(encodeRenew());
    expect(decodeRenewal(await renewal as Bytes)).toBe("token=short");
    client.close();
  });

  test("connecting fails at once if the WebSocket reports an error but no close, as on Node 22", async () => {
    const node = new FakeNode((socket) => socket.fail("refused", false));
    expect(await codeOf(node.connect({ connectTimeoutMs: 3_000 }))).toBe("node-lost");
  });

  test("connecting fails with `timeout` if the option `query` takes longer than connectTimeoutMs", async () => {
    const clock = new SimClock();
    let said: unknown;
    new FakeNode().connect({ clock, connectTimeoutMs: 500, query: hanging }).catch((thrown) =>
      void (said = thrown)
    );
    await clock.advance(499);
    expect(said).toBe(undefined);
    await clock.advance(1);
    expect(said).toMatchObject({ code: "timeout" });
  });

  test("connect() opens no socket after an abort during the `query` callback", async () => {
    const node = new FakeNode();
    const abort = new AbortController();
    let answer: (query: Record<string, string>) => void = () => undefined;
    const query = (): Promise<Record<string, string>> => new Promise((resolve) => void (answer = resolve));
    const failed = node.connect({ query, signal: abort.signal }).catch((error) => error);
    abort.abort();
    expect(await failed).toMatchObject({ code: "aborted" });
    answer({});
    await Promise.resolve();
    expect(node.sockets).toEqual([]);
  });

  test("connecting fails with the error that the callback `query` throws", async () => {
    const query = (): never => {
      throw new Error("no token today");
    };
    const thrown = await new FakeNode().connect({ query }).catch((error) => error);
    expect(thrown).toMatchObject({ name: "FlotillaError", code: "node-lost" });
    expect(thrown.message).toContain("no token today");
  });

  test("a client still reconnects if the callback `query` times out once", async () => {
    const node = new FakeNode();
    let calls = 0;
    const client = await node.connect({
      query: () => ++calls === 2 ? hanging() : {},
      connectTimeoutMs: 20,
      reconnect: true,
      reconnectDelayMs: 1,
    });
    onlySocket(node).lose(1011);
    await until("it is back", () => node.sockets.length === 2 && client.connected);
    expect(calls).toBe(3);
    client.close();
  });

  test("a client with a `query` function keeps reconnecting after the node has rejected the client's credentials", async () => {
    const node = new FakeNode((socket) => {
      if (node.sockets.length !== 2) return welcome(socket);
      socket.open();
      socket.lose(4001, "expired");
    });
    const client = await node.connect({ query: () => ({}), reconnect: true, reconnectDelayMs: 1 });
    onlySocket(node).lose(4001, "expired");
    await until("it is back", () => node.sockets.length === 3 && client.connected);
    client.close();
  });
});

describe("when a redirect fails with an error that is normally final", () => {
  /** Redirects a client to `target`. Returns the hosts that the client tried, and whether it ends up connected. */
  async function afterRedirect(target: string): Promise<[string[], boolean]> {
    const clock = new SimClock();
    const node = new FakeNode((socket) =>
      socket.url.includes("/refuses") ? socket.lose(4001, "unauthorized") : welcome(socket)
    );
    class WebSocket extends node.WebSocket {
      constructor(url: string, protocols: string[]) {
        if (url.includes("/forbidden")) throw new Error("The operation is insecure.");
        super(url, protocols);
      }
    }
    await using client = await node.connect({ reconnect: true, clock, WebSocket });
    await clock.advance(1);
    node.sockets[0]?.lose(1001, JSON.stringify({ redirect: target }));
    await clock.advance(5_000);
    return [node.sockets.map(({ url }) => new URL(url).host), client.connected];
  }

  test("the client returns to its own URL if the page's Content-Security-Policy forbids the other host", async () => {
    expect(await afterRedirect("ws://b.test/forbidden")).toEqual([["node.test", "node.test"], true]);
  });

  test("the client returns to its own URL if the other host refuses it, as it does without the cookie", async () => {
    expect(await afterRedirect("ws://b.test/refuses")).toEqual([["node.test", "b.test", "node.test"], true]);
  });

  test("the client ends if its own host refuses it", async () => {
    expect(await afterRedirect("ws://node.test/refuses")).toEqual([["node.test", "node.test"], false]);
  });
});

test.each([["node.test", "ann:secret@"], ["c.test", "ann:other@"], ["b.test", ""]])(
  "a redirect gets only the password that connect() was given for its host: %s",
  async (host, credentials) => {
    const [clock, node] = [new SimClock(), new FakeNode()];
    await using client = await connect(["ws://ann:secret@node.test/ws", "ws://ann:other@c.test/ws"], {
      clock,
      WebSocket: node.WebSocket,
    });
    await clock.advance(1);
    onlySocket(node).lose(1001, JSON.stringify({ redirect: `ws://${host}/ws` }));
    await clock.advance(1);
    expect([client.connected, node.sockets[1]?.url]).toEqual([true, `ws://${credentials}${host}/ws`]);
  },
);

test("a client follows a redirect even to a node that has already refused it many times", async () => {
  let refusals = 0;
  const node = new FakeNode((socket) => {
    if (node.sockets.length === 1) return welcome(socket);
    if (socket.url.startsWith("ws://other.test")) {
      return ++refusals > 8 ? welcome(socket) : socket.fail("429");
    }
    socket.open();
    socket.lose(1001, '{"redirect":"ws://other.test/ws"}');
  });
  const client = await node.connect({ reconnect: true, reconnectDelayMs: 1, reconnectDelayMsMax: 2 });
  onlySocket(node).lose(1006);
  await until("it is at the other node", () => refusals === 9 && client.connected);
  client.close();
});

describe("the options of connect", () => {
  const { WebSocket } = new FakeNode();
  const refusing = class {
    constructor() {
      throw new DOMException("no such port", "SyntaxError");
    }
  } as unknown as WebSocketConstructor;

  test.each<[string, string, ConnectOptions]>([
    ["a URL without a scheme", "node.test", {}],
    ["an FTP URL", "ftp://node.test", {}],
    ["a timeout of 0", "ws://node.test", { connectTimeoutMs: 0 }],
    ["a timeout that is too long for timers", "ws://node.test", { connectTimeoutMs: 2 ** 31 }],
    ["a URL that the WebSocket constructor refuses", "ws://node.test", { WebSocket: refusing }],
    ["an option that does not exist", "ws://node.test", { heartbeatTimeout: 500 } as ConnectOptions],
  ])("connect() rejects %s with invalid-option", async (_, url, options) => {
    expect(await codeOf(connect(url, { WebSocket, ...options }))).toBe("invalid-option");
  });
});
