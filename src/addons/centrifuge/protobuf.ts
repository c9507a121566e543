/** The encoding Protobuf: each message follows its length. */
import { type Bytes, compactBytes, fromUtf8 } from "../../lib/bytes.ts";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import type { Frame } from "../../protocol/contract.ts";
import { type BinaryReader, type BinaryWriter, wire } from "../../lib/runtime/packages/protobuf.ts";
import { type Codec, FRAME_COMMANDS_MAX, malformed } from "./codec.ts";
import { textIn } from "./json.ts";
import { isJson } from "../../lib/codec/json_scanner.ts";
import {
  COMMAND,
  EMULATION,
  type Field,
  type Kind,
  type Pairs,
  type Payload,
  REPLY,
  type Schema,
} from "./schema.ts";

const VARINT = 0, DELIMITED = 2, START_GROUP = 3;
/** The first bytes of an object, a list and a string in JSON. */
const JSON_OPENERS: readonly (number | undefined)[] = [123, 91, 34];

export const PROTOBUF_CODEC: Codec = {
  split(frame) {
    if (typeof frame === "string") return [frame];
    const reader = new wire.BinaryReader(frame), commands: Bytes[] = [];
    let at = 0;
    try {
      for (; at < frame.length && commands.length < FRAME_COMMANDS_MAX; at = reader.pos) {
        reader.bytes();
        commands.push(compactBytes(frame.subarray(at, reader.pos)));
      }
    } catch {
      // The rest becomes the last command.
    }
    return at < frame.length ? [...commands, frame.subarray(at)] : commands;
  },
  command: (one) =>
    decoding(one, (reader) => {
      const body = reader.bytes();
      if (reader.pos < reader.len) throw malformed(`a frame may have ${FRAME_COMMANDS_MAX} commands`);
      return decodeMessage(new wire.BinaryReader(body), COMMAND, payloadIn);
    }),
  emulation: (body) => decoding(body, (reader) => decodeMessage(reader, EMULATION, (bytes) => bytes)),
  frame(replies) {
    const writer = new wire.BinaryWriter();
    for (const reply of replies) writeMessage(writer, reply, REPLY);
    return writer.finish() as Bytes;
  },
};

function decoding(frame: Frame, decode: (reader: BinaryReader) => object): object {
  if (typeof frame === "string") throw malformed("Protobuf needs binary messages");
  try {
    return decode(new wire.BinaryReader(frame));
  } catch (thrown) {
    throw thrown instanceof FlotillaError ? thrown : malformed(reasonOf(thrown));
  }
}

/** Data that are JSON become text, so that they arrive alike from clients of both encodings. */
function payloadIn(bytes: Bytes): Payload {
  const text = JSON_OPENERS.includes(bytes[0]) ? textIn(bytes) : undefined;
  return text !== undefined && isJson(text) ? text : compactBytes(bytes);
}

/** The schemas do not recurse, so they bound the depth. */
function decodeMessage(reader: BinaryReader, { byNumber }: Schema, payload: typeof payloadIn): object {
  const fields: Record<string, unknown> = {};
  while (reader.pos < reader.len) {
    const [number, type] = reader.tag(), field = byNumber.get(number);
    if (type === START_GROUP) throw malformed("it has a group");
    if (field === undefined) reader.skip(type);
    else if (type !== typeOf(field.kind)) throw malformed(`${field.name} has the wire type ${type}`);
    else if (typeof field.kind === "object" && "map" in field.kind) {
      const entry = {
        byName: new Map(),
        byNumber: new Map([[1, KEY], [2, { name: "value", number: 2, kind: field.kind.map }]]),
      };
      const { key = "", value = {} } = decodeValue(reader, { of: entry }, payload) as {
        key?: string;
        value?: object;
      };
      ((fields[field.name] ??= []) as unknown[]).push([key, value]);
    } else fields[field.name] = decodeValue(reader, field.kind, payload);
  }
  if (reader.pos > reader.len) throw malformed("it ends within a field");
  return fields;
}

const KEY: Field = { name: "key", number: 1, kind: "text" };

function decodeValue(reader: BinaryReader, kind: Kind, payload: typeof payloadIn): unknown {
  switch (kind) {
    case "uint":
      return Number(reader.uint64());
    case "int":
      return reader.int32();
    case "bool":
      return reader.bool();
    case "text":
      return fromUtf8(reader.bytes());
    case "payload":
      return payload(reader.bytes() as Bytes);
    default:
      return decodeMessage(new wire.BinaryReader(reader.bytes()), (kind as { of: Schema }).of, payload);
  }
}

function typeOf(kind: Kind): number {
  return kind === "uint" || kind === "int" || kind === "bool" ? VARINT : DELIMITED;
}

function writeMessage(writer: BinaryWriter, fields: object, { byName }: Schema): void {
  writer.fork();
  for (const name in fields) {
    const value = (fields as Record<string, unknown>)[name], field = byName.get(name);
    if (value !== undefined && value !== false && field !== undefined) {
      writeField(writer, field.number, field.kind, value);
    }
  }
  writer.join();
}

function writeField(writer: BinaryWriter, number: number, kind: Kind, value: unknown): void {
  if (typeof kind === "object" && "list" in kind) {
    for (const each of value as unknown[]) writeField(writer, number, kind.list, each);
  } else if (typeof kind === "object" && "map" in kind) {
    for (const [key, each] of value as Pairs<unknown>) {
      writeField(writer.tag(number, DELIMITED).fork(), 1, "text", key);
      writeField(writer, 2, kind.map, each);
      writer.join();
    }
  } else {
    writer.tag(number, typeOf(kind));
    if (typeof kind === "object") writeMessage(writer, value as object, kind.of);
    else if (typeof value === "string") writer.string(value);
    else if (typeof value === "object") writer.bytes(value as Bytes);
    else if (Number(value) < 2 ** 32) writer.uint32(Number(value));
    else writer.uint64(value as number);
  }
}
