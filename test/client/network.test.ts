/** How a client notices that the network or its node is gone, although the socket does not close. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { connect } from "../../src/client/connect.ts";
import { encodeGoodbye, encodeLong } from "../../src/protocol/sdk/frames.ts";
import type { Clock } from "../../src/lib/clock.ts";
import type { ConnectOptions, FlotillaClient } from "../../src/client/contract.ts";
import { codeOf } from "../support/code_of.ts";
import { SimClock } from "../support/sim_clock.ts";
import { until } from "../support/until.ts";
import { FakeNode, type FakeSocket, welcome } from "./fake_node.ts";

/** The globals of a browser that the SDK uses. */
const NAMES = ["navigator", "document", "addEventListener", "removeEventListener"] as const;

let before: [string, PropertyDescriptor | undefined][];
let window: EventTarget;
let document: EventTarget;
beforeEach(() => {
  before = NAMES.map((name) => [name, Object.getOwnPropertyDescriptor(globalThis, name)]);
  window = new EventTarget();
  document = new EventTarget();
  define({
    navigator: { onLine: true },
    document,
    addEventListener: window.addEventListener.bind(window),
    removeEventListener: window.removeEventListener.bind(window),
  });
});
afterEach(() => {
  for (const [name, descriptor] of before) {
    if (descriptor === undefined) Reflect.deleteProperty(globalThis, name);
    else Object.defineProperty(globalThis, name, descriptor);
  }
});

function define(values: Readonly<Record<string, unknown>>): void {
  for (const [name, value] of Object.entries(values)) {
    Object.defineProperty(globalThis, name, { value, configurable: true });
  }
}

function setOnline(onLine: boolean): void {
  define({ navigator: { onLine } });
  window.dispatchEvent(new Event(onLine ? "online" : "offline"));
}

async function connectTo(url: string): Promise<{ node: FakeNode; client: FlotillaClient }> {
  const node = new FakeNode();
  return { node, client: await connect(url, { WebSocket: node.WebSocket, reconnectDelayMs: 1 }) };
}

describe("when the browser freezes the page", () => {
  test("a client disconnects, and reconnects when the page's timers run again", async () => {
    const clock = new SimClock();
    await using client = await new FakeNode().connect({ clock, reconnect: true });
    await clock.advance(10);
    document.dispatchEvent(new Event("freeze"));
    await until("the socket is dropped", () => !client.connected);
    await clock.advance(500);
    expect(client.connected).toBe(true);
  });

  test("a client abandons its attempt to reconnect, and retries when the page's timers run again", async () => {
    const clock = new SimClock();
    const node: FakeNode = new FakeNode((socket) =>
      node.sockets.length === 2 ? socket.open() : welcome(socket)
    );
    await using client = await node.connect({ clock, reconnect: true });
    await clock.advance(10);
    client.reconnect();
    await clock.advance(10);
    document.dispatchEvent(new Event("freeze"));
    expect(node.sockets[1]?.closedWith?.code).toBe(1000);
    await clock.advance(1_000);
    expect(client.connected).toBe(true);
  });

  test("connect() closes its socket and rejects if onConnect is still running", async () => {
    const clock = new SimClock();
    const node = new FakeNode();
    const code = codeOf(node.connect({ clock, onConnect: () => new Promise(() => {}) }));
    await clock.advance(10);
    document.dispatchEvent(new Event("freeze"));
    expect(node.sockets[0]?.closedWith).toBeDefined();
    expect(await code).toBe("node-lost");
  });

  // Chromium hides a page just before it freezes it, and cannot close a socket that is still connecting.
  test("a disconnected client opens no socket when the page is hidden", async () => {
    const clock = new SimClock();
    const node = new FakeNode();
    await using _client = await node.connect({ clock, reconnect: true, random: { float: () => 0.5 } });
    await clock.advance(10);
    node.sockets[0]?.lose(1006);
    await clock.advance(10);
    Object.assign(document, { hidden: true });
    window.dispatchEvent(new Event("visibilitychange"));
    await clock.advance(10);
    expect(node.sockets.length).toBe(1);
  });

  // An abandoned attempt would let the client take its id back from a newer page.
  test("a client opens only one socket when the user returns to the page", async () => {
    const clock = new SimClock();
    const node: FakeNode = new FakeNode((socket) => node.sockets.length === 1 && welcome(socket));
    await using client = await node.connect({ clock, reconnect: true, random: { float: () => 0.5 } });
    await clock.advance(10);
    for (const event of ["freeze", "resume"]) {
      document.dispatchEvent(new Event(event));
      await clock.advance(0);
    }
    window.dispatchEvent(new Event("visibilitychange"));
    await clock.advance(0);
    expect([client.connected, node.sockets.length]).toEqual([false, 2]);
  });
});

describe("when the browser goes offline", () => {
  test("a client disconnects from a remote node, and reconnects once the browser is back online", async () => {
    const { node, client } = await connectTo("ws://node.test/ws");
    const attempts: number[] = [];
    client.on("reconnecting", ({ attempt }) => void attempts.push(attempt));
    setOnline(false);
    await until("the socket is dropped", () => !client.connected && attempts.length === 1);
    setOnline(true);
    await until("it is back", () => client.connected);
    expect(node.sockets.length).toBe(2);
    client.close();
  });

  test("a client in a worker reconnects, although Chromium sends no event `online` there", async () => {
    const [clock, node] = [new SimClock(), new FakeNode()];
    await using client = await connect("ws://node.test/ws", { WebSocket: node.WebSocket, clock });
    await clock.advance(10);
    define({ navigator: { onLine: false } });
    node.sockets[0]?.lose(1006);
    await clock.advance(60_000);
    expect(node.sockets.length).toBe(1);
    define({ navigator: { onLine: true } });
    await clock.advance(1_000);
    expect(client.connected).toBe(true);
  });

  test.each(["ws://localhost:8080/ws", "ws://app.localhost/ws", "ws://127.0.0.1/ws", "ws://[::1]:8080/ws"])(
    "if its node is on this machine (%s), a client stays connected when the browser goes offline, and can even reconnect while the browser is offline",
    async (url) => {
      const { node, client } = await connectTo(url);
      const lost: number[] = [];
      client.on("disconnect", ({ code }) => void lost.push(code));
      setOnline(false);
      node.sockets[0]?.lose(1011);
      await until("it is back", () => lost.length > 0 && client.connected);
      expect([lost, node.sockets.length]).toEqual([[1011], 2]);
      client.close();
    },
  );
});

test("reconnect() connects again at once, whether the client is connected or is waiting for its next attempt", async () => {
  const clock = new SimClock();
  let isDown = false;
  const node = new FakeNode((socket) => isDown ? socket.fail("refused") : welcome(socket));
  const client = await node.connect({ reconnect: true, reconnectDelayMs: 30_000, clock });
  await clock.advance(1);
  client.reconnect();
  await clock.advance(0);
  expect([client.connected, node.sockets.length, node.sockets[0]?.closedWith?.code]).toEqual([true, 2, 1005]);
  isDown = true;
  client.reconnect();
  await clock.advance(0);
  expect([client.connected, node.sockets.length]).toEqual([false, 3]);
  isDown = false;
  client.reconnect();
  await clock.advance(0);
  expect([client.connected, node.sockets.length]).toEqual([true, 4]);
  client.close();
  await clock.advance(0);
  expect(clock.timers).toBe(0);
});

test("calls of reconnect() do not lengthen the pause after the next lost connection", async () => {
  const clock = new SimClock();
  const node = new FakeNode();
  const client = await node.connect({ reconnect: true, reconnectDelayMs: 500, clock });
  for (let calls = 0; calls < 10; calls++) {
    await clock.advance(2_000);
    client.reconnect();
  }
  await clock.advance(2_000);
  const attempts: number[] = [];
  client.on("reconnecting", ({ attempt }) => void attempts.push(attempt));
  node.sockets.at(-1)?.lose(1006);
  await clock.advance(1_000);
  const { connected } = client;
  client.close();
  expect([connected, attempts]).toEqual([true, [2]]);
});

test.each([[1, 5_000], [1_000_000, 40_000], [10_000_000, 65_000]])(
  "after a client has sent %d bytes, close() waits up to %d ms for the node to read them",
  async (bytes, ms) => {
    const clock = new SimClock();
    const node = new FakeNode();
    const client = await node.connect({ clock });
    // The send buffer shows no progress, and the node does not answer the close frame.
    Object.assign(node.sockets[0] as FakeSocket, { close() {} });
    client.send(new Uint8Array(bytes));
    await clock.advance(1);
    const closedAt = client.closed.then(() => clock.now());
    const startedAt = clock.now();
    client.close();
    await clock.advance(100_000);
    expect(await closedAt - startedAt).toBe(ms);
  },
);

test("a client of a leaving node keeps sending a long message whose acknowledgement has timed out", async () => {
  const clock = new SimClock();
  const node = new FakeNode();
  await using client = await node.connect({ clock });
  const outcome = client.send(new Uint8Array(800_000), { acknowledge: true });
  node.sockets[0]?.say(encodeGoodbye(null));
  await clock.advance(20_000);
  expect([await outcome, client.connected]).toEqual(["timeout", true]);
});

describe("when a handshake stalls in the network", () => {
  /** Makes the client abandon one attempt, and waits `ms`. Returns how many closes with 4409 it then survives. */
  async function replacementsSurvived(end: "timeout" | "reconnect()", ms: number): Promise<number> {
    const clock = new SimClock();
    const node: FakeNode = new FakeNode((socket) => socket === node.sockets[1] ? undefined : welcome(socket));
    const client = await node.connect({ reconnect: true, reconnectDelayMs: 1, connectTimeoutMs: 100, clock });
    await clock.advance(1);
    client.reconnect();
    await clock.advance(1);
    if (end === "reconnect()") client.reconnect();
    await clock.advance(ms);
    return await replace(client, node, clock);
  }

  /** Closes the client's sockets with 4409 until it ends. Returns how many of these closes it has survived. */
  async function replace(client: FlotillaClient, node: FakeNode, clock: SimClock): Promise<number> {
    let survived = -1;
    for (; client.connected && survived < 3; survived++) {
      node.sockets.at(-1)?.lose(4409, "replaced");
      await clock.advance(100);
    }
    client.close();
    return survived;
  }

  test.each(["timeout", "reconnect()"] as const)(
    "a client reconnects once after 4409, because an attempt that ended by %s may have arrived late",
    async (end) => expect(await replacementsSurvived(end, 1_000)).toBe(1),
  );

  // An attempt that ends without a close frame may have arrived late.
  test.each([[1006, 1_000, 1], [1006, 62_000, 0], [1013, 1_000, 0]])(
    "after three attempts that ended with %i, and %i ms, a client survives %i closes with 4409",
    async (code, ms, survived) => {
      const clock = new SimClock();
      const node: FakeNode = new FakeNode((socket) =>
        node.sockets.slice(1, 4).includes(socket) ? socket.lose(code) : welcome(socket)
      );
      const client = await node.connect({ reconnect: true, reconnectDelayMs: 1, clock });
      await clock.advance(1);
      client.reconnect();
      await clock.advance(ms);
      expect(await replace(client, node, clock)).toBe(survived);
    },
  );

  test("if a balancer fails every second attempt, the client reconnects after 4409 only once", async () => {
    const clock = new SimClock();
    const node: FakeNode = new FakeNode((socket) =>
      node.sockets.length % 2 === 0 ? socket.fail("502") : welcome(socket)
    );
    const client = await node.connect({
      reconnect: true,
      reconnectDelayMs: 1,
      reconnectDelayMsMax: 10,
      clock,
    });
    await clock.advance(1);
    client.reconnect();
    await clock.advance(100);
    expect(await replace(client, node, clock)).toBe(1);
  });

  test("4409 is final again a minute after the abandoned attempt", async () => {
    expect(await replacementsSurvived("timeout", 61_000)).toBe(0);
  });
});

describe("when the node sends nothing", () => {
  async function silentFor(
    ms: number,
    prepare: (socket: FakeSocket) => void,
    options: ConnectOptions = {},
  ): Promise<{
    readonly sockets: readonly FakeSocket[];
    readonly lost: readonly string[];
  }> {
    const clock = new SimClock();
    const { WebSocket, sockets } = new FakeNode();
    const client = await connect("ws://node.test/ws", { WebSocket, clock, ...options });
    const lost: string[] = [];
    client.on("disconnect", ({ code, reason }) => void lost.push(`${code} ${reason}`));
    prepare(sockets[0] as FakeSocket);
    await clock.advance(ms);
    expect(client.connected).toBe(true);
    client.close();
    await clock.advance(0);
    expect(clock.timers).toBe(0);
    return { sockets, lost };
  }

  test("a client stays connected as long as the node answers its pings", async () => {
    const { sockets } = await silentFor(600_000, () => {});
    expect(sockets.length).toBe(1);
    expect(sockets[0]?.pings).toBeGreaterThan(10);
  });

  test("a client reconnects if the node does not answer a ping within 25 s", async () => {
    const { sockets, lost } = await silentFor(26_000, (socket) => void (socket.answers = false));
    expect(sockets.length).toBe(2);
    expect(lost).toEqual(["1006 the node does not answer"]);
  });

  test("heartbeatTimeoutMs sets how long a client waits for a silent node before it reconnects", async () => {
    const answersNot = (socket: FakeSocket): void => void (socket.answers = false);
    expect((await silentFor(3_000, answersNot, { heartbeatTimeoutMs: 2_000 })).sockets.length).toBe(2);
    expect((await silentFor(59_000, answersNot, { heartbeatTimeoutMs: 60_000 })).sockets.length).toBe(1);
  });

  test("a client extends its heartbeat timeout when the node announces a long message", async () => {
    const { sockets } = await silentFor(300_000, (socket) => {
      socket.answers = false;
      socket.say(encodeLong(16_777_216));
    });
    expect(sockets.length).toBe(1);
  });

  test("a client keeps its extended heartbeat timeout when its send buffer shrinks", async () => {
    const clock = new SimClock();
    const node = new FakeNode();
    await using client = await node.connect({ clock });
    const socket = Object.assign(node.sockets[0] as FakeSocket, { answers: false, bufferedAmount: 100 });
    await clock.advance(16_000);
    socket.bufferedAmount = 0;
    socket.say(encodeLong(16_777_216));
    await clock.advance(300_000);
    expect(client.connected).toBe(true);
  });

  test.each([
    ["many short messages", "text", 10],
    ["one long message", encodeLong(16_777_216), 1],
  ])("a client pings its node every 15 s while it slowly receives %s", async (_what, data, count) => {
    const clock = new SimClock();
    const node = new FakeNode();
    await using _client = await node.connect({ clock });
    const socket = Object.assign(node.sockets[0] as FakeSocket, { answers: false });
    for (let sent = 0; sent < count; sent++) {
      socket.say(data);
      await clock.advance(61_000 / count);
    }
    expect(socket.pings).toBe(4);
  });

  test("a client whose timers run only once a minute, as in a hidden page, stays connected while the node answers", async () => {
    const clock = new SimClock();
    const slow: Clock = {
      now: () => clock.now(),
      wallTime: () => clock.wallTime(),
      timer: (delayMs, fire) =>
        clock.timer(Math.ceil((clock.now() + delayMs) / 60_000) * 60_000 - clock.now(), fire),
    };
    const { WebSocket, sockets } = new FakeNode();
    const connecting = connect("ws://node.test/ws", { WebSocket, clock: slow });
    await clock.advance(0);
    const client = await connecting;
    await clock.advance(600_000);
    expect([sockets.length, sockets[0]?.pings]).toEqual([1, 10]);
    (sockets[0] as FakeSocket).answers = false;
    await clock.advance(300_000);
    expect(sockets.length).toBe(2);
    client.close();
  });

  test("a client whose timers are late, as in a hidden page, still pings every 15 s while messages arrive", async () => {
    const clock = new SimClock();
    const late: Clock = {
      now: () => clock.now(),
      wallTime: () => clock.wallTime(),
      timer: (delayMs, fire) => clock.timer(Math.max(delayMs, 60_000), fire),
    };
    const node = new FakeNode();
    await using _client = await node.connect({ clock: late });
    const socket = Object.assign(node.sockets[0] as FakeSocket, { answers: false });
    for (let seconds = 0; seconds < 50; seconds++) {
      await clock.advance(1_000);
      socket.say("text");
    }
    await clock.advance(10_000);
    expect(socket.pings).toBe(4);
  });

  test("a client pings its node when the user comes back to the page, and reconnects if no answer arrives within 3 s", async () => {
    const { sockets } = await silentFor(4_000, (socket) => {
      socket.answers = false;
      window.dispatchEvent(new Event("visibilitychange"));
      expect(socket.pings).toBe(1);
    });
    expect(sockets.length).toBe(2);
  });

  test("a client notices within a second that an offline browser cannot reach a node on this machine either", async () => {
    const clock = new SimClock(), node = new FakeNode();
    await using client = await connect("ws://127.0.0.1/ws", { WebSocket: node.WebSocket, clock });
    await clock.advance(10);
    Object.assign(node.sockets[0], { answers: false });
    const lost = [];
    client.on("disconnect", () => lost.push(clock.now()));
    setOnline(false);
    await clock.advance(1_000);
    expect(lost.length).toBe(1);
  });

  test("bytes that left the send buffer before the network changed do not pass for an answer", async () => {
    const clock = new SimClock(), node = new FakeNode();
    // A browser counts what was sent in the current task as buffered.
    const Browsers = function (...args) {
      const socket = new node.WebSocket(...args);
      return Object.defineProperty(socket, "bufferedAmount", {
        get: () => clock.now() === openedAt ? 20 : 0,
      });
    };
    const openedAt = clock.now();
    await using client = await connect("ws://127.0.0.1/ws", { WebSocket: Browsers, clock });
    await clock.advance(1_000);
    Object.assign(node.sockets[0], { answers: false });
    const lost = [];
    client.on("disconnect", () => lost.push(clock.now()));
    setOnline(false);
    await clock.advance(1_000);
    expect(lost.length).toBe(1);
  });

  test.each([[true, 1], [false, 2]])(
    "a device that wakes checks its connection (the node answers: %s)",
    async (answers, sockets) => {
      const clock = new SimClock(), view = clock.view(), node = new FakeNode();
      await using _client = await node.connect({ clock: view, reconnect: true });
      await clock.advance(100);
      Object.assign(node.sockets[0], { answers });
      view.skewMs = 3_600_000;
      await clock.advance(6_000);
      expect([node.sockets[0].pings, node.sockets.length]).toEqual([1, sockets]);
    },
  );

  test.each([
    ["download", (_client: FlotillaClient, socket: FakeSocket) => socket.say(encodeLong(1_000_000))],
    ["upload", (client: FlotillaClient) => client.send(new Uint8Array(1_000_000))],
  ])("a switch to another page does not shorten the timeout during a slow %s", async (_what, begin) => {
    const clock = new SimClock();
    const node = new FakeNode();
    await using client = await node.connect({ clock });
    const socket = Object.assign(node.sockets[0] as FakeSocket, { answers: false });
    begin(client, socket);
    await clock.advance(1_000);
    window.dispatchEvent(new Event("visibilitychange"));
    await clock.advance(23_000);
    expect(client.connected).toBe(true);
    await clock.advance(33_000);
    expect(client.connected).toBe(false);
  });

  test("unanswered pings do not make a client disconnect while it is sending a long message", async () => {
    const { sockets } = await silentFor(600_000, (socket) => {
      socket.answers = false;
      let left = 1_000_000;
      Object.defineProperty(socket, "bufferedAmount", { get: () => left-- });
    });
    expect(sockets.length).toBe(1);
  });
});
