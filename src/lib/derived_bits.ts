/** Derives keys from the cluster's name and secret. Each purpose has its own key. */
import { type Bytes, utf8 } from "./bytes.ts";

/**
 * Derives 256 bits for the purpose `use` from the cluster's secret and name (HKDF, RFC 5869). If the cluster
 * has no secret, pass "". Then anybody who knows the cluster's name can compute the result.
 */
export async function derivedBits(clusterName: string, secret: string, use: string): Promise<Bytes> {
  const root = await crypto.subtle.importKey("raw", utf8(`flotilla secret ${secret}`), "HKDF", false, [
    "deriveBits",
  ]);
  const salt = utf8(`flotilla cluster ${clusterName}`), info = utf8(`flotilla ${use}`);
  return new Uint8Array(
    await crypto.subtle.deriveBits({ name: "HKDF", hash: "SHA-256", salt, info }, root, 256),
  );
}

/** Derives an HMAC-SHA-256 key from the cluster's name and secret. `use` names the key's purpose. */
export async function derivedNameKey(clusterName: string, secret: string, use: string): Promise<CryptoKey> {
  const bits = await derivedBits(clusterName, secret, use);
  return await crypto.subtle.importKey("raw", bits, { name: "HMAC", hash: "SHA-256" }, false, ["sign"]);
}
