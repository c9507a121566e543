/** How the protocol's frames travel in a response, for the transports `http_stream` and `sse`. */
import { type Bytes, sharedUtf8 } from "../../lib/bytes.ts";
import { Deque } from "../../lib/collections/deque.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import type { Frame } from "../../protocol/contract.ts";
import type { HttpFraming, PostDecoder, Signal } from "../../protocol/http.ts";
import type { Codec } from "./codec.ts";
import { JSON_CODEC } from "./json.ts";
import { PROTOBUF_CODEC } from "./protobuf.ts";

/** What a waiting frame takes in addition to its length, in bytes. */
const FRAME_OVERHEAD_BYTES = 256;

export interface Transport {
  readonly codec: Codec;
  readonly contentType: string;
  readonly encode: (frame: Frame) => Bytes;
}

export const PROTOBUF_STREAM: Transport = {
  codec: PROTOBUF_CODEC,
  contentType: "application/octet-stream",
  encode: (frame) => frame as Bytes,
};

/** Has only ASCII, because the SDK for JavaScript decodes each chunk alone. In JSON, only strings have anything else. */
export const JSON_STREAM: Transport = {
  codec: JSON_CODEC,
  contentType: "application/json",
  encode: shared((frame) => `${frame.replace(/[\u0080-\uffff]/g, escaped)}\n`),
};

export const SSE: Transport = {
  codec: JSON_CODEC,
  contentType: "text/event-stream",
  encode: shared((frame) => `data: ${frame.replaceAll("\n", "\n\ndata: ")}\n\n`),
};

export function framingOf({ codec, contentType, encode }: Transport): HttpFraming {
  return {
    contentType,
    message: (frame) => [encode(frame)],
    closing: (code, reason) => encode(codec.frame([{ push: { disconnect: { code, reason } } }])),
    ping: encode(codec.frame([{}])),
    decoder: new PostedFrames(),
    // The SDKs have no other way to disconnect.
    droppedCode: CLOSE.normal,
  };
}

function escaped(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

/** Rewrites a frame once for all clients that get it in a row. */
function shared(rewrite: (frame: string) => string): Transport["encode"] {
  let latest: { readonly frame: Frame; readonly bytes: Bytes } | undefined;
  return (frame) => {
    if (latest === undefined) queueMicrotask(() => void (latest = undefined));
    if (latest?.frame !== frame) latest = { frame, bytes: sharedUtf8(rewrite(frame as string)) };
    return latest.bytes;
  };
}

/** Each POST is one frame. */
class PostedFrames implements PostDecoder {
  heldBytes = 0;
  readonly #frames = new Deque<Bytes>();

  push(frame: Bytes): void {
    this.#frames.pushBack(frame);
    this.heldBytes += frame.length + FRAME_OVERHEAD_BYTES;
  }

  next(): Signal | undefined {
    const data = this.#frames.popFront();
    if (data === undefined) return undefined;
    this.heldBytes -= data.length + FRAME_OVERHEAD_BYTES;
    return { kind: "message", data };
  }
}
