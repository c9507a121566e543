/** Tells the kinds of keys in DER apart. The labels of PEM cannot: programs write wrong ones, and people omit them. */
import { type Bytes, joinBytes } from "../../lib/bytes.ts";
import { toBase64 } from "../../lib/codec/base64.ts";

const INTEGER = 0x02, BIT_STRING = 0x03, OBJECT_ID = 0x06, SEQUENCE = 0x30;
/** The algorithm identifier `rsaEncryption` (RFC 3279, 2.3.1). */
const RSA: Bytes = Uint8Array.of(48, 13, 6, 9, 42, 134, 72, 134, 247, 13, 1, 1, 1, 5, 0);

/** Returns a public key or a certificate as PEM that jose reads, "private" for a private key, or else undefined. */
export function pemOf(der: Bytes): string | undefined {
  const outer = contentAt(der, 0), first = contentAt(der, outer.start);
  if (der[0] !== SEQUENCE || outer.start + outer.length > der.length) return undefined;
  if (der[outer.start] === SEQUENCE) {
    return labelled(der[first.start] === OBJECT_ID ? "PUBLIC KEY" : "CERTIFICATE", der);
  }
  if (der[outer.start] !== INTEGER) return undefined;
  // A private key begins with its version, and a public key in PKCS#1 with its modulus.
  if (first.length === 1) return "private";
  return labelled("PUBLIC KEY", element(SEQUENCE, RSA, element(BIT_STRING, Uint8Array.of(0), der)));
}

function contentAt(der: Bytes, at: number): { readonly start: number; readonly length: number } {
  const head = der[at + 1] ?? 0, start = at + 2 + Math.max(head - 128, 0);
  const length = head < 128 ? head : der.subarray(at + 2, start).reduce((sum, byte) => 256 * sum + byte, 0);
  return { start, length };
}

/** For contents of 256 to 65,535 bytes, as all RSA keys that may sign tokens have. */
function element(tag: number, ...parts: Bytes[]): Bytes {
  const content = joinBytes(parts);
  return joinBytes([Uint8Array.of(tag, 0x82, content.length >> 8, content.length & 255), content]);
}

function labelled(label: string, der: Bytes): string {
  return `-----BEGIN ${label}-----\n${toBase64(der)}\n-----END ${label}-----`;
}
