/** A small server for SDK clients, with real sockets. */
import {
  decodeFromClient,
  encodeData,
  encodeEnd,
  encodeHello,
  encodeMessage,
  encodeOpen,
  type FromClient,
  isLong,
  KIND,
  SUBPROTOCOL,
} from "../../src/protocol/sdk/frames.ts";
import type { StreamHead } from "../../src/protocol/values.ts";
import type { Bytes } from "../../src/lib/bytes.ts";
import type { Socket, SocketEvents } from "../../src/lib/net/socket.ts";
import type { Listener } from "../../src/server/sockets/contract.ts";
import { listen } from "../../src/server/sockets/listen.ts";
import { HEAD, sumOf } from "./fake_node.ts";

const WINDOW_BYTES = 1_048_576;

/** The connection of one client. Sends every message back to the client. */
export class RealConnection implements SocketEvents {
  readonly socket: Socket;
  readonly frames: FromClient[] = [];
  readonly closes: { code: number; reason: string }[] = [];
  /**
   * The peak number of bytes in flight on one stream. Bytes are in flight until the client sends credit for
   * them.
   */
  aheadBytesMax = 0;
  readonly #wake = new Map<number, () => void>();
  readonly #credited = new Map<number, number>();

  constructor(socket: Socket) {
    this.socket = socket;
  }

  message(data: string | Bytes): void {
    if (typeof data === "string") return void this.socket.send(data);
    if (isLong(data) || data[0] === KIND.capabilities) return;
    const frame = decodeFromClient(data);
    if (frame.kind === "message") return void this.socket.send(encodeMessage(frame.payload));
    this.frames.push(frame);
    if (!("stream" in frame)) return;
    if (frame.kind === "credit") this.#credited.set(frame.stream, frame.bytes);
    this.#wake.get(frame.stream)?.();
  }

  close(code: number, reason: string): void {
    this.closes.push({ code, reason });
  }

  has(kind: FromClient["kind"], stream: number): boolean {
    return this.frames.some((frame) => frame.kind === kind && "stream" in frame && frame.stream === stream);
  }

  /**
   * Sends a stream as fast as the credits and the window allow. Returns early if the client cancels the
   * stream.
   */
  async stream(stream: number, payloads: Iterable<Bytes>, head: Partial<StreamHead> = {}): Promise<void> {
    this.socket.send(encodeOpen(stream, { ...HEAD, ...head }));
    const sent: Bytes[] = [];
    let bytes = 0;
    for (const payload of payloads) {
      while (bytes + payload.byteLength - (this.#credited.get(stream) ?? 0) > WINDOW_BYTES) {
        if (this.has("cancel", stream)) return;
        await new Promise<void>((resolve) => void this.#wake.set(stream, resolve));
      }
      this.socket.send(encodeData(stream, payload));
      sent.push(payload);
      bytes += payload.byteLength;
      this.aheadBytesMax = Math.max(this.aheadBytesMax, bytes - (this.#credited.get(stream) ?? 0));
    }
    this.socket.send(encodeEnd(stream, bytes, sumOf(sent).checksum));
  }
}

export class RealNode {
  readonly connections: RealConnection[] = [];
  readonly #listener: Listener;

  constructor(listener: Listener) {
    this.#listener = listener;
  }

  static async start(): Promise<RealNode> {
    const listener = await listen({
      port: 0,
      fetch(request, env) {
        const { pathname } = new URL(request.url);
        if (pathname === "/refused") return new Response("not you", { status: 403 });
        const open = (socket: Socket): SocketEvents => {
          const connection = new RealConnection(socket);
          node.connections.push(connection);
          if (pathname === "/unauthorized") socket.close(4001, "who are you?");
          else if (pathname !== "/silent") socket.send(encodeHello("alice", "n1"));
          if (pathname === "/greeting") {
            for (let index = 0; index < 50; index++) socket.send(`greeting ${index}`);
          }
          return connection;
        };
        return env.flotilla.upgrade(open, { messageBytesMax: 16_777_216, protocol: SUBPROTOCOL });
      },
    });
    const node: RealNode = new RealNode(listener);
    return node;
  }

  urlOf(path = "/ws"): string {
    return `ws://127.0.0.1:${this.#listener.port}${path}`;
  }

  get latest(): RealConnection {
    return this.connections.at(-1) as RealConnection;
  }

  close(): Promise<void> {
    return this.#listener.close();
  }
}
