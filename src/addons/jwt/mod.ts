/**
 * Signs clients in by JSON Web Tokens, which a backend in any language can make. Needs the npm package `jose`.
 *
 * @example
 * ```ts
 * import { jwt } from "flotilla/jwt";
 *
 * await serve(cluster, { port: 8080, ...jwt({ jwksUrl: "https://example.com/jwks.json", audience: "chat" }) });
 * ```
 * @module
 */
import type { CryptoKey, JSONWebKeySet, JWK } from "jose";
import type { ChannelAccess } from "../../server/gateway/options.ts";
import { isBytes } from "../../lib/bytes.ts";
import { type Clock, systemClock } from "../../lib/clock.ts";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import { consoleLogger, type Logger } from "../../lib/logger.ts";
import {
  type Check,
  checkOptions,
  CLOCK_RULE,
  LOGGER_RULE,
  oneOf,
  type OptionRules,
  text,
} from "../../lib/option_rules.ts";
import { authorize, identityOf, type JwtIdentity, problemOf } from "./claims.ts";
import { type Keys, publicKey, refuse, secretKey, serverKeys } from "./keys.ts";
import { signedClaims } from "./signature.ts";

export type { JwtIdentity };

/** Strangers can send bad tokens, so each reason is logged at most once in this many milliseconds. */
const LOG_PAUSE_MS = 1_000;

/** The options of `jwt()`. Give exactly one of `secret`, `publicKey` and `jwksUrl`. */
export interface JwtOptions {
  /** The secret for HS256, HS384 and HS512, of at least 32 bytes. If it is base64, tokens may also be signed with its decoded bytes. */
  readonly secret?: string | Uint8Array | undefined;
  /** The key for RSA, ECDSA and Ed25519: as PEM, in a certificate, as a JWK, a key set or a CryptoKey. Bytes are read as the text of a file. */
  readonly publicKey?: string | Uint8Array | JWK | JSONWebKeySet | CryptoKey | undefined;
  /** The URL of a JSON Web Key Set. Needs `audience`. */
  readonly jwksUrl?: string | URL | undefined;
  /** What the claim `iss` must be. Default: anything. */
  readonly issuer?: string | readonly string[] | undefined;
  /**
   * What the claim `aud` must contain. False says that the keys sign for no other application. Required with `jwksUrl`.
   * Default: anything.
   */
  readonly audience?: string | readonly string[] | false | undefined;
  /** The name of a cookie that has the token, if the request has neither `?token=` nor a bearer header. */
  readonly cookie?: string | undefined;
  /**
   * Whether a token without the claim `sub` signs in an anonymous client. Default false, because public keys for pages,
   * such as Supabase's, are such tokens. A token whose `sub` is empty always does.
   */
  readonly allowAnonymous?: boolean | undefined;
  /** Is told why tokens are refused. Default: the console. */
  readonly logger?: Logger | undefined;
  /** For tests. Default: the runtime's clock. */
  readonly clock?: Clock | undefined;
}

/** Options for `serve()`, `attach()` or `flotillaRoutes()`. */
export interface JwtHandlers {
  /**
   * Rejects with `unauthorized` if the token has expired, and with `unavailable` if the key server is needed and does not
   * answer. SDK clients then try again.
   */
  authenticate(request: Request): Promise<JwtIdentity | null>;
  /** Allows what the claims `channels`, `logs`, `actors` and `documents` list. The claim `info` is what other members see. */
  authorize(access: ChannelAccess): boolean | { info: unknown };
}

const isNames: Check = (value) => Array.isArray(value) ? value.length > 0 && value.every(text) : text(value);
const RULES: OptionRules<JwtOptions> = {
  secret: [(value) => typeof value === "string" || isBytes(value), "text or bytes"],
  publicKey: [
    (value) => text(value) || typeof value === "object",
    "PEM text, a JWK or a CryptoKey",
  ],
  jwksUrl: [(value) => text(value) || value instanceof URL, "a URL"],
  issuer: [isNames, "text, or a list of texts"],
  audience: [(value) => value === false || isNames(value), "text, a list of texts, or false"],
  cookie: [text, "the name of a cookie"],
  allowAnonymous: [oneOf(true, false), "true or false"],
  logger: LOGGER_RULE,
  clock: CLOCK_RULE,
};

/**
 * Returns `authenticate` and `authorize`. The claim `sub` is the userId, and the connection ends or is renewed at `exp`.
 *
 * @throws FlotillaError `invalid-option`
 */
export function jwt(options: JwtOptions): JwtHandlers {
  checkOptions<JwtOptions>(options, RULES, ["secret", "publicKey"]);
  const { issuer, audience, cookie, allowAnonymous = false, logger = consoleLogger, clock = systemClock } =
    options;
  const keys = keysOf(options, clock, logger);
  if (options.jwksUrl !== undefined && audience === undefined) {
    refuse(
      "jwksUrl needs audience, or else tokens for other applications would sign in: set it to the claim aud of your " +
        "tokens, or to false if these keys sign for no other application",
    );
  }
  const expected = {
    allowAnonymous,
    ...issuer !== undefined && { issuer: [issuer].flat() },
    ...audience && { audience: [audience].flat() },
  };
  const loggedAt = new Map<unknown, number>();
  const log = (kind: unknown, reason: string): null => {
    if (clock.now() - (loggedAt.get(kind) ?? -Infinity) < LOG_PAUSE_MS) return null;
    loggedAt.set(kind, clock.now());
    logger.warn("refused a token", { reason: reason.slice(0, 300) });
    return null;
  };
  // The server passes this error on as the reason for its refusal. The SDK then fetches a new token.
  const expired = (): never => {
    log("expired", "it has expired");
    throw new FlotillaError("unauthorized", "the token has expired", { reason: "expired" });
  };
  return {
    authorize,
    async authenticate(request) {
      const token = tokenOf(request, cookie);
      if (token === undefined) {
        return log("none", "the request has none; send it as ?token= or in a bearer header");
      }
      try {
        const claims = await signedClaims(token, keys);
        const problem = problemOf(claims, expected, clock.wallTime());
        if (problem !== undefined) return log(problem.split(" ", 1)[0], `its claim ${problem}`);
        const identity = identityOf(claims);
        return (identity.expiresAt ?? Infinity) > clock.wallTime() ? identity : expired();
      } catch (thrown) {
        if (thrown instanceof FlotillaError && thrown.code !== "malformed") throw thrown;
        return log((thrown as { code?: string }).code, reasonOf(thrown));
      }
    },
  };
}

function keysOf(options: JwtOptions, clock: Clock, logger: Logger): Keys {
  const given =
    [options.secret, options.publicKey, options.jwksUrl].filter((each) => each !== undefined).length;
  if (given !== 1) {
    refuse(`give one of secret, publicKey and jwksUrl, not ${given}; is an environment variable unset?`);
  }
  if (options.secret !== undefined) return secretKey(options.secret);
  if (options.publicKey !== undefined) return publicKey(options.publicKey, logger);
  return serverKeys(options.jwksUrl ?? "", clock, logger);
}

/** The query comes first, because the SDK renews only that. */
function tokenOf({ url, headers }: Request, cookie: string | undefined): string | undefined {
  const inCookie = (): string | undefined =>
    headers.get("cookie")?.split(";").map((pair) => pair.trim()).find((pair) => pair.startsWith(`${cookie}=`))
      ?.slice(`${cookie}=`.length).replace(/^"|"$/g, "");
  const token = new URL(url).searchParams.get("token") ||
    /^bearer .+/i.exec(headers.get("authorization") ?? "")?.[0] ||
    (cookie && inCookie());
  return token?.trim().replace(/^bearer +/i, "") || undefined;
}
