import {
  decodeToClient,
  encodeCancel,
  encodeCredit,
  encodeFinished,
  type RequestFrame,
  TOPIC,
} from "../../src/protocol/sdk/frames.ts";
import { SDK } from "../../src/protocol/sdk/protocol.ts";
import { encodeReply } from "../../src/protocol/relayed.ts";
import type { StreamHead } from "../../src/protocol/values.ts";
import { type Bytes, concatBytes, fromUtf8 } from "../../src/lib/bytes.ts";
import type { Clock } from "../../src/lib/clock.ts";
import { Checksum } from "../../src/lib/codec/checksum.ts";
import { FakeSink } from "./fake_sink.ts";

/** A stream as an SDK client sees it. */
export interface SdkStream {
  readonly number: number;
  readonly head: StreamHead;
  readonly parts: Bytes[];
  bytes: number;
  /** How many bytes and chunks the application has read. */
  readBytes: number;
  readChunks: number;
  end: { readonly bytes: number; readonly checksum: number } | undefined;
  /** Whether the byte count and the checksum in the end frame matched the received data. */
  verified: boolean;
  aborted: { readonly code: string; readonly message: string } | undefined;
}

/** Sends a frame from the SDK client to its node. */
export type Say = (frame: Bytes) => void;

/**
 * The socket of a fake SDK client, which speaks the protocol in `protocol/sdk/frames.ts`. While `reading` is
 * true, the client reads incoming data in the next event loop turn, and then sends a credit frame to the
 * node.
 */
export class FakeSdk extends FakeSink {
  readonly protocol = SDK;
  /** All streams, in the order in which the node opened them. */
  readonly streams: SdkStream[] = [];
  /** The messages that the application has received. */
  readonly messages: (string | Bytes)[] = [];
  say: Say = () => {};
  readonly #time: Clock;
  readonly #byNumber = new Map<number, SdkStream>();
  readonly #news = new Set<SdkStream>();
  #telling = false;
  #reading = true;

  constructor(clock: Clock, bytesPerMs?: number) {
    super(clock, bytesPerMs);
    this.#time = clock;
    this.onReceived = (data) => this.#received(data);
  }

  set reading(value: boolean) {
    this.#reading = value;
    this.#tellSoon();
  }

  cancel(stream: SdkStream, reason: string): void {
    this.#byNumber.delete(stream.number);
    this.say(encodeCancel(stream.number, reason));
  }

  #received(data: string | Bytes): void {
    if (typeof data === "string") return void this.messages.push(data);
    const said = decodeToClient(data);
    if (said.kind === "message") return void this.messages.push(said.payload);
    if (said.kind === "publication" && said.channel === "") return void this.messages.push(said.data);
    if (said.kind === "request") return this.#reply(said);
    if (!("stream" in said)) return;
    if (said.kind === "open") {
      const stream = newStream(said.stream, said.head);
      this.streams.push(stream);
      this.#byNumber.set(said.stream, stream);
      return;
    }
    const stream = this.#byNumber.get(said.stream);
    if (stream === undefined) return;
    if (said.kind === "abort") stream.aborted = { code: said.code, message: said.message };
    else if (said.kind === "end") stream.end = said;
    else {
      stream.parts.push(said.payload);
      stream.bytes += said.payload.byteLength;
    }
    this.#news.add(stream);
    this.#tellSoon();
  }

  /** Answers a request by echoing its data. A request with the topic `TOPIC.message` gets an empty reply. */
  #reply({ number, topic, data }: RequestFrame): void {
    if (topic === TOPIC.message) this.messages.push(data);
    if (this.#reading) this.say(encodeReply(number, topic === TOPIC.message ? "" : data));
  }

  #tellSoon(): void {
    if (this.#telling) return;
    this.#telling = true;
    this.#time.timer(0, () => {
      this.#telling = false;
      if (!this.#reading || this.closedWith !== undefined) return;
      const news = [...this.#news];
      this.#news.clear();
      for (const stream of news) this.#read(stream);
    });
  }

  #read(stream: SdkStream): void {
    if (stream.aborted !== undefined || this.#byNumber.get(stream.number) !== stream) return;
    if (stream.readBytes < stream.bytes) {
      stream.readBytes = stream.bytes;
      stream.readChunks = stream.parts.length;
      this.say(encodeCredit(stream.number, stream.readBytes, stream.readChunks));
    }
    if (stream.end === undefined) return;
    this.#byNumber.delete(stream.number);
    const checksum = new Checksum();
    for (const part of stream.parts) checksum.update(part);
    stream.verified = stream.end.bytes === stream.bytes && stream.end.checksum === checksum.value;
    this.say(stream.verified ? encodeFinished(stream.number) : encodeCancel(stream.number, "broken"));
  }
}

function newStream(number: number, head: StreamHead): SdkStream {
  return {
    number,
    head,
    parts: [],
    bytes: 0,
    readBytes: 0,
    readChunks: 0,
    end: undefined,
    verified: false,
    aborted: undefined,
  };
}

/** Returns the bytes received so far on `stream`. */
export function bytesOf(stream: SdkStream | undefined): Bytes {
  return concatBytes(...stream?.parts ?? []);
}

export function textOf(stream: SdkStream | undefined): string {
  return fromUtf8(bytesOf(stream));
}
