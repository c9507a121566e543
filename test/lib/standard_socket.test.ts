import { describe, expect, test } from "bun:test";
import { type Bytes, utf8 } from "../../src/lib/bytes.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import type { SocketEvents } from "../../src/lib/net/socket.ts";
import {
  type SocketEvent,
  type StandardWebSocket,
  wrapWebSocket,
} from "../../src/lib/net/standard_socket.ts";
import { SimClock } from "../support/sim_clock.ts";

/** A WebSocket without a connection. The test fires its events and sets its state. */
class FakeWebSocket implements StandardWebSocket {
  readyState = 1;
  bufferedAmount = 0;
  binaryType = "blob";
  readonly sent: (string | Bytes)[] = [];
  readonly closes: string[] = [];
  /**
   * Decides which codes `close()` accepts. Like a real client socket, this fake throws for all other codes.
   */
  isSendable: (code: number) => boolean = (code) => code === 1000 || code >= 3000;
  readonly #listeners = new Map<string, Set<(event: SocketEvent) => void>>();

  send(data: string | Bytes): void {
    this.sent.push(data);
    this.bufferedAmount += typeof data === "string" ? data.length : data.byteLength;
  }

  close(code?: number, reason?: string): void {
    if (code !== undefined && !this.isSendable(code)) throw new Error("InvalidAccessError");
    this.closes.push(`${code} ${reason}`);
    this.readyState = 2;
  }

  addEventListener(type: string, listener: (event: SocketEvent) => void): void {
    const listeners = this.#listeners.get(type) ?? new Set();
    this.#listeners.set(type, listeners.add(listener));
  }

  removeEventListener(type: string, listener: (event: SocketEvent) => void): void {
    this.#listeners.get(type)?.delete(listener);
  }

  fire(type: string, event: Omit<SocketEvent, "type"> = {}): void {
    for (const listener of this.#listeners.get(type) ?? []) listener({ type, ...event });
  }
}

function wrapped(events: Partial<SocketEvents> = {}, sendsAll = false) {
  const clock = new SimClock();
  const ws = new FakeWebSocket();
  const lines: string[] = [];
  const socket = wrapWebSocket(
    ws,
    () => ({
      message: (data) => void lines.push(typeof data === "string" ? `text ${data}` : `bytes ${[...data]}`),
      drain: () => void lines.push(`drain at ${clock.now()}: ${ws.bufferedAmount}`),
      close: (code, reason) => void lines.push(`close ${code} ${reason}`),
      ...events,
    }),
    clock,
    silentLogger,
    sendsAll ? () => false : undefined,
  );
  return { clock, ws, lines, socket };
}

describe("wrapWebSocket", () => {
  test("a wrapped WebSocket delivers text messages as strings and binary messages as Uint8Array copies", () => {
    const { ws, lines } = wrapped();
    expect(ws.binaryType).toBe("arraybuffer");
    ws.fire("message", { data: "hello" });
    ws.fire("message", { data: new Uint8Array([1, 2]).buffer });
    const pool = new Uint8Array([0, 3, 4, 0]);
    ws.fire("message", { data: pool.subarray(1, 3) });
    ws.fire("message", { data: "" });
    expect(lines).toEqual(["text hello", "bytes 1,2", "bytes 3,4", "text "]);
  });

  test("a wrapped WebSocket reports close exactly once, with 1006 if the runtime gives no code, and reports no event afterwards", async () => {
    const { clock, ws, lines } = wrapped();
    ws.fire("error", { message: "Unexpected EOF" });
    ws.fire("close", { code: 0, reason: "" });
    ws.fire("close", { code: 1005, reason: "" });
    ws.fire("message", { data: "late" });
    await clock.advance(10_000);
    expect(lines).toEqual(["close 1006 "]);
    expect(clock.timers).toBe(0);
  });

  test("a wrapped WebSocket falls back to close code 4000 if the runtime rejects the given code, and truncates the close reason to 123 bytes", () => {
    const client = wrapped();
    client.socket.close(1001, "ö".repeat(100));
    expect(client.ws.closes).toEqual([`4000 ${"ö".repeat(61)}`]);
    const server = wrapped();
    server.ws.isSendable = () => true;
    server.socket.close(1001, "leaving");
    server.socket.close(1000, "again");
    expect(server.ws.closes).toEqual(["1001 leaving"]);
  });

  test("a wrapped WebSocket neither sends nor receives messages after close(), and send returns false", async () => {
    const { clock, ws, lines, socket } = wrapped();
    expect(socket.send("one")).toBe(true);
    socket.close(1000, "");
    expect(socket.send("two")).toBe(false);
    ws.fire("message", { data: "late" });
    ws.fire("close", { code: 1000, reason: "" });
    await clock.advance(0);
    expect([ws.sent, lines]).toEqual([["one"], ["close 1000 "]]);
  });

  test("a wrapped WebSocket reports close code 1006 when the other side does not answer a close within 5 s", async () => {
    const { clock, lines, socket } = wrapped();
    socket.close(1000, "");
    await clock.advance(4_999);
    expect(lines).toEqual([]);
    await clock.advance(1);
    expect(lines).toEqual(["close 1006 "]);
  });

  test("passing `isSending` extends the 5 s close timeout of a wrapped WebSocket while its buffer is draining", async () => {
    for (const sendsAll of [true, false]) {
      const { clock, ws, lines, socket } = wrapped({ drain() {} }, sendsAll);
      socket.send(new Uint8Array(1_000));
      socket.close(1000, "");
      for (const bufferedAmount of [600, 200, 0]) {
        await clock.advance(4_999);
        ws.bufferedAmount = bufferedAmount;
        await clock.advance(1);
        expect(lines).toEqual(sendsAll ? [] : ["close 1006 "]);
      }
      await clock.advance(5_000);
      expect(lines).toEqual(["close 1006 "]);
    }
  });

  test("a wrapped WebSocket reports close after terminate() has returned, not during the call", async () => {
    const { clock, ws, lines, socket } = wrapped();
    socket.terminate();
    socket.terminate();
    ws.fire("close", { code: 1005, reason: "" });
    expect(lines).toEqual([]);
    await clock.advance(0);
    expect(lines).toEqual(["close 1006 "]);
  });

  test("a wrapped WebSocket polls bufferedAmount with backoff until the buffer is empty", async () => {
    const { clock, ws, lines, socket } = wrapped();
    socket.send(new Uint8Array(100));
    await clock.advance(1_000);
    expect(lines).toEqual([]);
    ws.bufferedAmount = 40;
    await clock.advance(8);
    ws.bufferedAmount = 0;
    await clock.advance(8);
    expect(lines.length).toBe(2);
    expect(lines[1]).toContain(": 0");
    expect(clock.timers).toBe(0);
    let polls = 0;
    Object.defineProperty(ws, "bufferedAmount", { get: () => (polls++, 1), set: () => {} });
    socket.send("x");
    await clock.advance(1_000);
    expect(polls).toBeLessThan(16 + 1_000 / 8 + 8);
  });

  test("a wrapped WebSocket reports that its buffer has drained, even if a message is sent before the next poll", async () => {
    const { clock, ws, lines, socket } = wrapped();
    socket.send(new Uint8Array(100));
    await clock.advance(1_000);
    ws.bufferedAmount = 0;
    // The kernel takes the next message at once.
    ws.send = () => {};
    socket.send("pong");
    await clock.advance(8);
    expect(lines).toEqual([expect.stringContaining("drain")]);
    expect(clock.timers).toBe(0);
  });

  test("a wrapped WebSocket is closed exactly once when a handler fails", async () => {
    const failing = [
      () => {
        throw new Error("handler");
      },
      () => Promise.reject(new Error("async handler")),
    ];
    for (const message of failing) {
      const { clock, ws } = wrapped({ message });
      ws.fire("message", { data: "x" });
      await clock.advance(0);
      expect(ws.closes).toEqual(["4000 a handler failed"]);
    }
    const { clock, ws } = wrapped({ close: failing[0] as () => void });
    ws.fire("close", { code: 1000, reason: "" });
    await clock.advance(0);
    expect(ws.closes).toEqual([]);
  });

  test("a wrapped WebSocket is terminated when the runtime refuses to send a message", async () => {
    const { clock, ws, lines, socket } = wrapped();
    ws.send = () => {
      throw new Error("too long for this runtime");
    };
    expect(socket.send(utf8("x"))).toBe(false);
    await clock.advance(0);
    expect(lines).toEqual(["close 1006 "]);
  });
});
