/** Tests sending and batching on Bun's sockets. The sockets are fakes, so these tests run on all runtimes. */
import { beforeEach, describe, expect, test } from "bun:test";
import { systemClock } from "../../src/lib/clock.ts";
import type { Socket } from "../../src/lib/net/socket.ts";
import { bunSockets, type BunWebSocket, upgradeRequest } from "../../src/server/sockets/bun_sockets.ts";
import { BATCH_BYTES_MAX } from "../../src/server/sockets/corks.ts";
import { SimClock } from "../support/sim_clock.ts";
import { until } from "../support/until.ts";
import { simulatedSockets } from "./simulated_sockets.ts";

/** Records each simulated system call in `writes`, as the list of messages sent by that call. */
class FakeWebSocket implements BunWebSocket {
  readonly data: unknown;
  readyState = 1;
  readonly writes: unknown[][] = [];
  isBroken = false;
  #corked: unknown[] | undefined;

  constructor(data: unknown) {
    this.data = data;
  }

  getBufferedAmount(): number {
    return 0;
  }

  send(data: string | Uint8Array): number {
    if (this.isBroken) throw new Error("broken");
    if (this.#corked === undefined) this.writes.push([data]);
    else this.#corked.push(data);
    return data.length;
  }

  cork(callback: () => void): void {
    const corked: unknown[] = this.#corked = [];
    callback();
    this.#corked = undefined;
    this.writes.push(corked);
  }

  close(code: number): void {
    this.readyState = 2;
    this.writes.push([code]);
  }

  terminate(): void {
    this.readyState = 3;
  }

  ping(): void {
    this.writes.push(["ping"]);
  }

  pause(): void {}
  resume(): void {}
}

let webSocket: FakeWebSocket;
let socket: Socket;
let drains: number;

function openSocket(isNode: boolean): void {
  const { sockets } = simulatedSockets(new SimClock());
  drains = 0;
  const upgrader = {
    requestIP: () => null,
    upgrade(_request: Request, { data }: { data: unknown }): boolean {
      webSocket = new FakeWebSocket(data);
      return true;
    },
  };
  upgradeRequest(upgrader, new Request("http://localhost/"), {
    open(opened) {
      socket = opened;
      return { message() {}, close() {}, drain: () => void drains++ };
    },
    messageBytesMax: 1_000,
    visit: undefined,
    isNode,
  }, sockets);
  bunSockets().open(webSocket);
}

beforeEach(() => openSocket(false));

/** Resolves in a later turn of the event loop. On a busy machine, a timeout alone can fire before the turn has ended. */
function nextTurn(): Promise<void> {
  return new Promise((resolve) => systemClock.timer(0, () => setTimeout(resolve, 0)));
}

describe("the messages of one turn of the event loop", () => {
  test("a socket that sends one message per event loop turn sends each message immediately", async () => {
    for (const message of ["one", "two", "three"]) {
      socket.send(message);
      expect(webSocket.writes.at(-1)).toEqual([message]);
      expect(socket.bufferedBytes).toBe(0);
      await nextTurn();
    }
    expect([webSocket.writes.length, drains]).toEqual([3, 0]);
  });

  test("messages of one turn are batched, and count as buffered until the batch is sent", async () => {
    for (const message of ["1", "2", "3"]) socket.send(message);
    expect(webSocket.writes).toEqual([["1"]]);
    expect(socket.bufferedBytes).toBeGreaterThanOrEqual(2);
    await nextTurn();
    expect([webSocket.writes, socket.bufferedBytes, drains]).toEqual([[["1"], ["2", "3"]], 0, 1]);
    for (const message of ["4", "5"]) socket.send(message);
    await nextTurn();
    expect(webSocket.writes.slice(2)).toEqual([["4", "5"]]);
  });

  test("messages of one turn are batched even if the sender awaits a promise after each", async () => {
    // Bun runs the first `process.nextTick()` callback of a process early.
    socket.send("0");
    await nextTurn();
    for (const message of ["1", "2", "3", "4"]) await Promise.resolve(socket.send(message));
    await nextTurn();
    expect(webSocket.writes).toEqual([["0"], ["1"], ["2", "3", "4"]]);
  });

  test("a large batch is sent before the turn ends, so that a long loop does not fill the outbox", () => {
    for (let count = 0; count < 3; count++) socket.send(new Uint8Array(BATCH_BYTES_MAX / 2));
    expect([webSocket.writes.map(({ length }) => length), socket.bufferedBytes]).toEqual([[1, 2], 0]);
  });

  test("a socket stops batching after it has sent only one message in a turn of the event loop", async () => {
    for (const messages of [["1", "2", "3"], ["4"]]) {
      for (const message of messages) socket.send(message);
      await nextTurn();
    }
    socket.send("5");
    expect(webSocket.writes).toEqual([["1"], ["2", "3"], ["4"], ["5"]]);
  });

  test("close() sends all batched messages before the close frame, and reports them as sent", () => {
    for (const message of ["1", "2", "3"]) socket.send(message);
    socket.close(4000, "");
    expect([webSocket.writes, socket.bufferedBytes, drains]).toEqual([[["1"], ["2", "3"], [4000]], 0, 1]);
  });

  test("a socket is terminated if sending its batched messages fails, and the process keeps running", async () => {
    for (const message of ["1", "2", "3"]) socket.send(message);
    webSocket.isBroken = true;
    await nextTurn();
    expect([webSocket.readyState, socket.send("4")]).toEqual([3, false]);
  });
});

test("a socket emits `drain` if sending a heartbeat empties its buffer, although Bun emits no event", async () => {
  webSocket.getBufferedAmount = () => webSocket.writes.length === 0 ? 1_000 : 0;
  expect(socket.bufferedBytes).toBe(1_000);
  socket.send("heartbeat");
  await until("the socket has drained", () => drains > 0);
  expect([socket.bufferedBytes, drains]).toEqual([0, 1]);
});

test("a socket emits `drain` if its buffer shrinks without an event, as when the client keeps sending", async () => {
  webSocket.getBufferedAmount = () => 1_000;
  expect(socket.bufferedBytes).toBe(1_000);
  webSocket.getBufferedAmount = () => 500;
  await until("the socket has drained", () => drains > 0).finally(() => socket.terminate());
  expect(drains).toBe(1);
});

test("a closing socket sends its close frame when its buffer is empty, even if Bun emits no event", async () => {
  let polls = 0;
  webSocket.getBufferedAmount = () => ++polls < 5 ? 1_000 : 0;
  socket.close(4000, "");
  expect(webSocket.writes).toEqual([]);
  await until("the socket has sent a frame", () => webSocket.writes.length > 0);
  expect(webSocket.writes).toEqual([[4000]]);
});

test("a leaving node closes the socket of a peer only after the peer has read the last packet", () => {
  openSocket(true);
  socket.send("last packet");
  socket.close(1001, "");
  bunSockets().drain(webSocket);
  expect(webSocket.writes).toEqual([["last packet"], ["ping"]]);
  bunSockets().pong(webSocket, new Uint8Array(0));
  expect(webSocket.writes.slice(2)).toEqual([[1001]]);
});

test("bunSockets() refuses a maxPayloadLength that is too low for the packets of other nodes", () => {
  const withLimit = (maxPayloadLength: number) => bunSockets({ maxPayloadLength });
  expect(() => withLimit(262_143)).toThrow("limits.messageBytes");
  expect(withLimit(262_144).maxPayloadLength).toBe(262_144);
});
