import { FlotillaError, shown } from "../lib/errors.ts";
import { checkOptions } from "../lib/option_rules.ts";
import { CLOSE } from "../lib/net/close_codes.ts";
import { ownPagesOf, warnOfPage } from "./client_route.ts";
import { type Admission, identifyAccepted, originAllowed } from "./gateway/admission.ts";
import type { ClientHandlers } from "./gateway/client.ts";
import type { Proxies } from "./sockets/client_address.ts";
import { type Arrival, opener, socketOptions } from "./gateway/opener.ts";
import type { ClientOptions, OpenSocket } from "./sockets/contract.ts";
import { CLIENT_RULES, clientSettings } from "./sockets/listen.ts";
import { ROUTE_RULES } from "./routes.ts";
import type { ClusterManager } from "../node/manager.ts";
import type { Identity, RouteOptions } from "./gateway/options.ts";
import { type BunWebSocket, openGiven } from "./sockets/bun_sockets.ts";
import { ConnectionLimiter } from "./sockets/connection_limiter.ts";
import { ensureTlsBackpressure } from "./sockets/deno_tls.ts";
import { remoteAddress, type WantedUpgrade } from "./sockets/exchange.ts";
import { OpenSockets } from "./sockets/open_sockets.ts";
import { hasLongHost } from "./sockets/plain_path.ts";
import { openStandard, type ServerWebSocket } from "./sockets/standard_sockets.ts";
import { negotiate } from "./negotiation.ts";
import { probeOpener } from "./probe.ts";
import { authorizeReaders } from "./gateway/reader_rights.ts";
import { awaitedOpener } from "./gateway/awaited_socket.ts";

const FAILED: Admission = {
  admitted: false,
  kind: "handler-failed",
  code: CLOSE.internal,
  reason: "authentication failed",
};
const CONNECTING = 0;
const UNKNOWN_HOST = "http://unknown.invalid/";

/**
 * The options of `acceptor()`. There are no connection limits here: the application's own server must enforce
 * them.
 */
export interface AcceptorOptions extends ClientOptions, ClientHandlers, Pick<RouteOptions, "origins"> {}

/** The client's upgrade request: a standard Request, or a request of `node:http`. */
export interface Handshake {
  readonly url?: string | undefined;
  readonly headers: Headers | Readonly<Record<string, string | readonly string[] | undefined>>;
  /** The remote end of the TCP connection. Without it, the client's address is unknown, even with `trustProxy`. */
  readonly socket?: { readonly remoteAddress?: string | undefined; readonly remotePort?: number | undefined };
}

/**
 * For applications that accept WebSockets themselves: returns a function that hands such a socket over to the
 * cluster. From then on, the client of this WebSocket is like all others: it gets messages and streams, and
 * its messages go to `onMessage`. Call the function as soon as the WebSocket exists, before a message
 * arrives. The third argument is the client's identity, `{}` for an anonymous one; only `dev` can do without it. The
 * function closes the WebSocket with 4001 if the identity is null, or the client is a web page that `origins` does
 * not allow; with 1011 if the identity is missing or invalid; and with 1013 if the node has no memory for
 * another client (`clientBytesMax`).
 *
 * The socket may be a standard WebSocket, one of the `ws` package, or one of `Bun.serve` if the server uses
 * `bunSockets()`. SDK clients offer the subprotocol `flotilla.v1`, and the application must accept it. After
 * `Deno.upgradeWebSocket(request)`, the request cannot be read any more. So create the object
 * `{ url: request.url, headers: new Headers(request.headers) }` before that call, and pass this object instead
 * of the request.
 *
 * It has these limitations:
 *
 * - With `dev`, it does not check that the client is on this machine.
 * - It cannot renew credentials. At `expiresAt`, the connection closes, and the SDK reconnects.
 * - It cannot see unfinished messages. Limit clients and messages in your own server, for example with
 *   `maxPayload` of `ws`. With `Deno.serve`, use `idleTimeout` instead of `heartbeatTimeoutMs`.
 * - It sends messages uncompressed, and to a socket of `ws` one write each. If you also call `send` of such a
 *   socket, pass `{ compress: false }`, or a client that has lost its network can stay connected.
 * - If you close a socket yourself, its waiting messages are lost. Use `cluster.closeConnection`.
 *
 * @example
 * ```ts
 * const accept = acceptor(cluster, { onMessage });
 * webSocketServer.on("connection", (webSocket, request) => {
 *   accept(webSocket, request, { userId: userOf(request) });
 * });
 * ```
 */
export function acceptor(
  cluster: ClusterManager,
  options: AcceptorOptions = {},
): (
  webSocket: ServerWebSocket | BunWebSocket,
  handshake: Handshake,
  ...identity: [] | [Identity | null]
) => void {
  const { onMessage, onRequest, onPublish, concurrency, authorize, origins } = ROUTE_RULES;
  const rules = { ...CLIENT_RULES, onMessage, onRequest, onPublish, concurrency, authorize, origins };
  checkOptions<AcceptorOptions>(options, rules);
  const { node } = cluster;
  node.typedEvents.serve(options);
  authorizeReaders(node, "acceptor()", options.authorize);
  const settings = clientSettings(options, node);
  const limiter = new ConnectionLimiter(settings, Infinity);
  const sockets = new OpenSockets(settings, limiter);
  const messageBytesMax = Math.min(settings.limits.messageBytes, node.options.messageBytesMax);
  const admissionOf = (
    { url, headers }: ReadHandshake,
    given: [] | [Identity | null],
    isPageAllowed: boolean,
  ): Admission => {
    if (!isPageAllowed) {
      const remedy = warnOfPage(node, headers.get("origin") ?? "");
      const reason = `this page may not connect: ${remedy}`;
      return { admitted: false, kind: "origin", code: CLOSE.unauthorized, reason };
    }
    if (given.length === 0 && !node.options.dev) {
      node.logger.error(
        "refused a client: pass its identity to accept() as the third argument; {} admits everybody",
      );
      return FAILED;
    }
    // A default parameter would also admit `undefined`, which is what `users.get(token)` returns for a stranger.
    return identifyAccepted(url, given.length === 0 ? {} : given[0], node, limiter.pace);
  };
  const take = (
    webSocket: ServerWebSocket | BunWebSocket,
    handshake: ReadHandshake,
    given: [] | [Identity | null],
    startedAt: number,
  ): void => {
    const { url, remote, headers } = handshake, offers = headers.get("sec-websocket-protocol");
    // On Deno and Bun, the socket does not show which subprotocol the application accepted, so fall back to
    // the first subprotocol that the client offered.
    const { protocol, isMoving } = negotiate(offers, (webSocket as { protocol?: string }).protocol);
    const arrival: Arrival = {
      url,
      headers: new Headers(),
      remote,
      messageBytesMax,
      protocol,
      isMoving,
      startedAt,
    };
    const openerFor = (isPageAllowed: boolean): OpenSocket =>
      opener(cluster, options, admissionOf(handshake, given, isPageAllowed), arrival);
    const clientOpener = (): OpenSocket => {
      const isAllowed = originAllowed(headers, options.origins, ownPagesOf(cluster, true), node);
      if (typeof isAllowed === "boolean") return openerFor(isAllowed);
      return awaitedOpener(isAllowed.then(openerFor, () => opener(cluster, options, FAILED, arrival)));
    };
    const wanted: WantedUpgrade = {
      open: probeOpener(node, url) ?? clientOpener(),
      ...socketOptions(arrival),
      visit: undefined,
    };
    if ("addEventListener" in webSocket) openStandard(webSocket, wanted, sockets, settings);
    else openGiven(webSocket, wanted, sockets);
  };
  return (webSocket, handshake, ...given) => {
    if (typeof webSocket !== "object" || webSocket === null || !("send" in webSocket)) {
      throw new FlotillaError("invalid-option", `cannot accept ${shown(webSocket)}: it is not a WebSocket`);
    }
    const read = readHandshake(handshake, settings.proxies);
    ensureTlsBackpressure(handshake.socket, settings.logger);
    const startedAt = node.bans.now();
    // On Deno, the socket stays CONNECTING until the upgrade response has been sent.
    if (!("addEventListener" in webSocket) || webSocket.readyState !== CONNECTING) {
      return take(webSocket, read, given, startedAt);
    }
    webSocket.addEventListener("open", () => take(webSocket, read, given, startedAt));
  };
}

interface ReadHandshake extends Pick<Arrival, "url" | "remote"> {
  /** A copy of the headers that decide about the client. On Deno, the request cannot be read once the socket is open. */
  readonly headers: Pick<Headers, "get">;
}

function readHandshake({ url = "/", headers, socket = {} }: Handshake, proxies: Proxies): ReadHandshake {
  const get = (name: string): string | null =>
    headers instanceof Headers ? headers.get(name) : headers[name]?.toString() ?? null;
  const copied = new Map(["host", "origin", "sec-websocket-protocol"].map((name) => [name, get(name)]));
  const { remoteAddress: address, remotePort: port } = socket;
  const base = hasLongHost(get("host")) ? UNKNOWN_HOST : `http://${get("host")}`;
  return {
    // The client may have sent an invalid URL or `Host` header.
    url: (URL.parse(url, base) ?? URL.parse(url, UNKNOWN_HOST))?.href ?? UNKNOWN_HOST,
    remote: address === undefined ? undefined : proxies.clientOf(remoteAddress({ address, port }), { get }),
    headers: { get: (name) => copied.get(name) ?? null },
  };
}
