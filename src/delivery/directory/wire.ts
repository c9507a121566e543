/**
 * The wire format of directory queries and their answers, sent on the control lane. Decoding throws
 * `malformed` for invalid frames. The first byte is the frame type. Types below 16 are reserved for
 * replication (`src/peers/replica/wire.ts`).
 *
 * | byte | frame | fields |
 * | --- | --- | --- |
 * | 16 | ask | question, connectionId |
 * | 17 | answer | question, 0; or question, 1, handle, stamp |
 * | 18 | describe | question, connectionId |
 * | 19 | description | question, 0; or question, 1, details |
 * | 20 | list | question, after, limit, prefix, then names and values of tags up to the end of the frame |
 * | 21 | listing | question, isEnd (1 or 0), then (id, handle, details) up to the end of the frame |
 */
import type { ConnectionDetails } from "../connection/sink.ts";
import type { Bytes } from "../../lib/bytes.ts";
import { CONNECTION_ID_BYTES_MAX } from "../../lib/limits.ts";
import { TAGS_CHARS_MAX } from "../../lib/tags.ts";
import { ByteReader, ByteWriter } from "../../lib/codec/varint.ts";
import { type Claim, readHandle, readStamp } from "../../peers/replica/wire.ts";
import { decodeDetails, DETAILS_BYTES_MAX, encodeDetails } from "./details.ts";

export type DirectoryFrame =
  | { readonly kind: "ask"; readonly question: number; readonly id: string }
  | {
    readonly kind: "answer";
    readonly question: number;
    readonly claim: Pick<Claim, "handle" | "stamp"> | undefined;
  }
  | { readonly kind: "describe"; readonly question: number; readonly id: string }
  | {
    readonly kind: "description";
    readonly question: number;
    readonly details: ConnectionDetails | undefined;
  }
  | { readonly kind: "list"; readonly question: number } & ListQuery
  | {
    readonly kind: "listing";
    readonly question: number;
    readonly isEnd: boolean;
    readonly connections: readonly ListedConnection[];
  };

/** The filters and pagination of a request to list one node's connections. */
export interface ListQuery {
  /** The pagination cursor. Only connections whose handle is greater than `after` are listed. */
  readonly after: number;
  readonly limit: number;
  readonly prefix: string;
  /** Names and values of tags that the connections must have. */
  readonly tags: readonly (readonly [string, string])[];
}

export interface ListedConnection {
  readonly id: string;
  readonly handle: number;
  readonly details: ConnectionDetails;
}

const ASK = 16;
const ANSWER = 17;
const DESCRIBE = 18;
const DESCRIPTION = 19;
const LIST = 20;
const LISTING = 21;

/**
 * The maximum length, in bytes, of each string in a `list` frame: the prefix, and the names and values of
 * tags.
 */
const FILTER_BYTES_MAX = 3 * TAGS_CHARS_MAX;

export function encodeFrame(frame: DirectoryFrame): Bytes {
  const writer = new ByteWriter();
  switch (frame.kind) {
    case "ask":
    case "describe":
      writer.byte(frame.kind === "ask" ? ASK : DESCRIBE);
      writer.varint(frame.question);
      writer.text(frame.id);
      break;
    case "answer":
      writer.byte(ANSWER);
      writer.varint(frame.question);
      writer.byte(frame.claim === undefined ? 0 : 1);
      if (frame.claim === undefined) break;
      writer.varint(frame.claim.handle);
      writer.varint(frame.claim.stamp);
      break;
    case "description":
      writer.byte(DESCRIPTION);
      writer.varint(frame.question);
      writer.byte(frame.details === undefined ? 0 : 1);
      if (frame.details !== undefined) writer.bytes(encodeDetails(frame.details));
      break;
    case "list":
      writer.byte(LIST);
      for (const number of [frame.question, frame.after, frame.limit]) writer.varint(number);
      for (const text of [frame.prefix, ...frame.tags.flat()]) writer.text(text);
      break;
    case "listing":
      writer.byte(LISTING);
      writer.varint(frame.question);
      writer.byte(frame.isEnd ? 1 : 0);
      for (const { id, handle, details } of frame.connections) {
        writer.text(id);
        writer.varint(handle);
        writer.bytes(encodeDetails(details));
      }
      break;
  }
  return writer.take();
}

/** Decodes a frame. Throws `malformed` unless `bytes` are exactly one frame. */
export function decodeFrame(bytes: Uint8Array): DirectoryFrame {
  const reader = new ByteReader(bytes, "a directory frame");
  const frame = decodeBody(reader);
  reader.end();
  return frame;
}

function decodeBody(reader: ByteReader): DirectoryFrame {
  const kind = reader.byte();
  switch (kind) {
    case ASK:
      return { kind: "ask", question: reader.varint(), id: reader.text(CONNECTION_ID_BYTES_MAX) };
    case ANSWER: {
      const question = reader.varint();
      if (!present(reader)) return { kind: "answer", question, claim: undefined };
      const claim = { handle: readHandle(reader), stamp: readStamp(reader) };
      return { kind: "answer", question, claim };
    }
    case DESCRIBE:
      return { kind: "describe", question: reader.varint(), id: reader.text(CONNECTION_ID_BYTES_MAX) };
    case DESCRIPTION: {
      const question = reader.varint();
      const details = present(reader) ? decodeDetails(reader.bytes(DETAILS_BYTES_MAX)) : undefined;
      return { kind: "description", question, details };
    }
    case LIST: {
      const [question, after, limit] = [reader.varint(), reader.varint(), reader.varint()];
      const prefix = reader.text(FILTER_BYTES_MAX, 0);
      const tags: [string, string][] = [];
      while (!reader.done) tags.push([reader.text(FILTER_BYTES_MAX, 0), reader.text(FILTER_BYTES_MAX, 0)]);
      return { kind: "list", question, after, limit, prefix, tags };
    }
    case LISTING: {
      const [question, isEnd] = [reader.varint(), present(reader)];
      const connections: ListedConnection[] = [];
      while (!reader.done) {
        const [id, number] = [reader.text(CONNECTION_ID_BYTES_MAX), readHandle(reader)];
        connections.push({ id, handle: number, details: decodeDetails(reader.bytes(DETAILS_BYTES_MAX)) });
      }
      return { kind: "listing", question, isEnd, connections };
    }
    default:
      throw reader.malformed(`is of the unknown kind ${kind}`);
  }
}

function present(reader: ByteReader): boolean {
  const flag = reader.byte();
  if (flag > 1) throw reader.malformed(`has ${flag} instead of 0 or 1`);
  return flag === 1;
}
