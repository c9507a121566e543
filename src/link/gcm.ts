/**
 * AES-256-GCM. WebCrypto runs in the runtime's thread pool, where the application's password hashes or file reads can
 * delay it for seconds. The peers would then declare this node down. So while the pool is stalled, the event loop does
 * the work itself, with `node:crypto`. That is not the default, because on Deno it is much slower for large packets.
 */
import { type Bytes, concatBytes } from "../lib/bytes.ts";
import { systemClock } from "../lib/clock.ts";
import { SEAL_BYTES } from "./packet.ts";

/** How long an operation may wait for the thread pool, in ms. */
const POOL_WAIT_MS = 200;

export interface GcmKey {
  readonly webKey: CryptoKey;
  readonly raw: Bytes;
}

interface Cipher {
  setAAD(additionalData: Bytes): Cipher;
  setAuthTag(tag: Bytes): Cipher;
  getAuthTag(): Bytes;
  update(data: Bytes): Bytes;
  final(): Bytes;
}

type CreateCipher = (
  name: "aes-256-gcm",
  key: Bytes,
  iv: Bytes,
  options: { authTagLength: number },
) => Cipher;

interface NodeCrypto {
  readonly createCipheriv: CreateCipher;
  readonly createDecipheriv: CreateCipher;
}

interface BuiltInModules {
  readonly process?: { getBuiltinModule?(name: "node:crypto"): NodeCrypto | undefined };
}

/** How many operations have waited longer than `POOL_WAIT_MS` and are still in the pool. A process has one pool. */
let overdue = 0;

export async function gcmKey(raw: Bytes): Promise<GcmKey> {
  return { webKey: await crypto.subtle.importKey("raw", raw, "AES-GCM", false, ["encrypt", "decrypt"]), raw };
}

/** Encrypts `plain`, and appends the authentication tag. */
export function gcmSeal(key: GcmKey, iv: Bytes, additionalData: Bytes, plain: Bytes): Promise<Bytes> {
  return despiteStalls(
    () => crypto.subtle.encrypt({ name: "AES-GCM", iv, additionalData }, key.webKey, plain),
    (node) => {
      const cipher = node.createCipheriv("aes-256-gcm", key.raw, iv, { authTagLength: SEAL_BYTES });
      cipher.setAAD(additionalData);
      return concatBytes(cipher.update(plain), cipher.final(), cipher.getAuthTag());
    },
  );
}

/** Decrypts `sealed`. Returns undefined if authentication fails (wrong key or altered data). */
export function gcmOpen(
  key: GcmKey,
  iv: Bytes,
  additionalData: Bytes,
  sealed: Bytes,
): Promise<Bytes | undefined> {
  // The `node:crypto` of Deno (2.9.5) leaks about 1 KB for each cipher whose tag is too short.
  if (sealed.byteLength < SEAL_BYTES) return Promise.resolve(undefined);
  return despiteStalls(
    () => crypto.subtle.decrypt({ name: "AES-GCM", iv, additionalData }, key.webKey, sealed),
    (node) => {
      const cipher = node.createDecipheriv("aes-256-gcm", key.raw, iv, { authTagLength: SEAL_BYTES });
      cipher.setAAD(additionalData).setAuthTag(sealed.subarray(-SEAL_BYTES));
      return concatBytes(cipher.update(sealed.subarray(0, -SEAL_BYTES)), cipher.final());
    },
  ).catch(() => undefined);
}

/** Returns the result of `inPool`. If the pool is stalled, returns that of `onLoop`, which must be the same. */
async function despiteStalls(
  inPool: () => Promise<ArrayBuffer>,
  onLoop: (node: NodeCrypto) => Bytes,
): Promise<Bytes> {
  const result = overdue === 0 ? await unlessOverdue(inPool()) : undefined;
  if (result !== undefined) return new Uint8Array(result);
  return onLoop(nodeCrypto() as NodeCrypto);
}

/** Resolves with the result of `operation`, or with undefined once it is overdue and `node:crypto` can take over. */
function unlessOverdue(operation: Promise<ArrayBuffer>): Promise<ArrayBuffer | undefined> {
  return new Promise((resolve, reject) => {
    let isOverdue = false;
    const giveUp = (): void => {
      if (nodeCrypto() === undefined) return;
      isOverdue = true;
      overdue++;
      resolve(undefined);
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
  return (globalThis as BuiltInModules).process?.getBuiltinModule?.("node:crypto");
}
