/**
 * Opens client WebSockets: with the ws package on Deno and Node, with the runtime's own WebSocket elsewhere.
 *
 * Deno's own client leaves Nagle's algorithm on, so a small write waits up to 40 ms for the acknowledgement
 * of the one before it. It also writes every message above 1,024 bytes in two pieces, so the second piece of
 * every such message waits. Node's own client cannot be terminated: if the other side stops answering, the
 * socket keeps the process alive until the system's own timeout.
 *
 * On Deno the package needs permission to read the environment. Without that permission, this module uses
 * Deno's own client and does not import the package: the import would make Deno ask the user for the
 * permission, and stop the whole process until the user answers.
 */
import { FlotillaError } from "../errors.ts";
import { orFromNpm } from "../runtime/packages/npm_package.ts";
import { isPermitted, isServerRuntime } from "../runtime/runtime.ts";
import type { StandardWebSocket } from "./standard_socket.ts";
import type { Certificate } from "./tls_node.ts";

export interface ClientWebSocketOptions {
  /**
   * The HTTP headers of the handshake. Only Deno, Bun and Node send them; other runtimes ignore this option.
   */
  readonly headers: Readonly<Record<string, string>>;
  readonly protocols: readonly string[];
  /**
   * Whether to use an all-zero WebSocket masking key, which saves a copy of every message. Random masks are
   * only needed to protect proxies (RFC 6455, 10.3). Works with the ws package; the runtimes' own clients
   * always use random masks. Default false.
   */
  readonly zeroMask?: boolean | undefined;
  /**
   * The certificates for a `wss:` URL. Only Bun and the ws package use this option. Deno's built-in
   * client refuses it, and other clients ignore it.
   */
  readonly tls?: Certificate | undefined;
  /** Must abort if the attempt fails or is cancelled, to close the TCP connection of `prepareTls()`. */
  readonly signal: AbortSignal;
}

export interface ClientWebSocket {
  readonly webSocket: StandardWebSocket;
  /**
   * Whether Nagle's algorithm is on: the kernel delays a small write until the previous one is acknowledged.
   */
  readonly holdsSmallWrites: boolean;
}

interface WsModule {
  readonly WebSocket: new (
    url: string,
    protocols: string[],
    options: Partial<Certificate> & {
      headers: Readonly<Record<string, string>>;
      perMessageDeflate: boolean;
      generateMask?: (mask: Uint8Array) => void;
      socket?: object;
    },
  ) => StandardWebSocket;
}

interface RuntimeGlobals {
  readonly Deno?: object;
  readonly Bun?: object;
}

/** The constructor of Deno's and Bun's own WebSocket, which accepts more options than the standard one. */
type ExtendedWebSocket = new (
  url: string,
  options: {
    headers: Readonly<Record<string, string>>;
    protocols: string[];
    perMessageDeflate: boolean;
    tls?: Partial<Certificate> & { serverName?: string };
  },
) => StandardWebSocket;

/** The ws package reads this environment variable when it is loaded. On Deno, that needs a permission. */
const VARIABLE_READ = "WS_NO_BUFFER_UTIL";

const { Deno: deno, Bun: bun } = globalThis as RuntimeGlobals;
let loading: Promise<WsModule | undefined> | undefined;

/** Loads the ws package. Returns undefined if it is not installed or cannot be used. */
async function loadWs(): Promise<WsModule | undefined> {
  if (bun !== undefined || !isServerRuntime()) return undefined;
  if (!isPermitted({ name: "env", variable: VARIABLE_READ })) return undefined;
  return await import("ws").catch(orFromNpm<WsModule>("ws@^8.23.2")).catch(() => undefined);
}

/**
 * Creates a socket, which starts to connect, and passes it to `take` in the same turn of the event loop.
 * `take` must add the listeners at once, since some runtimes report a failure as soon as that turn has ended.
 * Rejects for a URL or protocol that the runtime refuses.
 */
export async function openClientWebSocket(
  url: string,
  options: ClientWebSocketOptions,
  take: (client: ClientWebSocket) => void,
): Promise<void> {
  const { headers, zeroMask = false, tls = {} } = options;
  const protocols = [...options.protocols];
  const { protocol, hostname, port } = new URL(url);
  // The caller may have replaced the host name in `url` with one of its IP addresses.
  const named = new URL(url);
  if (protocol === "wss:") named.host = headers["host"] ?? named.host;
  const ws = await (loading ??= loadWs());
  if (ws !== undefined) {
    const masking = zeroMask ? { generateMask: (mask: Uint8Array) => void mask.fill(0) } : {};
    const prepared = protocol === "wss:"
      ? await (await import("./tls_node.ts")).prepareTls(
        hostname,
        Number(port || 443),
        options.signal,
        named.hostname,
      )
      : {};
    const settings = { headers, perMessageDeflate: false, ...masking, ...tls, ...prepared };
    return take({ webSocket: new ws.WebSocket(url, protocols, settings), holdsSmallWrites: false });
  }
  if (deno !== undefined && (options.tls !== undefined || named.hostname !== hostname)) {
    throw new FlotillaError(
      "unsupported",
      "Deno's own WebSocket client cannot use a certificate or a shared host name with TLS: " +
        `install the ws package and run with --allow-env=${VARIABLE_READ}`,
    );
  }
  const serverName = named.hostname === hostname ? {} : { serverName: named.hostname.replace(/\.$/, "") };
  const webSocket = isServerRuntime()
    ? new (WebSocket as unknown as ExtendedWebSocket)(url, {
      headers: { ...headers },
      protocols,
      perMessageDeflate: false,
      tls: { ...tls, ...serverName },
    })
    : new WebSocket(url, protocols);
  take({ webSocket, holdsSmallWrites: deno !== undefined });
}
