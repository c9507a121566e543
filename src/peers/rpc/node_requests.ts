/**
 * Requests from node to node. They travel on the MESSAGES lane, and so do the replies, because both can be
 * long. Errors are short and travel on the CONTROL lane, which is never full. Numbers are varints.
 *
 *   request   0 for bytes, 1 for text | number | timeoutMs | topic | payload
 *   reply     2 for bytes, 3 for text | number | payload
 *   error     4 | number | code | message
 *   refusal   5 | number | topic    (the node has no handler for the topic)
 *   offer     6 | 0 | topic         (after a refusal: now the node has one)
 *
 * After a node has refused a topic, it gets no more requests with that topic until it sends an offer. So a
 * request to all nodes costs nothing on nodes that do not handle it. Refusals and offers both travel on the
 * CONTROL lane, so they arrive in order.
 */
import { asText } from "../../lib/codec/peer_text.ts";
import { checkObject } from "../../lib/option_rules.ts";
import { replyOf } from "../../protocol/values.ts";
import { type Bytes, sharedUtf8 } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { describeThrown, type ErrorCode, type ErrorReason, FlotillaError, shown } from "../../lib/errors.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import { isPromise } from "../../lib/is_promise.ts";
import type { Logger } from "../../lib/logger.ts";
import { utf8Length } from "../../lib/codec/utf8_length.ts";
import { ByteReader, ByteWriter } from "../../lib/codec/varint.ts";
import {
  CONTROL,
  type Lane,
  type Links,
  type LinkService,
  MESSAGES,
  type Session,
} from "../link/contract.ts";
import { type Frame, FrameQueue } from "../link/frame_queue.ts";
import { Requests } from "../link/requests.ts";
import type { Callbacks, CallOutcome } from "../../lib/load/callbacks.ts";
import { checkData, checkSignal, checkTimeout } from "./checks.ts";
import type { Joined, NodeRequestOptions } from "./contract.ts";
import { errorOf, readError, writeError } from "./errors.ts";

/** The maximum number of requests in flight to one node. Further ones are rejected with `backpressure`. */
const UNANSWERED_MAX = 10_000;
const TOPIC_BYTES_MAX = 256;
const ERROR_BYTES_MAX = 65_536;
/**
 * Replies up to this length have their own queue limit. Otherwise, one reply that exceeds the limit would make all
 * others fail, and one queued empty reply would make that long reply fail.
 */
const SHORT_REPLY_MAX = 512;

/**
 * How many refused topics this node remembers per peer. Beyond this limit, the node answers with `error`
 * instead of `refusal`, so the peer keeps sending requests for the topic.
 */
const REFUSED_TOPICS_MAX = 1_000;

const FORM = { bytes: 0, text: 1, replyBytes: 2, replyText: 3, error: 4, refusal: 5, offer: 6 } as const;

/** For each reason why a request can be dropped, the error code and message that the caller gets. */
const NOT_HANDLED = {
  full: ["backpressure", "too many requests wait for its handlers; send fewer at once"],
  late: ["timeout", "the request waited too long behind earlier ones; send fewer at once"],
  stopped: ["node-lost", "the node is stopping"],
} as const;

/** Answers a request from any node, including this one. Returns text or bytes, or a promise of either. */
export type NodeRequestHandler = (data: string | Bytes, from: { readonly nodeId: string }) => unknown;

export interface NodeRequestsContext {
  readonly links: Pick<Links, "nodeId" | "register">;
  /** The link port. A request can only reach handlers that are registered with the same port. */
  readonly port: number;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly options: {
    /** The default for `timeoutMs`. */
    readonly deliveryTimeoutMs: number;
    /** How many bytes may wait for the lane to one peer. */
    readonly waitingBytesMax: number;
  };
  readonly joined: Joined;
  /** Spreads a burst of handler calls over several turns of the event loop. If omitted, handlers run at once. */
  readonly calls?: Callbacks;
}

/** A validated request. */
interface Question {
  readonly topic: string;
  readonly data: string | Bytes;
  timeoutMs: number;
  readonly signal: AbortSignal | undefined;
}

interface RequestPeer {
  readonly queue: FrameQueue;
  /** The topics that the peer has said it does not handle. */
  readonly unhandled: Set<string>;
  /** The topics for which this node has told the peer that it has no handler. */
  readonly refused: Set<string>;
}

export class NodeRequests implements LinkService {
  readonly #context: NodeRequestsContext;
  readonly #handlers = new Map<string, NodeRequestHandler>();
  readonly #replies: Requests<string | Bytes>;
  /** By nodeId. */
  readonly #peers = new Map<string, RequestPeer>();
  /**
   * The number of requests that are waiting for `joined()`, by target nodeId. Used to keep the requests to
   * each node in order.
   */
  readonly #waiting = new Map<string, number>();
  /** The topics that have their own queue limits: see `isolate()`. */
  readonly #isolated = new Set<string>();
  readonly #writer = new ByteWriter();
  #stopped = false;

  /** Registers this service with the links. Must run before the links start. */
  constructor(context: NodeRequestsContext) {
    this.#context = context;
    this.#replies = new Requests(context.clock, UNANSWERED_MAX);
    context.links.register(context.port, this);
  }

  /**
   * Registers the handler for requests with this topic. Throws `invalid-option` if the topic already has a
   * handler.
   */
  handle(topic: string, handler: NodeRequestHandler): Unsubscribe {
    checkTopic(topic);
    const problem = typeof handler !== "function"
      ? `the handler must be a function, not ${shown(handler)}`
      : this.#handlers.has(topic)
      ? "there is a handler already; first call the function that onNodeRequest() returned for it"
      : undefined;
    if (problem !== undefined) {
      const action = `answer the requests ${shown(topic)} of other nodes`;
      throw new FlotillaError("invalid-option", `cannot ${action}: ${problem}`);
    }
    this.#handlers.set(topic, handler);
    for (const { queue, refused } of this.#peers.values()) {
      if (refused.delete(topic)) this.#sendTopic(queue.session, FORM.offer, 0, topic);
    }
    let isRegistered = true;
    return () => {
      if (isRegistered) this.#handlers.delete(topic);
      isRegistered = false;
    };
  }

  /**
   * Gives a topic its own queue limits, so that long frames of other topics cannot crowd it out. Only for a few
   * topics: all frames to a peer wait in one queue, and each isolated topic can make that queue longer. The topic's
   * handler is always called at once, so it must pace its own work.
   */
  isolate(topic: string): void {
    this.#isolated.add(topic);
  }

  /** Returns a frame's group in the `FrameQueue`. Replies are a separate group, so they cannot crowd out requests. */
  #groupOf(kind: "request" | "reply" | "short-reply", topic: string): string {
    return this.#isolated.has(topic) ? `${kind} ${topic}` : kind;
  }

  /**
   * Sends a request to node `nodeId`, which may be this node, and resolves with the reply. Requests to the
   * same peer arrive in order. Rejects with `node-lost` if the target node is not connected or fails, with
   * `unsupported` if it has no handler for the topic, and with `handler-failed` if its handler failed. May
   * also reject with `timeout`, `aborted`, `backpressure`, `too-large`, `invalid-option` or `not-running`.
   */
  async request(
    nodeId: string,
    topic: string,
    data: string | Uint8Array,
    options: NodeRequestOptions = {},
  ): Promise<string | Bytes> {
    const question = this.#question(topic, data, options);
    const isConnected = nodeId === this.#context.links.nodeId || this.#peers.has(nodeId);
    if (!isConnected || this.#waiting.has(nodeId)) {
      this.#countWaiting(nodeId, 1);
      try {
        question.timeoutMs = await this.#context.joined(options) ?? question.timeoutMs;
      } finally {
        this.#countWaiting(nodeId, -1);
      }
    }
    return await this.#request(nodeId, question);
  }

  #countWaiting(nodeId: string, change: number): void {
    const count = (this.#waiting.get(nodeId) ?? 0) + change;
    if (count === 0) this.#waiting.delete(nodeId);
    else this.#waiting.set(nodeId, count);
  }

  /**
   * Sends the same request to every node in `nodeIds()`. Resolves with a map from each nodeId to that node's
   * reply or error. Requests from successive `requestAll()` calls are sent in order, but a later `request()`
   * may overtake them.
   */
  async requestAll(
    nodeIds: () => Iterable<string>,
    topic: string,
    data: string | Uint8Array,
    options: NodeRequestOptions = {},
  ): Promise<Map<string, string | Bytes | FlotillaError>> {
    const question = this.#question(topic, data, options);
    question.timeoutMs = await this.#context.joined(options) ?? question.timeoutMs;
    const replies = new Map<string, string | Bytes | FlotillaError>();
    await Promise.all([...nodeIds()].map(async (nodeId) => {
      try {
        replies.set(nodeId, await this.#request(nodeId, question));
      } catch (thrown) {
        if (!(thrown instanceof FlotillaError)) throw thrown;
        replies.set(nodeId, thrown);
      }
    }));
    return replies;
  }

  /** Validates a request. Copies the bytes, because the application may modify `data` after the call. */
  #question(topic: string, data: string | Uint8Array, options: NodeRequestOptions): Question {
    checkTopic(topic);
    checkObject(options);
    const { signal, timeoutMs = this.#context.options.deliveryTimeoutMs } = options;
    checkData(data);
    checkTimeout(timeoutMs);
    checkSignal(signal);
    const copy = typeof data === "string" ? data : new Uint8Array(data);
    return { topic, data: copy, timeoutMs, signal };
  }

  #request(nodeId: string, question: Question): Promise<string | Bytes> {
    return nodeId === this.#context.links.nodeId ? this.#askSelf(question) : this.#ask(nodeId, question);
  }

  /**
   * Rejects all current and future requests of this node with `not-running`. Answers further requests of peers
   * with `node-lost`. Idempotent.
   */
  stop(): void {
    this.#stopped = true;
    this.#replies.stop();
    this.#context.calls?.stop();
  }

  // --- LinkService ---

  up(session: Session): void {
    const queue = new FrameQueue(session, this.#context.port, this.#context.options.waitingBytesMax);
    this.#peers.set(session.nodeId, { queue, unhandled: new Set(), refused: new Set() });
  }

  /** Handles a frame from a peer. Throws `malformed` if the frame is invalid. */
  frame(session: Session, lane: Lane, frame: Bytes): void {
    const reader = new ByteReader(frame, "a request between nodes");
    const form = reader.byte();
    const number = reader.varint();
    if (lane === CONTROL && form === FORM.error) {
      const error = errorOf(readError(reader, ERROR_BYTES_MAX));
      reader.end();
      return this.#replies.failed(session, number, error);
    }
    if (lane === CONTROL && (form === FORM.refusal || form === FORM.offer)) {
      const topic = reader.text(TOPIC_BYTES_MAX);
      reader.end();
      const unhandled = this.#peers.get(session.nodeId)?.unhandled;
      if (form === FORM.offer) return void unhandled?.delete(topic);
      unhandled?.add(topic);
      return this.#replies.failed(session, number, noHandler(session.nodeId, topic));
    }
    if (lane !== MESSAGES || form >= FORM.error) {
      throw reader.malformed(`has the form ${form} on lane ${lane}`);
    }
    const isRequest = form === FORM.bytes || form === FORM.text;
    const timeoutMs = isRequest ? reader.varint() : 0;
    const topic = isRequest ? reader.text(TOPIC_BYTES_MAX) : "";
    const payload = frame.subarray(frame.byteLength - reader.rest().byteLength);
    const isText = form === FORM.text || form === FORM.replyText;
    // Copies the bytes, because other frames share their buffer, and the application may transfer it to a worker.
    const data = isText ? asText(payload, "the text of a request") : new Uint8Array(payload);
    if (!isRequest) return this.#replies.answered(session, number, data);
    if (!this.#handlers.has(topic)) return this.#refuse(session, number, topic);
    const question = { topic, data, timeoutMs };
    this.#handleInTurn(question, session, (reply) => this.#reply(session, number, topic, reply));
  }

  writable(session: Session, lane: Lane): void {
    if (lane === MESSAGES) this.#peers.get(session.nodeId)?.queue.writable();
  }

  down(session: Session): void {
    if (this.#peers.get(session.nodeId)?.queue.session === session) this.#peers.delete(session.nodeId);
    this.#replies.end(session);
  }

  async #ask(
    nodeId: string,
    { topic, data, timeoutMs, signal }: Question,
  ): Promise<string | Bytes> {
    const action = `get a reply from node ${shown(nodeId)}`;
    const peer = this.#peers.get(nodeId);
    if (peer === undefined) throw noReply(nodeId, "node-lost", "this node is not connected to it");
    const { queue, unhandled } = peer;
    if (unhandled.has(topic)) throw noHandler(nodeId, topic);
    let frame: Frame | undefined;
    const send = (number: number): void => {
      frame = this.#frame(typeof data === "string" ? FORM.text : FORM.bytes, number, data, {
        topic,
        timeoutMs,
      });
      const error = sendOrExplain(queue, frame, nodeId, this.#groupOf("request", topic));
      if (error !== undefined) this.#replies.failed(queue.session, number, error);
    };
    try {
      return await this.#replies.ask(queue.session, action, send, timeoutMs, signal);
    } finally {
      if (frame !== undefined) queue.unqueue(frame);
    }
  }

  #askSelf({ topic, data, timeoutMs, signal }: Question): Promise<string | Bytes> {
    // `#replies` tracks requests by session, but a node has no session with itself. So each local request
    // gets its own dummy session, and never reaches the per-session request limit.
    const self = { nodeId: this.#context.links.nodeId, live: true };
    // The local handler gets a copy. Otherwise it could modify bytes that `requestAll()` has yet to send to
    // other nodes.
    const copy = typeof data === "string" ? data : new Uint8Array(data);
    const send = (number: number): void => {
      const question = { topic, data: copy, timeoutMs };
      this.#handleInTurn(question, self, (reply) => {
        if (reply instanceof FlotillaError) this.#replies.failed(self, number, reply);
        else this.#replies.answered(self, number, reply);
      });
    };
    return this.#replies.ask(self, "get a reply from this node", send, timeoutMs, signal);
  }

  /**
   * Handles a request, now or in a later turn. Calls `reply` with the result or the error. Drops the request if the
   * caller's session ends in the meantime, because the reply could not be sent.
   */
  #handleInTurn(
    { topic, data, timeoutMs }: Omit<Question, "signal">,
    caller: Pick<Session, "nodeId" | "live">,
    reply: (reply: string | Bytes | FlotillaError) => void,
  ): void {
    const { calls, clock, links } = this.#context;
    const { nodeId } = caller;
    const run = (): void => {
      if (caller.live) void this.#answer(topic, data, nodeId).then(reply);
    };
    const report = (outcome: CallOutcome): void => {
      if (outcome === "called") return;
      const [code, problem] = NOT_HANDLED[outcome];
      reply(noReply(links.nodeId, code, problem));
    };
    if (this.#stopped) return report("stopped");
    if (calls === undefined || this.#isolated.has(topic)) return run();
    const outcome = calls.add(nodeId, { run, bytes: data.length, deadline: clock.now() + timeoutMs });
    if (isPromise(outcome)) void outcome.then(report);
    else report(outcome);
  }

  /** Calls the handler of `topic`. Never rejects. */
  #answer(
    topic: string,
    data: string | Bytes,
    nodeId: string,
  ): Promise<string | Bytes | FlotillaError> {
    const handler = this.#handlers.get(topic);
    if (handler === undefined) return Promise.resolve(noHandler(this.#context.links.nodeId, topic));
    return replyOf(() => handler(data, { nodeId }), (thrown) => {
      const fields = { topic, from: nodeId, ...describeThrown(thrown) };
      this.#context.logger.error("a node request handler failed", fields);
    });
  }

  #reply(session: Session, number: number, topic: string, reply: string | Bytes | FlotillaError): void {
    const peer = this.#peers.get(session.nodeId);
    if (peer?.queue.session !== session) return;
    const error = reply instanceof FlotillaError ? reply : this.#sendReply(peer.queue, number, topic, reply);
    if (error === undefined) return;
    this.#writer.byte(FORM.error);
    this.#writer.varint(number);
    writeError(this.#writer, error);
    session.send(CONTROL, this.#context.port, this.#writer.take());
  }

  /** Queues a reply. On failure, returns the error to report to the requester. */
  #sendReply(
    queue: FrameQueue,
    number: number,
    topic: string,
    reply: string | Bytes,
  ): FlotillaError | undefined {
    const { nodeId } = this.#context.links;
    const group = this.#groupOf(reply.length <= SHORT_REPLY_MAX ? "short-reply" : "reply", topic);
    // Checks for room first, because encoding thousands of long replies only to drop them would block this node.
    if (reply.length > queue.roomOf(group) && reply.length <= queue.session.frameBytesMax) {
      return queueFull(nodeId);
    }
    const form = typeof reply === "string" ? FORM.replyText : FORM.replyBytes;
    return sendOrExplain(queue, this.#frame(form, number, reply), nodeId, group);
  }

  /** Tells a peer that this node has no handler for the topic of its request. */
  #refuse(session: Session, number: number, topic: string): void {
    const refused = this.#peers.get(session.nodeId)?.refused;
    if (refused === undefined) return;
    if (refused.size >= REFUSED_TOPICS_MAX) {
      return this.#reply(session, number, topic, noHandler(this.#context.links.nodeId, topic));
    }
    refused.add(topic);
    this.#sendTopic(session, FORM.refusal, number, topic);
  }

  #sendTopic(session: Session, form: number, number: number, topic: string): void {
    this.#writer.byte(form);
    this.#writer.varint(number);
    this.#writer.text(topic);
    session.send(CONTROL, this.#context.port, this.#writer.take());
  }

  #frame(
    form: number,
    number: number,
    data: string | Bytes,
    request?: Pick<Question, "topic" | "timeoutMs">,
  ): Frame {
    this.#writer.byte(form);
    this.#writer.varint(number);
    if (request !== undefined) {
      this.#writer.varint(Math.ceil(request.timeoutMs));
      this.#writer.text(request.topic);
    }
    return { head: this.#writer.take(), payload: typeof data === "string" ? sharedUtf8(data) : data };
  }
}

/** Queues a request or a reply for sending. On failure, returns the error to report to the requester. */
function sendOrExplain(
  queue: FrameQueue,
  frame: Frame,
  nodeId: string,
  group: string,
): FlotillaError | undefined {
  if (queue.send(frame, group)) return undefined;
  const bytes = frame.head.byteLength + frame.payload.byteLength;
  const { frameBytesMax } = queue.session;
  return bytes > frameBytesMax
    ? noReply(nodeId, "too-large", `${bytes} bytes exceed the frame size limit (${frameBytesMax})`)
    : queueFull(nodeId);
}

function queueFull(nodeId: string): FlotillaError {
  return noReply(nodeId, "backpressure", "too much data is waiting to be sent");
}

function noHandler(nodeId: string, topic: string): FlotillaError {
  return noReply(nodeId, "unsupported", `the node has no handler for ${shown(topic)}`, "no-handler");
}

function noReply(nodeId: string, code: ErrorCode, problem: string, reason?: ErrorReason): FlotillaError {
  return new FlotillaError(code, `cannot get a reply from node ${shown(nodeId)}: ${problem}`, { reason });
}

function checkTopic(topic: unknown): void {
  if (
    typeof topic === "string" && topic !== "" && topic.isWellFormed() && utf8Length(topic) <= TOPIC_BYTES_MAX
  ) return;
  const rule = `the name of a request is well-formed text of 1 to ${TOPIC_BYTES_MAX} bytes`;
  throw new FlotillaError(
    "invalid-option",
    `cannot make or answer a request between nodes: ${rule}, not ${shown(topic)}`,
  );
}
