import { Buffer } from "node:buffer";
import { constants, deflateRawSync } from "node:zlib";
import { type Bytes, compactBytes } from "../../lib/bytes.ts";
import { compressing } from "./compression.ts";

/** Binary messages above this size bypass `Frames`, which would have to copy them. */
const FRAMED_BYTES_MAX = 16_384;

/** How many of the latest long messages `Frames` remembers. A publication has one form for each protocol in its room. */
const LONG_MAX = 8;
/** How many messages up to this length `Frames` remembers. */
const RECENT_MAX = 1_000;
const RECENT_LENGTH_MAX = 4_096;

/** The first byte of a frame, and its bit for compression. */
const TEXT = 0x81, BINARY = 0x82, COMPRESSED = 0x40;

interface Framed {
  readonly data: string | Bytes;
  frame: Bytes;
}

/**
 * Encodes messages as WebSocket frames. The ws package would do this again for each socket that gets the same
 * message, and would write the header and the payload separately.
 */
export class Frames {
  #latest: Framed | undefined = undefined;
  #previous: Framed | undefined = undefined;
  /** Newest first. A list, because a map would hash each long text. */
  #long: Framed[] = [];
  /**
   * A history sends a whole run of messages to one plain client, and then the same run to the next. Undefined until a
   * socket gets two messages in a row, because the map hashes each text.
   */
  #recent: Map<string | Bytes, Framed> | undefined = undefined;
  #socket: object | undefined = undefined;
  /** Maps each long message to the copy that `compact()` has made of it. */
  readonly #copies = new Map<Bytes, Bytes>();
  #joined: { readonly frames: readonly Bytes[]; readonly bytes: Bytes } | undefined = undefined;
  readonly compresses: boolean;

  constructor(compresses: boolean) {
    this.compresses = compresses;
  }

  /**
   * Returns the frame of a message to `socket`. Returns undefined if the ws package should encode it.
   *
   * If the frame `mayStayQueued`, copies it out of Node's buffer pool, because a view into the pool would keep
   * up to 64 KiB in memory.
   */
  of(data: string | Bytes, mayStayQueued: boolean, socket: object): Bytes | undefined {
    if (socket === this.#socket) this.#recent ??= new Map();
    this.#socket = socket;
    if (typeof data !== "string" && data.byteLength > FRAMED_BYTES_MAX && !this.compresses) return undefined;
    const framed = this.#framed(data);
    if (mayStayQueued) framed.frame = compactBytes(framed.frame);
    return framed.frame;
  }

  /** Joins frames for one write. The members of a room have the same frames, and share the result. */
  join(frames: readonly Bytes[], bytes: number): Bytes {
    if (frames.length === 1) return frames[0] as Bytes;
    const latest = this.#joined;
    if (latest?.bytes.byteLength === bytes && frames.every((frame, at) => frame === latest.frames[at])) {
      return latest.bytes;
    }
    const joined = Buffer.allocUnsafe(bytes);
    let at = 0;
    for (const frame of frames) {
      joined.set(frame, at);
      at += frame.byteLength;
    }
    this.#joined = { frames, bytes: joined };
    return joined;
  }

  /** Like `compactBytes()`, but all sockets that get the message share one copy. */
  compact(data: string | Bytes): string | Bytes {
    if (typeof data === "string") return data;
    const copy = this.#copies.get(data) ?? compactBytes(data);
    this.#copies.set(data, copy);
    return copy;
  }

  /**
   * Clears the cache. Must be called before a socket is flushed: after the flush, the sender may
   * refill the same array, and the cache would return a stale frame for it.
   */
  forget(): void {
    this.#latest =
      this.#previous =
      this.#recent =
      this.#socket =
        undefined;
    if (this.#long.length > 0) this.#long = [];
    if (this.#copies.size > 0) this.#copies.clear();
  }

  #framed(data: string | Bytes): Framed {
    if (this.#latest?.data === data) return this.#latest;
    if (this.#previous?.data === data) return this.#previous;
    this.#previous = this.#latest;
    const isShort = data.length <= RECENT_LENGTH_MAX;
    const known = isShort ? this.#recent?.get(data) : this.#long.find((each) => each.data === data);
    const framed = this.#latest = known ?? { data, frame: this.#encode(data) };
    if (known !== undefined) return framed;
    if (!isShort) this.#long = [framed, ...this.#long.slice(0, LONG_MAX - 1)];
    else if (this.#recent !== undefined && this.#recent.size < RECENT_MAX) this.#recent.set(data, framed);
    return framed;
  }

  #encode(data: string | Bytes): Bytes {
    const opcode = typeof data === "string" ? TEXT : BINARY;
    const deflated = this.compresses ? compressing(data, () => deflate(data)) : undefined;
    const isShorter = deflated !== undefined && deflated.length < data.length;
    return isShorter ? frameOf(deflated, opcode | COMPRESSED) : frameOf(data, opcode);
  }
}

/** RFC 7692, 7.2.1: a message ends like a flush, without the last four bytes. */
function deflate(data: string | Bytes): Uint8Array {
  return deflateRawSync(data, { finishFlush: constants.Z_SYNC_FLUSH, level: 3 }).subarray(0, -4);
}

/** Encodes a message as one frame (RFC 6455, 5.2). Servers do not mask frames. */
function frameOf(data: string | Uint8Array, firstByte: number): Bytes {
  const isText = typeof data === "string";
  const length = isText ? Buffer.byteLength(data) : data.byteLength;
  const at = length < 126 ? 2 : length < 65_536 ? 4 : 10;
  const frame = Buffer.allocUnsafe(at + length);
  frame[0] = firstByte;
  frame[1] = at === 2 ? length : at === 4 ? 126 : 127;
  if (at === 4) frame.writeUInt16BE(length, 2);
  if (at === 10) frame.writeBigUInt64BE(BigInt(length), 2);
  if (isText) frame.write(data, at);
  else frame.set(data, at);
  return frame;
}
