/**
 * The packets of a detour. They travel in place of the links' packets, and begin with a byte that these never do.
 *
 *   DETOUR_PACKET | kind u8 | sender | receiver | id of the detour varint | number varint | piece
 */
import type { Bytes } from "../src/lib/bytes.ts";
import { ByteReader, ByteWriter } from "../src/lib/codec/varint.ts";
import { NODE_ID_BYTES_MAX } from "../src/lib/limits.ts";
import { DETOUR_PACKET } from "../src/peers/transport.ts";

/** `piece` is a part of a packet, and `last-piece` its end. `leave` is like `close`, from a node that stops. */
const KINDS = ["open", "accept", "piece", "last-piece", "close", "leave"] as const;

/** Two nodeIds with their lengths, two numbers and two bytes. */
export const DETOUR_HEADER_BYTES_MAX: number = 2 * (NODE_ID_BYTES_MAX + 2) + 2 * 8 + 2;

export interface DetourMessage {
  readonly kind: typeof KINDS[number];
  readonly from: string;
  readonly to: string;
  /** Drawn by the node that has opened the detour. */
  readonly id: number;
  /** Counts the pieces that the sender has sent on this detour. */
  readonly number: number;
  readonly piece: Bytes;
}

export function encodeDetour({ kind, from, to, id, number, piece }: DetourMessage): Bytes {
  const writer = new ByteWriter();
  writer.byte(DETOUR_PACKET);
  writer.byte(KINDS.indexOf(kind));
  writer.text(from);
  writer.text(to);
  writer.varint(id);
  writer.varint(number);
  writer.rest(piece);
  return writer.take();
}

/** Throws `malformed`. The piece is a view of `packet`. */
export function decodeDetour(packet: Bytes): DetourMessage {
  const reader = new ByteReader(packet, "a packet of a detour");
  const [type, kind] = [reader.byte(), KINDS[reader.byte()]];
  if (type !== DETOUR_PACKET || kind === undefined) throw reader.malformed("has an unknown kind");
  const [from, to] = [reader.text(NODE_ID_BYTES_MAX), reader.text(NODE_ID_BYTES_MAX)];
  return { kind, from, to, id: reader.varint(), number: reader.varint(), piece: reader.rest() as Bytes };
}
