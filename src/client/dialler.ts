import { ABNORMAL, CLOSE, USER_CHANGED } from "../lib/net/close_codes.ts";
import { FlotillaError, hasCode, reasonOf } from "../lib/errors.ts";
import { withParameters } from "../lib/query.ts";
import { type ProbeAnswer, probeUrl } from "../protocol/sdk/probe.ts";
import { afterClose, socketUrl } from "./after_close.ts";
import type { ClientClose, ClientSettings } from "./contract.ts";
import { isReachable } from "./network.ts";
import { openConnection } from "./open_connection.ts";
import { probe } from "./probe.ts";
import type { ServerConnection } from "./server_connection.ts";

/** After this many redirects in a row the client returns to the URLs that `connect()` was given. */
const REDIRECTS_MAX = 5;

/** The handshake of an abandoned connection attempt may still reach the server within this many ms. */
const LATE_HANDSHAKE_MS = 60_000;
/** The codes with which an attempt fails if the server has not closed it. 0 means that the runtime gave no code. */
const NO_CLOSE_FRAME = [0, ABNORMAL];

/**
 * Chooses the URL for each new connection. A redirect from a draining node comes first. Otherwise the client
 * goes through the URLs passed to `connect()` (`#homes`).
 */
export class Dialler {
  /** The user of all connections. Null until a node has named one. */
  userId: string | null;
  readonly #homes: readonly URL[];
  /** The index in `#homes` of the URL to try next. */
  #home = 0;
  /** How often `dialToMove()` has tried one of `#homes`. */
  #moves = 0;
  /** How many probes the client has made. */
  #probes = 0;
  readonly #settings: ClientSettings;
  #redirect: URL | undefined;
  /**
   * The number of redirects followed since the last stable connection. At `REDIRECTS_MAX`, the client ignores
   * the next redirect and resets this count.
   */
  #redirects = 0;
  /** The times at which recent attempts timed out or were aborted, oldest first. */
  #abandonedAt: number[] = [];
  /**
   * When an attempt last ended without a close frame. All such attempts count as one abandoned attempt, because an
   * outage causes many of them, and a browser does not reveal whether the server has got the handshake.
   */
  #brokenAt = -Infinity;
  /**
   * When a close with 4409 was last attributed to such an attempt. That happens at most once per `LATE_HANDSHAKE_MS`.
   * Otherwise, two pages behind a faulty balancer could keep replacing each other's connection.
   */
  #brokenBlamedAt = -Infinity;

  constructor(homes: readonly URL[], settings: ClientSettings) {
    this.#homes = homes;
    this.#settings = settings;
    this.userId = settings.userId?.toString() ?? null;
  }

  /**
   * Makes the next attempt use `url`. After too many redirects, returns false, and the next attempt uses one
   * of the URLs that `connect()` was given.
   */
  redirect(url: URL): boolean {
    const mayFollow = this.#redirects < REDIRECTS_MAX;
    this.#redirect = mayFollow ? url : undefined;
    this.#redirects = mayFollow ? this.#redirects + 1 : 0;
    return mayFollow;
  }

  /**
   * Whether at least one configured URL may be reachable. While this machine is offline, only loopback URLs
   * are reachable.
   */
  get isAnyHomeReachable(): boolean {
    return this.#homes.some(isReachable);
  }

  /** Resets the count of redirects. Must be called when a connection has lasted for a while. */
  stable(): void {
    this.#redirects = 0;
  }

  /**
   * Returns true once for each recently abandoned attempt. The handshake of such an attempt may arrive late and
   * replace the client's live connection. The close code 4409 then does not mean that another client has the id.
   */
  blameAbandonedAttempt(): boolean {
    if (this.#recentlyAbandoned().shift() !== undefined) return true;
    const now = this.#settings.clock.now();
    if (now - this.#brokenAt >= LATE_HANDSHAKE_MS || now - this.#brokenBlamedAt < LATE_HANDSHAKE_MS) {
      return false;
    }
    this.#brokenBlamedAt = now;
    return true;
  }

  /** Must be called when the client gives up a connection that a node may still register. */
  abandoned(): void {
    this.#recentlyAbandoned().push(this.#settings.clock.now());
  }

  #recentlyAbandoned(): number[] {
    const since = this.#settings.clock.now() - LATE_HANDSHAKE_MS;
    return this.#abandonedAt = this.#abandonedAt.filter((at) => at > since);
  }

  /**
   * Opens a connection and follows any redirects. Tries each configured URL at most once. Rejects with the
   * same errors as `connect()`.
   */
  async dial(signal: AbortSignal | undefined): Promise<ServerConnection> {
    for (let failures = 0;;) {
      const home = this.#homes[this.#home] as URL;
      const url = this.#redirect ?? home;
      this.#redirect = undefined;
      try {
        return await this.#open(url, home, signal);
      } catch (thrown) {
        if (signal?.aborted || hasCode(thrown, "timeout")) this.abandoned();
        const close = closeOf(thrown);
        if (close !== undefined && NO_CLOSE_FRAME.includes(close.code)) {
          this.#brokenAt = this.#settings.clock.now();
        }
        const next = close === undefined ? undefined : afterClose(close, url);
        if (next?.kind === "redirect" && this.redirect(next.url)) continue;
        this.#home = (this.#home + 1) % this.#homes.length;
        const error = this.#homeOf(url) !== undefined || signal?.aborted ? thrown : asTemporary(thrown);
        if (!isTemporary(error) || ++failures >= this.#homes.length) throw error;
      }
    }
  }

  /**
   * Opens the second connection of a move. If `target` fails or may not be used, tries the next configured URL: the
   * browser may have sent no cookie to the other host, for example. Rejects with the same errors as `connect()`.
   */
  async dialToMove(target: URL | undefined, signal: AbortSignal): Promise<ServerConnection> {
    const home = this.#homes[this.#home] as URL;
    const open = (url: URL): Promise<ServerConnection> => this.#open(url, home, signal, true);
    try {
      if (target !== undefined) return await open(target);
    } catch (thrown) {
      if (signal.aborted || target?.origin === home.origin) throw thrown;
    }
    return await open(this.#homes[this.#moves++ % this.#homes.length] as URL);
  }

  /** Refuses a connection of another user, before the client has sent anything on it or taken anything from it. */
  async #open(
    url: URL,
    home: URL,
    signal: AbortSignal | undefined,
    isMove = false,
  ): Promise<ServerConnection> {
    const connection = await openConnection(this.#withCredentials(url, home), this.#settings, signal, isMove);
    connection.probe = (challenge) => this.#probe(connection, challenge);
    const { userId = this.userId } = connection;
    if ((this.userId ??= userId) === userId) return connection;
    connection.close(CLOSE.normal, USER_CHANGED);
    const cause: ClientClose = { code: CLOSE.unauthorized, reason: USER_CHANGED };
    throw new FlotillaError("unauthorized", "cannot connect: the credentials belong to another user", {
      cause,
    });
  }

  /** Takes the configured URLs in turn. The next attempt goes to one that has answered. */
  async #probe({ nodeId, url }: ServerConnection, challenge: string): Promise<ProbeAnswer | undefined> {
    const index = (this.#home + ++this.#probes) % this.#homes.length, home = this.#homes[index] as URL;
    // A server that uses `acceptor()` may want the credentials for any handshake.
    const target = home.origin === url.origin ? withParameters(home, url.search) : home;
    const answer = await probe(probeUrl(target, { nodeId, challenge }), this.#settings);
    if (answer?.isLost === true || answer?.evidence) this.#home = index;
    return answer;
  }

  /** Returns the first configured URL that has the same origin as the given one. */
  #homeOf({ origin }: URL): URL | undefined {
    return this.#homes.find((home) => home.origin === origin);
  }

  /**
   * Adds credentials to `url`, so that they survive a redirect. Takes them from the configured URL with the same
   * origin. If that gives no query, uses the query of `home`. For parameters with the same name, `url`
   * overrides the configured URL.
   */
  #withCredentials(url: URL, home: URL): URL {
    const same = url.origin === home.origin ? home : this.#homeOf(url);
    const complete = new URL(url);
    complete.search = withParameters(same?.search ? same : home, url.search).search;
    if (same !== undefined && url.username === "") {
      complete.username = same.username;
      complete.password = same.password;
    }
    return complete;
  }
}

/** Whether a retry may succeed after this error, either later or at another URL. */
function isTemporary(thrown: unknown): boolean {
  return hasCode(thrown, "node-lost") || hasCode(thrown, "timeout");
}

/**
 * Keeps a failed redirect from ending the client. The client's own URLs may still work: the browser may have sent no
 * cookie to the other host, or the page's Content-Security-Policy may forbid that host.
 */
function asTemporary(thrown: unknown): unknown {
  return isTemporary(thrown) ? thrown : new FlotillaError("node-lost", reasonOf(thrown), { cause: thrown });
}

/**
 * Returns `given` as a `ws:` or `wss:` URL. Resolves a path against the page, and takes `https:` for `wss:`. Throws
 * `invalid-option`. `shown` is how the error message refers to the URL.
 */
export function requireSocketUrl(given: string | URL, shown: string): URL {
  const text = String(given), isPath = text.startsWith("/");
  const page = (globalThis as { location?: { href?: string } }).location?.href;
  const url = socketUrl(
    (isPath && page?.startsWith("http") ? new URL(text, page).href : text).replace(/^http/, "ws"),
  );
  if (url !== undefined) return url;
  const problem = isPath
    ? "needs a page; outside a browser, pass a whole URL"
    : "is not a ws: or wss: URL, an http URL or a path";
  throw new FlotillaError("invalid-option", `cannot connect: ${shown} ${problem}`);
}

/** If an attempt to connect failed because the socket closed, returns the close event. */
export function closeOf(thrown: unknown): ClientClose | undefined {
  const cause: unknown = thrown instanceof FlotillaError ? thrown.cause : undefined;
  return typeof cause === "object" && cause !== null && "code" in cause && "reason" in cause
    ? cause as ClientClose
    : undefined;
}
