/**
 * A fake in-memory node. Tests pass its WebSocket constructor to `connect()` and decide what the node sends.
 * Like standard WebSockets, its sockets refuse close codes that clients cannot send.
 */
import {
  decodeFromClient,
  encodeAbort,
  encodeData,
  encodeEnd,
  encodeHello,
  encodeOpen,
  encodePong,
  type FromClient,
  isLong,
  isPing,
  KIND,
  SUBPROTOCOL,
} from "../../src/protocol/sdk/frames.ts";
import type { StreamHead } from "../../src/protocol/values.ts";
import { connect } from "../../src/client/connect.ts";
import type {
  ConnectOptions,
  FlotillaClient,
  IncomingStream,
  WebSocketConstructor,
} from "../../src/client/contract.ts";
import type { Bytes } from "../../src/lib/bytes.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import type { SocketEvent, StandardWebSocket } from "../../src/lib/net/standard_socket.ts";
import { Checksum } from "../../src/lib/codec/checksum.ts";
import { until } from "../support/until.ts";

type EventName = SocketEvent["type"];
type Listener = (event: SocketEvent) => void;

export const HEAD: StreamHead = { text: false, totalBytes: null, metadata: null };

/** A fake WebSocket for one client. It has extra methods with which a test plays the node's side. */
export class FakeSocket implements StandardWebSocket {
  readonly url: string;
  readonly offered: readonly string[];
  protocol = "";
  readyState = 0;
  bufferedAmount = 0;
  binaryType = "blob";
  /** The messages that the client has sent. */
  readonly texts: string[] = [];
  readonly frames: FromClient[] = [];
  /** How many pings the client has sent. */
  pings = 0;
  /** Whether the node answers pings. */
  answers = true;
  /** The code and reason with which the client has closed the socket. */
  closedWith: { code: number; reason: string } | undefined;
  readonly #listeners = new Map<EventName, Set<Listener>>();

  constructor(url: string, offered: readonly string[]) {
    this.url = url;
    this.offered = offered;
  }

  // --- Called by the client ---

  addEventListener(type: EventName, listener: Listener): void {
    const listeners = this.#listeners.get(type) ?? new Set();
    this.#listeners.set(type, listeners.add(listener));
  }

  removeEventListener(type: EventName, listener: Listener): void {
    this.#listeners.get(type)?.delete(listener);
  }

  send(data: string | Bytes): void {
    if (typeof data === "string") this.texts.push(data);
    else if (data[0] === KIND.capabilities) return;
    else if (!isPing(data) && !isLong(data)) this.frames.push(decodeFromClient(data.slice()));
    else {
      this.pings++;
      if (this.answers) queueMicrotask(() => this.say(encodePong()));
    }
  }

  close(code = 1005, reason = ""): void {
    if (code !== 1005 && code !== 1000 && !(code >= 3000 && code <= 4999)) {
      throw new DOMException("a client may not send it", "InvalidAccessError");
    }
    if (this.readyState >= 2) return;
    this.readyState = 2;
    this.closedWith = { code, reason };
    queueMicrotask(() => this.lose(code, reason));
  }

  // --- Called by the tests, which decide what the node does ---

  open(protocol: string = SUBPROTOCOL): void {
    this.protocol = protocol;
    this.readyState = 1;
    this.#tell({ type: "open" });
  }

  say(data: string | Bytes): void {
    this.#tell({ type: "message", data: typeof data === "string" ? data : data.slice().buffer });
  }

  lose(code: number, reason = ""): void {
    if (this.readyState === 3) return;
    this.readyState = 3;
    this.#tell({ type: "close", code, reason });
  }

  fail(message: string, isCloseReported = true): void {
    this.#tell({ type: "error", message });
    if (isCloseReported) this.lose(1006);
  }

  begin(stream: number, head: Partial<StreamHead> = {}): void {
    this.say(encodeOpen(stream, { ...HEAD, ...head }));
  }

  data(stream: number, payload: Uint8Array): void {
    this.say(encodeData(stream, payload));
  }

  end(stream: number, ...payloads: readonly Uint8Array[]): void {
    const { bytes, checksum } = sumOf(payloads);
    this.say(encodeEnd(stream, bytes, checksum));
  }

  abort(stream: number, code: string, message: string): void {
    this.say(encodeAbort(stream, code, message));
  }

  /** Sends a whole stream to the client. */
  stream(stream: number, payloads: readonly Uint8Array[], head: Partial<StreamHead> = {}): void {
    this.begin(stream, head);
    for (const payload of payloads) this.data(stream, payload);
    this.end(stream, ...payloads);
  }

  /** Returns the frames of one kind that the client has sent for the stream. */
  of<Kind extends FromClient["kind"]>(kind: Kind, stream: number): Extract<FromClient, { kind: Kind }>[] {
    return this.frames.filter((frame): frame is Extract<FromClient, { kind: Kind }> =>
      frame.kind === kind && "stream" in frame && frame.stream === stream
    );
  }

  #tell(event: SocketEvent): void {
    for (const listener of [...this.#listeners.get(event.type) ?? []]) listener(event);
  }
}

export class FakeNode {
  readonly sockets: FakeSocket[] = [];
  readonly WebSocket: WebSocketConstructor;

  /** Calls `begin` for each new socket, after the client has added its listeners to the socket. */
  constructor(begin: (socket: FakeSocket) => void = welcome) {
    const { sockets } = this;
    this.WebSocket = class extends FakeSocket {
      constructor(url: string, protocols: string[]) {
        super(url, protocols);
        sockets.push(this);
        queueMicrotask(() => begin(this));
      }
    };
  }

  connect(options: ConnectOptions = {}): Promise<FlotillaClient> {
    const { WebSocket } = this;
    return connect("ws://node.test/ws?token=secret", {
      WebSocket,
      reconnect: false,
      logger: silentLogger,
      ...options,
    });
  }
}

/** Opens the socket and sends the hello. */
export function welcome(socket: FakeSocket): void {
  socket.open();
  socket.say(encodeHello("alice", "n1"));
}

/** Connects a client. Returns its socket, and the streams and messages that it receives. */
export async function connected(options: ConnectOptions = {}): Promise<{
  client: FlotillaClient;
  socket: FakeSocket;
  streams: IncomingStream[];
  messages: (string | Bytes)[];
}> {
  const node = new FakeNode();
  const client = await node.connect(options);
  const streams: IncomingStream[] = [];
  const messages: (string | Bytes)[] = [];
  client.on("stream", (stream) => void streams.push(stream));
  const stop = client.on("message", (data) => void messages.push(data));
  const socket = node.sockets[0] as FakeSocket;
  socket.say("ready");
  await until("the client hands messages over", () => messages.length === 1);
  stop();
  messages.length = 0;
  client.on("message", (data) => void messages.push(data));
  return { client, socket, streams, messages };
}

export function sumOf(payloads: readonly Uint8Array[]): { bytes: number; checksum: number } {
  const checksum = new Checksum();
  let bytes = 0;
  for (const payload of payloads) {
    checksum.update(payload);
    bytes += payload.byteLength;
  }
  return { bytes, checksum: checksum.value };
}

/** Returns `length` bytes of test data. Each byte depends on its position and on `seed`. */
export function pattern(length: number, seed = 1): Bytes {
  return new Uint8Array(length).map((_, index) => index * 31 + (index >> 8) * 7 + seed * 131);
}

/** Joins all payloads into one. */
export function joined(payloads: readonly Uint8Array[]): Bytes {
  const whole = new Uint8Array(sumOf(payloads).bytes);
  let at = 0;
  for (const payload of payloads) {
    whole.set(payload, at);
    at += payload.byteLength;
  }
  return whole;
}
