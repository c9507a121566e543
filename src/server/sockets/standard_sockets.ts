import { ForeignSocket } from "../../delivery/connection/foreign_socket.ts";
import { compactBytes } from "../../lib/bytes.ts";
import type { SocketEvents } from "../../lib/net/socket.ts";
import { type StandardWebSocket, wrapWebSocket } from "../../lib/net/standard_socket.ts";
import type { ClientSettings } from "./contract.ts";
import type { WantedUpgrade } from "./exchange.ts";
import type { OpenSockets } from "./open_sockets.ts";
import type { RawSocket, ServerSocket } from "./server_socket.ts";

const OPEN = 1;

/** The server's end of a standard WebSocket. Only sockets of the `ws` package have the optional methods. */
export interface ServerWebSocket extends StandardWebSocket {
  ping?(): void;
  pause?(): void;
  resume?(): void;
  on?(event: "ping" | "pong", listener: () => void): unknown;
}

/** Adds a socket that the runtime or the application has upgraded. It may still be opening. */
export function openStandard(
  webSocket: ServerWebSocket,
  wanted: WantedUpgrade,
  sockets: OpenSockets,
  settings: ClientSettings,
): void {
  if (webSocket.readyState === OPEN) return adopt(webSocket, wanted, sockets, settings);
  let hasGone = false;
  const gone = (): void => {
    deadline.cancel();
    if (!hasGone) sockets.abandon(wanted);
    hasGone = true;
  };
  // Deno fires no event if a client disconnects before its socket opens.
  const deadline = settings.clock.timer(settings.heartbeatTimeoutMs, gone);
  webSocket.addEventListener("close", gone);
  webSocket.addEventListener("open", () => {
    if (hasGone) return webSocket.close();
    deadline.cancel();
    webSocket.removeEventListener("close", gone);
    adopt(webSocket, wanted, sockets, settings);
  });
}

function adopt(
  webSocket: ServerWebSocket,
  wanted: WantedUpgrade,
  sockets: OpenSockets,
  { clock, logger }: ClientSettings,
): void {
  const events: SocketEvents = {
    message(data) {
      // Rate-limits the client only if the server can stop reading from this socket.
      if (webSocket.pause !== undefined) server.arrived(1, data.length);
      server.received(data);
    },
    drain: () => server.drained(),
    close: (code, reason) => server.ended(code, reason),
  };
  webSocket.binaryType = "arraybuffer";
  const socket = wrapWebSocket(new ForeignSocket(webSocket), () => events, clock, logger);
  const isWsPackage = webSocket.on !== undefined;
  const raw: RawSocket = {
    discardsAfterClose: isWsPackage && "Bun" in globalThis,
    get bufferedBytes() {
      return socket.bufferedBytes;
    },
    send(data) {
      // The ws package buffers `data` without copying it. If `data` is a small view of a large packet, the
      // whole packet would stay in memory. So copy such a view if it will be buffered.
      const isKept = isWsPackage && typeof data !== "string" && socket.bufferedBytes > 0;
      return socket.send(isKept ? compactBytes(data) : data);
    },
    // After its own `close()`, `socket` would pass on no more messages.
    close: (code, reason) => (isWsPackage ? webSocket : socket).close(code, reason),
    terminate: () => socket.terminate(),
    ping() {
      webSocket.ping?.();
      return webSocket.ping !== undefined;
    },
    pause() {
      webSocket.pause?.();
      return webSocket.pause !== undefined;
    },
    resume: () => webSocket.resume?.(),
  };
  const server: ServerSocket = sockets.adopt(raw, wanted);
  const heard = (): void => {
    server.arrived(1, 0);
    server.heard();
  };
  webSocket.on?.("ping", heard);
  webSocket.on?.("ping", () => server.pinged());
  webSocket.on?.("pong", heard);
  if (raw.discardsAfterClose) webSocket.on?.("pong", () => server.ponged());
  server.start();
}
