import { type Bytes, concatBytes, setUint48, utf8 } from "../../lib/bytes.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { allocate } from "../../lib/slab.ts";
import { type AeadKey, aeadOpen, aeadSeal, chachaKey, gcmKey, PREFERS_CHACHA, SEAL_BYTES } from "./aead.ts";
import { PROTOCOL_VERSION } from "./packet.ts";

/** Length of the random values in handshake messages, in bytes. */
export const NONCE_BYTES = 16;
export const PUBLIC_KEY_BYTES = 32;
/** Length of an AES-GCM nonce, in bytes. */
export const IV_BYTES = 12;
export const CLUSTER_TAG_BYTES = 8;

/** An X25519 key pair that is used for one handshake. */
export interface Ephemeral {
  readonly privateKey: CryptoKey;
  readonly publicKey: Bytes;
}

/**
 * Two secrets, from which the keys for packets are derived: one for the packets of the initiator, and one for
 * those of the responder.
 */
export interface TrafficSecrets {
  readonly initiator: Bytes;
  readonly responder: Bytes;
}

/**
 * The keys that all nodes of a cluster derive from its secret, its name and the protocol version (HKDF, RFC
 * 5869). One key encrypts handshake messages, and one proves that a node knows the secret. Without a secret,
 * anybody who knows the cluster's name can compute the keys.
 */
export class ClusterKeys {
  /** Identifies the cluster: a truncated hash of its name. */
  readonly tag: Bytes;
  readonly #handshakeKey: AeadKey;
  readonly #proofKey: CryptoKey;

  private constructor(tag: Bytes, handshakeKey: AeadKey, proofKey: CryptoKey) {
    this.tag = tag;
    this.#handshakeKey = handshakeKey;
    this.#proofKey = proofKey;
  }

  /**
   * `secret` is "" if the cluster has none.
   *
   * @throws FlotillaError `unsupported` if the runtime does not support X25519, for example in FIPS mode.
   */
  static async derive(clusterName: string, secret: string): Promise<ClusterKeys> {
    await generateEphemeral().catch((cause) => {
      throw new FlotillaError(
        "unsupported",
        "cannot start the links: the WebCrypto of this runtime does not support X25519",
        {
          cause,
        },
      );
    });
    const name = new Uint8Array(
      await crypto.subtle.digest("SHA-256", utf8(`flotilla cluster ${clusterName}`)),
    );
    const root = await crypto.subtle.importKey("raw", utf8(`flotilla secret ${secret}`), "HKDF", false, [
      "deriveBits",
    ]);
    const expand = (use: string): Promise<Bytes> => hkdf(root, name, `flotilla/${PROTOCOL_VERSION} ${use}`);
    const handshakeKey = await gcmKey(await expand("handshake"));
    const proofKey = await crypto.subtle.importKey(
      "raw",
      await expand("proof"),
      { name: "HMAC", hash: "SHA-256" },
      false,
      ["sign", "verify"],
    );
    return new ClusterKeys(name.slice(0, CLUSTER_TAG_BYTES), handshakeKey, proofKey);
  }

  /**
   * Encrypts `body` and returns `nonce | ciphertext`. A random nonce is safe: this key encrypts too few
   * messages for a collision to be likely.
   */
  async sealHandshake(header: Bytes, body: Bytes, nonce: Bytes): Promise<Bytes> {
    const packet = concatBytes(header, body, new Uint8Array(SEAL_BYTES));
    await aeadSeal(this.#handshakeKey, nonce, packet, header.byteLength);
    return concatBytes(nonce, packet.subarray(header.byteLength));
  }

  /**
   * Decrypts a message. Returns undefined if it was encrypted with a different secret or altered in transit.
   */
  async openHandshake(header: Bytes, sealed: Bytes): Promise<Bytes | undefined> {
    return await aeadOpen(
      this.#handshakeKey,
      sealed.subarray(0, IV_BYTES),
      header,
      sealed.subarray(IV_BYTES),
    );
  }

  /** Returns a proof that this node knows the secret and has seen `transcript`. */
  async prove(role: ProofRole, transcript: Bytes): Promise<Bytes> {
    return new Uint8Array(await crypto.subtle.sign("HMAC", this.#proofKey, proofInput(role, transcript)));
  }

  /** Checks a proof, in constant time. */
  verify(role: ProofRole, transcript: Bytes, proof: Bytes): Promise<boolean> {
    return crypto.subtle.verify("HMAC", this.#proofKey, proof, proofInput(role, transcript));
  }

  /**
   * Derives the secrets of a session from an X25519 key exchange (RFC 7748), the cluster's secret and the
   * handshake's `transcript`.
   */
  async trafficSecrets(own: Ephemeral, peerPublicKey: Bytes, transcript: Bytes): Promise<TrafficSecrets> {
    const peerKey = await crypto.subtle.importKey("raw", peerPublicKey, "X25519", false, []);
    const shared = await crypto.subtle.deriveBits({ name: "X25519", public: peerKey }, own.privateKey, 256);
    const root = await crypto.subtle.importKey("raw", shared, "HKDF", false, ["deriveBits"]);
    const salt = await this.prove("traffic", transcript);
    return {
      initiator: await hkdf(root, salt, "flotilla initiator"),
      responder: await hkdf(root, salt, "flotilla responder"),
    };
  }
}

/**
 * The purpose of a proof. A proof is an HMAC that shows that a node knows the cluster's secret. A proof made
 * for one purpose is invalid for any other.
 */
export type ProofRole = "initiator" | "responder" | "refusal" | "traffic";

function proofInput(role: ProofRole, transcript: Bytes): Bytes {
  return concatBytes(utf8(`flotilla/${PROTOCOL_VERSION} ${role}\0`), transcript);
}

export async function generateEphemeral(): Promise<Ephemeral> {
  const pair = await crypto.subtle.generateKey("X25519", false, ["deriveBits"]) as CryptoKeyPair;
  return {
    privateKey: pair.privateKey,
    publicKey: new Uint8Array(await crypto.subtle.exportKey("raw", pair.publicKey)),
  };
}

export async function sha256(...parts: readonly Bytes[]): Promise<Bytes> {
  return new Uint8Array(await crypto.subtle.digest("SHA-256", concatBytes(...parts)));
}

/**
 * The key for the packets of one direction. After `KEY_PACKETS_MAX` packets, a new key phase begins with a
 * new key.
 */
export interface PacketKey {
  readonly key: AeadKey;
  /** Undefined without `PREFERS_CHACHA`. */
  readonly chacha: AeadKey | undefined;
  readonly iv: Bytes;
  /** The secret from which the next `PacketKey` is derived. */
  readonly secret: Bytes;
}

export async function packetKey(secret: Bytes): Promise<PacketKey> {
  const root = await crypto.subtle.importKey("raw", secret, "HKDF", false, ["deriveBits"]);
  const none = new Uint8Array(0);
  return {
    key: await gcmKey(await hkdf(root, none, "flotilla key")),
    chacha: PREFERS_CHACHA ? chachaKey(await hkdf(root, none, "flotilla chacha key")) : undefined,
    iv: await hkdf(root, none, "flotilla iv", IV_BYTES),
    secret: await hkdf(root, none, "flotilla next"),
  };
}

/** Returns a packet's nonce: the key's IV, XORed with the packet number (RFC 9001, 5.3). */
export function packetNonce(iv: Bytes, number: number): Bytes {
  const nonce = allocate(IV_BYTES).fill(0);
  setUint48(nonce, IV_BYTES - 6, number);
  for (let at = 0; at < IV_BYTES; at++) nonce[at] = (nonce[at] as number) ^ (iv[at] as number);
  return nonce;
}

async function hkdf(root: CryptoKey, salt: Bytes, info: string, bytes = 32): Promise<Bytes> {
  const parameters = { name: "HKDF", hash: "SHA-256", salt, info: utf8(info) };
  return new Uint8Array(await crypto.subtle.deriveBits(parameters, root, bytes * 8));
}
