/** Decides which clients may connect, and with which connectionId. */
import { toBase64 } from "../../lib/codec/base64.ts";
import { CLOSE, EXPIRED, REFUSED } from "../../lib/net/close_codes.ts";
import { checkChannelName, type MemberOptions } from "../../delivery/channel/contract.ts";
import { infoOf } from "../../delivery/channel/member_info.ts";
import { describeThrown, FlotillaError, hasReason, reasonOf, shown } from "../../lib/errors.ts";
import { CONNECTION_ID_RULE, isConnectionId } from "../../lib/ids.ts";
import type { LogFields } from "../../lib/logger.ts";
import { isLoopback } from "../../lib/net/loopback.ts";
import { checkObject } from "../../lib/option_rules.ts";
import { isPlainObject, isRecord } from "../../lib/plain_object.ts";
import type { Random } from "../../lib/random.ts";
import { problemOfTags } from "../../lib/tags.ts";
import type { RejectionKind } from "../../node/contract.ts";
import type { Node } from "../../node/node.ts";
import { namesNobody } from "./anonymous.ts";
import type { AuthenticateContext, Authentication, Identity, RouteOptions } from "./options.ts";
import type { Pace } from "../sockets/pace.ts";
import { decoded, hasLongHost } from "../sockets/plain_path.ts";
import { withDeadline } from "./with_deadline.ts";

const RANDOM_ID_BYTES = 16;
/** The maximum number of parameters in a URL, not counting `channel`. Thousands would be slow to parse. */
const URL_PARAMETERS_MAX = 200;
/**
 * The maximum number of parameters in a URL with invalid percent-encoding, such as `%ff`. Node's parser
 * creates an error for each invalid parameter, so thousands of them would block the event loop.
 */
const MALFORMED_URL_PARAMETERS_MAX = 32;

/** Matches the start of each parameter other than `channel`. */
const OTHER_PARAMETERS = /(?:^[^?]*\?|&)(?!channel=)/g;

/** The reason that a client gets when the node has no memory for it. */
export const NO_MEMORY = "too much data waits for other clients (clientBytesMax)";

// --- Origins of web pages ---

/**
 * The web pages that may connect without being listed in `origins`: those served from a node's public URL,
 * and those whose `Origin` host matches the `Host` header.
 */
export interface OwnPages {
  /** The public URLs of all running nodes. */
  readonly urls: readonly string[];
  /** The public URL that the application has given this node. Unlike the others, it also counts on loopback. */
  readonly givenUrl: string | undefined;
  /** Whether all pages served from loopback hosts such as `localhost` may connect. */
  readonly loopbackAllowed: boolean;
  /**
   * Whether a page may connect whenever its origin matches the `Host` header. Attackers can make their own domain
   * resolve to 127.0.0.1 (DNS rebinding), so this must be false for a server that relies on being local.
   */
  readonly anyHostAllowed: boolean;
}

/**
 * Whether a request's `Origin` header allows it to connect. Requests without the header always pass. Only
 * browsers send the header, so this check does no more than protect browser users from hostile pages.
 * Returns a promise only if it asks a function. That rejects with `handler-failed` if the function fails, which is no refusal.
 */
export function originAllowed(
  headers: Pick<Headers, "get">,
  origins: RouteOptions["origins"],
  own: OwnPages,
  { clock, logger }: Pick<Node, "clock" | "logger">,
): boolean | Promise<boolean> {
  if (typeof origins !== "function") return isListed(headers, origins ?? [], own);
  if (isListed(headers, [], own)) return true;
  const origin = headers.get("origin") ?? "";
  if (hasLongHost(origin) || !isOrigin(origin)) return false;
  return withDeadline(clock, () => origins(origin)).then((answer) => answer === true, (thrown) => {
    logger.error("cannot check a web page: origins failed", {
      origin: shown(origin),
      ...describeThrown(thrown),
    });
    throw new FlotillaError(
      "handler-failed",
      `cannot check a page from ${shown(origin)}: origins failed; try again`,
    );
  });
}

function isListed(
  headers: Pick<Headers, "get">,
  origins: "*" | readonly string[],
  own: OwnPages,
): boolean {
  const origin = headers.get("origin");
  if (origin === null || origins === "*") return true;
  const page = hasLongHost(origin) ? null : URL.parse(origin);
  if (page === null) return false;
  const isPageOf = (url: string): boolean => isSameOrigin(URL.parse(url), page);
  if (origins.some(isPageOf) || isPageOf(own.givenUrl ?? "")) return true;
  if (isLoopback(page.hostname)) return own.loopbackAllowed && /^https?:$/.test(page.protocol);
  if (own.urls.some(isPageOf)) return true;
  // Parses the `Host` header with the page's scheme. This removes the scheme's default port, which `Origin`
  // never has.
  return own.anyHostAllowed && page.host !== "" && isPageOf(`${page.protocol}//${headers.get("host") ?? ""}`);
}

/** Whether `originAllowed` can match `text`: it has a scheme and a host, or is the origin of local files. */
export function isOrigin(text: string): boolean {
  const url = URL.parse(text);
  return url !== null && (url.host !== "" || url.protocol === "file:");
}

/** Says how to admit a page that `originAllowed` has refused. */
export function remedyForOrigin(origin: string): string {
  return !hasLongHost(origin) && isOrigin(origin)
    ? "list its origin in the option origins (--origins)"
    : 'serve it from a web server, because only origins: "*" admits pages without an origin of their own';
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
  return allowed?.protocol === page.protocol && allowed.host === page.host && isOrigin(page.href);
}

// --- Identities ---

/** A permission in one channel, from a client's identity or from `authorize`. */
export interface Grant {
  /** The member's `info`. Kept as JSON text, because 1 KiB of JSON can take 20 KB when it is parsed. */
  readonly info?: string | undefined;
}

/**
 * The properties of an identity, read once. The library uses only this copy, because the application may
 * change the original later, and its getters may begin to throw.
 */
export type IdentityCopy =
  & { readonly [Name in Exclude<keyof Identity, "channels">]: Identity[Name] | undefined }
  & {
    readonly channels: Readonly<Record<string, Grant>> | undefined;
    /** The application's own object. Its handlers get this object, not the copy. */
    readonly original: Identity;
  };

/**
 * Throws if `original` lists more than `channelsMax` channels, if one of its getters throws, or if the options of a
 * channel are invalid. Validates nothing else.
 */
export function copyIdentity(
  original: Identity,
  channelsMax: number = Infinity,
): IdentityCopy {
  const { connectionId, userId, channels, tags, expiresAt } = original;
  return {
    original,
    connectionId,
    userId,
    channels: isRecord(channels) ? copyChannels(channels, channelsMax) : channels as IdentityCopy["channels"],
    tags,
    expiresAt,
  };
}

function copyChannels(
  channels: Readonly<Record<string, MemberOptions>>,
  max: number,
): Record<string, Grant> {
  const { length } = Object.keys(channels);
  if (length > max) {
    const rule = `connectionChannelsMax is ${max}; list fewer channels, or raise that option`;
    throw new FlotillaError("too-large", `it lists ${length} channels, but ${rule}`);
  }
  // Channels with the same `info` share one copy, to save memory. The same object is also encoded only once.
  const grants = new Map<string | undefined, Grant>(), texts = new Map<unknown, string | undefined>();
  return Object.fromEntries(
    Object.entries(channels).map(([name, options]) => {
      const info = infoIn(name, options, texts);
      const grant = grants.get(info) ?? { info };
      grants.set(info, grant);
      return [name, grant];
    }),
  );
}

/** Encodes the `info` in `options`, and remembers the result in `texts`. An error names the channel. */
function infoIn(
  channel: string,
  options: MemberOptions,
  texts: Map<unknown, string | undefined>,
): string | undefined {
  try {
    checkObject(options);
    const { info } = options;
    if (!texts.has(info)) texts.set(info, infoOf({ info }));
    return texts.get(info);
  } catch (cause) {
    throw new FlotillaError("invalid-option", `channel ${shown(channel)}: ${reasonOf(cause)}`, { cause });
  }
}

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
    readonly identity: IdentityCopy;
  }
  | {
    readonly admitted: false;
    readonly kind: RejectionKind;
    readonly code: number;
    readonly reason: string;
  };

/** Returns a refusal if the query of `url` would be slow to parse. Must be called before the query is read. */
export function refusalOfUrl(url: string): Admission | undefined {
  const refuse = (reason: string): Admission => refused("bad-request", CLOSE.unauthorized, reason);
  if ((url.match(OTHER_PARAMETERS)?.length ?? 0) > URL_PARAMETERS_MAX) {
    return refuse(`the query may have at most ${URL_PARAMETERS_MAX} parameters other than channel`);
  }
  const isSlow = decoded(url) === undefined && url.split("&").length > MALFORMED_URL_PARAMETERS_MAX;
  return isSlow ? refuse("the query must be percent-encoded UTF-8") : undefined;
}

/** Identifies the client of one handshake. */
export async function identify(
  request: Request,
  context: AuthenticateContext,
  node: Node,
  authenticate: RouteOptions["authenticate"],
): Promise<Admission> {
  const refusal = refusalOfUrl(request.url);
  if (refusal !== undefined) return refusal;
  const wished = new URL(request.url).searchParams.get("id");
  if (wished !== null && !isConnectionId(wished)) {
    return refused("bad-request", CLOSE.unauthorized, `the id must be ${CONNECTION_ID_RULE}`);
  }
  // Only a node with `dev`, and one that takes no clients, can lack `authenticate`.
  if (authenticate === undefined) {
    if (!node.options.dev) return refused("unauthorized", CLOSE.unauthorized, "unauthorized");
    return admitted(wished ?? randomId(node.random), wished !== null, copyIdentity({}));
  }
  const admission = await authenticated(() => authenticate(request, context), wished, node);
  if (!admission.admitted || wished === null || admission.ownId) return admission;
  const reason = admission.identity.connectionId === undefined
    ? "?id= needs an authenticate that returns this connectionId, or dev for development"
    : "the id belongs to another user";
  return refused("unauthorized", CLOSE.unauthorized, reason);
}

/** Like `admissionOf()`, for what a call of the application's `authenticate` returns. Never rejects. */
export function authenticated(
  authenticate: () => Authentication | Promise<Authentication>,
  wished: string | null,
  node: Node,
): Promise<Admission> {
  return withDeadline(node.clock, authenticate).then(
    (identity) => admissionOf(identity, wished, node),
    (thrown) =>
      hasReason(thrown, "expired")
        ? refused("unauthorized", CLOSE.unauthorized, EXPIRED)
        : failed("authenticate failed", describeThrown(thrown), node),
  );
}

/**
 * Like `identify()`, for a client that the application has authenticated and upgraded itself. An `?id=` that
 * differs from the identity is ignored, because the application's URLs may use that name for something else.
 */
export function identifyAccepted(
  url: string,
  identity: Authentication,
  node: Node,
  pace: Pace,
): Admission {
  const admission = refusalOfUrl(url) ?? admissionOf(identity, new URL(url).searchParams.get("id"), node);
  if (!admission.admitted) return admission;
  if (pace.areHandlersStalled) {
    return refused("too-many", CLOSE.tryAgainLater, "the server has reached limits.unhandledBytes");
  }
  return node.connections.makeRoom() ? admission : refused("too-many", CLOSE.tryAgainLater, NO_MEMORY);
}

/**
 * Admits a client under the identity supplied by the application. Refuses the client if the identity is null
 * or invalid. `wished` is the `?id=` of the client's URL. Never throws.
 */
export function admissionOf(identity: Authentication, wished: string | null, node: Node): Admission {
  try {
    return checked(identity, wished, node);
  } catch (thrown) {
    // `copyIdentity()` or a getter of the identity has thrown.
    return failed("its identity is invalid", describeThrown(thrown), node);
  }
}

/** Refuses a client because of a mistake in the application, and logs the mistake. */
function failed(problem: string, fields: LogFields, { logger }: Node): Admission {
  logger.error(`refused a client: ${problem}`, fields);
  return refused("handler-failed", CLOSE.internal, "authentication failed");
}

const IDENTITY_NAMES = ["connectionId", "userId", "channels", "tags", "expiresAt"];

/** Whether an identity says more than who the client is, as with `channels`, claims or roles. Its rights may depend on that. */
export function carriesRights({ original }: IdentityCopy): boolean {
  return !isPlainObject(original) ||
    Object.keys(original).some((name) => name === "channels" || !IDENTITY_NAMES.includes(name));
}

/** `{ userId, refuse: isFull && "text" }` is one only if it has the text. */
export function isRefusal(answer: NonNullable<Authentication>): answer is { readonly refuse: string } {
  const { refuse } = answer as { readonly refuse?: unknown };
  return refuse === "" || Boolean(refuse);
}

function checked(identity: Authentication, wished: string | null, node: Node): Admission {
  const invalid = (problem: string, fields: LogFields): Admission =>
    failed(`its identity ${problem}`, fields, node);
  if (identity === null) return refused("unauthorized", CLOSE.unauthorized, "unauthorized");
  // An `authenticate` function written in JavaScript may return a boolean instead of an identity. A result of
  // `false` must not admit the client.
  if (typeof identity !== "object") return invalid("is not an object", { identity: shown(identity) });
  if (isRefusal(identity)) return refused("unauthorized", CLOSE.unauthorized, `${REFUSED}${identity.refuse}`);
  const names = Object.keys(identity);
  // Rejects objects that were returned by mistake, such as `[]` or a `Response`. A valid identity is `{}`, has only
  // the `claims` of an anonymous client, or has a property of `Identity`. The `in` operator also finds inherited getters.
  const isIdentity = IDENTITY_NAMES.some((name) => name in identity) ||
    (names.every((name) => name === "claims") && isPlainObject(identity));
  if (!isIdentity) {
    const fields = { identity: shown(identity), properties: shown(names.join(", ")) };
    return invalid("has none of the expected properties", fields);
  }
  const copy = copyIdentity(identity, node.channels.connectionChannelsMax);
  if (namesNobody(copy, node)) return refused("unauthorized", CLOSE.unauthorized, "unauthorized");
  const { connectionId = randomId(node.random), expiresAt = Infinity } = copy;
  if (!isConnectionId(connectionId)) {
    return invalid("has an invalid connectionId", {
      connectionId: shown(connectionId),
      rule: CONNECTION_ID_RULE,
    });
  }
  const problem = problemOf(copy);
  if (problem !== undefined) return invalid("is invalid", { connectionId, reason: problem });
  const now = node.clock.wallTime();
  // Detects an `expiresAt` given in seconds, as in a JSON Web Token. Read as milliseconds, such a value is a
  // date in January 1970.
  const isInSeconds = expiresAt > 0 && expiresAt < now / 100;
  if (typeof expiresAt !== "number" || Number.isNaN(expiresAt) || isInSeconds) {
    const rule =
      "it must be a number of milliseconds since the Unix epoch, such as 1_000 * exp of a JSON Web Token";
    return invalid("has an invalid expiresAt", { expiresAt: shown(expiresAt), rule });
  }
  if (expiresAt <= now) return refused("unauthorized", CLOSE.unauthorized, EXPIRED);
  return admitted(connectionId, wished === connectionId, copy);
}

/** Validates an identity's userId, channels and tags. Returns a description of the problem, or undefined. */
function problemOf({ userId, channels = {}, tags = {} }: IdentityCopy): string | undefined {
  if (userId !== undefined && !isConnectionId(userId)) {
    return `userId ${shown(userId)} must be ${CONNECTION_ID_RULE}`;
  }
  if (!isRecord(channels)) {
    return `channels must be an object such as { "room:42": {} }, not ${shown(channels)}`;
  }
  try {
    for (const name of Object.keys(channels)) checkChannelName(name);
  } catch (thrown) {
    return reasonOf(thrown);
  }
  return problemOfTags(tags);
}

/**
 * Returns 128 random bits in base64url. The id must be unguessable, so that nobody can hijack the connection.
 */
function randomId(random: Random): string {
  const text = toBase64(random.bytes(RANDOM_ID_BYTES));
  return text.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}

function admitted(connectionId: string, ownId: boolean, identity: IdentityCopy): Admission {
  return { admitted: true, connectionId, ownId, identity };
}

function refused(kind: RejectionKind, code: number, reason: string): Admission {
  return { admitted: false, kind, code, reason };
}
