/**
 * A client that uses little processor time: a minimal WebSocket client on Bun's TCP sockets. Reads only the
 * first bytes of each message and discards the rest. For Bun only.
 */
import {
  DATA_HEADER_BYTES,
  encodeCredit,
  encodeFinished,
  KIND,
  SUBPROTOCOL,
} from "../../src/protocol/sdk/frames.ts";
import { type Bytes, concatBytes, viewOf } from "../../src/lib/bytes.ts";
import { FrameReader, OPCODE, openRawSocket, type RawFrame, type RawSocket } from "../support/raw_socket.ts";
import { SMALL_BYTES } from "./contract.ts";

/** How many bytes of each message are kept. */
const KEPT_BYTES = 256;
/**
 * An SDK client sends credits, which tell its node how much of a stream the client has read. The client sends
 * a credit after this many bytes, or as soon as it has read everything that has arrived.
 */
const CREDIT_BYTES = 131_072;

export interface ClientOptions {
  readonly clientUrl: string;
  readonly id: string;
  /** Whether to use the SDK's protocol. */
  readonly sdk: boolean;
  /** The client's maximum read rate. 0: unlimited. */
  readonly bytesPerSecond: number;
  /** Called for each small message that arrives while the streams are running. */
  readonly small: (payload: Bytes) => void;
}

/**
 * How much of an SDK stream has arrived. `creditedBytes` is the part for which the client has already sent a
 * credit.
 */
interface Taken {
  bytes: number;
  chunks: number;
  creditedBytes: number;
}

export class StreamClient {
  /** The bytes received in all streams together. */
  bytes = 0;
  closed = false;
  readonly #options: ClientOptions;
  readonly #streams = new Map<number, Taken>();
  #socket: RawSocket | undefined;
  readonly #frames = new FrameReader((frame) => this.#frame(frame), KEPT_BYTES);
  /** The earliest time of the next read. Throttles the client to `bytesPerSecond`. */
  #paceAt = 0;

  private constructor(options: ClientOptions) {
    this.#options = options;
  }

  static async connect(options: ClientOptions): Promise<StreamClient> {
    const { clientUrl, id, sdk } = options;
    const client = new StreamClient(options);
    await openRawSocket({
      clientUrl,
      id,
      ...(sdk ? { protocol: SUBPROTOCOL } : {}),
      received: (bytes, socket) => client.#received(bytes, socket),
      closed: () => void (client.closed = true),
    });
    return client;
  }

  close(): void {
    this.#socket?.end();
  }

  #received(bytes: Uint8Array, socket: RawSocket): void {
    this.#socket = socket;
    this.#frames.take(bytes);
    for (const [stream, taken] of this.#streams) this.#credit(stream, taken);
    this.#pace(bytes.byteLength);
  }

  /** Handles a complete frame. */
  #frame({ opcode, length, kept }: RawFrame): void {
    if (opcode === OPCODE.ping) return this.#send(0x8a, new Uint8Array(0));
    // Node and Deno send a long message in fragments.
    if (opcode === OPCODE.continuation) this.bytes += length;
    if (opcode !== OPCODE.binary) return;
    if (this.#options.sdk) this.#sdkMessage(kept.slice(), length);
    else if (length === SMALL_BYTES) this.#options.small(kept.slice());
    else this.bytes += length;
  }

  #sdkMessage(kept: Bytes, length: number): void {
    if (kept[0] === KIND.message) return this.#options.small(kept.subarray(1));
    if (kept[0] === KIND.hello) return;
    const stream = viewOf(kept).getUint32(1);
    if (kept[0] === KIND.open) this.#streams.set(stream, { bytes: 0, chunks: 0, creditedBytes: 0 });
    const taken = this.#streams.get(stream);
    if (taken === undefined) return;
    if (kept[0] === KIND.data) {
      const payloadBytes = length - DATA_HEADER_BYTES;
      this.bytes += payloadBytes;
      taken.bytes += payloadBytes;
      taken.chunks++;
      if (taken.bytes - taken.creditedBytes >= CREDIT_BYTES) this.#credit(stream, taken);
    } else if (kept[0] === KIND.end) {
      this.#streams.delete(stream);
      this.#send(0x82, encodeFinished(stream));
    } else if (kept[0] === KIND.abort) this.#streams.delete(stream);
  }

  #credit(stream: number, taken: Taken): void {
    if (taken.bytes === taken.creditedBytes) return;
    taken.creditedBytes = taken.bytes;
    this.#send(0x82, encodeCredit(stream, taken.bytes, taken.chunks));
  }

  /** Sends a short frame. The mask of zeros leaves the payload unchanged. */
  #send(first: number, payload: Bytes): void {
    this.#socket?.write(concatBytes(Uint8Array.of(first, 0x80 | payload.byteLength, 0, 0, 0, 0), payload));
  }

  #pace(bytes: number): void {
    const { bytesPerSecond } = this.#options;
    if (bytesPerSecond === 0) return;
    const now = performance.now();
    this.#paceAt = Math.max(this.#paceAt, now) + bytes * 1_000 / bytesPerSecond;
    this.#socket?.pause();
    setTimeout(() => this.#socket?.resume(), this.#paceAt - now);
  }
}
