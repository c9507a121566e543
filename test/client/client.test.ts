/** Tests how a client sends and receives messages, and how its connection ends. Uses in-memory sockets. */
import { describe, expect, test } from "bun:test";
import {
  encodeAbort,
  encodeData,
  encodeEnd,
  encodeFinished,
  encodeGoodbye,
  encodeHello,
  encodeMessage,
  encodeOpen,
  encodeRequest,
  type RequestFrame,
  TOPIC,
} from "../../src/protocol/sdk/frames.ts";
import { encodeReply } from "../../src/protocol/relayed.ts";
import type { NewConnection } from "../../src/client/contract.ts";
import { type Bytes, concatBytes, utf8 } from "../../src/lib/bytes.ts";
import { type Logger, silentLogger } from "../../src/lib/logger.ts";
import { randomBelow, seededRandom } from "../../src/lib/random.ts";
import { codeOf } from "../support/code_of.ts";
import { firstSeed } from "../support/measure.ts";
import { mutated } from "../support/mutated.ts";
import { SimClock } from "../support/sim_clock.ts";
import { until } from "../support/until.ts";
import { connected, FakeNode, type FakeSocket, HEAD, pattern, welcome } from "./fake_node.ts";

describe("a connected client", () => {
  test("a client sends text and binary messages", async () => {
    const { client, socket } = await connected();
    expect(client.send("grüße")).toBe(true);
    expect(client.send("")).toBe(true);
    const sent = new Uint8Array([3, 0, 255]);
    expect(client.send(sent)).toBe(true);
    sent.fill(9);
    client.send(new Uint8Array(0));
    expect(socket.texts).toEqual(["grüße", ""]);
    expect(socket.frames).toEqual([
      { kind: "message", payload: new Uint8Array([3, 0, 255]) },
      { kind: "message", payload: new Uint8Array(0) },
    ]);
    client.close();
  });

  test.each<[string, unknown]>([
    ["an ArrayBuffer", new Uint8Array([1, 2, 3]).buffer],
    ["a DataView", new DataView(new ArrayBuffer(3))],
    ["an object", { hello: 1 }],
    ["undefined", undefined],
  ])("a client refuses to send %s as a message", async (_, data) => {
    const { client, socket } = await connected();
    let thrown: unknown;
    try {
      client.send(data as string);
    } catch (error) {
      thrown = error;
    }
    expect(thrown).toMatchObject({ name: "FlotillaError", code: "invalid-option" });
    expect(socket.frames).toEqual([]);
    client.close();
  });

  test("a client passes text and binary messages to every listener", async () => {
    const { client, socket, messages } = await connected();
    const second: unknown[] = [];
    const stop = client.on("message", (data) => void second.push(data));
    socket.say("grüße");
    socket.say(encodeMessage(new Uint8Array([1, 2])));
    stop();
    socket.say("");
    expect(messages).toEqual(["grüße", new Uint8Array([1, 2]), ""]);
    expect(second).toEqual(["grüße", new Uint8Array([1, 2])]);
    client.close();
  });

  test("a client logs the errors of listeners and continues", async () => {
    const logged: string[] = [];
    const logger: Logger = {
      ...silentLogger,
      error: (_, fields) => void logged.push(String(fields?.["reason"])),
    };
    const { client, socket, messages } = await connected({ logger });
    client.on("message", () => {
      throw new Error("thrown on purpose");
    });
    client.on("message", async () => await Promise.reject(new Error("rejected on purpose")));
    const last: unknown[] = [];
    client.on("message", (data) => void last.push(data));
    socket.say("one");
    socket.say("two");
    expect(messages).toEqual(["one", "two"]);
    expect(last).toEqual(["one", "two"]);
    await until("all are logged", () => logged.length === 4);
    expect(logged.sort()).toEqual([
      "rejected on purpose",
      "rejected on purpose",
      "thrown on purpose",
      "thrown on purpose",
    ]);
    expect(client.send("still here")).toBe(true);
    client.close();
  });
});

describe("closing", () => {
  test("a client emits exactly one `close` event, with the node's close code and reason", async () => {
    const { client, socket } = await connected();
    const closes: unknown[] = [];
    client.on("close", (close) => void closes.push(close));
    socket.lose(4409, "replaced");
    socket.lose(1000);
    expect(await client.closed).toEqual({ code: 4409, reason: "replaced" });
    expect(closes).toEqual([{ code: 4409, reason: "replaced" }]);
    expect(client.send("too late")).toBe(false);
    expect(socket.texts).toEqual([]);
  });

  test.each([1000, 4409])("the reason `expired` does not make a client reconnect after %i", async (code) => {
    const { client, socket } = await connected({ reconnect: true });
    client.on("disconnect", () => client.close(4000));
    socket.lose(code, "expired");
    expect(await client.closed).toEqual({ code, reason: "expired" });
  });

  test("a client reports the close code 1006 if the connection drops, on every runtime", async () => {
    const { client, socket } = await connected();
    socket.lose(0);
    expect(await client.closed).toEqual({ code: 1006, reason: "" });
  });

  test.each<[string, number, (socket: FakeSocket) => void]>([
    ["1002 if another server answers", 1002, (socket) => socket.open("")],
    ["4001 if the node refuses the client", 4001, (socket) => {
      socket.open();
      socket.lose(4001, "who are you?");
    }],
  ])("a client that cannot reconnect reports the code %s", async (_, code, answer) => {
    let count = 0;
    const node = new FakeNode((socket) => ++count === 1 ? welcome(socket) : answer(socket));
    const client = await node.connect({ reconnect: true, reconnectDelayMs: 1 });
    node.sockets[0]?.lose(1011);
    expect(await client.closed).toMatchObject({ code });
  });

  test("a client reports the code and reason that the application passed to close()", async () => {
    const { client, socket } = await connected();
    client.close(3001, "done here");
    client.close(3002, "again");
    expect(socket.closedWith).toEqual({ code: 3001, reason: "done here" });
    expect(client.send("too late")).toBe(false);
    expect(await client.closed).toEqual({ code: 3001, reason: "done here" });
  });

  test("a client that is declared with `await using` closes with 1000 at the end of its scope", async () => {
    const made = await connected();
    {
      await using client = made.client;
      client.send("hello");
    }
    expect(made.socket.closedWith).toEqual({ code: 1000, reason: "" });
    expect(made.socket.readyState).toBe(3);
  });

  test("a client that is closed by a listener of its event `reconnecting` does not connect again", async () => {
    const clock = new SimClock();
    const node = new FakeNode();
    const client = await node.connect({ reconnect: true, clock });
    client.on("reconnecting", () => client.close());
    await clock.advance(1);
    node.sockets[0]?.lose(1011);
    await client.closed;
    expect(clock.timers).toBe(0);
    await clock.advance(60_000);
    expect(node.sockets.length).toBe(1);
  });

  test("messages that arrive right after the hello are dropped if the application closes the client at once", async () => {
    const node = new FakeNode((socket) => {
      welcome(socket);
      socket.say("too late");
      socket.begin(1);
    });
    const client = await node.connect();
    const heard: unknown[] = [];
    client.on("message", (data) => void heard.push(data));
    client.on("stream", (stream) => void heard.push(stream));
    client.close();
    await client.closed;
    expect(heard).toEqual([]);
  });
});

test("a client refuses to send a request or reply above the node's size limit, and stays connected", async () => {
  const node = new FakeNode((socket) => {
    socket.open();
    socket.say(encodeHello("alice", "n1", 4));
  });
  const client = await node.connect();
  client.onRequest((data) => data);
  const socket = node.sockets[0] as FakeSocket;
  const sender = new Uint8Array(12);
  ["four", "fünf"].forEach((data, number) => {
    socket.say(encodeRequest({ number, ageMs: 0, sender, topic: TOPIC.application, data }));
  });
  await until("both are answered", () => socket.frames.length === 2);
  expect(socket.frames).toMatchObject([{ data: "four" }, { data: { code: "too-large" } }]);
  expect(await codeOf(client.request("fünf"))).toBe("too-large");
  expect(await client.send(new Uint8Array(5), { acknowledge: true })).toBe("too-large");
  expect([socket.frames.length, client.connected]).toEqual([2, true]);
  client.close();
});

describe("a client that has reconnected", () => {
  /** A node that answers requests while `isSilent` is false. `heard` lists what all clients have sent. */
  class AnsweringNode extends FakeNode {
    readonly heard: string[] = [];
    nodeId = "n1";
    isSilent = false;

    constructor() {
      super((socket) => {
        const send = socket.send.bind(socket);
        socket.send = (data) => {
          send(data);
          const frame = typeof data === "string" ? undefined : socket.frames.at(-1);
          if (typeof data === "string") this.heard.push(data);
          if (frame?.kind !== "request") return;
          this.heard.push(`request ${frame.data}`);
          if (!this.isSilent) queueMicrotask(() => socket.say(encodeReply(frame.number, "welcome")));
        };
        socket.open();
        socket.say(encodeHello("alice", this.nodeId));
      });
    }
  }

  test("messages and requests sent from `onConnect` go out before the client's queued messages", async () => {
    const node = new AnsweringNode();
    const onConnect = async ({ send, request }: NewConnection): Promise<void> => {
      send("hello");
      node.isSilent = false;
      send(await request("join") as string);
      node.isSilent = true;
      request("no answer").catch(() => {});
    };
    const client = await node.connect({ reconnect: true, reconnectDelayMs: 1, onConnect });
    client.send("first");
    await new Promise((resolve) => {
      client.on("disconnect", () => {
        client.send("waited");
        client.send("waited too");
      });
      client.on("reconnect", resolve);
      node.sockets[0]?.lose(1011);
    });
    const introduction = ["hello", "request join", "welcome", "request no answer"];
    expect(node.heard).toEqual([...introduction, "first", ...introduction, "waited", "waited too"]);
    client.close();
  });

  test("a client repeats an unanswered request only if it reconnects to the same node", async () => {
    const node = new AnsweringNode();
    const client = await node.connect({ reconnect: true, reconnectDelayMs: 1 });
    node.isSilent = true;
    const lost = client.request("pay").catch(({ code }) => code);
    client.reconnect();
    await until("it is repeated", () => node.heard.length === 2);
    const [first, second] = node.sockets.map(({ frames }) => frames[0] as RequestFrame);
    expect(second).toEqual({ ...first, ageMs: second?.ageMs } as RequestFrame);
    expect([first?.ageMs, (second?.ageMs ?? 0) > 0]).toEqual([0, true]);
    node.nodeId = "n2";
    node.isSilent = false;
    client.reconnect();
    expect([await lost, node.heard]).toEqual(["node-lost", ["request pay", "request pay"]]);
    client.close();
  });

  test("a client moves off a node that is shutting down only after the pending replies have arrived", async () => {
    const node = new AnsweringNode();
    const client = await node.connect({ reconnect: true, reconnectDelayMs: 1 });
    node.isSilent = true;
    const reply = client.request("pay");
    const [socket] = node.sockets as [FakeSocket];
    const isStarted = new Promise((resolve) => client.on("message", resolve));
    socket.say("ready");
    await isStarted;
    socket.say(encodeGoodbye(null));
    client.send("newer");
    expect([socket.closedWith, node.heard]).toEqual([undefined, ["request pay"]]);
    socket.say(encodeReply((socket.frames[0] as RequestFrame).number, "paid"));
    expect([await reply, socket.closedWith?.code]).toEqual(["paid", 1000]);
    await until("the next connection gets the newer message", () => node.heard.length === 2);
    expect([node.heard[1], node.sockets.length]).toEqual(["newer", 2]);
    client.close();
  });

  test("after goodbye, a client moves as soon as its last request has timed out", async () => {
    const clock = new SimClock();
    const node = new FakeNode();
    const client = await node.connect({ clock, reconnect: true });
    const reply = client.request("pay", { timeoutMs: 1_000 }).catch(({ code }) => code);
    node.sockets[0]?.say(encodeGoodbye("ws://next.example/ws"));
    await clock.advance(1_010);
    expect([await reply, node.sockets.length]).toEqual(["timeout", 2]);
    client.close();
  });

  test("close() keeps its code if the client is waiting for a reply after goodbye", async () => {
    const { client, socket } = await connected();
    client.request("pay").catch(() => {});
    socket.say(encodeGoodbye(null));
    client.close(4000, "done");
    expect(await client.closed).toEqual({ code: 4000, reason: "done" });
  });

  test("after goodbye, a client keeps its connection until the node has read its messages", async () => {
    const node = new AnsweringNode();
    const client = await node.connect();
    node.isSilent = true;
    const [socket] = node.sockets as [FakeSocket];
    const isStarted = new Promise((resolve) => client.on("message", resolve));
    socket.say("ready");
    await isStarted;
    client.send("last");
    socket.say(encodeGoodbye(null));
    expect(socket.closedWith).toBeUndefined();
    socket.say(encodeReply((socket.frames.at(-1) as RequestFrame).number, ""));
    expect(socket.closedWith?.code).toBe(1000);
    client.close();
  });

  test("a client follows the redirect of a goodbye even if the node then stops answering", async () => {
    const clock = new SimClock();
    const node = new FakeNode();
    const client = await node.connect({ clock, reconnect: true });
    const [socket] = node.sockets as [FakeSocket];
    socket.answers = false;
    client.send("last");
    socket.say(encodeGoodbye("ws://next.example/ws"));
    await clock.advance(30_000);
    const [, next] = node.sockets.filter(({ url }) => !url.includes("flotilla-probe"));
    expect(next?.url).toContain("next.example");
    client.close();
  });

  test("a client follows the redirect of a goodbye even if the connection then breaks", async () => {
    const node = new AnsweringNode();
    const client = await node.connect({ reconnect: true, reconnectDelayMs: 1 });
    node.isSilent = true;
    const [socket] = node.sockets as [FakeSocket];
    const isStarted = new Promise((resolve) => client.on("message", resolve));
    socket.say("ready");
    await isStarted;
    const disconnected = new Promise((resolve) => client.on("disconnect", resolve));
    client.send("last");
    socket.say(encodeGoodbye("ws://next.example/ws"));
    socket.lose(1006);
    expect(await disconnected).toMatchObject({ code: 1001 });
    await until("the client connects again", () => node.sockets.length === 2);
    expect(node.sockets[1]?.url).toContain("next.example");
    client.close();
  });
});

test.each<[string, string, () => Promise<void>]>([
  ["throws", "node-lost", () => Promise.reject(new Error("on purpose"))],
  ["takes too long", "timeout", () => new Promise(() => {})],
])("a client does not use a new connection if onConnect %s", async (_, code, onConnect) => {
  const node = new FakeNode();
  expect(await codeOf(node.connect({ onConnect, connectTimeoutMs: 20 }))).toBe(code);
  expect(node.sockets[0]?.closedWith).toEqual({ code: 1000, reason: "onConnect failed" });
});

/** Connects a client whose `onConnect` waits for a reply on the second connection. */
async function signingInAfterReconnect() {
  const clock = new SimClock();
  const node = new FakeNode();
  const onConnect = ({ request }: NewConnection): unknown => node.sockets.length === 2 && request("sign in");
  const client = await node.connect({ clock, reconnect: true, onConnect });
  return { clock, node, client };
}

test.each<[number, number]>([[1000, 2], [4001, 2], [4409, 2], [1011, 3]])(
  "if the node closes with %i while onConnect waits for a reply, a reconnecting client opens %i sockets in all",
  async (code, sockets) => {
    const { clock, node, client } = await signingInAfterReconnect();
    const closes: unknown[] = [];
    client.on("close", (close) => void closes.push(close));
    client.reconnect();
    await clock.advance(10);
    node.sockets[1]?.lose(code, "go away");
    await clock.advance(5_000);
    expect([node.sockets.length, closes]).toEqual([
      sockets,
      sockets === 2 ? [{ code, reason: "go away" }] : [],
    ]);
    client.close();
  },
);

test.each<[number, string]>([[4001, "unauthorized"], [1011, "node-lost"]])(
  "if the node closes with %i while onConnect waits for a reply, connect() rejects with `%s`",
  async (closeCode, code) => {
    const node = new FakeNode();
    const onConnect = ({ request }: NewConnection): unknown => {
      const reply = request("sign in");
      node.sockets[0]?.lose(closeCode, "go away");
      return reply;
    };
    expect(await codeOf(node.connect({ onConnect }))).toBe(code);
  },
);

test("a client emits `close` once if both sides close it while onConnect waits for a reply", async () => {
  const { clock, node, client } = await signingInAfterReconnect();
  const codes: number[] = [];
  client.on("close", ({ code }) => void codes.push(code));
  client.reconnect();
  await clock.advance(10);
  node.sockets[1]?.lose(4001);
  client.close();
  await clock.advance(10);
  expect(codes).toEqual([1000]);
});

test("a reconnecting client follows a redirect that arrives while onConnect waits for a reply", async () => {
  const { clock, node, client } = await signingInAfterReconnect();
  client.reconnect();
  await clock.advance(10);
  node.sockets[1]?.lose(1001, JSON.stringify({ redirect: "ws://other.example/ws" }));
  await clock.advance(5_000);
  expect(String(node.sockets[2]?.url)).toBe("ws://other.example/ws?token=secret");
  client.close();
});

test.each<[number, string]>([[1001, '{"reconnect":true}'], [1006, ""]])(
  "a reconnecting client follows a goodbye that arrives during onConnect, if the socket then closes with %i",
  async (code, reason) => {
    const { clock, node, client } = await signingInAfterReconnect();
    client.reconnect();
    await clock.advance(10);
    node.sockets[1]?.say(encodeGoodbye("ws://other.example/ws"));
    node.sockets[1]?.lose(code, reason);
    await clock.advance(5_000);
    expect(String(node.sockets[2]?.url)).toBe("ws://other.example/ws?token=secret");
    client.close();
  },
);

const cutOff = (frame: Bytes): Bytes => frame.slice(0, -1);

describe("when the node breaks the protocol", () => {
  test.each<[string, Bytes]>([
    ["an empty frame", new Uint8Array(0)],
    ["an unknown kind of frame", new Uint8Array([77, 0, 0, 0, 1])],
    ["a frame that only clients send", encodeFinished(1)],
    ["a second hello", encodeHello("alice", "n1")],
    ["a stream that is open already", encodeOpen(1, HEAD)],
    ["an incomplete open", cutOff(encodeOpen(2, HEAD))],
    ["an open that is not UTF-8", concatBytes(encodeOpen(2, HEAD), new Uint8Array([0xff]))],
    ["data without a stream", encodeData(1, new Uint8Array(0)).slice(0, 4)],
    ["an incomplete end", cutOff(encodeEnd(1, 0, 0))],
    ["an incomplete abort", cutOff(encodeAbort(1, "timeout", "m"))],
    ["an abort without a message", concatBytes(encodeAbort(1, "", "").slice(0, 5), utf8("{}"))],
  ])(
    "the client closes with 1002, and its streams fail as malformed, when the node breaks the protocol: %s",
    async (_, frame) => {
      const { client, socket, streams, messages } = await connected();
      socket.begin(1);
      socket.data(1, pattern(10));
      const read = streams[0]?.bytes().catch((error) => error);
      socket.say(frame);
      // The client ignores all frames that arrive after the invalid frame.
      socket.say("more");
      socket.end(1, pattern(10));
      expect(await read).toMatchObject({ code: "malformed" });
      const close = await client.closed;
      expect(close.code).toBe(1002);
      expect(close.reason).toContain("read a binary message");
      // The WebSocket API does not let clients send the close code 1002, so the SDK sends 4000 in its place.
      expect(socket.closedWith?.code).toBe(4000);
      expect(messages).toEqual([]);
      expect(client.openStreams).toBe(0);
    },
  );
});

test("randomly mutated frames from a node cause no exception and leave no reader waiting", async () => {
  const random = seededRandom(firstSeed(7));
  const whole = [
    encodeMessage(utf8("hi")),
    encodeOpen(1, { text: true, totalBytes: 20, metadata: { a: 1 } }),
    encodeData(1, pattern(10)),
    encodeOpen(2, HEAD),
    encodeData(2, pattern(40, 2)),
    encodeData(1, pattern(10)),
    encodeEnd(1, 20, 5),
    encodeAbort(2, "timeout", "too slow"),
  ];
  let refused = 0;
  for (let round = 0; round < 150; round++) {
    const { client, socket, streams } = await connected();
    const reads: Promise<unknown>[] = [];
    client.on("stream", (stream) => {
      reads.push(stream.bytes().catch((error) => expect(error).toMatchObject({ name: "FlotillaError" })));
    });
    for (const frame of whole) {
      const changed = randomBelow(random, 3) === 0;
      socket.say(changed ? mutated(frame, [1 + randomBelow(random, 60_000)]) : frame);
      if (randomBelow(random, 4) === 0) socket.say(whole[randomBelow(random, whole.length)] as Bytes);
    }
    socket.lose(1006);
    if ((await client.closed).code === 1002) refused++;
    await Promise.all(reads);
    expect(reads.length).toBe(streams.length);
    expect(client.openStreams).toBe(0);
  }
  expect(refused).toBeGreaterThan(30);
});

test("a request that times out or is aborted while the client is offline frees its space in the queue", async () => {
  const node = new FakeNode((socket) => node.sockets.length === 1 ? welcome(socket) : undefined);
  await using client = await node.connect({ reconnect: true, reconnectDelayMs: 1, queueBytesMax: 1_000 });
  node.sockets[0]?.lose(1006);
  await until("the client tries to reconnect", () => node.sockets.length === 2);
  client.send("first");
  const { bufferedBytes } = client, long = "x".repeat(600), controller = new AbortController();
  expect(await codeOf(client.request(long, { timeoutMs: 1 }))).toBe("timeout");
  const published = client.channel("room").publish(long, { signal: controller.signal });
  controller.abort();
  expect(await codeOf(published)).toBe("aborted");
  expect(client.bufferedBytes).toBe(bufferedBytes);
  expect(client.send(long)).toBe(true);
  node.sockets.slice(1).forEach(welcome);
  await until("the client has reconnected", () => client.connected);
  expect(node.sockets[1]).toMatchObject({ texts: ["first", long], frames: [] });
});
