import { describeThrown, FlotillaError, shown } from "../../lib/errors.ts";
import { isLoopback } from "../../lib/net/loopback.ts";
import { withoutPrefix } from "./client_address.ts";
import type { ClientSettings, ExchangeSettings, RemoteAddress, RequestContext } from "./contract.ts";
import { errorResponse } from "./errors.ts";
import { type ConnectionLimiter, networkOf, type Visit } from "./connection_limiter.ts";
import { type Carrier, HttpSocket, STREAM_HEADERS } from "./http_socket.ts";
import { isPlainPath } from "./plain_path.ts";
import type { WantedUpgrade } from "./wanted_upgrade.ts";

/**
 * How long an idle connection stays open. Load balancers reuse connections for up to 60 s, and answer 502
 * when the server closes a connection at the moment at which they reuse it. Node's default is 5 s.
 */
export const KEEP_ALIVE_MS = 75_000;

export type { WantedUpgrade };

export type Answer =
  | { readonly kind: "response"; readonly response: Response }
  | { readonly kind: "upgrade"; readonly upgrade: WantedUpgrade };

/** The other end of a TCP connection, as a runtime reports it. */
export interface TcpEnd {
  readonly address?: string | undefined;
  readonly port?: number | undefined;
}

/**
 * This header marks a placeholder response for an upgrade: the adapter upgrades the request and does not send
 * the response.
 */
const MARK = "x-flotilla-upgrade";
/** This header marks a response that carries a socket. */
const STREAM_MARK = "flotilla-stream";
const VERSION = "13";
/** The key of a handshake: 16 bytes in base64. */
const KEY = /^[A-Za-z0-9+/]{22}==$/;

/**
 * Runs the request handler for one request. The adapters of all runtimes use this function. If the handler
 * throws, the answer has the status 500.
 *
 * The adapter performs a WebSocket upgrade only after the handler has returned, so middleware can still
 * refuse an upgrade that the route has accepted. Middleware sees a placeholder response, because most
 * runtimes cannot construct a response with the status 101.
 *
 * `path` is the path exactly as the client sent it, or undefined if the runtime has rewritten the path and
 * does not expose the original. The request is refused if `path` is undefined.
 */
export async function exchange(
  settings: ExchangeSettings,
  limiter: ConnectionLimiter,
  request: Request,
  from: TcpEnd | null,
  path: string | undefined,
  carrier: Carrier,
): Promise<Answer> {
  if (path === undefined || !isPlainPath(path)) {
    return { kind: "response", response: ambiguousPath() };
  }
  let wanted: WantedUpgrade | undefined;
  let visit: Visit | undefined;
  let startStream: (() => void) | undefined;
  const context: RequestContext = {
    remote: settings.proxies.clientOf(remoteAddress(from), request.headers),
    network: () => networkOf(context.remote, settings.proxies),
    usesTls: settings.usesTls,
    loopbackOnly: settings.loopbackOnly,
    messageBytes: settings.limits.messageBytes,
    refusal() {
      if (visit !== undefined) return undefined;
      const entered = limiter.enter(context.remote);
      if (entered instanceof Response) return entered;
      visit = entered;
      return undefined;
    },
    upgrade(open, options) {
      const refusal = options.isNode === true ? undefined : context.refusal();
      if (refusal !== undefined) return refusal;
      const ofListener = options.mayExceedListener === true ? Infinity : settings.messageBytesMax;
      const messageBytesMax = Math.min(options.messageBytesMax, ofListener);
      wanted = { ...options, open, messageBytesMax, visit };
      return new Response(null, { status: 200, headers: { [MARK]: "1" } });
    },
    stream(open, options, framing) {
      const refusal = context.refusal();
      if (refusal !== undefined) return refusal;
      const socket = new HttpSocket(framing, carrier);
      startStream = () => socket.start(open, { ...options, visit }, settings);
      const headers = { ...STREAM_HEADERS, "content-type": framing.contentType, [STREAM_MARK]: "1" };
      return new Response(socket.body, { headers });
    },
    get bodies() {
      return carrier.sockets.bodies;
    },
  };
  const answer = await answerOf(settings, request, context, () => wanted);
  if (answer.kind === "upgrade") return answer;
  if (startStream !== undefined && carriesSocket(request, answer.response)) startStream();
  else if (visit !== undefined) limiter.leave(visit);
  return answer;
}

function carriesSocket({ method }: Request, { status, headers }: Response): boolean {
  return method !== "HEAD" && status === 200 && headers.has(STREAM_MARK);
}

async function answerOf(
  settings: ExchangeSettings,
  request: Request,
  context: RequestContext,
  wantedUpgrade: () => WantedUpgrade | undefined,
): Promise<Answer> {
  try {
    const response = sendable(
      await settings.fetch(request, { ...connectionInfo(context.remote), flotilla: context }),
    );
    const wanted = wantedUpgrade();
    if (wanted === undefined || response.status !== 200 || !response.headers.has(MARK)) {
      return { kind: "response", response };
    }
    return isHandshake(request)
      ? { kind: "upgrade", upgrade: wanted }
      : { kind: "response", response: notAHandshake() };
  } catch (thrown) {
    return { kind: "response", response: failureResponse(settings, thrown) };
  }
}

/** Describes the remote end of a connection. If its address is unknown, `loopback` is false. */
export function remoteAddress(from: TcpEnd | null): RemoteAddress {
  const address = withoutPrefix(from?.address ?? "");
  return { address, port: from?.port ?? 0, loopback: isLoopback(address) };
}

/**
 * Returns the fields that Hono's `getConnInfo` reads from `env`: `remoteAddr` in Hono's adapter for Deno,
 * `server.requestIP()` in the one for Bun, and `server.incoming` in the one for Node.
 */
function connectionInfo({ address, port }: RemoteAddress): object {
  const family = address.includes(":") ? "IPv6" : "IPv4";
  return {
    remoteAddr: { hostname: address, port, transport: "tcp" },
    server: {
      requestIP: () => ({ address, port, family }),
      incoming: { socket: { remoteAddress: address, remotePort: port, remoteFamily: family } },
    },
  };
}

/** The responses whose body has been sent. A body can be sent only once. */
const sent = new WeakSet<Response>();

/**
 * Returns `response` if it can be sent, and throws otherwise. Without this check, an unusable response would
 * fail inside the runtime, and the client would get a runtime-specific error or no answer.
 *
 * @throws FlotillaError `malformed`
 */
function sendable(response: Response): Response {
  // A handler written in plain JavaScript may return a value that is not a `Response`.
  const given: unknown = response;
  if (typeof given !== "object" || given === null || !("status" in given) || given.status === 0) {
    throw new FlotillaError(
      "malformed",
      `a request handler must return a valid Response, not ${shown(given)}`,
    );
  }
  // Skips the check below on Bun, which detects a reused body on its own. Besides, reading `response.body` on
  // Bun removes the content type of a text response.
  if ("Bun" in globalThis || response.body === null) return response;
  if (response.bodyUsed || response.body.locked || sent.has(response)) {
    throw new FlotillaError(
      "malformed",
      "a request handler must return a new Response each time: the body of this one was read or sent before",
    );
  }
  sent.add(response);
  return response;
}

/**
 * Whether the request is a valid WebSocket handshake. Bun and the ws package would refuse an invalid one,
 * too, but without a JSON error.
 */
function isHandshake({ headers }: Request): boolean {
  return headers.get("sec-websocket-version") === VERSION &&
    KEY.test(headers.get("sec-websocket-key") ?? "");
}

/** The response to a request that asks for an upgrade but is not a valid WebSocket handshake. */
export function notAHandshake(): Response {
  return errorResponse(
    400,
    "bad-request",
    "the request is not a WebSocket handshake (RFC 6455, 4.1); proxies must forward its headers",
    {
      "sec-websocket-version": VERSION,
    },
  );
}

/** Returns the response to a request whose URL cannot be parsed. The rest of the request is not read. */
export function invalidUrl(): Response {
  return errorResponse(400, "bad-request", "the URL or the Host header is invalid", { connection: "close" });
}

function ambiguousPath(): Response {
  return errorResponse(
    400,
    "bad-request",
    "cannot answer this path, because proxies may read it differently: it must be valid UTF-8 without empty " +
      "segments, dot segments, backslashes, fragments, and encoded letters or digits",
  );
}

/** Logs the error of a request handler and returns a response with the status 500. */
export function failureResponse({ logger }: Pick<ClientSettings, "logger">, thrown: unknown): Response {
  logger.error("a request handler failed", describeThrown(thrown));
  return errorResponse(500, "internal", "the request handler failed");
}

/** The response to requests that arrive while the listener closes. */
export function closingResponse(): Response {
  return errorResponse(503, "not-running", "the server is closing");
}

/**
 * Whether the request asks for a WebSocket. Requests for other upgrades, such as h2c, are answered as
 * ordinary requests.
 */
export function wantsWebSocket(
  incoming: { readonly headers: { readonly upgrade?: string | undefined } },
): boolean {
  return incoming.headers.upgrade?.toLowerCase() === "websocket";
}
