import type { Bytes } from "../../lib/bytes.ts";
import { asText } from "../../lib/codec/peer_text.ts";
import type { Outbox } from "../connection/outbox.ts";
import type { Directory } from "../directory/directory.ts";
import { ByteBudget } from "../../lib/byte_budget.ts";
import { compactBytes } from "../../lib/bytes.ts";
import { sizeOf } from "../../protocol/contract.ts";
import type { Clock } from "../../lib/clock.ts";
import { OUTCOMES } from "../../lib/outcome.ts";
import type { Answers } from "./answers.ts";
import type { RouterOptions } from "./contract.ts";
import { ClientCalls } from "./client_calls.ts";
import type { Answer, Carrier, Done, Message } from "./delivery.ts";
import { type CloseRequest, type MessageFrame, RUN } from "./frames.ts";
import { RememberedMessages } from "./remembered_messages.ts";

/** `#holds` is swept for stale entries only once it reaches this size. */
const SWEEP_SIZE_MIN = 1_024;

/**
 * Tracks the peers whose messages this node has refused because the receiving client is slow. Only used with
 * `slowConsumer: "wait"`.
 */
interface Hold {
  /**
   * The peers whose messages to this client are refused with `held`. After one refusal, the peer's later
   * messages are refused too, so that they cannot overtake the first. A peer stays in this set until it
   * resumes sending with the `starts` flag, the client disconnects, or the session with the peer ends.
   */
  readonly marked: Set<Answers>;
  /** Peers that must be told when the connection accepts messages again. */
  readonly waiting: Set<Answers>;
}

/** Delivers messages from peers and from this node to this node's own connections. */
export class LocalDelivery implements Carrier {
  readonly nodeId: string;
  readonly budget: ByteBudget;
  readonly clientCalls: ClientCalls;
  closeOutbox = (outbox: Outbox, code: number, reason: string): void => outbox.close(code, reason);
  readonly #directory: Directory;
  readonly #clock: Pick<Clock, "now">;
  readonly #options: RouterOptions;
  readonly #remembered: RememberedMessages;
  /**
   * The peers whose messages this node has refused because the receiving client is slow. Keyed by the handle
   * of that client's connection.
   */
  readonly #holds = new Map<number, Hold>();
  #sweepSize = SWEEP_SIZE_MIN;
  /**
   * Callbacks that resume sending this node's own messages to a slow connection. Keyed by the connection's
   * handle.
   */
  readonly #waitingFlows = new Map<number, () => void>();

  constructor(
    nodeId: string,
    directory: Directory,
    clock: Clock,
    options: RouterOptions,
  ) {
    this.nodeId = nodeId;
    this.clientCalls = new ClientCalls(clock, options);
    this.budget = new ByteBudget(options.waitingBytesMax);
    this.#directory = directory;
    this.#clock = clock;
    this.#options = options;
    this.#remembered = new RememberedMessages(clock, options);
  }

  /**
   * Delivers a peer's message to each of its targets. If the message is text that is not valid UTF-8, throws
   * `malformed` and delivers nothing.
   */
  receive(peer: Answers, frame: MessageFrame): void {
    const { text, messageId, wants } = frame;
    // `#sendOnce` retains a message that has a `messageId` until its outcome is known. Compact the payload,
    // so that it does not keep the whole packet in memory.
    const payload = text || messageId === undefined ? frame.payload : compactBytes(frame.payload);
    const message: Message = {
      data: text ? asText(payload, "a text message") : payload,
      bytes: payload.byteLength,
      messageId,
      wants,
      // This node does not know how long the frame was in transit, so the full `remainingMs` counts from now.
      remainingMs: frame.remainingMs,
    };
    let next = frame.first;
    for (const { handle, starts } of frame.targets) {
      const number = next++;
      // This callback lives as long as the message waits for a slow client. It must not capture `message` or
      // `frame`, which would keep the whole packet in memory.
      const done: Done = (answer, reply) => {
        if (reply === undefined || wants !== "reply") return peer.push(codeOf(answer), number);
        const refused = peer.reply(number, reply);
        if (refused !== undefined) peer.push(codeOf(refused), number);
      };
      this.deliver(handle, message, done, peer, starts);
    }
  }

  receiveClose(peer: Answers, { number, handle, code, reason }: CloseRequest): void {
    peer.push(this.close(handle, code, reason) ? RUN.closing : RUN.notClosing, number);
  }

  /** Closes one of this node's own connections. Returns false if this node does not have the connection. */
  close(handle: number, code: number, reason: string): boolean {
    const outbox = this.#outbox(handle);
    if (outbox !== undefined) this.closeOutbox(outbox, code, reason);
    return outbox !== undefined;
  }

  /**
   * Sends a message to the connection with the given handle. Calls `done` once, possibly before this method
   * returns. `peer` is undefined for this node's own messages. `starts` is true if the peer has no other
   * message to this connection in flight.
   */
  deliver(
    handle: number,
    message: Message,
    done: Done,
    peer?: Answers,
    starts = true,
  ): void {
    const outbox = this.#outbox(handle);
    if (outbox === undefined) return done("not-found");
    if (outbox.sink.takes === "nothing") return done("unauthorized");
    if (message.bytes > this.#options.messageBytesMax) return done("too-large");
    if (peer !== undefined && this.#holds.size > 0 && this.#isHeld(handle, peer, starts)) return done("held");
    const { messageId } = message;
    if (messageId === undefined) this.#send(outbox, handle, message, done, peer);
    else this.#sendOnce(outbox, handle, messageId, message, done, peer);
  }

  /** See `ClusterRouter.offer`. */
  offer(handle: number, data: string | Bytes, bytes: number): boolean {
    const outbox = this.#outbox(handle);
    if (outbox === undefined || outbox.sink.takes === "nothing") return false;
    const frame = outbox.protocol.message(data);
    return outbox.offer(frame, frame === data ? bytes : sizeOf(frame));
  }

  /** Must be called when the session with a peer has ended. */
  peerLeft(peer: Answers): void {
    for (const [handle, hold] of this.#holds) {
      hold.marked.delete(peer);
      hold.waiting.delete(peer);
      if (hold.marked.size + hold.waiting.size === 0) this.#holds.delete(handle);
    }
  }

  // --- The interface `Carrier`, for this node's own calls ---

  forget(): void {}

  whenWritable(handle: number, listener: () => void): void {
    const outbox = this.#outbox(handle);
    if (outbox === undefined) return;
    // A flow (the pending calls to one connection) can end and be replaced many times while the outbox is
    // full. Keep one listener on the outbox, and let it wake only the latest flow.
    const isListening = this.#waitingFlows.has(handle);
    this.#waitingFlows.set(handle, listener);
    if (isListening) return;
    outbox.whenWritable(() => {
      const latest = this.#waitingFlows.get(handle);
      this.#waitingFlows.delete(handle);
      latest?.();
    });
  }

  // --- Sending ---

  #outbox(handle: number): Outbox | undefined {
    return this.#directory.outbox(handle);
  }

  /**
   * Sends a message, unless a message with the same `messageId` was already delivered to this connection or
   * is in flight.
   */
  #sendOnce(
    outbox: Outbox,
    handle: number,
    messageId: string,
    message: Message,
    done: (answer: Answer) => void,
    peer: Answers | undefined,
  ): void {
    const expiresAt = this.#clock.now() + message.remainingMs;
    const sendAgain = (): void => {
      const remainingMs = expiresAt - this.#clock.now();
      if (remainingMs <= 0) return done("timeout");
      const { data, bytes, wants } = message;
      this.#sendOnce(outbox, handle, messageId, { data, bytes, messageId, wants, remainingMs }, done, peer);
    };
    const finish = this.#remembered.begin(handle, messageId, { done, sendAgain });
    if (finish !== undefined) this.#send(outbox, handle, message, finish, peer);
  }

  #send(
    outbox: Outbox,
    handle: number,
    message: Message,
    done: Done,
    peer: Answers | undefined,
  ): void {
    const sent: Done = outbox.options.slowConsumer !== "wait" ? done : (answer, reply) => {
      if (answer !== "backpressure") return done(answer, reply);
      if (peer !== undefined) this.#hold(outbox, handle, peer);
      done("held");
    };
    const requests = message.wants === "nothing" ? undefined : outbox.protocol.requests;
    if (requests !== undefined) this.clientCalls.send(outbox, requests, message, sent);
    else if (message.wants === "reply") done("unauthorized");
    else outbox.sendMessage(message.data, message.bytes, sent, message.remainingMs);
  }

  // --- Slow connections under the policy `wait` ---

  #isHeld(handle: number, peer: Answers, starts: boolean): boolean {
    const hold = this.#holds.get(handle);
    if (hold === undefined || !hold.marked.has(peer)) return false;
    if (!starts) return true;
    hold.marked.delete(peer);
    if (hold.marked.size + hold.waiting.size === 0) this.#holds.delete(handle);
    return false;
  }

  #hold(outbox: Outbox, handle: number, peer: Answers): void {
    let hold = this.#holds.get(handle);
    if (hold === undefined) {
      this.#sweep();
      this.#holds.set(handle, hold = { marked: new Set(), waiting: new Set() });
    }
    hold.marked.add(peer);
    if (hold.waiting.size === 0) outbox.whenWritable(() => this.#tellWritable(outbox, handle));
    hold.waiting.add(peer);
  }

  #tellWritable(outbox: Outbox, handle: number): void {
    const hold = this.#holds.get(handle);
    if (hold === undefined) return;
    for (const peer of hold.waiting) peer.push(RUN.writable, handle);
    hold.waiting.clear();
    if (!outbox.open) this.#holds.delete(handle);
  }

  /**
   * Removes closed connections from `#holds`, but only if the size of `#holds` has doubled since the last
   * time.
   */
  #sweep(): void {
    if (this.#holds.size < this.#sweepSize) return;
    for (const handle of this.#holds.keys()) {
      if (this.#outbox(handle) === undefined) this.#holds.delete(handle);
    }
    this.#sweepSize = Math.max(SWEEP_SIZE_MIN, this.#holds.size * 2);
  }
}

const CODES: ReadonlyMap<string, number> = new Map(OUTCOMES.map((outcome, code) => [outcome, code]));

function codeOf(answer: Answer): number {
  return CODES.get(answer) ?? RUN.held;
}
