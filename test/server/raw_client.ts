import net from "node:net";

/** A WebSocket frame that the server has sent (RFC 6455, 5.2). */
export interface Frame {
  readonly opcode: number;
  readonly payload: Uint8Array;
  readonly isCompressed?: true;
}

export const OPCODE = { text: 1, binary: 2, close: 8, ping: 9, pong: 10 } as const;

/**
 * A WebSocket client on a TCP socket. It can misbehave: it can stop reading, or disconnect without a close
 * frame. It never answers close frames by itself, and answers pings only if `answersPings` is set.
 */
export class RawClient {
  /**
   * The frames received from the server. Pings are left out, because they can arrive at any time. So are pongs,
   * until `send()` has sent a ping.
   */
  readonly frames: Frame[] = [];
  /** How many pings the server has sent. */
  pings = 0;
  answersPings = false;
  /** The status line and headers of the response. */
  head = "";
  /** The body of a response that refuses the upgrade. */
  body = "";
  ended = false;
  readonly #tcp: net.Socket;
  #hasPinged = false;
  #bytes = new Uint8Array(0);
  /**
   * Received chunks that are not in `#bytes` yet. They are appended once the whole next frame has arrived.
   */
  #later: Uint8Array[] = [];
  #laterBytes = 0;
  /** The length of the next frame in bytes, or 0 while it is unknown. */
  #frameBytes = 0;

  private constructor(tcp: net.Socket) {
    this.#tcp = tcp;
    tcp.on("data", (chunk: Uint8Array) => this.#received(chunk));
    tcp.on("error", () => this.ended = true);
    tcp.on("end", () => this.ended = true);
    tcp.on("close", () => this.ended = true);
  }

  /** Connects and sends the handshake. Resolves before the response arrives. */
  static connect(
    port: number,
    path: string,
    headers: Record<string, string> = {},
    localAddress?: string,
  ): Promise<RawClient> {
    return new Promise((resolve, reject) => {
      const options = { port, host: "127.0.0.1", noDelay: true };
      const tcp = net.connect(localAddress === undefined ? options : { ...options, localAddress });
      tcp.once("error", reject);
      tcp.once("connect", () => {
        tcp.off("error", reject);
        const all = {
          host: `127.0.0.1:${port}`,
          upgrade: "websocket",
          connection: "Upgrade",
          "sec-websocket-key": "dGhlIHNhbXBsZSBub25jZQ==",
          "sec-websocket-version": "13",
          ...headers,
        };
        const lines = Object.entries(all).filter(([, value]) => value !== "").map(([name, value]) =>
          `${name}: ${value}`
        );
        tcp.write([`GET ${path} HTTP/1.1`, ...lines, "", ""].join("\r\n"));
        resolve(new RawClient(tcp));
      });
    });
  }

  get status(): number {
    return Number(this.head.split(" ")[1] ?? 0);
  }

  /** Sends one whole frame, masked with zeros. */
  send(opcode: number, payload: Uint8Array | string): void {
    this.#hasPinged ||= opcode === OPCODE.ping;
    const bytes = typeof payload === "string" ? new TextEncoder().encode(payload) : payload;
    const long = bytes.byteLength > 65_535 ? 8 : bytes.byteLength > 125 ? 2 : 0;
    const frame = new Uint8Array(2 + long + 4 + bytes.byteLength);
    const view = new DataView(frame.buffer);
    frame[0] = 0x80 | opcode;
    frame[1] = 0x80 | (long === 8 ? 127 : long === 2 ? 126 : bytes.byteLength);
    if (long === 2) view.setUint16(2, bytes.byteLength);
    if (long === 8) view.setBigUint64(2, BigInt(bytes.byteLength));
    frame.set(bytes, 6 + long);
    this.#tcp.write(frame);
  }

  /** Sends bytes that may be only a part of a frame. */
  sendRaw(bytes: Uint8Array): void {
    this.#tcp.write(bytes);
  }

  sendClose(code: number, reason = ""): void {
    const text = new TextEncoder().encode(reason);
    const payload = new Uint8Array(2 + text.byteLength);
    new DataView(payload.buffer).setUint16(0, code);
    payload.set(text, 2);
    this.send(OPCODE.close, payload);
  }

  pause(): void {
    this.#tcp.pause();
  }

  resume(): void {
    this.#tcp.resume();
  }

  /** Closes the sending side of the TCP connection without a close frame, and keeps reading. */
  end(): void {
    this.#tcp.end();
  }

  /** Ends the connection without a close frame. */
  destroy(): void {
    this.#tcp.destroy();
  }

  /** Returns the server's close frame if it has arrived. */
  closeFrame(): { code: number; reason: string } | undefined {
    const payload = this.frames.find((frame) => frame.opcode === OPCODE.close)?.payload;
    if (payload === undefined) return undefined;
    if (payload.byteLength < 2) return { code: 1005, reason: "" };
    return {
      code: (payload[0] ?? 0) * 256 + (payload[1] ?? 0),
      reason: new TextDecoder().decode(payload.subarray(2)),
    };
  }

  #received(chunk: Uint8Array): void {
    this.#later.push(chunk);
    this.#laterBytes += chunk.byteLength;
    if (this.#bytes.byteLength + this.#laterBytes < this.#frameBytes) return;
    this.#bytes = new Uint8Array(Buffer.concat([this.#bytes, ...this.#later]));
    this.#later = [];
    this.#laterBytes = 0;
    if (this.head === "") this.#readHead();
    if (this.head === "") return;
    if (this.status !== 101) {
      this.body += new TextDecoder().decode(this.#bytes);
      this.#bytes = new Uint8Array(0);
      return;
    }
    while (this.#readFrame());
  }

  #readHead(): void {
    const text = new TextDecoder("latin1").decode(this.#bytes);
    const end = text.indexOf("\r\n\r\n");
    if (end < 0) return;
    this.head = text.slice(0, end);
    this.#bytes = this.#bytes.slice(end + 4);
  }

  #readFrame(): boolean {
    const bytes = this.#bytes;
    if (bytes.byteLength < 2) return false;
    const short = (bytes[1] ?? 0) & 0x7f;
    const start = short === 127 ? 10 : short === 126 ? 4 : 2;
    if (bytes.byteLength < start) return false;
    const view = new DataView(bytes.buffer);
    const length = short === 127 ? Number(view.getBigUint64(2)) : short === 126 ? view.getUint16(2) : short;
    this.#frameBytes = start + length;
    if (bytes.byteLength < this.#frameBytes) return false;
    this.#frameBytes = 0;
    const opcode = (bytes[0] ?? 0) & 0x0f;
    const payload = bytes.slice(start, start + length);
    if (opcode === OPCODE.ping) {
      this.pings++;
      if (this.answersPings) this.send(OPCODE.pong, payload);
    } else if (opcode !== OPCODE.pong || this.#hasPinged) {
      this.frames.push({ opcode, payload, ...((bytes[0] ?? 0) & 0x40) !== 0 && { isCompressed: true } });
    }
    this.#bytes = bytes.slice(start + length);
    return true;
  }
}
