/**
 * AES-256-GCM, on the event loop with `node:crypto` where that is faster, and otherwise with WebCrypto. A job in
 * WebCrypto's thread pool costs more than encrypting a small packet. The application's password hashes or file reads
 * can also stall that pool for seconds, and the peers would declare this node down. The event loop then takes over.
 * Between Deno nodes, ChaCha20-Poly1305 takes the place of AES, always on the event loop.
 */
import { type Bytes, concatBytes, discard } from "../../lib/bytes.ts";
import { systemClock } from "../../lib/clock.ts";
import { isPromise } from "../../lib/is_promise.ts";

/** Length of the authentication tag of both ciphers, in bytes. */
export const SEAL_BYTES = 16;
/** Longer data go to the thread pool. Deno's `node:crypto` (2.9.5) is slower than its WebCrypto from here on. */
const ON_LOOP_BYTES_MAX = "Deno" in globalThis ? 8_192 : Infinity;
/** How long an operation may wait for the thread pool, in ms. */
const POOL_WAIT_MS = 200;

type Algorithm = "aes-256-gcm" | "chacha20-poly1305";

export interface AeadKey {
  readonly algorithm: Algorithm;
  /** Only for AES. */
  readonly webKey: CryptoKey | undefined;
  /** The key for `node:crypto`. With raw bytes, each cipher would take Node four times as long. */
  readonly nodeKey: object;
}

interface Cipher {
  setAAD(additionalData: Bytes): Cipher;
  setAuthTag(tag: Bytes): Cipher;
  getAuthTag(): Bytes;
  update(data: Bytes): Bytes;
  final(): Bytes;
}

type CreateCipher = (
  name: Algorithm,
  key: object,
  iv: Bytes,
  options: { authTagLength: number },
) => Cipher;

interface NodeCrypto {
  getCiphers(): string[];
  createSecretKey(raw: Bytes): object;
  readonly createCipheriv: CreateCipher;
  readonly createDecipheriv: CreateCipher;
}

interface BuiltInModules {
  readonly process?: { getBuiltinModule?(name: "node:crypto"): NodeCrypto | undefined };
}

/** How many operations have waited longer than `POOL_WAIT_MS` and are still in the pool. A process has one pool. */
let overdue = 0;
let loaded: NodeCrypto | undefined;

/** Deno's AES-GCM (2.9.5) takes five times as long for each byte as its ChaCha20-Poly1305. Node's is faster, and Bun has only AES. */
export const PREFERS_CHACHA: boolean = "Deno" in globalThis &&
  nodeCrypto()?.getCiphers().includes("chacha20-poly1305") === true;

export async function gcmKey(raw: Bytes): Promise<AeadKey> {
  const webKey = await crypto.subtle.importKey("raw", raw, "AES-GCM", false, ["encrypt", "decrypt"]);
  return { algorithm: "aes-256-gcm", webKey, nodeKey: nodeCrypto()?.createSecretKey(raw) ?? raw };
}

/** Needs `PREFERS_CHACHA`. */
export function chachaKey(raw: Bytes): AeadKey {
  return {
    algorithm: "chacha20-poly1305",
    webKey: undefined,
    nodeKey: (nodeCrypto() as NodeCrypto).createSecretKey(raw),
  };
}

/** Encrypts `packet` from byte `at` on, in place. Its last `SEAL_BYTES` get the tag, which also covers the start. */
export function aeadSeal(key: AeadKey, iv: Bytes, packet: Bytes, at: number): Bytes | Promise<Bytes> {
  const additionalData = packet.subarray(0, at), plain = packet.subarray(at, -SEAL_BYTES);
  const fill = (parts: readonly Bytes[]): Bytes => {
    for (const part of parts) {
      packet.set(part, at);
      at += part.byteLength;
      discard(part);
    }
    return packet;
  };
  const parts = fastest(
    key,
    plain.byteLength,
    (webKey) =>
      crypto.subtle.encrypt({ name: "AES-GCM", iv, additionalData }, webKey, plain)
        .then((sealed) => [bytesOf(sealed)]),
    (node) => {
      const cipher = node.createCipheriv(key.algorithm, key.nodeKey, iv, { authTagLength: SEAL_BYTES });
      cipher.setAAD(additionalData);
      return [cipher.update(plain), cipher.final(), cipher.getAuthTag()];
    },
  );
  return isPromise(parts) ? parts.then(fill) : fill(parts);
}

/** Decrypts `sealed`. Returns undefined if authentication fails (wrong key or altered data). */
export function aeadOpen(
  key: AeadKey,
  iv: Bytes,
  additionalData: Bytes,
  sealed: Bytes,
): Bytes | undefined | Promise<Bytes | undefined> {
  // The `node:crypto` of Deno (2.9.5) leaks about 1 KB for each cipher whose tag is too short.
  if (sealed.byteLength < SEAL_BYTES) return undefined;
  return fastest(
    key,
    sealed.byteLength,
    (webKey) =>
      crypto.subtle.decrypt({ name: "AES-GCM", iv, additionalData }, webKey, sealed).then(
        bytesOf,
        () => undefined,
      ),
    (node) => {
      const cipher = node.createDecipheriv(key.algorithm, key.nodeKey, iv, { authTagLength: SEAL_BYTES });
      cipher.setAAD(additionalData).setAuthTag(sealed.subarray(-SEAL_BYTES));
      try {
        // Neither cipher holds anything back, so `final()` only checks the tag.
        const { buffer, byteOffset, byteLength } = cipher.update(sealed.subarray(0, -SEAL_BYTES));
        const rest = cipher.final(), plain = new Uint8Array(buffer, byteOffset, byteLength);
        return rest.byteLength === 0 ? plain : concatBytes(plain, rest);
      } catch {
        return undefined;
      }
    },
  );
}

function bytesOf(buffer: ArrayBuffer): Bytes {
  return new Uint8Array(buffer);
}

/** Returns the result of `inPool` or of `onLoop`, which must be the same. `bytes` is the length of their data. */
function fastest<Result>(
  { webKey }: AeadKey,
  bytes: number,
  inPool: (webKey: CryptoKey) => Promise<Result>,
  onLoop: (node: NodeCrypto) => Result,
): Result | Promise<Result> {
  const node = nodeCrypto();
  if (node === undefined) return inPool(webKey as CryptoKey);
  return webKey === undefined || bytes <= ON_LOOP_BYTES_MAX || overdue > 0
    ? onLoop(node)
    : unlessOverdue(inPool(webKey), () => onLoop(node));
}

/** Resolves with the result of `operation`, or with that of `instead` once the operation is overdue. */
function unlessOverdue<Result>(operation: Promise<Result>, instead: () => Result): Promise<Result> {
  return new Promise((resolve, reject) => {
    let isOverdue = false;
    const giveUp = (): void => {
      isOverdue = true;
      overdue++;
      resolve(instead());
    };
    // Waits one more turn. After a long turn, the timer can fire before a finished operation is reported.
    let timer = systemClock.timer(POOL_WAIT_MS, () => timer = systemClock.timer(0, giveUp));
    void operation.then(resolve, reject).then(() => {
      timer.cancel();
      if (isOverdue) overdue--;
    });
  });
}

/** Returns undefined in runtimes that have only WebCrypto. */
function nodeCrypto(): NodeCrypto | undefined {
  return loaded ??= (globalThis as BuiltInModules).process?.getBuiltinModule?.("node:crypto");
}
