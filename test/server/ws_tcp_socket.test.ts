import type { Socket as TcpSocket } from "node:net";
import { expect, test } from "bun:test";
import type { WebSocket } from "ws";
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
