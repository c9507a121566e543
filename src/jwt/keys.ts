/** Where the keys come from that tokens are checked with. */
import type { CryptoKey, JWK, JWTVerifyGetKey } from "jose";
import { type Bytes, isBytes, utf8 } from "../lib/bytes.ts";
import type { Clock } from "../lib/clock.ts";
import { FlotillaError, reasonOf, shown } from "../lib/errors.ts";
import type { Logger } from "../lib/logger.ts";
import { jose } from "../runtime/packages/jose.ts";

/** RFC 7518, 3.2. Whoever has one token could guess a shorter secret. */
const SECRET_BYTES_MIN = 32;
/** The keys of a key server are loaded again after this many milliseconds. */
const KEYS_MS = 600_000;
/** The shortest time between two requests to the key server, so that strangers cannot flood it, in ms. */
const RELOAD_MS = 5_000;

const FOR_SECRETS = ["HS256", "HS384", "HS512"];
const FOR_PUBLIC_KEYS = [
  ...["RS", "PS", "ES"].flatMap((family) => [256, 384, 512].map((bits) => family + bits)),
  "EdDSA",
  "Ed25519",
];

export interface Keys {
  readonly algorithms: string[];
  /** Rejects with `unavailable` if a later attempt may find the key. */
  readonly keyFor: JWTVerifyGetKey;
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
  return { algorithms: FOR_SECRETS, keyFor: () => bytes };
}

export function publicKey(key: string | JWK | CryptoKey): Keys {
  if (typeof key !== "string") return { algorithms: FOR_PUBLIC_KEYS, keyFor: () => key };
  // In the environment, line breaks are often written as `\n`.
  const [, kind, body = ""] =
    /-----BEGIN (PUBLIC KEY|CERTIFICATE)-----([^-]+)-----END/.exec(key.replace(/\\[rn]/g, "")) ?? [];
  if (kind === undefined) {
    refuse('publicKey must be a JWK, a CryptoKey, or PEM with "BEGIN PUBLIC KEY" or "BEGIN CERTIFICATE"');
  }
  const pem = `-----BEGIN ${kind}-----\n${body.replace(/\s/g, "")}\n-----END ${kind}-----`;
  const imported = new Map<string, Promise<CryptoKey>>();
  return {
    algorithms: FOR_PUBLIC_KEYS,
    keyFor({ alg }) {
      if (!imported.has(alg)) {
        imported.set(alg, (kind === "CERTIFICATE" ? jose.importX509 : jose.importSPKI)(pem, alg));
      }
      return imported.get(alg) as Promise<CryptoKey>;
    },
  };
}

/** While the key server is down, the keys that it gave last stay in use. */
export function serverKeys(given: string | URL, clock: Pick<Clock, "now">, logger: Logger): Keys {
  const url = URL.parse(String(given).trim());
  if (url === null || !/^https?:$/.test(url.protocol)) {
    refuse(`jwksUrl must be an https: URL, not ${shown(String(given))}`);
  }
  const keys = jose.createRemoteJWKSet(url, { cacheMaxAge: Infinity, cooldownDuration: Infinity });
  let loadedAt = -Infinity, askedAt = -Infinity, loading: Promise<boolean> | undefined;
  /** Resolves with whether the key server has just answered. */
  const reload = (): Promise<boolean> | undefined => {
    if (loading !== undefined || clock.now() - askedAt < RELOAD_MS) return loading;
    return loading = keys.reload().then(() => (loadedAt = clock.now(), true), (thrown) => {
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
      const isFresh = clock.now() - loadedAt >= KEYS_MS && await reload();
      if (loadedAt === -Infinity) {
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

export function refuse(problem: string): never {
  throw new FlotillaError("invalid-option", `cannot check tokens: ${problem}`);
}
