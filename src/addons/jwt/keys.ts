/** Where the keys come from that tokens are checked with. */
import type { CompactVerifyGetKey } from "jose";
import { type Bytes, isBytes, utf8 } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { fromBase64 } from "../../lib/codec/base64.ts";
import { FlotillaError, reasonOf, shown } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import { jose } from "../../lib/runtime/packages/jose.ts";
import { keyInObject, keyInText } from "./public_keys.ts";
import { CANNOT_CHECK_TOKENS } from "./option_error.ts";

/** RFC 7518, 3.2. Whoever has one token could guess a shorter secret. */
const SECRET_BYTES_MIN = 32;
/** The keys of a key server are loaded again after this many milliseconds. */
const KEYS_MS = 600_000;
/** The shortest time between two requests to the key server, so that strangers cannot flood it, in ms. */
const RELOAD_MS = 5_000;
const KEY_SERVER_MS_MAX = 5_000;

const FOR_SECRETS = ["HS256", "HS384", "HS512"];
const FOR_PUBLIC_KEYS = [
  ...["RS", "PS", "ES"].flatMap((family) => [256, 384, 512].map((bits) => family + bits)),
  "EdDSA",
  "Ed25519",
];

export interface Keys {
  readonly algorithms: string[];
  /** Rejects with `unavailable` if a later attempt may find the key. */
  readonly keyFor: CompactVerifyGetKey;
  /** The bytes for which a secret in base64 stands. Java's libraries sign with these, and most others with the text. */
  readonly decoded?: Bytes | undefined;
}

export function secretKey(secret: string | Uint8Array): Keys {
  // A secret from a file usually ends with a line break.
  const bytes: Bytes = isBytes(secret) ? new Uint8Array(secret) : utf8(secret.replace(/\r?\n$/, ""));
  if (typeof secret === "string" && secret.includes("-----BEGIN")) {
    refuse("secret is a PEM key; pass it as publicKey");
  }
  if (bytes.length < SECRET_BYTES_MIN) {
    refuse(
      `secret has ${bytes.length} bytes, but needs ${SECRET_BYTES_MIN}; make one with: openssl rand -hex 32`,
    );
  }
  const decoded = typeof secret === "string"
    ? fromBase64(secret.replace(/^base64:/, "").replaceAll("-", "+").replaceAll("_", "/"))
    : undefined;
  return {
    algorithms: FOR_SECRETS,
    keyFor: () => bytes,
    decoded: (decoded?.length ?? 0) >= SECRET_BYTES_MIN ? decoded : undefined,
  };
}

export function publicKey(given: string | object, logger: Logger): Keys {
  const key = isBytes(given) ? new TextDecoder().decode(given) : given;
  const keyFor = typeof key === "string" ? keyInText(key) : keyInObject(key);
  if (typeof keyFor === "function") return { algorithms: FOR_PUBLIC_KEYS, keyFor };
  const reason = `publicKey ${keyFor.problem}`;
  if (typeof key === "string") refuse(reason);
  logger.warn("all tokens will be refused", { reason });
  return {
    algorithms: FOR_PUBLIC_KEYS,
    keyFor: () => Promise.reject(new FlotillaError("malformed", reason)),
  };
}

/** The keys that the server gave last stay in use until it gives new ones. */
export function serverKeys(given: string | URL, clock: Pick<Clock, "now">, logger: Logger): Keys {
  const url = URL.parse(String(given).trim());
  if (url === null || !/^https?:$/.test(url.protocol)) {
    refuse(`jwksUrl must be an https: URL, not ${shown(String(given))}`);
  }
  let keys: CompactVerifyGetKey | undefined;
  let loadedAt = -Infinity, askedAt = -Infinity, loading: Promise<boolean> | undefined;
  /** Resolves with whether the key server has just answered. */
  const reload = (): Promise<boolean> | undefined => {
    if (loading !== undefined || clock.now() - askedAt < RELOAD_MS) return loading;
    return loading = load(url).then((loaded) => (keys = loaded, loadedAt = clock.now(), true), (thrown) => {
      logger.warn("cannot load the keys of jwksUrl", {
        url: url.origin + url.pathname,
        reason: reasonOf(thrown),
      });
      return false;
    }).finally(() => {
      askedAt = clock.now();
      loading = undefined;
    });
  };
  return {
    algorithms: FOR_PUBLIC_KEYS,
    async keyFor(header, token) {
      const isFresh = keys === undefined && await reload();
      if (clock.now() - loadedAt >= KEYS_MS) void reload();
      if (keys === undefined) {
        throw new FlotillaError("unavailable", "the key server has given no keys yet");
      }
      try {
        return await keys(header, token);
      } catch (thrown) {
        if (isFresh || !(thrown instanceof jose.errors.JWKSNoMatchingKey)) throw thrown;
        if (await reload()) return await keys(header, token);
        throw new FlotillaError(
          "unavailable",
          "the token's key is unknown, and the key server cannot be asked now",
        );
      }
    },
  };
}

async function load(url: URL): Promise<CompactVerifyGetKey> {
  const response = await fetch(url, {
    headers: { accept: "application/json, application/jwk-set+json" },
    redirect: "manual",
    signal: AbortSignal.timeout(KEY_SERVER_MS_MAX),
  });
  const body: unknown = await response.json().catch(() => undefined);
  if (response.status !== 200) {
    throw new FlotillaError("unavailable", `the answer has the status ${response.status}, not 200`);
  }
  const keys = keyInObject(Object(body));
  if (typeof keys === "function") return keys;
  throw new FlotillaError("unavailable", `the answer ${keys.problem}`);
}

export function refuse(problem: string): never {
  throw new FlotillaError("invalid-option", `${CANNOT_CHECK_TOKENS}: ${problem}`);
}
