/** Tests how a node serves SDK clients, over real sockets. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import {
  decodeToClient,
  encodeCredit,
  encodeLong,
  encodeMessage,
  encodeRequest,
  type RequestFrame,
  SUBPROTOCOL,
  TOPIC,
} from "../../src/protocol/sdk/frames.ts";
import { SDK } from "../../src/protocol/sdk/protocol.ts";
import { encodeReply, type ReplyFrame } from "../../src/protocol/relayed.ts";
import { connect } from "../../src/client/connect.ts";
import type { ClientClose, FlotillaClient } from "../../src/client/contract.ts";
import { FlotillaError } from "../../src/lib/errors.ts";
import type { Listener } from "../../src/server/sockets/contract.ts";
import { listen } from "../../src/server/sockets/listen.ts";
import { Replies } from "../../src/node/replies.ts";
import { flotillaRoutes } from "../../src/server/routes.ts";
import { serve, type ServeOptions } from "../../src/server/serve.ts";
import { FakeCluster } from "../support/fake_cluster.ts";
import { SimClock } from "../support/sim_clock.ts";
import { until } from "../support/until.ts";

let cluster: FakeCluster;
const ends: (() => void | Promise<void>)[] = [];
beforeEach(() => {
  cluster = new FakeCluster();
});
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end();
});

interface SdkSocket {
  readonly socket: WebSocket;
  readonly received: (string | Uint8Array<ArrayBuffer>)[];
  closed: { code: number; reason: string } | undefined;
}

async function connectSdk(options: Partial<ServeOptions> = {}): Promise<SdkSocket> {
  const listener: Listener = await serve(cluster, { port: 0, ...options });
  ends.push(() => listener.close());
  const socket = new WebSocket(`${listener.url.replace("http", "ws")}/ws?id=alice`, [SUBPROTOCOL]);
  socket.binaryType = "arraybuffer";
  const client: SdkSocket = { socket, received: [], closed: undefined };
  socket.onmessage = ({ data }) =>
    client.received.push(typeof data === "string" ? data : new Uint8Array(data));
  socket.onclose = ({ code, reason }) => client.closed = { code, reason };
  ends.push(() => socket.close());
  await until("the hello is there", () => client.received.length > 0);
  return client;
}

describe("an SDK client", () => {
  test("an SDK client receives its connectionId and nodeId in the first message", async () => {
    const { socket, received } = await connectSdk();
    expect(socket.protocol).toBe(SUBPROTOCOL);
    expect(decodeToClient(received[0] as Uint8Array<ArrayBuffer>)).toEqual({
      kind: "hello",
      capabilities: ["move", "renew", "state", "latest", "cleared", "dropped", "probe"],
      userId: null,
      connectionId: "alice",
      nodeId: "fake",
      messageBytesMax: cluster.messageBytesMax,
    });
    expect(cluster.connections.get("alice")?.sink?.protocol.message(new Uint8Array([9]))).toEqual(
      new Uint8Array([0, 9]),
    );
  });

  test("a node measures a text in bytes when it announces the text to an SDK client", async () => {
    const { received } = await connectSdk();
    cluster.connections.get("alice")?.sink?.send("漢".repeat(100_000));
    await until("the text has arrived", () => typeof received.at(-1) === "string");
    expect(received.slice(1, -1)).toEqual([encodeLong(300_000)]);
  });

  test("a pending onMessage call does not block an SDK client's stream credit frames", async () => {
    const heard: unknown[] = [];
    const { socket } = await connectSdk({
      async onMessage(id, data) {
        heard.push([id, data]);
        await until("the frame about a stream has arrived", () => cluster.reports.length === 1);
      },
    });
    socket.send("hello");
    socket.send(encodeMessage(new Uint8Array([1, 2])));
    socket.send(encodeCredit(7, 100, 1));
    await until("everything has arrived", () => heard.length === 2 && cluster.reports.length === 1);
    expect(heard).toEqual([["alice", "hello"], ["alice", new Uint8Array([1, 2])]]);
    expect(cluster.reports).toEqual([{
      connectionId: "alice",
      report: { kind: "credit", stream: 7, bytes: 100, chunks: 1 },
    }]);
    expect(cluster.connections.get("alice")?.sink).toMatchObject({ messagesIn: 2, isPaused: false });
  });

  test("an SDK client renews its credentials before they expire, and reconnects if it could not renew them", async () => {
    const clock = new SimClock(), tokens: (string | null)[] = [], closes: ClientClose[] = [];
    cluster.clock = clock;
    const { fetch } = flotillaRoutes(cluster, {
      authenticate: ({ url, headers }) => {
        const token = new URL(url).searchParams.get("token");
        tokens.push(token);
        if (token === "refused" || !headers.has("sec-websocket-key")) return null;
        return { connectionId: "alice", expiresAt: clock.wallTime() + 3_600_000 };
      },
    });
    const listener = await listen({ port: 0, fetch });
    ends.push(() => listener.close());
    let token = "first";
    let failures = 0;
    const query = (): Record<string, string> => {
      if (token !== "none") return { token };
      failures++;
      throw new Error("there is no token now");
    };
    const url = `${listener.url.replace("http", "ws")}/ws?token=old`;
    const client = await connect(url, { query, reconnectDelayMs: 1 });
    ends.push(() => client.close());
    client.on("disconnect", (close) => {
      closes.push(close);
      token = "third";
    });
    token = "refused";
    await clock.advance(3_540_000);
    await until("the client was asked for new credentials", () => tokens.length === 2);
    token = "second";
    await clock.advance(30_000);
    await until("the client was asked again", () => tokens.length === 3);
    await clock.advance(3_500_000);
    token = "none";
    await clock.advance(40_000);
    await until("the client has no credentials", () => failures === 1);
    token = "renewed";
    await clock.advance(30_000);
    await until("the client was asked once more", () => tokens.length === 4);
    await clock.advance(3_500_000);
    expect([tokens, closes]).toEqual([["first", "refused", "second", "renewed"], []]);
    token = "refused";
    await clock.advance(100_000);
    expect(cluster.rejected.unauthorized).toBe(1);
    await until("the client has connected again", () => closes.length === 1 && client.connected);
    expect(closes).toEqual([{ code: 4001, reason: "expired" }]);
    expect(tokens.at(-1)).toBe("third");
  });

  describe("requests", () => {
    async function connectTo(options: Partial<ServeOptions>): Promise<FlotillaClient> {
      const listener = await serve(cluster, { port: 0, ...options });
      ends.push(() => listener.close());
      const url = `${listener.url.replace("http", "ws")}/ws?id=alice`;
      const client = await connect(url, { reconnectDelayMs: 1 });
      ends.push(() => client.close());
      return client;
    }
    const codeOf = (promise: Promise<unknown>): Promise<unknown> =>
      promise.then(() => "none", ({ code, message }) => [code, message]);

    test("an SDK client gets the value that onRequest returns, but not the text of an error that onRequest throws", async () => {
      const onRequest = async (connectionId: string, data: string | Uint8Array): Promise<unknown> => {
        if (data === "secret") throw new Error("the password is 1234");
        return typeof data === "string" ? `${connectionId}: ${data}` : data;
      };
      const client = await connectTo({ onRequest });
      expect(await client.request("grüße")).toBe("alice: grüße");
      expect(await client.request(new Uint8Array([1, 2]))).toEqual(new Uint8Array([1, 2]));
      expect(await codeOf(client.request("secret"))).toEqual([
        "handler-failed",
        "cannot get a reply: the handler of the request failed",
      ]);
      expect([client.connected, cluster.rejected["handler-failed"]]).toEqual([true, 1]);
    });

    test("a server without onRequest rejects an SDK client's requests, but still reports whether onMessage handled each message", async () => {
      const heard: unknown[] = [];
      const { promise: released, resolve: release } = Promise.withResolvers<void>();
      const client = await connectTo({
        async onMessage(_, data) {
          if (data === "one") await released;
          heard.push(data);
          if (data === "two") throw new Error("on purpose");
        },
      });
      client.send("one");
      const two = client.send("two", { acknowledge: true }).catch(() => "failed");
      const three = client.send("three", { acknowledge: true });
      expect((await codeOf(client.request("anybody?")) as string[])[0]).toBe("unsupported");
      expect(heard).toEqual([]);
      release();
      expect(await three).toBe("acknowledged");
      expect(await two).not.toBe("acknowledged");
      expect(heard).toEqual(["one", "two", "three"]);
    });

    test("an SDK client that reconnects during a request still gets the reply, and the request is handled only once", async () => {
      const handled: unknown[] = [];
      const { promise: released, resolve: release } = Promise.withResolvers<void>();
      const client = await connectTo({
        onRequest: async (_, data) => {
          handled.push(data);
          await released;
          return `${data}: done`;
        },
      });
      const replies = Promise.all([client.request("pay"), client.request("ship")]);
      await until("both have arrived", () => handled.length === 2);
      client.reconnect();
      await new Promise((resolve) => client.on("reconnect", resolve));
      release();
      expect(await replies).toEqual(["pay: done", "ship: done"]);
      expect(handled).toEqual(["pay", "ship"]);
    });

    test("a node handles the retry of a lost request even if it has had no request before", async () => {
      const clock = cluster.clock = new SimClock();
      await connectSdk();
      await clock.advance(5_000);
      const { socket, received } = await connectSdk({ onRequest: () => "done" });
      const sender = new Uint8Array(12);
      socket.send(encodeRequest({ number: 1, ageMs: 500, sender, topic: TOPIC.application, data: "pay" }));
      await until("the reply is there", () => received.length === 2);
      expect(decodeToClient(received[1] as Uint8Array<ArrayBuffer>)).toMatchObject({ data: "done" });
    });

    test("a node handles a request only once if the client reconnects to another of its listeners", async () => {
      let handled = 0;
      const { promise: released, resolve: release } = Promise.withResolvers<void>();
      const onRequest = (): Promise<void> => (handled++, released);
      const first = await serve(cluster, { port: 0, onRequest });
      const second = await serve(cluster, { port: 0, onRequest });
      ends.push(() => first.close(), () => second.close());
      const urls = [first, second].map(({ url }) => `${url.replace("http", "ws")}/ws`);
      const client = await connect(urls, { reconnectDelayMs: 1 });
      ends.push(() => client.close());
      const reply = client.request("pay");
      await until("the request has arrived", () => handled === 1);
      const reconnected = new Promise((resolve) => client.on("reconnect", resolve));
      await first.close();
      await reconnected;
      release();
      expect([await reply, handled]).toEqual(["", 1]);
    });
  });

  test("an SDK client is closed with 1002 when it replies with an oversized error", async () => {
    const client = await connectSdk();
    const long = "x".repeat(10_000);
    client.socket.send(encodeReply(1, long));
    client.socket.send(encodeReply(2, new FlotillaError("handler-failed", long)));
    await until(
      "both replies are handled",
      () => client.closed !== undefined || cluster.reports.length === 2,
    );
    expect([client.closed?.code, cluster.reports.length]).toEqual([1002, 1]);
  });

  test("an SDK client is closed with 1002 when it breaks the protocol", async () => {
    const client = await connectSdk();
    cluster.failure = new Error("a frame that no SDK sends");
    client.socket.send(encodeCredit(7, 100, 1));
    await until("it is closed", () => client.closed !== undefined);
    expect(client.closed).toEqual({ code: 1002, reason: "a frame that no SDK sends" });
    expect(cluster.rejected["bad-request"]).toBe(1);
  });
});

test("a node rejects a request with `node-lost` if the request is too old to be recognized as a duplicate", async () => {
  const clock = new SimClock();
  await clock.advance(100_000);
  const replies = new Replies(clock);
  replies.clientConnected();
  let handled = 0;
  const ask = async (number: number, ageMs: number): Promise<unknown> => {
    const sender = new Uint8Array(12);
    const request: RequestFrame = { kind: "request", number, ageMs, sender, topic: 1, data: "" };
    const frame = decodeToClient(
      await replies.to(
        request,
        clock.now(),
        SDK.requests,
        () => Promise.resolve({ kind: "data", data: `${++handled}` }),
      ),
    );
    return frame.kind === "reply" && frame.data instanceof FlotillaError ? frame.data.code : frame;
  };
  expect(await ask(1, 500)).toBe("node-lost");
  await clock.advance(5_000);
  expect(await ask(2, 500)).toMatchObject({ number: 2, data: "1" });
  expect(await ask(2, 2_500)).toMatchObject({ number: 2, data: "1" });
  await clock.advance(60_000);
  expect(await ask(2, 62_000)).toBe("node-lost");
  expect(handled).toBe(1);
});

test("a node does not handle a request again if its retry has overtaken it and is no longer cached", async () => {
  const clock = new SimClock();
  const replies = new Replies(clock);
  replies.clientConnected();
  let handled = 0;
  const answer = () => Promise.resolve({ kind: "data", data: `${++handled}` });
  const sender = new Uint8Array(12);
  const original: RequestFrame = { kind: "request", number: 1, ageMs: 0, sender, topic: 1, data: "" };
  await clock.advance(5_000);
  await replies.to({ ...original, ageMs: 500 }, clock.now(), SDK.requests, answer);
  await clock.advance(61_000);
  const frame = decodeToClient(await replies.to(original, 0, SDK.requests, answer));
  expect([handled, frame]).toMatchObject([1, { data: { code: "node-lost" } }]);
});

test("a restarted node that begins to listen late refuses a retry that its previous process may have handled", async () => {
  const clock = new SimClock();
  const replies = new Replies(clock);
  await clock.advance(30_000);
  replies.clientConnected();
  const sender = new Uint8Array(12);
  const retry: RequestFrame = { kind: "request", number: 1, ageMs: 2_000, sender, topic: 1, data: "" };
  const frame = decodeToClient(
    await replies.to(
      retry,
      clock.now(),
      SDK.requests,
      () => Promise.resolve({ kind: "data", data: "handled" }),
    ),
  );
  expect(frame).toMatchObject({ data: { code: "node-lost" } });
});

test("only the latest retry of a request waits for the reply, so that retries cannot fill a node's memory", async () => {
  const clock = new SimClock();
  const replies = new Replies(clock);
  const sender = new Uint8Array(12);
  const request: RequestFrame = { kind: "request", number: 1, ageMs: 0, sender, topic: 1, data: "" };
  const answer = Promise.withResolvers();
  const results: unknown[] = [];
  const ask = async (name: string): Promise<void> => {
    const { data } = decodeToClient(
      await replies.to(request, 0, SDK.requests, () => answer.promise),
    ) as ReplyFrame;
    results.push(`${name}: ${data instanceof FlotillaError ? data.code : data}`);
  };
  const asked = ["original", "first retry", "second retry"].map(ask);
  await clock.advance(1);
  expect(results.splice(0)).toEqual(["first retry: node-lost"]);
  answer.resolve({ kind: "data", data: "done" });
  await Promise.all([...asked, ask("third retry")]);
  await Promise.all([ask("late retry"), ask("later retry")]);
  expect(results.sort()).toEqual([
    "late retry: done",
    "later retry: done",
    "original: done",
    "second retry: node-lost",
    "third retry: done",
  ]);
});

test("a delayed retry from an older connection does not take the reply from a newer retry", async () => {
  const replies = new Replies(new SimClock());
  const sender = new Uint8Array(12);
  const request: RequestFrame = { kind: "request", number: 1, ageMs: 0, sender, topic: 1, data: "" };
  const answer = Promise.withResolvers();
  const frames = [0, 20, 10].map((connectedAt) =>
    replies.to(request, connectedAt, SDK.requests, () => answer.promise)
  );
  answer.resolve({ kind: "data", data: "done" });
  expect((await Promise.all(frames)).map((frame) => decodeToClient(frame))).toMatchObject([
    { data: "done" },
    { data: "done" },
    { data: { code: "node-lost" } },
  ]);
});

test("a client without the SDK gets no hello frame, and its binary messages are not decoded", async () => {
  const heard: unknown[] = [];
  const listener = await serve(cluster, { port: 0, onMessage: (_, data) => void heard.push(data) });
  ends.push(() => listener.close());
  const socket = new WebSocket(`${listener.url.replace("http", "ws")}/ws?id=plain`);
  ends.push(() => socket.close());
  let received = 0;
  socket.onmessage = () => received++;
  await new Promise((resolve) => socket.onopen = resolve);
  socket.send(new Uint8Array([16, 1, 2]));
  await until("it is heard", () => heard.length === 1);
  expect([heard, received, cluster.reports]).toEqual([[new Uint8Array([16, 1, 2])], 0, []]);
});
