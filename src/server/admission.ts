/** Decides which clients may connect to `GET /ws`, and with which connectionId. */
import { toBase64 } from "../lib/base64.ts";
import { CLOSE, EXPIRED } from "../lib/close_codes.ts";
import { checkChannelName, infoOf } from "../channel/contract.ts";
import { describeThrown, reasonOf, shown } from "../lib/errors.ts";
import { CONNECTION_ID_RULE, isConnectionId } from "../lib/ids.ts";
import { isLoopback } from "../lib/loopback.ts";
import { isPlainObject } from "../lib/plain_object.ts";
import type { Random } from "../lib/random.ts";
import type { RejectionKind } from "../cluster/contract.ts";
import type { RemoteAddress } from "./contract.ts";
import type { Identity, RouteOptions, Serving } from "./serving.ts";
import { decoded } from "./sockets/plain_path.ts";
import { withDeadline } from "./with_deadline.ts";

const RANDOM_ID_BYTES = 16;
/**
 * The maximum number of parameters in a URL with invalid percent-encoding, such as `%ff`. Node's parser
 * creates an error for each invalid parameter, so thousands of them would block the event loop.
 */
const MALFORMED_URL_PARAMETERS_MAX = 32;

// --- Origins of web pages ---

/**
 * The web pages that may connect without being listed in `origins`: those served from a node's public URL,
 * and those whose `Origin` host matches the `Host` header.
 */
export interface OwnPages {
  /** The public URLs of all nodes. */
  readonly urls: readonly string[];
  /** Whether pages served from loopback hosts such as `localhost` may connect. */
  readonly loopbackAllowed: boolean;
  /**
   * Whether a page may connect whenever its origin matches the `Host` header. If false, such a match counts
   * only for loopback names, because attackers can make their own domain resolve to 127.0.0.1 (DNS
   * rebinding).
   */
  readonly anyHostAllowed: boolean;
}

/**
 * Whether a request's `Origin` header allows it to connect. Requests without the header always pass. Only
 * browsers send the header, so this check does no more than protect browser users from hostile pages.
 */
export function originAllowed(headers: Headers, origins: "*" | readonly string[], own: OwnPages): boolean {
  const origin = headers.get("origin");
  if (origin === null || origins === "*") return true;
  const page = URL.parse(origin);
  if (page === null) return false;
  const isPageOf = (url: string): boolean => isSameOrigin(URL.parse(url), page);
  if (origins.some(isPageOf)) return true;
  const isLoopbackPage = isLoopback(page.hostname);
  if (isLoopbackPage && !own.loopbackAllowed) return false;
  if (own.urls.some(isPageOf)) return true;
  // Parses the `Host` header with the page's scheme. This removes the scheme's default port, which `Origin`
  // never has.
  return (isLoopbackPage || own.anyHostAllowed) &&
    isPageOf(`${page.protocol}//${headers.get("host") ?? ""}`);
}

/** Whether `text` has a scheme and a host, so that `originAllowed` can match it. */
export function isOrigin(text: string): boolean {
  return (URL.parse(text)?.host ?? "") !== "";
}

/** Whether a `Host` header contains a loopback name or address. */
export function isLoopbackHost(host: string | null): boolean {
  const url = host === null ? null : URL.parse(`http://${host}`);
  return url !== null && url.pathname === "/" && url.username === "" && isLoopback(url.hostname);
}

/**
 * Compares scheme and host. `URL.origin` would not work, because it is "null" for all URLs with a custom
 * scheme such as `capacitor:`.
 */
function isSameOrigin(allowed: URL | null, page: URL): boolean {
  return allowed?.protocol === page.protocol && allowed.host === page.host && page.host !== "";
}

// --- Identities ---

/** The connectionId of a new client, or the code and reason with which its socket is closed. */
export type Admission =
  | {
    readonly admitted: true;
    readonly connectionId: string;
    /**
     * Whether the client asked for this id (`?id=`). If so, the client can ask for the same id at another
     * node.
     */
    readonly ownId: boolean;
    /** The identity returned by `authenticate`. */
    readonly identity: Identity;
    /** See `Identity.expiresAt`. Infinity if the credentials do not expire. */
    readonly expiresAt: number;
  }
  | {
    readonly admitted: false;
    readonly kind: RejectionKind;
    readonly code: number;
    readonly reason: string;
  };

/** Identifies the client of one handshake. */
export async function identify(
  request: Request,
  remote: RemoteAddress,
  serving: Serving,
  authenticate: RouteOptions["authenticate"],
): Promise<Admission> {
  if (decoded(request.url) === undefined && request.url.split("&").length > MALFORMED_URL_PARAMETERS_MAX) {
    return refused("bad-request", CLOSE.unauthorized, "the query must be percent-encoded UTF-8");
  }
  const wished = new URL(request.url).searchParams.get("id");
  if (wished !== null && !isConnectionId(wished)) {
    return refused("bad-request", CLOSE.unauthorized, `the id must be ${CONNECTION_ID_RULE}`);
  }
  if (authenticate === undefined) {
    if (wished === null) return admitted({ connectionId: randomId(serving.random) });
    if (serving.dev) return admitted({ connectionId: wished, ownId: true });
    return refused("unauthorized", CLOSE.unauthorized, "?id= needs authentication on this server");
  }
  try {
    const identity = await withDeadline(serving.clock, () => authenticate(request, remote));
    // The getters of the identity are code of the application too, and may throw.
    return admissionOf(identity, wished, serving);
  } catch (thrown) {
    return failedAdmission(thrown, serving);
  }
}

/** Logs that `authenticate` or a getter of the identity has failed, and refuses the client. */
export function failedAdmission(thrown: unknown, { logger }: Serving): Admission {
  logger.error("refused a client: authenticate failed", describeThrown(thrown));
  return refused("handler-failed", CLOSE.internal, "authentication failed");
}

const IDENTITY_NAMES = ["connectionId", "userId", "channels", "tags", "expiresAt"];

/**
 * Admits a client under the identity supplied by the application. Refuses the client if the identity is null
 * or invalid.
 */
export function admissionOf(identity: Identity | null, wished: string | null, serving: Serving): Admission {
  if (identity === null) return refused("unauthorized", CLOSE.unauthorized, "unauthorized");
  // An `authenticate` function written in JavaScript may return a boolean instead of an identity. A result of
  // `false` must not admit the client.
  if (typeof identity !== "object") {
    serving.logger.error("refused a client: its identity is not an object", {
      identity: shown(identity),
    });
    return refused("handler-failed", CLOSE.internal, "authentication failed");
  }
  const names = Object.keys(identity);
  // Rejects objects that were returned by mistake, such as `[]` or a `Response`. A valid identity is `{}` or
  // has at least one property of `Identity`. The `in` operator also finds inherited getters.
  const isIdentity = IDENTITY_NAMES.some((name) => name in identity) ||
    (names.length === 0 && isPlainObject(identity));
  if (!isIdentity) {
    serving.logger.error("refused a client: its identity has none of the expected properties", {
      identity: shown(identity),
      properties: shown(names.join(", ")),
    });
    return refused("handler-failed", CLOSE.internal, "authentication failed");
  }
  const { connectionId = randomId(serving.random), expiresAt = Infinity } = identity;
  if (!isConnectionId(connectionId)) {
    serving.logger.error("refused a client: its identity has an invalid connectionId", {
      connectionId: shown(connectionId),
      rule: CONNECTION_ID_RULE,
    });
    return refused("handler-failed", CLOSE.internal, "authentication failed");
  }
  const problem = problemOf(identity);
  if (problem !== undefined) {
    serving.logger.error("refused a client: its identity is invalid", { connectionId, reason: problem });
    return refused("handler-failed", CLOSE.internal, "authentication failed");
  }
  const now = serving.clock.wallTime();
  // Detects an `expiresAt` given in seconds, as in a JSON Web Token. Read as milliseconds, such a value is a
  // date in January 1970.
  const isInSeconds = expiresAt > 0 && expiresAt < now / 100;
  if (typeof expiresAt !== "number" || Number.isNaN(expiresAt) || isInSeconds) {
    serving.logger.error("refused a client: its identity has an invalid expiresAt", {
      expiresAt: shown(expiresAt),
      rule:
        "it must be a number of milliseconds since the Unix epoch, such as 1_000 * exp of a JSON Web Token",
    });
    return refused("handler-failed", CLOSE.internal, "authentication failed");
  }
  if (expiresAt <= now) return refused("unauthorized", CLOSE.unauthorized, EXPIRED);
  if (wished === null) return admitted({ connectionId, identity, expiresAt });
  if (wished === identity.connectionId) {
    return admitted({ connectionId, ownId: true, identity, expiresAt });
  }
  return refused("unauthorized", CLOSE.unauthorized, "the id belongs to another user");
}

/** Validates an identity's userId and channels. Returns a description of the problem, or undefined. */
function problemOf({ userId, channels = {} }: Identity): string | undefined {
  if (userId !== undefined && !isConnectionId(userId)) {
    return `userId ${shown(userId)} must be ${CONNECTION_ID_RULE}`;
  }
  if (typeof channels !== "object" || channels === null || Array.isArray(channels)) {
    return `channels must be an object such as { "room:42": {} }, not ${shown(channels)}`;
  }
  try {
    for (const [name, options] of Object.entries(channels)) {
      checkChannelName(name);
      infoOf(options);
    }
  } catch (thrown) {
    return reasonOf(thrown);
  }
  return undefined;
}

/**
 * Returns 128 random bits in base64url. The id must be unguessable, so that nobody can hijack the connection.
 */
function randomId(random: Random): string {
  const text = toBase64(random.bytes(RANDOM_ID_BYTES));
  return text.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}

function admitted(given: Partial<Admitted> & Pick<Admitted, "connectionId">): Admitted {
  return { admitted: true, ownId: false, identity: {}, expiresAt: Infinity, ...given };
}

type Admitted = Extract<Admission, { readonly admitted: true }>;

function refused(kind: RejectionKind, code: number, reason: string): Admission {
  return { admitted: false, kind, code, reason };
}
