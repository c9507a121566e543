/** Tests how the current runtime's adapter closes sockets and listeners. */
import net from "node:net";
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { encodeLong, encodePong } from "../../src/protocol/sdk/frames.ts";
import { type Clock, sleep, systemClock } from "../../src/lib/clock.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import { NO_EVENTS } from "../../src/lib/net/socket.ts";
import { SDK } from "../../src/protocol/sdk/protocol.ts";
import { resolveLimits, type ServerLimits } from "../../src/server/sockets/limits.ts";
import { listen } from "../../src/server/sockets/listen.ts";
import { Pace } from "../../src/server/sockets/pace.ts";
import { type RawSocket, ServerSocket } from "../../src/server/sockets/server_socket.ts";
import { SimClock } from "../support/sim_clock.ts";
import { until } from "../support/until.ts";
import { AdapterFixture, ADAPTERS, closeOf, fasterClock, Served } from "./adapter_fixture.ts";
import { OPCODE, RawClient } from "./raw_client.ts";

let fixture: AdapterFixture;
/**
 * Connections that never send a whole request. Bun takes 12 s to close them, so they are opened first and
 * time out while other tests run.
 */
let unfinished: net.Socket[];
beforeAll(async () => {
  fixture = await AdapterFixture.start(500);
  unfinished = ["", "GET / HTTP/1.1\r\nhost: x"].map((beginning) => {
    const connection = net.connect(fixture.listener.port, "127.0.0.1", () => connection.write(beginning));
    connection.on("error", () => undefined);
    return connection.resume();
  });
});
afterAll(() => fixture.listener.close());

describe.each([...ADAPTERS])("sockets with %s", (adapter) => {
  let fixture: AdapterFixture;
  beforeAll(async () => {
    fixture = await AdapterFixture.start(500, systemClock, {}, adapter);
  });
  afterAll(() => fixture.listener.close());

  test("a socket reports the client's close code and reason exactly once", async () => {
    const { client, served } = await fixture.standard("/plain");
    const closed = closeOf(client);
    client.close(4321, "enough");
    await closed;
    await until("the close handler was called", () => served.closes.length > 0);
    await fixture.roundTrip();
    expect(served.closes).toEqual([{ code: 4321, reason: "enough" }]);
  });

  test("the client receives the code and reason that the server passes to close()", async () => {
    const { client, served } = await fixture.standard("/plain");
    const closed = closeOf(client);
    served.socket.send("last words");
    served.socket.close(4008, "too slow");
    expect(served.socket.send("more")).toBe(false);
    expect(await closed).toEqual({ code: 4008, reason: "too slow" });
    await until("the close handler was called", () => served.closes.length === 1);
    expect(served.closes[0]?.code).toBe(4008);
  });

  test.each(["/throws", "/rejects"])(
    "a socket sends its close frame even if further messages of the client were not read yet (%s)",
    async (path) => {
      for (let round = 0; round < 10; round++) {
        const { client } = await fixture.raw(path);
        client.pause();
        for (const text of ["one", "two", "three"]) client.send(OPCODE.text, text);
        client.resume();
        await until(
          "the connection has closed or is closing",
          () => client.ended || client.closeFrame() !== undefined,
        );
        expect(client.closeFrame()).toEqual({ code: 1011, reason: "a handler failed" });
        client.destroy();
      }
    },
  );

  test("a socket flushes all buffered messages before the close frame, even to a slow client", async () => {
    const { client, served } = await fixture.raw("/plain");
    client.pause();
    for (let index = 0; index < 256; index++) served.socket.send(new Uint8Array(64 * 1024));
    served.socket.close(4008, "");
    expect(served.socket.bufferedBytes).toBeGreaterThan(0);
    await fixture.roundTrip();
    client.resume();
    await until("the close frame is there", () => client.closeFrame() !== undefined);
    expect(client.frames.filter((frame) => frame.opcode === OPCODE.binary).length).toBe(256);
    client.destroy();
  });

  test("a closed client that is still sending has more than 4 s to read its last messages", async () => {
    // The simulated clock never advances, so only the runtime's own timeout can drop the client.
    const frozen = await AdapterFixture.start(30_000, new SimClock(), {}, adapter);
    const { client, served } = await frozen.raw("/plain");
    client.pause();
    for (let index = 0; index < 100; index++) served.socket.send(new Uint8Array(10_000));
    served.socket.close(4008, "");
    await sleep(systemClock, 4_200);
    client.send(OPCODE.text, "a server that has dropped the connection answers with a reset");
    client.resume();
    await until("the client has read everything", () => client.ended || client.closeFrame() !== undefined);
    client.destroy();
    await until("the close handler was called", () => served.closes.length === 1);
    await frozen.listener.close();
    expect(client.closeFrame()?.code).toBe(4008);
  }, 30_000);

  test("a socket can be closed in its open handler, and its close handler is called later", async () => {
    const { client, served } = await fixture.raw("/closes");
    expect(fixture.heardInsideClose).toBe(0);
    await until("the close frame is there", () => client.closeFrame() !== undefined);
    expect(client.closeFrame()).toEqual({ code: 4001, reason: "go away" });
    client.sendClose(4001);
    await until("the close handler was called", () => served.closes.length === 1);
    client.destroy();
  });

  test("close() returns before the close handler is called", async () => {
    const { client, served } = await fixture.raw("/plain");
    served.socket.close(1000, "");
    expect(served.closes).toEqual([]);
    client.destroy();
    await until("the close handler was called", () => served.closes.length === 1);
  });

  test("a socket shortens the close reason to 123 bytes without splitting a character", async () => {
    const { client, served } = await fixture.raw("/plain");
    served.socket.close(1001, `x${"€".repeat(60)}`);
    await until("the close frame is there", () => client.closeFrame() !== undefined);
    expect(client.closeFrame()).toEqual({ code: 1001, reason: `x${"€".repeat(40)}` });
    client.destroy();
  });

  test("a socket sends the close code 4000 if close() is called with a code that a close frame must not contain", async () => {
    const { client, served } = await fixture.raw("/plain");
    served.socket.close(1006, "");
    await until("the close frame is there", () => client.closeFrame() !== undefined);
    expect(client.closeFrame()?.code).toBe(4000);
    client.destroy();
  });

  test("a socket closes with 1006, exactly once, when the client disappears", async () => {
    const { client, served } = await fixture.raw("/plain");
    client.destroy();
    await until("the close handler was called", () => served.closes.length > 0);
    await fixture.roundTrip();
    expect(served.closes).toEqual([{ code: 1006, reason: "" }]);
    expect(served.socket.send("into the void")).toBe(false);
  });

  test("a socket sends no close frame when it is terminated", async () => {
    const { client, served } = await fixture.raw("/plain");
    served.socket.terminate();
    await until("the client's connection has ended", () => client.ended);
    expect(client.closeFrame()).toBe(undefined);
    await until("the close handler was called", () => served.closes.length === 1);
    expect(served.closes).toEqual([{ code: 1006, reason: "" }]);
  });

  test("a socket is terminated if the client does not answer the close frame within 5 s", async () => {
    const faster = await AdapterFixture.start(30_000, fasterClock(50), {}, adapter);
    const { client, served } = await faster.raw("/plain");
    served.socket.close(4008, "");
    await until("the client's connection has ended", () => client.ended);
    await until("the close handler was called", () => served.closes.length === 1);
    await faster.listener.close();
  });

  test("a socket stays open while its client reads a long message, although the server's pings are queued behind that message", async () => {
    const clock = new SimClock();
    const pinging = await AdapterFixture.start(1_000, clock, {}, adapter);
    const { client, served } = await pinging.raw("/plain");
    client.pause();
    served.onDrain = () => client.pause();
    // The message must outlast the kernel's buffers, which Linux may grow to 36 MiB while the client reads.
    served.socket.send(new Uint8Array(100_000_000));
    for (let round = 0; round < 3; round++) {
      const drains = served.drains;
      client.resume();
      await until("the client has read more", () => served.drains > drains);
      expect(served.socket.bufferedBytes).toBeGreaterThan(0);
      await clock.advance(900);
      expect(served.closes).toEqual([]);
    }
    await clock.advance(5_000);
    await until("the client that reads no more is terminated", () => served.closes.length > 0);
    client.destroy();
    await pinging.listener.close();
  });

  test("a socket is terminated if the client sends nothing for 25 s and does not answer a ping", async () => {
    const clock = new SimClock();
    const pinging = await AdapterFixture.start(undefined, clock, {}, adapter);
    const { client, served } = await pinging.raw("/plain");
    const alive = await pinging.standard("/plain");
    for (let second = 0; second < 22; second++) {
      await clock.advance(1_000);
      await pinging.roundTrip();
    }
    expect([served.closes.length, client.pings]).toEqual([0, 1]);
    await clock.advance(3_000);
    await until("the close handler was called", () => served.closes.length === 1);
    expect([served.closes[0]?.code, alive.served.closes]).toEqual([1006, []]);
    alive.client.close();
    await pinging.listener.close();
  });
});

/** Opens the socket of an SDK client. `checked()` runs heartbeat checks, and returns what they have sent. */
function sdkSocket(limits: ServerLimits = { bytesPerSecond: 100 }) {
  const sent: unknown[] = [];
  const nothing = (): void => {};
  const raw: RawSocket = {
    bufferedBytes: 0,
    send: (data) => sent.push(data) > 0,
    close: nothing,
    terminate: () => void sent.push("terminated"),
    ping: () => true,
    pause: () => true,
    resume: nothing,
  };
  const settings = { clock: new SimClock(), logger: silentLogger };
  const pace = new Pace(settings.clock, resolveLimits(limits));
  const upgrade = {
    open: () => NO_EVENTS,
    messageBytesMax: 9,
    heartbeat: encodePong(),
    isAnnouncement: SDK.session.isAnnouncement,
    visit: undefined,
  };
  const socket = new ServerSocket(raw, upgrade, settings, pace, nothing);
  socket.start();
  socket.send("hello");
  const checked = (times: number): unknown[] => {
    sent.length = 0;
    for (let check = 0; check < times; check++) socket.check();
    return sent;
  };
  return { socket, raw, clock: settings.clock, checked };
}

test("the server sends pongs to an SDK client whose pings wait behind a slow upload", () => {
  const { socket, checked } = sdkSocket();
  const pongsAt: number[] = [];
  for (let check = 1; check <= 21; check++) {
    if (check % 3 === 0) socket.heard();
    if (checked(1).length > 0) pongsAt.push(check);
  }
  // The client drops the connection after ten check intervals without a pong.
  expect(pongsAt).toEqual([7, 14, 21]);
});

/** Whether the server throttles a client that sends `frames` 15 times a second, with a limit of 20 messages. */
async function isThrottledBy(...frames: readonly (string | Uint8Array<ArrayBuffer>)[]): Promise<boolean> {
  const { socket, clock } = sdkSocket({ messagesPerSecond: 20 });
  for (let sent = 0; sent < 30 && !socket.isPaused; sent++) {
    await clock.advance(66);
    for (const frame of frames) {
      socket.arrived(1, frame.length);
      socket.received(frame);
    }
  }
  return socket.isPaused;
}

test("a long message and its announcement count as one message towards messagesPerSecond", async () => {
  expect(await isThrottledBy(encodeLong(40_000), "long")).toBe(false);
});

test("announcements without a message count towards messagesPerSecond", async () => {
  expect(await isThrottledBy(encodeLong(40_000), encodeLong(40_000))).toBe(true);
});

test("a client that has read all but a few bytes of a long burst counts as alive", () => {
  const { socket, raw, checked } = sdkSocket();
  socket.send(new Uint8Array(200_000));
  checked(9);
  Object.assign(raw, { bufferedBytes: 100 });
  socket.drained();
  expect(checked(9)).not.toContain("terminated");
});

// The client's pongs would pile up behind its upload. Also, if a pong arrives after the server has exited, the kernel
// resets the connection and discards the rest of the message.
test("the server does not ping a client before a long message", () => {
  const { socket, raw, checked } = sdkSocket();
  let pings = 0;
  raw.ping = () => ++pings > 0;
  checked(1);
  socket.send(new Uint8Array(300_000));
  expect(pings).toBe(0);
});

test("a slow client counts as alive while the fragments of a long message leave the buffer", () => {
  const { socket, raw, checked } = sdkSocket();
  checked(9);
  socket.send(new Uint8Array(300_000));
  for (const bufferedBytes of [40_000, 0]) {
    Object.assign(raw, { bufferedBytes });
    socket.drained();
  }
  expect(checked(9)).not.toContain("terminated");
});

test("the server sends no pongs to a silent SDK client", () => {
  expect(sdkSocket().checked(10)).toEqual(["terminated"]);
});

test("the server keeps sending pongs to a throttled SDK client, and does not terminate its socket", async () => {
  const { socket, clock, checked } = sdkSocket();
  for (let message = 0; message < 2; message++) socket.arrived(1, 10_000);
  // The server has stopped reading, so it cannot see the client's pings. But an SDK client disconnects after
  // four check intervals without a pong. So every `check()` sends an unsolicited pong.
  expect(checked(20)).toEqual(Array(20).fill(encodePong()));
  await clock.advance(100_000);
  checked(1);
  expect(checked(5)).toEqual([]);
  socket.arrived(1, 100);
  // The rate limit pauses reading again, but this pause ends before the next `check()`.
  await clock.advance(10_000);
  expect(checked(2)).toEqual([encodePong()]);
});

/** Opens a socket that can pause, and that records the length of each message that it handles. */
function pacedSocket(
  clock: Clock,
  lengths: number[],
  pace = new Pace(clock, resolveLimits({ backlogBytes: 134_217_728 })),
  handled?: Promise<void>,
  canPause = true,
): { socket: ServerSocket; pace: Pace; closes: number[] } {
  const closes: number[] = [];
  const nothing = (): void => {};
  const raw: RawSocket = {
    bufferedBytes: 0,
    send: () => true,
    close: nothing,
    terminate: nothing,
    ping: () => true,
    pause: () => canPause,
    resume: nothing,
  };
  const events = {
    message({ length }: string | Uint8Array) {
      lengths.push(length);
      return handled;
    },
    close: (code: number) => void closes.push(code),
  };
  const upgrade = { open: () => events, messageBytesMax: 2_000_000, visit: undefined };
  const socket = new ServerSocket(raw, upgrade, { clock, logger: silentLogger }, pace, nothing);
  socket.start();
  return { socket, pace, closes };
}

test("the rest of a burst of messages waits for later turns", async () => {
  const lengths: number[] = [];
  const clock = new SimClock();
  const { socket } = pacedSocket(clock, lengths);
  for (let count = 0; count < 100_000; count++) socket.received("");
  expect(lengths.length).toBeLessThan(50_000);
  await clock.advance(0);
  expect(lengths.length).toBe(100_000);
});

test("a socket works through its backlog even if other jobs keep the event loop busy", async () => {
  const lengths: number[] = [];
  const sim = new SimClock();
  let busyMs = 0;
  const { socket } = pacedSocket({
    now: () => sim.now() + busyMs,
    wallTime: () => sim.wallTime(),
    timer: (delayMs, fire) =>
      sim.timer(delayMs, () => {
        busyMs += 200;
        fire();
      }),
  }, lengths);
  for (let count = 0; count < 1_200; count++) socket.received("");
  await sim.advance(500);
  expect(lengths.length).toBe(1_200);
});

test("the close timeout does not discard the backlog of a socket that has already closed", async () => {
  const lengths: number[] = [];
  const sim = new SimClock();
  // Each message takes a second, so the node handles one in each turn, and then rests for 10 ms of `sim`.
  const clock = Object.assign(sim.view(), { now: () => sim.now() + lengths.length * 1_000 });
  const { socket } = pacedSocket(clock, lengths);
  for (let count = 0; count < 900; count++) socket.received("");
  socket.closing();
  socket.ended(1009, "");
  await sim.advance(10_000);
  expect(lengths.length).toBe(900);
});

test("a socket handles its backlog immediately and in order when the backlog would exceed its limit", () => {
  const lengths: number[] = [];
  // Each message takes a second, and no timer fires.
  const clock = Object.assign(new SimClock().view(), { now: () => lengths.length * 1_000 });
  const { socket, pace } = pacedSocket(clock, lengths);
  const bytes = new Uint8Array(2_000_000);
  const sent = [];
  do {
    sent.push(1_000_000 + sent.length);
    socket.received(bytes.subarray(0, sent.at(-1)));
    expect(pace.backlogMemory.used).toBeLessThanOrEqual(pace.backlogMemory.bytesMax);
  } while (lengths.length < 3);
  expect(sent.length).toBeGreaterThan(10);
  expect([lengths, pace.backlogMemory.used]).toEqual([sent, 0]);
});

describe("a full backlog", () => {
  /** Lets 100 clients send 200 messages each, and one more client 16, before any microtask runs. */
  async function flood(
    handled?: Promise<void>,
  ): Promise<{ started: number; closes: number[][]; pace: Pace }> {
    const clock = new SimClock();
    const pace = new Pace(clock, resolveLimits({ backlogBytes: 2_097_152 }));
    const lengths: number[] = [];
    const closes = [...Array<number>(100).fill(200), 16].map((messages) => {
      const client = pacedSocket(clock, lengths, pace, handled);
      for (let count = 0; count < messages; count++) client.socket.received("x".repeat(800));
      return client.closes;
    });
    const started = lengths.length;
    await clock.advance(100);
    return { started, closes, pace };
  }

  test("clients that send bursts are closed before their asynchronous handlers fill the heap", async () => {
    const { started, closes, pace } = await flood(Promise.resolve());
    expect(started).toBeLessThan(3_000);
    expect(closes.slice(-2)).toEqual([[1008], []]);
    expect([pace.backlogMemory.used, pace.unhandledMessages]).toEqual([0, 0]);
  });

  test("no client is closed if the handlers are synchronous", async () => {
    expect((await flood()).closes.flat()).toEqual([]);
  });
});

describe("limits.unhandledBytes", () => {
  /** Returns a function that connects a client and sends messages, each of which counts as 2 KiB. */
  function senders(): (messages: number, handled?: Promise<void>) => ReturnType<typeof pacedSocket> {
    const clock = new SimClock();
    const pace = new Pace(clock, resolveLimits({ unhandledBytes: 200 * 2_048 }));
    return (messages, handled = new Promise(() => {})) => {
      const client = pacedSocket(clock, [], pace, handled);
      for (let count = 0; count < messages; count++) client.socket.received("x".repeat(1_024));
      return client;
    };
  }

  test("clients with more than 32 KiB unhandled are paused above half of the limit", () => {
    const send = senders();
    expect([send(100), send(17), send(16)].map(({ socket }) => socket.isPaused)).toEqual([
      false,
      true,
      false,
    ]);
  });

  test("clients with more than 32 KiB unhandled are closed above the limit", async () => {
    const send = senders();
    const clients = [send(200), send(17), send(16)];
    await Promise.resolve();
    expect(clients.map(({ closes }) => closes)).toEqual([[], [1008], []]);
  });

  test("above half of the limit, a client that cannot be paused is still closed at 16 MiB", () => {
    const clock = new SimClock();
    const pace = new Pace(clock, resolveLimits({ unhandledBytes: 30_000_000 }));
    const lengths: number[] = [];
    const { socket } = pacedSocket(clock, lengths, pace, new Promise(() => {}), false);
    for (let count = 0; count < 20; count++) socket.received(new Uint8Array(1_048_576));
    expect(lengths.length).toBe(16);
  });

  test("a paused client is resumed when the handlers of other clients have finished", async () => {
    const send = senders();
    send(100, Promise.resolve());
    const { socket } = send(17);
    expect(socket.isPaused).toBe(true);
    await sleep(systemClock, 0);
    socket.check();
    expect(socket.isPaused).toBe(false);
  });
});

describe("handlers that fail", () => {
  test.each(["/throws", "/rejects"])(
    "a socket is closed with 1011 when its handler throws or rejects, and other sockets stay open (%s)",
    async (path) => {
      const bystander = await fixture.standard("/echo");
      const { client } = await fixture.standard(path);
      const closed = closeOf(client);
      client.send("now");
      expect((await closed).code).toBe(1011);
      bystander.client.send("still there?");
      await until("the other socket still works", () => bystander.received.length === 1);
      bystander.client.close();
    },
  );

  test("a socket is closed with 1011 when its open handler throws", async () => {
    const client = await RawClient.connect(fixture.listener.port, "/open-throws");
    await until("the close frame is there", () => client.closeFrame() !== undefined);
    expect(client.closeFrame()?.code).toBe(1011);
    client.destroy();
  });
});

describe("closing the listener", () => {
  test("closing the listener closes connections that have not sent a whole request", async () => {
    const other = await listen({ port: 0, fetch: () => new Response("here") });
    const connections = [
      "GET / HTTP/1.1\r\nhost: x",
      "POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 9\r\n\r\nhalf",
    ].map(
      (beginning) => {
        const connection = net.connect(other.port, "127.0.0.1");
        connection.on("error", () => undefined);
        connection.resume();
        connection.write(beginning);
        return connection;
      },
    );
    await until("they are connected", () => connections.every(({ connecting }) => !connecting));
    expect(await (await fetch(other.url)).text()).toBe("here");
    await other.close();
    await until("they are closed", () => connections.every(({ closed }) => closed));
  }, 10_000);

  test("closing the listener waits for a response that is still being sent", async () => {
    const { promise: asked, resolve: ask } = Promise.withResolvers<void>();
    const { promise: closing, resolve: beginClosing } = Promise.withResolvers<void>();
    const other = await listen({
      port: 0,
      async fetch() {
        ask();
        await closing;
        return new Response("x".repeat(1_000_000));
      },
    });
    const answer = fetch(other.url).then((response) => response.text());
    await asked;
    const closed = other.close();
    beginClosing();
    await closed;
    expect((await answer).length).toBe(1_000_000);
  });

  test(
    "closing the listener closes sockets with 1001, terminates sockets that do not answer, ends pending requests and frees the port",
    async () => {
      const sockets: Served[] = [];
      const other = await listen({
        port: 0,
        fetch(request, env) {
          if (new URL(request.url).pathname === "/hangs") return new Promise<Response>(() => undefined);
          return env.flotilla.upgrade((socket) => {
            const served = new Served(socket);
            sockets.push(served);
            return served;
          }, { messageBytesMax: 1_000 });
        },
      });
      const deaf = await RawClient.connect(other.port, "/");
      const polite = new WebSocket(`ws://127.0.0.1:${other.port}/`);
      const hanging = fetch(`${other.url}/hangs`).then(() => "over", () => "over");
      const undecided = await RawClient.connect(other.port, "/hangs");
      await until("both are open", () => sockets.length === 2);
      const closed = closeOf(polite);
      await Promise.all([other.close(), other.close()]);
      expect((await closed).code).toBe(1001);
      await until("the client that does not answer was disconnected", () => deaf.ended);
      await until("the client whose upgrade is pending was disconnected", () => undecided.ended);
      await until(
        "both close handlers were called",
        () => sockets.every((served) => served.closes.length === 1),
      );
      expect(await hanging).toBe("over");
      const again = await listen({ port: other.port, fetch: () => new Response("again") });
      expect(await (await fetch(again.url)).text()).toBe("again");
      await again.close();
    },
    15_000,
  );
});

test("a connection that never completes its request times out", async () => {
  await until("both are closed", () => unfinished.every(({ closed }) => closed));
}, 20_000);
