/**
 * A minimal WebSocket client (RFC 6455) on Bun's TCP sockets, which uses hardly any processor time. For Bun
 * only.
 */
import { Buffer } from "node:buffer";
import type { Bytes } from "../../src/lib/bytes.ts";

export const OPCODE = { continuation: 0, text: 1, binary: 2, close: 8, ping: 9 } as const;
/** An empty pong frame, masked with zeros: clients must mask their frames. */
export const PONG: Bytes = Uint8Array.of(0x8a, 0x80, 0, 0, 0, 0);
const HEAD_END = "\r\n\r\n";

export interface RawSocket {
  write(data: string | Bytes): number;
  pause(): void;
  resume(): void;
  end(): void;
}

export interface RawSocketOptions {
  readonly clientUrl: string;
  readonly id?: string | undefined;
  /** The subprotocol to offer. */
  readonly protocol?: string;
  /** Receives all bytes that follow the HTTP response of the handshake. */
  readonly received: (bytes: Uint8Array, socket: RawSocket) => void;
  readonly closed: () => void;
}

/** Connects to `clientUrl`, with the parameter `id`. Rejects if the server does not accept the WebSocket. */
export function openRawSocket(
  { clientUrl, id, protocol, received, closed }: RawSocketOptions,
): Promise<RawSocket> {
  const url = new URL(clientUrl);
  if (id !== undefined) url.searchParams.set("id", id);
  const { hostname, port } = url;
  return new Promise((resolve, reject) => {
    let head: string | undefined = "";
    const failed = (why: string): void =>
      reject(new Error(`client ${id ?? ""} could not connect to ${clientUrl}: ${why}`));
    Bun.connect({
      hostname,
      port: Number(port),
      socket: {
        open: (socket) => void socket.write(handshake(url.pathname + url.search, url.host, protocol)),
        data(socket, bytes) {
          if (head === undefined) return received(bytes, socket);
          head += bytes.toString("latin1");
          const end = head.indexOf(HEAD_END);
          if (end < 0) return;
          if (!head.startsWith("HTTP/1.1 101")) return failed(head.slice(0, head.indexOf("\r\n")));
          // Pass on the bytes that follow the HTTP response in this chunk.
          const rest = bytes.subarray(bytes.byteLength - (head.length - end - HEAD_END.length));
          head = undefined;
          resolve(socket);
          received(rest, socket);
        },
        close() {
          closed();
          failed("it was closed");
        },
        error: (_socket, error) => failed(error.message),
        connectError: (_socket, error) => failed(error.message),
      },
    }).catch((error: Error) => failed(error.message));
  });
}

/** Returns the frame in which a client sends a message of less than 64 KiB. It is masked with zeros. */
export function clientFrame(message: string | Uint8Array): Bytes {
  const isText = typeof message === "string";
  const payload = isText ? Buffer.from(message) : message;
  const { length } = payload;
  const lengthBytes = length < 126 ? [0x80 | length] : [0x80 | 126, length >> 8, length & 255];
  const head = Buffer.from([0x80 | (isText ? OPCODE.text : OPCODE.binary), ...lengthBytes, 0, 0, 0, 0]);
  return Buffer.concat([head, payload]);
}

/** A frame that has been received completely. */
export interface RawFrame {
  readonly opcode: number;
  /** The length of the payload in bytes. */
  readonly length: number;
  /** The first bytes of the payload, at most `keptBytes`. Valid only until the next frame. */
  readonly kept: Bytes;
}

/**
 * Parses WebSocket frames from the chunks that a server sends. Keeps only the first `keptBytes` of each
 * payload.
 */
export class FrameReader {
  readonly #ended: (frame: RawFrame) => void;
  readonly #kept: Bytes;
  /** The header bytes of the current frame that have arrived so far. */
  readonly #head: number[] = [];
  #opcode = 0;
  #length = 0;
  #left = 0;

  constructor(ended: (frame: RawFrame) => void, keptBytes: number = 0) {
    this.#ended = ended;
    this.#kept = new Uint8Array(keptBytes);
  }

  take(bytes: Uint8Array): void {
    for (let at = 0; at < bytes.byteLength;) {
      if (this.#left === 0) this.#takeHead(bytes[at++] ?? 0);
      else {
        const filled = this.#length - this.#left;
        const end = Math.min(bytes.byteLength, at + this.#left);
        const room = this.#kept.byteLength - filled;
        if (room > 0) this.#kept.set(bytes.subarray(at, Math.min(end, at + room)), filled);
        this.#left -= end - at;
        at = end;
        if (this.#left === 0) this.#end();
      }
    }
  }

  #takeHead(byte: number): void {
    const head = this.#head;
    head.push(byte);
    const [first = 0, length = 0] = head;
    const lengthBytes = length === 126 ? 2 : length === 127 ? 8 : 0;
    if (head.length < 2 + lengthBytes) return;
    this.#opcode = first & 15;
    this.#length = lengthBytes === 0 ? length : head.slice(2).reduce((sum, each) => sum * 256 + each, 0);
    this.#left = this.#length;
    head.length = 0;
    if (this.#left === 0) this.#end();
  }

  #end(): void {
    this.#ended({ opcode: this.#opcode, length: this.#length, kept: this.#kept.subarray(0, this.#length) });
  }
}

function handshake(path: string, host: string, protocol?: string): string {
  return [
    `GET ${path} HTTP/1.1`,
    `Host: ${host}`,
    "Connection: Upgrade",
    "Upgrade: websocket",
    "Sec-WebSocket-Version: 13",
    // Any 16 bytes will do, since this client does not check Sec-WebSocket-Accept.
    "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==",
    ...(protocol === undefined ? [] : [`Sec-WebSocket-Protocol: ${protocol}`]),
    "\r\n",
  ].join("\r\n");
}
