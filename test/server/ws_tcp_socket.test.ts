import type { Socket as TcpSocket } from "node:net";
import { expect, test } from "bun:test";
import type { WebSocket } from "ws";
import { FRAGMENT_BYTES } from "../../src/server/sockets/ws_fragments.ts";
import { tcpSockets } from "../../src/server/sockets/ws_tcp_socket.ts";

test("a publication is framed once for plain clients and once for SDK clients, even if they alternate", () => {
  const frames = new Set<Uint8Array>();
  const tcp = { cork() {}, uncork() {}, write: (frame: Uint8Array) => frames.add(frame) };
  const wrap = tcpSockets(Infinity);
  const [plain, sdk] = ["a", Uint8Array.of(7)];
  for (const data of [plain, sdk, plain, plain, sdk, sdk, plain]) {
    wrap({ readyState: 1, OPEN: 1 } as WebSocket, tcp as unknown as TcpSocket).send(data);
  }
  expect([...frames].map((frame) => [...frame])).toEqual([[0x81, 1, 97], [0x82, 1, 7]]);
});

test("short messages behind a long one do not wait for each other's writes", () => {
  const callbacks: (() => void)[] = [];
  const send = (_data: Uint8Array, _options: object, written: () => void) => callbacks.push(written);
  const webSocket = { readyState: 1, OPEN: 1, bufferedAmount: 0, send } as unknown as WebSocket;
  const batch: number[] = [];
  const tcp = { cork() {}, uncork() {}, write: (frame: Uint8Array) => batch.push(...frame.subarray(2)) };
  const socket = tcpSockets(Infinity)(webSocket, tcp as unknown as TcpSocket);
  for (const data of ["x".repeat(2 * FRAGMENT_BYTES), "a", Uint8Array.of(7), "é"]) socket.send(data);
  callbacks[0]?.();
  expect([batch, socket.bufferedBytes]).toEqual([[], 4]);
  callbacks[1]?.();
  expect([batch, socket.bufferedBytes]).toEqual([[97, 7, 0xc3, 0xa9], 0]);
});

test("a long binary message that waits in sockets is copied out of its packet, once for all of them", () => {
  const kept = new Set<ArrayBufferLike>();
  const send = (data: Uint8Array) => kept.add(data.buffer);
  const webSocket = { readyState: 1, OPEN: 1, bufferedAmount: 1, send } as unknown as WebSocket;
  const tcp = { cork() {}, uncork() {}, writableLength: 1 } as unknown as TcpSocket;
  const wrap = tcpSockets(Infinity);
  const message = new Uint8Array(65_536).subarray(0, 20_000);
  for (let count = 0; count < 3; count++) wrap(webSocket, tcp).send(message);
  expect([...kept].map(({ byteLength }) => byteLength)).toEqual([20_000]);
});

test("a long publication behind a short one is still framed once for all sockets", () => {
  const long = "x".repeat(50_000), frames = new Set<Uint8Array>();
  const write = (frame: Uint8Array) => frame.length > long.length && frames.add(frame);
  const tcp = { cork() {}, uncork() {}, write, writableCorked: 1 } as unknown as TcpSocket;
  const wrap = tcpSockets(Infinity);
  const sockets = [1, 2, 3].map(() => wrap({ readyState: 1, OPEN: 1 } as WebSocket, tcp));
  expect(sockets.map((socket) => socket.offer("hi", 2))).toEqual([true, true, true]);
  for (const socket of sockets) socket.send(long);
  expect(frames.size).toBe(1);
});
