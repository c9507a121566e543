/**
 * Runs the protocol code of @cloudamqp/amqp-client over a `Pipe`. The package's own clients are not usable:
 * they leave Nagle's algorithm on, which delays small writes by up to 40 ms, and invalid bytes or failed
 * writes can end the process. `amqp_parts.ts` checks the private parts of the package that this file uses.
 */
import { type Bytes, concatBytes, viewOf } from "../../src/lib/bytes.ts";
import { FlotillaError, reasonOf } from "../../src/lib/errors.ts";
import { type AmqpChannel, type AmqpView, loadAmqp } from "../../src/lib/runtime/packages/amqp.ts";
import type { OpenPipe, Pipe } from "./amqp_pipe.ts";

/** The first bytes that a client sends (AMQP 0-9-1, section 4.2.2). */
const PROTOCOL_HEADER: Bytes = Uint8Array.of(0x41, 0x4d, 0x51, 0x50, 0, 0, 9, 1);
/** A frame is `type u8 | channel u16 | length u32 | payload | end u8` (section 2.3.5). */
const FRAME_HEADER_BYTES = 7;
const FRAME_OVERHEAD_BYTES = 8;
/** The maximum frame size, in bytes. Matches RabbitMQ's default. */
const FRAME_BYTES_MAX = 131_072;
/**
 * The initial buffer size. Enough for the method frame and the header frame that precede a message's body.
 */
const MESSAGE_HEAD_BYTES = 256;
/** The maximum number of pooled buffers. Each can be about as large as the maximum frame size. */
const SPARE_BUFFERS_MAX = 16;
/** How often the broker sends a heartbeat, in seconds. The AMQP client library answers each heartbeat. */
const HEARTBEAT_S = 10;

export interface Login {
  readonly user: string;
  readonly password: string;
  readonly virtualHost: string;
}

export interface AmqpClient {
  channel(): Promise<AmqpChannel>;
  /**
   * Asks the broker to close the connection. Resolves when the broker has confirmed this or the connection is
   * lost.
   */
  close(): Promise<void>;
  /** Closes the connection at once. Idempotent. */
  terminate(): void;
}

/**
 * Connects and logs in, without retrying. Rejects if either step fails or `signal` aborts. Calls `lost` at
 * least once when the connection has ended.
 */
export async function openAmqpClient(
  openPipe: OpenPipe,
  { user, password, virtualHost }: Login,
  lost: (reason: string) => void,
  signal: AbortSignal,
): Promise<AmqpClient> {
  const { AMQPBaseClient, AMQPView } = await loadAmqp();

  class PipedClient extends AMQPBaseClient {
    #pipe: Pipe | undefined;
    #rest: Bytes = new Uint8Array(0);
    #over = false;

    constructor(frameBytesMax: number) {
      super(virtualHost, user, password, "flotilla", undefined, frameBytesMax, HEARTBEAT_S);
      // The AMQP package sets `frameMax` to the broker's frame size limit. A broker sends 0 for "no limit",
      // but the package would take that as 0 bytes.
      let frameMax = frameBytesMax;
      Object.defineProperty(this, "frameMax", {
        get: () => frameMax,
        set: (bytes: number) => frameMax = bytes === 0 ? frameBytesMax : bytes,
      });
      // Replace the package's buffer pool, which allocates every buffer at the maximum frame size and frees
      // none. New buffers can be small, because the package allocates a larger one when a message does not
      // fit.
      const spare: AmqpView[] = [];
      const bufferPool = {
        pop: () => spare.pop() ?? new AMQPView(new ArrayBuffer(MESSAGE_HEAD_BYTES)),
        push: (buffer: AmqpView) => void (spare.length < SPARE_BUFFERS_MAX && spare.push(buffer)),
      };
      Object.assign(this, { bufferPool });
    }

    override async connect(): Promise<this> {
      this.onerror = ({ message }) => lost(message);
      const events = {
        data: (bytes: Uint8Array) => this.#data(bytes),
        closed: (reason: string) => this.#end(reason),
      };
      this.#pipe = await openPipe(events, signal);
      await new Promise<unknown>((resolve, reject) => {
        this.connectPromise = [resolve, reject];
        void this.send(PROTOCOL_HEADER);
      });
      return this;
    }

    /**
     * Never rejects, because the package does not always handle a rejection of `send()`. When the connection
     * ends, `#end` rejects the calls that wait for an answer.
     */
    override async send(bytes: Uint8Array): Promise<void> {
      await this.#pipe?.send(bytes);
    }

    override closeSocket(): void {
      this.#pipe?.close();
    }

    terminate(): void {
      this.closeSocket();
      this.#end("this node closed the connection");
    }

    #end(reason: string): void {
      if (this.#over) return;
      this.#over = true;
      this.closed = true;
      lost(reason);
      const error = new FlotillaError("node-lost", reason);
      this.connectPromise?.[1](error);
      this.closePromise?.[1](error);
      for (const channel of this.channels) channel?.setClosed(error);
    }

    /** Parses all complete frames. Closes the connection if the bytes are not AMQP. */
    #data(bytes: Uint8Array): void {
      if (this.#over) return;
      try {
        const all = this.#rest.byteLength === 0 ? bytes : concatBytes(this.#rest, bytes);
        const end = endOfFrames(all);
        if (end > 0) this.parseFrames(new AMQPView(all.buffer as ArrayBuffer, all.byteOffset, end));
        this.#rest = all.slice(end);
      } catch (thrown) {
        this.closeSocket();
        this.#end(`the server does not speak AMQP 0-9-1: ${reasonOf(thrown)}`);
      }
    }
  }

  const client = new PipedClient(FRAME_BYTES_MAX);
  signal.addEventListener("abort", () => client.terminate(), { once: true });
  await client.connect();
  return {
    channel: () => client.channel(),
    close: async () => {
      if (!client.closed) await client.close().catch(() => undefined);
    },
    terminate: () => client.terminate(),
  };
}

/** Returns the offset at which the last complete frame ends. Throws if a frame is too long. */
function endOfFrames(bytes: Uint8Array): number {
  const view = viewOf(bytes);
  let end = 0;
  while (bytes.byteLength - end >= FRAME_HEADER_BYTES) {
    const length = view.getUint32(end + 3) + FRAME_OVERHEAD_BYTES;
    if (length > FRAME_BYTES_MAX) {
      throw new FlotillaError(
        "malformed",
        `a frame has ${length} bytes, more than the allowed ${FRAME_BYTES_MAX}`,
      );
    }
    if (bytes.byteLength - end < length) break;
    end += length;
  }
  return end;
}
