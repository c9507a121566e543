/**
 * A _stamp_ keeps an editor's context in a document's log, for hooks that run without that editor. A context may hold
 * tokens, so it is encrypted with a key from the cluster's secret.
 *
 *   stamp = version: 1 byte | nothing, for an empty context; or else nonce | AES-GCM of (isWhole: 1 byte | JSON)
 */
import { type Bytes, concatBytes, fromUtf8, utf8 } from "../../lib/bytes.ts";
import { derivedBits } from "../../lib/derived_bits.ts";
import { isPlainObject } from "../../lib/plain_object.ts";
import type { Random } from "../../lib/random.ts";

/** How much of a context is kept, as JSON. A log repeats it whenever another user edits. */
export const CONTEXT_BYTES_MAX = 8_192;
const VERSION = 1;
const NONCE_BYTES = 12;

/** What a stamp says. */
export interface Editor {
  readonly context: object;
  /** False if the context had more than JSON keeps, so that a hook may behave differently with it. */
  readonly isWhole: boolean;
}

interface Made {
  readonly name: string;
  /** A renewed token changes a context in place. */
  readonly values: readonly unknown[];
  readonly stamp: Promise<Bytes>;
}

export function isEmptyContext(context: unknown): boolean {
  return typeof context !== "object" || context === null ||
    (isPlainObject(context) && Object.keys(context).length === 0);
}

export class Stamps {
  readonly #random: Random;
  /** The first key encrypts. All are tried, so that a change of the secret loses nothing. */
  readonly #keys: readonly Promise<CryptoKey>[];
  /** By context. */
  readonly #made = new WeakMap<object, Made>();

  constructor(secrets: readonly string[], random: Random) {
    this.#random = random;
    this.#keys = secrets.map(keyOf);
  }

  /** Resolves with the same bytes while the context is unchanged. `name` is that of the document. */
  make(name: string, context: unknown): Promise<Bytes> {
    if (isEmptyContext(context)) return Promise.resolve(Uint8Array.of(VERSION));
    const given = context as object;
    const values = Object.entries(given).flat();
    const made = this.#made.get(given);
    const isCurrent = made?.name === name && made.values.length === values.length &&
      made.values.every((value, at) => Object.is(value, values[at]));
    if (isCurrent) return made.stamp;
    const stamp = this.#encrypt(name, plainTextOf(given));
    this.#made.set(given, { name, values, stamp });
    return stamp;
  }

  /** Resolves with undefined for a stamp of another secret, or of a later release. */
  async open(name: string, stamp: Bytes | undefined): Promise<Editor | undefined> {
    if (stamp?.[0] !== VERSION) return undefined;
    if (stamp.length === 1) return { context: {}, isWhole: true };
    const parameters = parametersOf(name, stamp.subarray(1, 1 + NONCE_BYTES));
    for (const key of this.#keys) {
      const opened = await crypto.subtle.decrypt(parameters, await key, stamp.subarray(1 + NONCE_BYTES))
        .then((buffer) => new Uint8Array(buffer), () => undefined);
      if (opened !== undefined) {
        return { context: JSON.parse(fromUtf8(opened.subarray(1))), isWhole: opened[0] === 1 };
      }
    }
    return undefined;
  }

  async #encrypt(name: string, plain: Bytes): Promise<Bytes> {
    const nonce = this.#random.bytes(NONCE_BYTES);
    const key = await this.#keys[0] as CryptoKey;
    const encrypted = await crypto.subtle.encrypt(parametersOf(name, nonce), key, plain);
    return concatBytes(Uint8Array.of(VERSION), nonce, new Uint8Array(encrypted));
  }
}

/** The key does not depend on the cluster's name, because a backup may be restored under another one. */
async function keyOf(secret: string): Promise<CryptoKey> {
  const bits = await derivedBits("", secret, "contexts of editors");
  return await crypto.subtle.importKey("raw", bits, "AES-GCM", false, ["encrypt", "decrypt"]);
}

/** The name is authenticated, so that a stamp is of no use in another document's log. */
function parametersOf(name: string, iv: Bytes): { name: string; iv: Bytes; additionalData: Bytes } {
  return { name: "AES-GCM", iv, additionalData: utf8(name) };
}

/** Leaves out each key whose value JSON cannot hold, or that no longer fits. */
function plainTextOf(context: object): Bytes {
  let isWhole = isPlainObject(context);
  function noteLoss(this: Record<string, unknown>, key: string, value: unknown): unknown {
    isWhole &&= survivesJson(this[key]);
    return value;
  }
  const members: string[] = [];
  let leftBytes = CONTEXT_BYTES_MAX;
  for (const [key, value] of Object.entries(context)) {
    try {
      const member = JSON.stringify({ [key]: value }, noteLoss).slice(1, -1);
      const { length } = utf8(member);
      if (length > leftBytes) isWhole = false;
      else if (length > 0) {
        members.push(member);
        leftBytes -= length + 1;
      }
    } catch {
      isWhole = false;
    }
  }
  return concatBytes(Uint8Array.of(isWhole ? 1 : 0), utf8(`{${members.join()}}`));
}

function survivesJson(value: unknown): boolean {
  if (typeof value === "object") return value === null || Array.isArray(value) || isPlainObject(value);
  return value === undefined || typeof value === "string" || typeof value === "boolean" ||
    Number.isFinite(value);
}
