import type { Clock } from "../clock.ts";
import { CLOSE } from "./close_codes.ts";
import { awaitDns } from "./dns.ts";
import { reasonOf } from "../errors.ts";
import type { Logger } from "../logger.ts";
import type { Socket, SocketEvents } from "./socket.ts";
import type { TlsFiles } from "./tls_files.ts";
import { type ClientWebSocket, openClientWebSocket } from "./client_websocket.ts";
import { type SocketEvent, type StandardWebSocket, wrapWebSocket } from "./standard_socket.ts";

/**
 * Exactly one of these handlers is called, once, and never before `dial()` returns. After `cancel()`, neither
 * is called.
 */
export interface DialHandlers {
  /**
   * Called when the socket is open. Must return the handlers for the socket's events. If it throws, the
   * socket is closed with 1011. `holdsSmallWrites` is true when the kernel delays a small write until the
   * previous one is acknowledged.
   */
  opened(socket: Socket, holdsSmallWrites: boolean): SocketEvents;
  /**
   * Called when no socket could be opened, for example because of the timeout. `reason` is text for a log.
   */
  failed(reason: string): void;
}

export interface DialOptions {
  readonly clock: Clock;
  readonly logger?: Logger;
  /** How long opening the socket may take, including DNS and TLS, in milliseconds. */
  readonly timeoutMs: number;
  /** With TLS, a `host` header also determines the name that the server's certificate must have. */
  readonly headers?: Readonly<Record<string, string>>;
  readonly protocols?: readonly string[];
  /**
   * Whether to use an all-zero WebSocket masking key. This saves a copy of each message. Use it only if there
   * is no proxy between the two ends. Default false.
   */
  readonly zeroMask?: boolean;
  /** The client certificate and trusted CA for a `wss://` URL. Default: the runtime's TLS settings. */
  readonly tls?: TlsFiles | undefined;
}

/** An attempt to open a socket. */
export interface Dial {
  /** Cancels the attempt. Does nothing when the attempt has already succeeded, failed or been cancelled. */
  cancel(): void;
}

/**
 * Opens client sockets. Applications can pass their own function instead of `dial()`, for example to trust a
 * private CA.
 */
export type Dialer = (url: string, handlers: DialHandlers, options: DialOptions) => Dial;

/** Opens a client WebSocket to `url` (`ws:` or `wss:`). */
export const dial: Dialer = (url, handlers, options) => {
  const { clock, timeoutMs, headers = {}, protocols = [], zeroMask } = options;
  let ws: StandardWebSocket | undefined;
  let holdsSmallWrites = false;
  let reason = "";
  let settled = false;
  const attempt = new AbortController();

  const settle = (): boolean => {
    if (settled) return false;
    settled = true;
    deadline.cancel();
    ws?.removeEventListener("open", onOpen);
    ws?.removeEventListener("close", onClose);
    return true;
  };
  const fail = (why: string): void => {
    if (!settle()) return;
    attempt.abort();
    handlers.failed(why || "the connection was refused or broke off");
  };
  const onOpen = (): void => {
    if (ws === undefined || !settle()) return;
    wrapWebSocket(ws, connectHandlers, clock, options.logger);
  };
  const connectHandlers = (socket: Socket): SocketEvents => {
    try {
      return handlers.opened(socket, holdsSmallWrites);
    } catch (thrown) {
      options.logger?.error("closing an outgoing socket: its open handler threw", {
        url,
        reason: reasonOf(thrown),
      });
      socket.close(CLOSE.internal, "a handler failed");
      return { message() {}, close() {} };
    }
  };
  const onError = ({ message }: SocketEvent): void => {
    if (typeof message === "string") reason ||= message;
  };
  const onClose = (): void => fail(reason);

  const deadline = clock.timer(timeoutMs, () => {
    fail(`no answer within ${timeoutMs} ms`);
    ws?.close();
  });
  const take = (client: ClientWebSocket): void => {
    ws = client.webSocket;
    holdsSmallWrites = client.holdsSmallWrites;
    // Adds the error listener before the `close()` below, which can emit an error. In the `ws` package, an
    // error without a listener ends the process.
    ws.addEventListener("error", onError);
    if (settled) return ws.close();
    ws.addEventListener("open", onOpen);
    ws.addEventListener("close", onClose);
  };
  const open = async (): Promise<void> => {
    const { protocol, hostname } = new URL(url);
    await awaitDns(hostname, attempt.signal);
    const tls = protocol === "wss:" && options.tls !== undefined
      ? (await import("./tls_node.ts")).readCertificate(options.tls)
      : undefined;
    await openClientWebSocket(url, { headers, protocols, zeroMask, tls, signal: attempt.signal }, take);
  };
  open().catch((thrown) => fail(reasonOf(thrown)));
  return {
    cancel() {
      if (!settle()) return;
      ws?.close();
      attempt.abort();
    },
  };
};
