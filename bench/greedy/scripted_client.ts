/**
 * A client that speaks the SDK's protocol, but reads only the first bytes of each message. Unlike the SDK, it never
 * merges requests, and a long reply does not slow it down. For Bun only.
 */
import {
  encodeRenewal,
  encodeRequest,
  isErrorReply,
  KIND,
  SENDER_BYTES,
  SUBPROTOCOL,
} from "../../src/protocol/sdk/frames.ts";
import { getUint32 } from "../../src/lib/bytes.ts";
import {
  clientFrame,
  FrameReader,
  OPCODE,
  openRawSocket,
  PONG,
  type RawFrame,
  type RawSocket,
} from "../support/raw_socket.ts";

/** Enough for the header of a reply. */
const KEPT_BYTES = 8;

export type Answer = "answered" | "refused" | "closed";

export class ScriptedClient {
  readonly #heard: (kind: number) => void;
  readonly #sender = crypto.getRandomValues(new Uint8Array(SENDER_BYTES));
  readonly #pending = new Map<number, (answer: Answer) => void>();
  readonly #closed = Promise.withResolvers<void>();
  #socket: RawSocket | undefined;
  #requests = 0;
  #isOpen = true;

  /** `heard` is called with the `KIND` of each message that is not a reply. */
  constructor(heard: (kind: number) => void = () => {}) {
    this.#heard = heard;
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  get closed(): Promise<void> {
    return this.#closed.promise;
  }

  async connect(clientUrl: string, id: string): Promise<void> {
    const frames = new FrameReader((frame) => this.#receive(frame), KEPT_BYTES);
    this.#socket = await openRawSocket({
      clientUrl,
      id,
      protocol: SUBPROTOCOL,
      received: (bytes) => frames.take(bytes),
      closed: () => this.#end(),
    });
  }

  request(topic: number, data: string): Promise<Answer> {
    if (!this.#isOpen) return Promise.resolve("closed");
    const number = ++this.#requests;
    this.#socket?.write(clientFrame(encodeRequest({ number, ageMs: 0, sender: this.#sender, topic, data })));
    return new Promise((resolve) => this.#pending.set(number, resolve));
  }

  renew(query: Readonly<Record<string, string>>): void {
    this.#socket?.write(clientFrame(encodeRenewal(query)));
  }

  #receive({ opcode, kept }: RawFrame): void {
    if (opcode === OPCODE.ping) this.#socket?.write(PONG);
    if (opcode === OPCODE.close) this.#socket?.end();
    if (opcode !== OPCODE.binary) return;
    if (kept[0] !== KIND.reply) return this.#heard(kept[0] as number);
    const number = getUint32(kept, 1);
    this.#pending.get(number)?.(isErrorReply(kept) ? "refused" : "answered");
    this.#pending.delete(number);
  }

  #end(): void {
    this.#isOpen = false;
    for (const resolve of this.#pending.values()) resolve("closed");
    this.#closed.resolve();
  }
}
