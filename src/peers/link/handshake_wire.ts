/**
 * The encoding of the handshake messages.
 *
 * handshake packet:  type u8 | version u8 | cluster tag | nonce | encrypted [kind, core, proof]
 * `core` is a CBOR array with the fields of the message. `proof` is an HMAC over `core` and the earlier
 * messages of the handshake.
 */
import { type Bytes, concatBytes, equalBytes, hex } from "../../lib/bytes.ts";
import { decodeCbor, encodeCbor } from "../../lib/codec/cbor.ts";
import { NODE_ID_BYTES_MAX } from "../../lib/limits.ts";
import { asBytes, asText, asTuple, asWhole } from "../../lib/codec/shape.ts";
import { SEAL_BYTES } from "./aead.ts";
import {
  CLUSTER_TAG_BYTES,
  type ClusterKeys,
  IV_BYTES,
  NONCE_BYTES,
  PUBLIC_KEY_BYTES,
} from "./cluster_keys.ts";
import type { RefusalReason } from "./contract.ts";
import { PACKET, PROTOCOL_VERSION } from "./packet.ts";

const SESSION_ID_BYTES = 16;
const INCARNATION_BYTES = 8;
const HEADER_BYTES = 2 + CLUSTER_TAG_BYTES;
/** The size limit for a handshake packet, checked before decryption. Valid packets are under 1,000 bytes. */
const PACKET_BYTES_MAX = 4_096;

/** For each lane, the sequence number of the next fragment that a node expects. */
export type LanePositions = readonly number[];

/** The identity and parameters that each side sends in a handshake. */
export interface Introduction {
  readonly from: string;
  readonly to: string;
  /** Identifies the current run of the node that sends the message: 16 hexadecimal digits. */
  readonly incarnation: string;
  /** The handshake's id, chosen by the initiator and included in every message of the handshake. */
  readonly attempt: Bytes;
  readonly publicKey: Bytes;
  /** The id that this side gives the new packet space. The other side writes it into every data packet. */
  readonly tag: number;
  /** How many bytes this side accepts in flight on each bulk lane. */
  readonly windowBytes: number;
  /** Length of the longest frame that this side accepts, in bytes. */
  readonly frameBytesMax: number;
}

export interface Hello extends Introduction {
  readonly kind: "hello";
  /** The existing session that the initiator wants to resume, if any. */
  readonly resume: { readonly sessionId: string; readonly received: LanePositions } | undefined;
}

/** Whether a node has opened (dialed) the path or accepted it. `none`: the transport has no paths. */
export type PathEnd = "opened" | "accepted" | "none";

export interface Reply extends Introduction {
  readonly kind: "reply";
  readonly nonce: Bytes;
  readonly pathEnd: PathEnd;
  /** Whether the responder agrees to unencrypted data packets. */
  readonly plain: boolean;
  readonly resumed: boolean;
  readonly sessionId: string;
  readonly received: LanePositions;
}

export interface Confirm {
  readonly kind: "confirm";
  readonly from: string;
  readonly to: string;
  readonly attempt: Bytes;
  /** Whether the initiator agrees to unencrypted data packets. */
  readonly plain: boolean;
  readonly received: LanePositions;
}

export interface Refuse {
  readonly kind: "refuse";
  readonly from: string;
  readonly to: string;
  readonly attempt: Bytes;
  readonly reason: "id-in-use" | "session-unknown";
}

/**
 * Tells the peer that the sender has stopped while it had no session with the peer. It needs no proof: only a
 * node with the secret can encrypt it, and a replay names an incarnation that has stopped anyway.
 */
export interface Goodbye {
  readonly kind: "goodbye";
  readonly from: string;
  readonly to: string;
  readonly incarnation: string;
}

export type HandshakeMessage = Hello | Reply | Confirm | Refuse | Goodbye;

/**
 * A decoded handshake message. `core` is the encoding of its fields, `proof` is the HMAC that authenticates
 * it, and `keys` are the keys that decrypted it.
 */
export interface Signed {
  readonly keys: ClusterKeys;
  readonly message: HandshakeMessage;
  readonly core: Bytes;
  readonly proof: Bytes;
}

const KINDS = ["hello", "reply", "confirm", "refuse", "goodbye"] as const;
const PATH_ENDS = ["opened", "accepted", "none"] as const;
const REFUSALS = ["id-in-use", "session-unknown"] as const;

/** Encodes a handshake message as a CBOR array. The result is the `core` field of the handshake packet. */
export function encodeCore(message: HandshakeMessage): Bytes {
  switch (message.kind) {
    case "hello": {
      const { resume } = message;
      return encodeCbor([
        ...introduction(message),
        resume === undefined ? null : [unhex(resume.sessionId), ...resume.received],
      ]);
    }
    case "reply":
      return encodeCbor([
        ...introduction(message),
        message.nonce,
        PATH_ENDS.indexOf(message.pathEnd),
        message.plain ? 1 : 0,
        message.resumed ? 1 : 0,
        unhex(message.sessionId),
        ...message.received,
      ]);
    case "confirm":
      return encodeCbor([
        message.from,
        message.to,
        message.attempt,
        message.plain ? 1 : 0,
        ...message.received,
      ]);
    case "refuse":
      return encodeCbor([message.from, message.to, message.attempt, REFUSALS.indexOf(message.reason)]);
    case "goodbye":
      return encodeCbor([message.from, message.to, unhex(message.incarnation)]);
  }
}

function introduction(message: Introduction): unknown[] {
  return [
    message.from,
    message.to,
    unhex(message.incarnation),
    message.attempt,
    message.publicKey,
    message.tag,
    message.windowBytes,
    message.frameBytesMax,
  ];
}

/** Encrypts a message and returns the whole packet. */
export async function sealHandshake(
  keys: ClusterKeys,
  kind: HandshakeMessage["kind"],
  core: Bytes,
  proof: Bytes,
  nonce: Bytes,
): Promise<Bytes> {
  const header = concatBytes(Uint8Array.of(PACKET.handshake, PROTOCOL_VERSION), keys.tag);
  return concatBytes(
    header,
    await keys.sealHandshake(header, encodeCbor([KINDS.indexOf(kind), core, proof]), nonce),
  );
}

/**
 * Decrypts and decodes a packet, trying each of the `accepted` cluster keys. Returns a reason for refusal if
 * the sender has another protocol version, cluster name or secret. Throws `malformed` if the message is
 * invalid although the sender has the right secret.
 */
export async function openHandshake(
  accepted: readonly ClusterKeys[],
  packet: Bytes,
): Promise<Signed | RefusalReason> {
  if (packet[1] !== PROTOCOL_VERSION) return "wrong-version";
  const { byteLength } = packet;
  if (byteLength < HEADER_BYTES + IV_BYTES + SEAL_BYTES || byteLength > PACKET_BYTES_MAX) {
    return "wrong-secret";
  }
  const header = packet.slice(0, HEADER_BYTES);
  if (!accepted.some(({ tag }) => equalBytes(header.subarray(2), tag))) return "wrong-cluster";
  for (const keys of accepted) {
    const body = await keys.openHandshake(header, packet.subarray(HEADER_BYTES));
    if (body !== undefined) return { keys, ...decodeBody(body) };
  }
  return "wrong-secret";
}

function decodeBody(body: Bytes): Omit<Signed, "keys"> {
  const [kind, coreField, proofField] = asTuple(decodeCbor(body), 3, "a handshake message");
  const core = asBytes(coreField, "the bytes of the fields");
  const proof = asBytes(proofField, "a proof");
  const fields = decodeCbor(core);
  const index = asWhole(kind, 0, KINDS.length - 1, "a handshake kind");
  return { message: decodeCore(KINDS[index] as HandshakeMessage["kind"], fields), core, proof };
}

function decodeCore(kind: HandshakeMessage["kind"], value: unknown): HandshakeMessage {
  switch (kind) {
    case "hello": {
      const fields = asTuple(value, 9, "a hello");
      return {
        kind,
        ...asIntroduction(fields),
        resume: fields[8] === null ? undefined : asResume(fields[8]),
      };
    }
    case "reply": {
      const fields = asTuple(value, 16, "a reply");
      return {
        kind,
        ...asIntroduction(fields),
        nonce: asBytes(fields[8], "a nonce", NONCE_BYTES),
        pathEnd: PATH_ENDS[asWhole(fields[9], 0, PATH_ENDS.length - 1, "the end of a path")] as PathEnd,
        plain: asFlag(fields[10]),
        resumed: asFlag(fields[11]),
        sessionId: hex(asBytes(fields[12], "a session id", SESSION_ID_BYTES)),
        received: asPositions(fields.slice(13)),
      };
    }
    case "confirm": {
      const fields = asTuple(value, 7, "a confirm");
      const plain = asFlag(fields[3]);
      return { kind, ...asEnds(fields), plain, received: asPositions(fields.slice(4)) };
    }
    case "refuse": {
      const fields = asTuple(value, 4, "a refusal");
      const reason = REFUSALS[asWhole(fields[3], 0, REFUSALS.length - 1, "a reason")] as Refuse["reason"];
      return { kind, ...asEnds(fields), reason };
    }
    case "goodbye":
      return { kind, ...asIdentity(asTuple(value, 3, "a goodbye")) };
  }
}

function asEnds(fields: readonly unknown[]): { from: string; to: string; attempt: Bytes } {
  return {
    from: asText(fields[0], NODE_ID_BYTES_MAX, "a nodeId"),
    to: asText(fields[1], NODE_ID_BYTES_MAX, "a nodeId"),
    attempt: asBytes(fields[2], "an attempt", NONCE_BYTES),
  };
}

function asIdentity(fields: readonly unknown[]): { from: string; to: string; incarnation: string } {
  return {
    from: asText(fields[0], NODE_ID_BYTES_MAX, "a nodeId"),
    to: asText(fields[1], NODE_ID_BYTES_MAX, "a nodeId"),
    incarnation: hex(asBytes(fields[2], "an incarnation", INCARNATION_BYTES)),
  };
}

function asIntroduction(fields: readonly unknown[]): Introduction {
  return {
    ...asIdentity(fields),
    attempt: asBytes(fields[3], "an attempt", NONCE_BYTES),
    publicKey: asBytes(fields[4], "a public key", PUBLIC_KEY_BYTES),
    tag: asWhole(fields[5], 0, 0xffff_ffff, "a tag"),
    windowBytes: asWhole(fields[6], 1, 2 ** 40, "a window"),
    frameBytesMax: asWhole(fields[7], 1, 2 ** 40, "a frame limit"),
  };
}

function asFlag(value: unknown): boolean {
  return asWhole(value, 0, 1, "a flag") === 1;
}

function asResume(value: unknown): { sessionId: string; received: LanePositions } {
  const fields = asTuple(value, 4, "a session to resume");
  return {
    sessionId: hex(asBytes(fields[0], "a session id", SESSION_ID_BYTES)),
    received: asPositions(fields.slice(1)),
  };
}

function asPositions(fields: readonly unknown[]): LanePositions {
  return fields.map((field) => asWhole(field, 0, 2 ** 48, "a lane position"));
}

function unhex(text: string): Bytes {
  return Uint8Array.from(text.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
}
