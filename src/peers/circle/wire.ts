/**
 * The items that two nodes exchange about circles. A frame of the control lane has any number of them. Numbers are
 * varints, and texts begin with their length.
 *
 * | byte | item | fields |
 * | --- | --- | --- |
 * | 1 | hello | how many names the sender has |
 * | 2 | listed | |
 * | 3 | epoch | shard, epoch |
 * | 4 | greet | 1 if the sender has just entered the name, name |
 * | 5 | welcome | the sender's wall time |
 * | 6 | refuse | |
 * | 7 | part | name |
 * | 8 | put | table, id, handle, stamp, value |
 * | 9 | remove | table, id |
 * | 10 | note | name, text |
 * | 11 | confirm | how many items the sender has written |
 * | 12 | confirmed | that number |
 * | 13 | count | connections, change |
 * | 14 | watch | 1 if the sender wants every change of the count |
 */
import type { ByteReader, ByteWriter } from "../../lib/codec/varint.ts";
import {
  type Claim,
  CLAIM_ID_BYTES_MAX,
  CLAIM_VALUE_BYTES_MAX,
  readHandle,
  readStamp,
} from "../replica/wire.ts";
import type { ConnectionCount } from "./contract.ts";

const EPOCH_BYTES_MAX = 64;
const NOTE_BYTES_MAX = 4 * CLAIM_VALUE_BYTES_MAX;

export type Item =
  | { readonly kind: "hello"; readonly names: number }
  | { readonly kind: "listed" | "refuse" }
  | { readonly kind: "epoch"; readonly shard: number; readonly epoch: string }
  | { readonly kind: "greet"; readonly isFresh: boolean; readonly name: string }
  | { readonly kind: "welcome"; readonly wallTime: number }
  | { readonly kind: "part"; readonly name: string }
  | { readonly kind: "put"; readonly table: number; readonly claim: Claim }
  | { readonly kind: "remove"; readonly table: number; readonly id: string }
  | { readonly kind: "note"; readonly name: string; readonly note: string }
  | { readonly kind: "confirm" | "confirmed"; readonly position: number }
  | { readonly kind: "count"; readonly count: ConnectionCount }
  | { readonly kind: "watch"; readonly isWatching: boolean };

const ITEM_KINDS: readonly (Item["kind"] | undefined)[] = [
  undefined,
  "hello",
  "listed",
  "epoch",
  "greet",
  "welcome",
  "refuse",
  "part",
  "put",
  "remove",
  "note",
  "confirm",
  "confirmed",
  "count",
  "watch",
];

export function writeItem(writer: ByteWriter, item: Item): void {
  writer.byte(ITEM_KINDS.indexOf(item.kind));
  switch (item.kind) {
    case "hello":
      return writer.varint(item.names);
    case "epoch":
      writer.varint(item.shard);
      return writer.text(item.epoch);
    case "greet":
      writer.byte(item.isFresh ? 1 : 0);
      return writer.text(item.name);
    case "welcome":
      return writer.varint(Math.max(Math.floor(item.wallTime), 0));
    case "part":
      return writer.text(item.name);
    case "put":
      writer.byte(item.table);
      writer.text(item.claim.id);
      writer.varint(item.claim.handle);
      writer.varint(item.claim.stamp);
      return writer.text(item.claim.value);
    case "remove":
      writer.byte(item.table);
      return writer.text(item.id);
    case "note":
      writer.text(item.name);
      return writer.text(item.note);
    case "confirm":
    case "confirmed":
      return writer.varint(item.position);
    case "count":
      writer.varint(item.count.connections);
      return writer.varint(item.count.change);
    case "watch":
      return writer.byte(item.isWatching ? 1 : 0);
  }
}

/** Throws `malformed`. */
export function readItem(reader: ByteReader): Item {
  const byte = reader.byte(), kind = ITEM_KINDS[byte];
  switch (kind) {
    case "hello":
      return { kind, names: reader.varint() };
    case "listed":
    case "refuse":
      return { kind };
    case "epoch":
      return { kind, shard: reader.varint(), epoch: reader.text(EPOCH_BYTES_MAX, 0) };
    case "greet":
      return { kind, isFresh: reader.byte() === 1, name: reader.text(CLAIM_ID_BYTES_MAX) };
    case "welcome":
      return { kind, wallTime: reader.varint() };
    case "part":
      return { kind, name: reader.text(CLAIM_ID_BYTES_MAX) };
    case "put":
      return { kind, table: reader.byte(), claim: readClaim(reader) };
    case "remove":
      return { kind, table: reader.byte(), id: reader.text(CLAIM_ID_BYTES_MAX) };
    case "note":
      return { kind, name: reader.text(CLAIM_ID_BYTES_MAX), note: reader.text(NOTE_BYTES_MAX) };
    case "confirm":
    case "confirmed":
      return { kind, position: reader.varint() };
    case "count":
      return { kind, count: { connections: reader.varint(), change: reader.varint() } };
    case "watch":
      return { kind, isWatching: reader.byte() === 1 };
    case undefined:
      throw reader.malformed(`has an item of the unknown kind ${byte}`);
  }
}

function readClaim(reader: ByteReader): Claim {
  return {
    id: reader.text(CLAIM_ID_BYTES_MAX),
    handle: readHandle(reader),
    stamp: readStamp(reader),
    value: reader.text(CLAIM_VALUE_BYTES_MAX, 0),
  };
}
