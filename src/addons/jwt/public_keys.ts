/** Reads public keys in the forms in which identity providers publish them, and people paste them. */
import type { CompactVerifyGetKey, CryptoKey, JWK } from "jose";
import { fromBase64 } from "../../lib/codec/base64.ts";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import { isPlainObject } from "../../lib/plain_object.ts";
import { jose } from "../../lib/runtime/packages/jose.ts";
import { pemOf } from "./der.ts";

/** Why something is no public key, as the rest of a sentence that begins with its name. */
export interface KeyProblem {
  readonly problem: string;
}

const PRIVATE = "is a private key, which only the signer of tokens should have; " +
  "get the public one with: openssl pkey -pubout";
const FORMS = 'must be a JWK, a key set, or PEM with "BEGIN PUBLIC KEY" or "BEGIN CERTIFICATE"';

export function keyInText(given: string): CompactVerifyGetKey | KeyProblem {
  const text = given.trim().replace(/^(["'`])(.*)\1$/s, "$2").trim();
  if (text.startsWith("{")) return keyInJson(text);
  // In the environment, line breaks are often written as `\n`.
  const flat = text.replace(/\\+[rn]|\s/g, "").replaceAll("\\/", "/");
  const [, body] = /-----BEGIN(?:(?:RSA)?PUBLICKEY|CERTIFICATE)-----([^-]+)-----END/.exec(flat) ?? [];
  const bytes = fromBase64(body ?? flat), pem = bytes && pemOf(bytes);
  if (pem !== undefined && pem !== "private") return keyInPem(pem);
  if (pem === "private" || text.includes("PRIVATE KEY")) return { problem: PRIVATE };
  if (text.includes("-----BEGIN")) {
    return { problem: "is damaged or cut off; copy all its lines" };
  }
  const decoded = new TextDecoder().decode(bytes);
  if (/^\s*(-----BEGIN|\{")/.test(decoded)) return keyInText(decoded);
  if (/^https?:/.test(text)) return { problem: "is a URL; pass it as jwksUrl" };
  if (/^(ssh|ecdsa)-/.test(text)) {
    return { problem: "is a key of SSH; convert it with: ssh-keygen -e -m PKCS8" };
  }
  if (/\.\w{3,4}$/.test(text)) return { problem: "is a path; pass the content of the file" };
  return { problem: `${FORMS}; pass a shared secret as secret` };
}

export function keyInObject(key: object): CompactVerifyGetKey | KeyProblem {
  const { keys, kty, type, d, jwks_uri: url } = key as Record<string, unknown>;
  if (type === "private" || d !== undefined || "private_key" in key) return { problem: PRIVATE };
  if (type === "secret" || kty === "oct") return { problem: "is a shared secret; pass its bytes as secret" };
  if (type === "public" || typeof kty === "string") return () => key as CryptoKey | JWK;
  if (Array.isArray(keys) && keys.every(isPlainObject)) return jose.createLocalJWKSet({ keys });
  if (typeof url === "string") return { problem: `is a discovery document; set jwksUrl to ${url}` };
  // Firebase maps the id of each key to a certificate.
  const byId = new Map(Object.entries(key).map(([id, pem]) => [id, keyInText(String(pem))]));
  if (byId.size === 0 || [...byId.values()].some((each) => typeof each !== "function")) {
    return { problem: FORMS };
  }
  return (header, token) => {
    const keyFor = byId.get(header.kid ?? "");
    // The same error as a key set's, after which a key server is asked again.
    return typeof keyFor === "function"
      ? keyFor(header, token)
      : Promise.reject(new jose.errors.JWKSNoMatchingKey());
  };
}

function keyInJson(text: string): CompactVerifyGetKey | KeyProblem {
  try {
    return keyInObject(JSON.parse(text));
  } catch {
    return { problem: "is not valid JSON; has a shell removed its quotes?" };
  }
}

function keyInPem(pem: string): CompactVerifyGetKey {
  const read = pem.includes("CERTIFICATE") ? jose.importX509 : jose.importSPKI;
  const imported = new Map<string, Promise<CryptoKey>>();
  return ({ alg }) => {
    const key = imported.get(alg) ?? read(pem, alg).catch((thrown) => {
      throw new FlotillaError(
        "malformed",
        `it is signed with ${alg}, and the public key is not for that: ${reasonOf(thrown)}`,
      );
    });
    imported.set(alg, key);
    return key;
  };
}
