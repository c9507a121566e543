/**
 * Wraps WebCrypto to count its pending operations, so that virtual time can wait until they have finished.
 */
import process from "node:process";

let pending = 0;
let begun = 0;

const subtle = crypto.subtle as unknown as Record<string, (...parameters: unknown[]) => Promise<unknown>>;
for (
  const name of [
    "encrypt",
    "decrypt",
    "sign",
    "verify",
    "digest",
    "deriveBits",
    "generateKey",
    "importKey",
    "exportKey",
  ]
) {
  const original = (subtle[name] as (...parameters: unknown[]) => Promise<unknown>).bind(crypto.subtle);
  const counted = async (...parameters: unknown[]): Promise<unknown> => {
    pending++;
    begun++;
    try {
      return await original(...parameters);
    } finally {
      pending--;
    }
  };
  Object.defineProperty(crypto.subtle, name, { value: counted, configurable: true, writable: true });
}

// Links open their packets with `node:crypto`.
const nodeCrypto = process.getBuiltinModule("node:crypto");
const { createDecipheriv } = nodeCrypto;
nodeCrypto.createDecipheriv = (...parameters) => (begun++, createDecipheriv(...parameters));

/** Returns how many WebCrypto operations are pending. */
export function pendingCrypto(): number {
  return pending;
}

/**
 * Returns how many cryptographic operations were started: a measure of work that does not depend on the machine.
 */
export function cryptoOperations(): number {
  return begun;
}
