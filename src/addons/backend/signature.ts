/** Signs requests as Standard Webhooks (https://www.standardwebhooks.com). */
import { type Bytes, concatBytes, utf8 } from "../../lib/bytes.ts";
import { fromBase64, toBase64 } from "../../lib/codec/base64.ts";
import type { Check } from "../../lib/option_rules.ts";

const KEY_BYTES_MIN = 16;
/** With padding, because the libraries of some languages decode nothing else. */
const BASE64 = /^([A-Za-z\d+/]{4})*([A-Za-z\d+/]{2}==|[A-Za-z\d+/]{3}=)?$/;

/** A passphrase is refused: the backend's library would try to decode it, and no signature would match. */
export const SIGNING_SECRET_RULE: readonly [Check, string] = [
  (value) => {
    const secrets = [value].flat();
    return secrets.length > 0 && secrets.every((each) => keyOf(each) !== undefined);
  },
  `at least ${KEY_BYTES_MIN} random bytes in base64, for example from \`echo whsec_$(openssl rand -base64 32)\``,
];

function keyOf(secret: unknown): Bytes | undefined {
  if (typeof secret !== "string") return undefined;
  const text = secret.trim().replace(/^whsec_/, ""), key = BASE64.test(text) ? fromBase64(text) : undefined;
  return key !== undefined && key.byteLength >= KEY_BYTES_MIN ? key : undefined;
}

/** Resolves with the headers that sign `body` now. */
export type Sign = (id: string, body: Bytes) => Promise<Record<string, string>>;

/** `secret` must have passed `SIGNING_SECRET_RULE`. */
export function signerOf(secret: string | readonly string[], wallTime: () => number): Sign {
  const imported = (each: string): Promise<CryptoKey> =>
    crypto.subtle.importKey("raw", keyOf(each) as Bytes, { name: "HMAC", hash: "SHA-256" }, false, ["sign"]);
  let keys: Promise<CryptoKey[]> | undefined;
  return async (id, body) => {
    const timestamp = `${Math.floor(wallTime() / 1_000)}`;
    const content = concatBytes(utf8(`${id}.${timestamp}.`), body);
    const signatures = (await (keys ??= Promise.all([secret].flat().map(imported)))).map(async (key) =>
      `v1,${toBase64(new Uint8Array(await crypto.subtle.sign("HMAC", key, content)))}`
    );
    return {
      "webhook-id": id,
      "webhook-timestamp": timestamp,
      "webhook-signature": (await Promise.all(signatures)).join(" "),
    };
  };
}
