import type { Bytes } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { consoleLogger, type Logger } from "../../lib/logger.ts";
import type { Socket } from "../../lib/net/socket.ts";
import { type StandardWebSocket, wrapWebSocket } from "../../lib/net/standard_socket.ts";
import { ForeignSocket, type Listening } from "./foreign_socket.ts";
import type { ConnectionProvider, ConnectionSink } from "./sink.ts";

const OPEN = 1;

/**
 * Gives the cluster the sockets of an application that accepts WebSockets itself. `add()` each socket when it
 * is open, then call `registerConnection()` with its id. Works with standard WebSockets and with those of the
 * `ws` package. The application still receives the messages of its clients, and `binaryType` does not change.
 * The cluster sends its messages uncompressed.
 *
 * @example
 * ```ts
 * import { systemClock } from "flotilla/parts";
 *
 * const provider = new DefaultConnectionProvider(systemClock, {
 *   closed: (connectionId, sink) => cluster.unregisterConnection(connectionId, sink),
 * });
 * cluster.setConnectionProvider(provider);
 * provider.add("alice", webSocket);
 * cluster.registerConnection("alice", { endpoint: "/chat" });
 * ```
 */
export class DefaultConnectionProvider implements ConnectionProvider {
  readonly #sinks = new Map<string, WebSocketSink>();
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #closed: ((connectionId: string, sink: ConnectionSink) => void) | undefined;

  /**
   * `options.closed` is called once when a socket passed to `add()` closes, even if its connection has a
   * newer socket by then. Call `unregisterConnection(connectionId, sink)` there. Otherwise, the cluster keeps
   * waiting for the messages that were in the socket's buffer.
   */
  constructor(
    clock: Clock,
    options: { closed?: (connectionId: string, sink: ConnectionSink) => void; logger?: Logger } = {},
  ) {
    this.#clock = clock;
    this.#closed = options.closed;
    this.#logger = options.logger ?? consoleLogger;
  }

  /**
   * Sets the socket of a connection. If the connection had another socket before, that one stays open.
   * Throws `invalid-option` unless `webSocket` is an open standard WebSocket. The sockets of `Bun.serve` are
   * not standard WebSockets: write a ConnectionSink for them and pass it to `registerConnection()`.
   */
  add(connectionId: string, webSocket: StandardWebSocket): ConnectionSink {
    const problem = typeof webSocket?.addEventListener !== "function"
      ? "the socket is not a standard WebSocket; pass a ConnectionSink to registerConnection() instead"
      : webSocket.readyState !== OPEN
      ? `its socket's readyState is ${webSocket.readyState}, not 1 (open)`
      : undefined;
    if (problem !== undefined) {
      throw new FlotillaError("invalid-option", `cannot add connection ${shown(connectionId)}: ${problem}`);
    }
    const sink = new WebSocketSink(webSocket, this.#clock, this.#logger, () => {
      this.remove(connectionId, sink);
      this.#closed?.(connectionId, sink);
    });
    this.#sinks.set(connectionId, sink);
    return sink;
  }

  /**
   * Removes a connection's socket from this provider without closing the socket. If `sink` is given, it must
   * be the connection's current sink, or nothing is removed. Returns whether a socket was removed.
   */
  remove(connectionId: string, sink?: ConnectionSink): boolean {
    if (sink !== undefined && this.#sinks.get(connectionId) !== sink) return false;
    return this.#sinks.delete(connectionId);
  }

  get(connectionId: string): ConnectionSink | undefined {
    return this.#sinks.get(connectionId);
  }
}

class WebSocketSink implements ConnectionSink {
  onDrain: (() => void) | undefined = undefined;
  readonly #socket: Socket;

  constructor(webSocket: StandardWebSocket, clock: Clock, logger: Logger, closed: () => void) {
    const events = { message: () => {}, drain: () => this.onDrain?.(), close: closed };
    this.#socket = wrapWebSocket(new WithoutMessages(webSocket), () => events, clock, logger);
  }

  get bufferedBytes(): number {
    return this.#socket.bufferedBytes;
  }

  send(data: string | Bytes): boolean {
    return this.#socket.send(data);
  }

  close(code: number, reason: string): void {
    this.#socket.close(code, reason);
  }

  terminate(): void {
    this.#socket.terminate();
  }
}

/** Hides a socket's messages from `wrapWebSocket()`, because the application handles them. */
class WithoutMessages extends ForeignSocket {
  override addEventListener(...[type, listener]: Listening): void {
    if (type !== "message") super.addEventListener(type, listener);
  }
}
