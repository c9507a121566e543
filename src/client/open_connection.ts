import { CREDENTIALS_BYTES_MAX } from "../protocol/contract.ts";
import {
  decodeToClient,
  encodeToken,
  MOVE_SUBPROTOCOL,
  SUBPROTOCOL,
  TOKEN_SUBPROTOCOL,
} from "../protocol/sdk/frames.ts";
import type { Bytes } from "../lib/bytes.ts";
import type { Timer } from "../lib/clock.ts";
import { CLOSE, NOWHERE } from "../lib/net/close_codes.ts";
import { type ErrorCode, FlotillaError, reasonOf } from "../lib/errors.ts";
import { withParameters } from "../lib/query.ts";
import type { Socket, SocketEvents } from "../lib/net/socket.ts";
import { type SocketEvent, wrapWebSocket } from "../lib/net/standard_socket.ts";
import type { ClientClose, ClientSettings, WebSocketConstructor } from "./contract.ts";
import { type Credentials, freshCredentials, parametersOf } from "./credentials.ts";
import { ServerConnection } from "./server_connection.ts";

/**
 * Opens a WebSocket and waits for the node's `hello` frame. The caller must call `start()` on the result. On
 * failure, closes the socket and rejects with the same errors as `connect()`. Error messages omit the URL's
 * query, which may contain credentials.
 */
export function openConnection(
  url: URL,
  settings: ClientSettings,
  signal: AbortSignal | undefined,
  isMove: boolean,
): Promise<ServerConnection> {
  return new Promise((resolve, reject) => new Attempt(url, settings, signal, resolve, reject).begin(isMove));
}

/** Many proxies refuse a URL of this length, and a browser does not reveal their answer. */
const LONG_URL = 8_000;

class Attempt {
  #url: URL;
  readonly #settings: ClientSettings;
  readonly #signal: AbortSignal | undefined;
  readonly #resolve: (connection: ServerConnection) => void;
  readonly #reject: (error: FlotillaError) => void;
  #webSocket: InstanceType<WebSocketConstructor> | undefined;
  /** Wraps `#webSocket`. Undefined until the WebSocket is open. */
  #socket: Socket | undefined;
  #connection: ServerConnection | undefined;
  #offers = [SUBPROTOCOL];
  #credentials: Credentials | undefined;
  /** The frame with the token, unless that is in the URL. */
  #tokenFrame: Bytes | undefined;
  #settled = false;
  /** The runtime's error message, if the connection failed. */
  #problem = "";
  #timer: Timer | undefined;

  constructor(
    url: URL,
    settings: ClientSettings,
    signal: AbortSignal | undefined,
    resolve: (connection: ServerConnection) => void,
    reject: (error: FlotillaError) => void,
  ) {
    this.#url = url;
    this.#settings = settings;
    this.#signal = signal;
    this.#resolve = resolve;
    this.#reject = reject;
  }

  begin(isMove: boolean): void {
    if (isMove) this.#offers.push(MOVE_SUBPROTOCOL);
    // Must come before the early return below. Otherwise a rejection would go unhandled.
    freshCredentials(this.#settings).then((credentials) => {
      this.#credentials = credentials;
      this.#dial(credentials.token !== "" && this.#settings.tokenIn !== "url");
    }).catch((thrown) => {
      this.#fail(
        "node-lost",
        `the ${this.#settings.token ? "token" : "query"} option failed: ${reasonOf(thrown)}`,
      );
    });
    if (this.#signal?.aborted) return this.#onAbort();
    this.#signal?.addEventListener("abort", this.#onAbort);
    const { clock, connectTimeoutMs } = this.#settings;
    this.#timer = clock.timer(connectTimeoutMs, () => {
      this.#fail("timeout", `no hello within ${connectTimeoutMs} ms`);
    });
  }

  #dial(isTokenInFrame: boolean): void {
    if (this.#settled) return;
    const credentials = this.#credentials as Credentials, { WebSocket } = this.#settings;
    const frame = this.#tokenFrame = isTokenInFrame ? encodeToken(credentials.token) : undefined;
    if (frame && frame.byteLength > CREDENTIALS_BYTES_MAX) {
      return this.#fail(
        "too-large",
        `the token has ${frame.byteLength - 1} bytes, but must have fewer than ${CREDENTIALS_BYTES_MAX}`,
      );
    }
    const parameters = Object.entries(frame ? credentials.query : parametersOf(credentials));
    this.#url = withParameters(this.#url, `${new URLSearchParams(parameters)}`);
    try {
      this.#webSocket = new WebSocket(
        this.#url.href,
        frame ? [...this.#offers, TOKEN_SUBPROTOCOL] : this.#offers,
      );
    } catch (cause) {
      return this.#fail("invalid-option", reasonOf(cause));
    }
    this.#webSocket.addEventListener("error", this.#onError);
    this.#webSocket.addEventListener("open", this.#onOpen);
    this.#webSocket.addEventListener("close", this.#onClose);
  }

  #onAbort = (): void => this.#fail("aborted", "the signal was aborted");

  #onError = ({ message }: SocketEvent): void => {
    if (typeof message === "string") this.#problem ||= message;
    if (this.#socket !== undefined || this.#settled) return;
    // Node 22 before 22.24 reports no `close` after a failed handshake. Other runtimes do, with more details, so the
    // timer lets their `close` come first.
    this.#timer?.cancel();
    this.#timer = this.#settings.clock.timer(0, () => this.#closedEarly(0, ""));
  };

  #onClose = ({ code, reason }: SocketEvent): void => {
    this.#closedEarly(typeof code === "number" ? code : 0, typeof reason === "string" ? reason : "");
  };

  #onOpen = (): void => {
    const webSocket = this.#webSocket;
    if (webSocket === undefined || this.#settled) return;
    const token = this.#tokenFrame;
    // Most runtimes check the subprotocol themselves, and close the socket on a mismatch without saying why.
    if (webSocket.protocol !== SUBPROTOCOL && !(token && webSocket.protocol === TOKEN_SUBPROTOCOL)) {
      return this.#fail("unsupported", `the server does not speak ${SUBPROTOCOL}`);
    }
    webSocket.removeEventListener("close", this.#onClose);
    if (token && webSocket.protocol === SUBPROTOCOL) {
      // A server that uses `acceptor()` has looked for the token in the URL, and may have admitted the client without it.
      webSocket.removeEventListener("error", this.#onError);
      webSocket.addEventListener("error", () => {});
      webSocket.close();
      return this.#dial(false);
    }
    const { clock, logger } = this.#settings;
    const isSending = (): boolean => this.#connection?.isSendingRest === true;
    this.#socket = wrapWebSocket(webSocket, () => this.#socketEvents(), clock, logger, isSending);
    if (token) this.#socket.send(token);
  };

  #socketEvents(): SocketEvents {
    return {
      message: (data) => {
        if (this.#connection !== undefined) this.#connection.received(data);
        else if (!this.#settled) this.#hello(data);
      },
      close: (code, reason) => {
        if (this.#connection !== undefined) this.#connection.lost(code, reason);
        else this.#closedEarly(code, reason);
      },
    };
  }

  #hello(data: string | Bytes): void {
    try {
      const hello = typeof data === "string" ? undefined : decodeToClient(data);
      if (hello?.kind !== "hello") throw new FlotillaError("malformed", "the first message is not a hello");
      this.#connection = new ServerConnection(
        this.#socket as Socket,
        this.#url,
        hello,
        this.#settings,
        this.#credentials?.token,
      );
    } catch (thrown) {
      return this.#fail("malformed", reasonOf(thrown), CLOSE.protocolError);
    }
    if (this.#settle()) this.#resolve(this.#connection);
  }

  #closedEarly(code: number, reason: string): void {
    const why = this.#whyClosed(reason);
    const cause: ClientClose = { code, reason };
    if (code === CLOSE.unauthorized) this.#fail("unauthorized", why, CLOSE.normal, cause);
    else this.#fail("node-lost", code === 0 ? why : `${why} (${code})`, CLOSE.normal, cause);
  }

  #whyClosed(reason: string): string {
    if (reason === NOWHERE) {
      return "the node takes no clients, because it was not started or is shutting down";
    }
    if (reason !== "") return reason;
    const problem = this.#problem || "the connection was refused or broke off";
    const { length } = this.#url.href;
    if (length > LONG_URL) {
      return `${problem}; a URL of ${length} characters may be too long: use the option token`;
    }
    return this.#url.pathname === "/" ? `${problem}; the path may be missing, for example /ws` : problem;
  }

  #fail(code: ErrorCode, problem: string, closeCode: number = CLOSE.normal, cause?: ClientClose): void {
    if (!this.#settle()) return;
    const { protocol, host, pathname } = this.#url;
    const message = `cannot connect to ${protocol}//${host}${pathname}: ${withoutCredentials(problem)}`;
    this.#reject(new FlotillaError(code, message, { cause }));
    if (this.#socket !== undefined) this.#socket.close(closeCode, problem);
    else this.#webSocket?.close();
  }

  #settle(): boolean {
    if (this.#settled) return false;
    this.#settled = true;
    this.#timer?.cancel();
    this.#signal?.removeEventListener("abort", this.#onAbort);
    return true;
  }
}

/** Removes user name, password and query from the WebSocket URLs in `text`. Bun's errors quote the whole URL. */
function withoutCredentials(text: string): string {
  return text.replace(/(wss?:\/\/)(?:[^\s/]*@)?([^\s?]*)(?:\?[^\s'"]*)?/g, "$1$2");
}
