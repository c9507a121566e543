import {
  announcementOf,
  decodeToClient,
  encodeCancel,
  encodeCapabilities,
  encodeCredit,
  encodeFinished,
  encodePing,
  encodeProbe,
  encodeReceipt,
  encodeRenewal,
  KIND,
  LONG_UPLOAD_BYTES,
  MOVE,
  PROBE,
  RENEWAL_BYTES_MAX,
  REPEAT,
  type ToClient,
} from "../protocol/sdk/frames.ts";
import { malformed } from "../protocol/fields.ts";
import { encodeReply } from "../protocol/relayed.ts";
import type { ReplyData } from "../protocol/values.ts";
import { CREDENTIALS_BYTES_MAX, sizeOf } from "../protocol/contract.ts";
import { type FeedFrame, HISTORY } from "../protocol/sdk/logs.ts";
import { aligned, type Bytes } from "../lib/bytes.ts";
import { isLonger } from "../lib/codec/utf8_length.ts";
import type { ProbeAnswer } from "../protocol/sdk/probe.ts";
import { ABNORMAL, CLOSE } from "../lib/net/close_codes.ts";
import { type ErrorCode, FlotillaError, knownErrorCode, reasonOf } from "../lib/errors.ts";
import type { Socket } from "../lib/net/socket.ts";
import type { ClientClose, ClientSettings, IncomingStream } from "./contract.ts";
import { freshCredentials, parametersOf } from "./credentials.ts";
import { hasStreams } from "./globals.ts";
import { HostWatch } from "./host_watch.ts";
import { Incoming, type StreamFeedback } from "./incoming.ts";
import { SilenceWatch } from "./silence_watch.ts";

/** How a connection ends after the node's `goodbye`. */
const LEFT: ClientClose = { code: CLOSE.leaving, reason: "the node is shutting down" };

/** The first message that a node sends to a client. */
export type Hello = Extract<ToClient, { kind: "hello" }>;

/** A frame from the node about one channel. */
export type ChannelFrame = Extract<
  ToClient,
  { kind: "publication" | "cleared" | "removed" | "presence" | "skipped" | "dropped" }
>;

/** The frame with which a node asks the client to move. */
export type MoveOffer = Extract<ToClient, { kind: "move" }>;

/** Handlers for a connection's events. They must not throw. */
export interface ConnectionEvents {
  message(data: string | Bytes): void;
  /** Passes a new stream to the application. Returns false if the application has no listener for streams. */
  stream(stream: IncomingStream): boolean;
  /** Answers a request from the node. Never rejects. */
  request(topic: number, data: string | Bytes): Promise<string | Uint8Array | FlotillaError>;
  channel(frame: ChannelFrame): void;
  feed(frame: FeedFrame): void;
  /** The client may have missed publications in its channels. */
  missed(): void;
  /** The node has said goodbye. It sends nothing but replies from now on. */
  leaving(): void;
  /** The node has accepted new credentials. */
  renewed(): void;
  move(offer: MoveOffer): void;
  /** Another node has taken the connection over. */
  moved(): void;
  /** Called once, when the connection has ended. No other event follows. */
  ended(close: ClientClose): void;
}

/**
 * A WebSocket on which the node has accepted the client, together with the streams that arrive on it. Holds
 * back all events until `start()` is called, so that the application can add its listeners first.
 */
export class ServerConnection implements StreamFeedback {
  /** After a move, the client replaces the id of the `hello` with that of its old connection. */
  connectionId: string;
  readonly hasHistory: boolean;
  /** See `REPEAT`. */
  readonly knowsRepeats: boolean;
  /** Undefined if the node does not say. */
  readonly userId: string | null | undefined;
  readonly nodeId: string;
  readonly url: URL;
  /** Called for each reply from the node, even if `start()` has not been called. */
  replied: (number: number, data: ReplyData) => void = () => {};
  /** Returns whether any request sent on this connection is still awaiting a reply. */
  isAwaited: () => boolean = () => false;
  /** Sends a request that has no effect. Its reply shows that the node has read all earlier messages. */
  confirm: () => void = () => {};
  /** Asks whichever node answers one of the client's URLs about this connection's node. Never rejects. */
  probe: (challenge: string) => Promise<ProbeAnswer | undefined> = () => Promise.resolve(undefined);
  /** Called when the connection has ended, even if `start()` has not been called. */
  over: () => void = () => {};
  /**
   * Whether `onConnect` has finished. Until then, events are queued but replies are delivered at once,
   * because `onConnect` may be waiting for a reply. Afterwards, replies and events are delivered in order of
   * arrival.
   */
  inUse = false;
  /** The close code and reason that the socket has reported. Undefined until the socket has closed. */
  end: ClientClose | undefined;
  readonly #messageBytesMax: number;
  readonly #socket: Socket;
  readonly #settings: ClientSettings;
  readonly #streams = new Map<number, Incoming>();
  readonly #watch: SilenceWatch;
  /** Undefined if the nodes answer no probes. */
  readonly #hostWatch: HostWatch | undefined;
  /** The latest token that the node has accepted. */
  #token: string;
  /** The renewal in progress. Resolves with whether the node has accepted it. */
  #renewal: Promise<boolean> | undefined;
  #renewalAnswered: (isAccepted: boolean) => void = () => {};
  #events: ConnectionEvents | undefined;
  #held: (string | Bytes)[] = [];
  /** Whether the node is shutting down. This connection then only waits for the last replies. */
  #leaving = false;
  #hasSentMessages = false;
  #closing = false;
  #closedHere = false;
  /** The URL to which a leaving node has redirected the client. */
  #redirect: string | undefined;
  /**
   * The close code and reason, if the client ended the connection. They override those that the socket
   * reports.
   */
  #verdict: ClientClose | undefined;

  constructor(socket: Socket, url: URL, hello: Hello, settings: ClientSettings, token = "") {
    this.#token = token;
    this.userId = hello.userId;
    this.url = url;
    this.connectionId = hello.connectionId;
    this.nodeId = hello.nodeId;
    this.#messageBytesMax = hello.messageBytesMax;
    this.#socket = socket;
    this.hasHistory = hello.capabilities.includes(HISTORY);
    this.knowsRepeats = hello.capabilities.includes(REPEAT);
    // A client that does not reconnect ends when its node leaves.
    const capabilities = hello.capabilities.filter((name) => name !== MOVE || settings.reconnect);
    if (capabilities.length > 0) socket.send(encodeCapabilities(capabilities));
    this.#settings = settings;
    this.#watch = new SilenceWatch(settings.clock, settings.heartbeatTimeoutMs, socket, () => {
      // Does not drop a closing socket, which may still be sending data. The close timeout will end it.
      if (!this.#closing) this.drop("the node does not answer");
    });
    if (!settings.reconnect || !capabilities.includes(PROBE)) return;
    this.#hostWatch = new HostWatch(settings, {
      isAwaited: () => this.isAwaited(),
      isInTransit: () => this.#watch.isInTransit,
      ping: () => void socket.send(encodePing()),
      isLost: async () => (await this.probe(""))?.isLost === true,
      leave: () => this.drop("the node does not answer, and another node has lost it"),
    });
  }

  get bufferedBytes(): number {
    return this.#socket.bufferedBytes;
  }

  get openStreams(): number {
    return this.#streams.size;
  }

  /** Whether `close()` was called. */
  get closedHere(): boolean {
    return this.#closedHere;
  }

  /**
   * Whether messages that were sent before `close()` may still be in transit. The socket must stay open for them
   * even if the kernel has taken them, because the kernel discards them when a pong arrives for a closed socket.
   */
  get isSendingRest(): boolean {
    return this.#closedHere && this.#watch.isUploading;
  }

  /** Passes all held events to `events`, and then every further event when it occurs. */
  start(events: ConnectionEvents): void {
    this.#events = events;
    for (const data of this.#held) this.#take(data);
    this.#held = [];
    if (this.end !== undefined) this.#ended(this.end, events);
  }

  /**
   * Returns the redirect in a `goodbye` that still waits for `start()`, if there is one.
   *
   * @throws FlotillaError `malformed`
   */
  heldRedirect(): ClientClose | undefined {
    const data = this.#held.find((each): each is Bytes => each[0] === KIND.goodbye);
    const frame = data && decodeToClient(data);
    return frame?.kind === "goodbye" && frame.redirect ? { ...LEFT, redirect: frame.redirect } : undefined;
  }

  /**
   * Sends a text message or a frame. Returns false, and sends nothing, if the socket is not open or the node
   * is shutting down.
   */
  send(data: string | Bytes): boolean {
    this.#hasSentMessages ||= typeof data === "string" || data[0] === KIND.message;
    return !this.#leaving && this.#upload(data);
  }

  #upload(data: string | Bytes): boolean {
    const announcement = announcementOf(data, LONG_UPLOAD_BYTES);
    if (announcement !== undefined) {
      // A long request or reply may still be in transit after its timeout, so `#leave()` must wait for it too.
      this.#hasSentMessages = true;
      this.#socket.send(announcement);
    }
    this.#watch.sent(data);
    this.#hostWatch?.sent();
    return this.#socket.send(data);
  }

  /**
   * Returns an error if `data` is longer than the node accepts in a message, a request or a reply. Such data must not
   * be sent, because the node would close the connection.
   */
  refusal(data: string | Uint8Array): FlotillaError | undefined {
    if (!isLonger(data, this.#messageBytesMax)) return undefined;
    const rule =
      `the node accepts ${this.#messageBytesMax}; send less, or raise limits.messageBytes on the server`;
    return new FlotillaError("too-large", `cannot send ${sizeOf(data as string | Bytes)} bytes: ${rule}`);
  }

  /** Pings the node immediately, and drops the connection unless it answers within `ms`. */
  check(ms?: number): void {
    this.#watch.check(ms);
  }

  close(code: number, reason: string): void {
    if (this.#closing) return;
    this.#closedHere = this.#closing = true;
    this.#hostWatch?.stop();
    this.#failStreams("node-lost", "this client was closed");
    this.#socket.close(code, reason);
  }

  /** Terminates the socket, without a closing handshake. */
  drop(reason: string): void {
    this.#verdict = { code: ABNORMAL, reason };
    this.#socket.terminate();
  }

  // --- Events of the socket ---

  received(data: string | Bytes): void {
    this.#watch.heard();
    this.#hostWatch?.heard();
    const isEvent = typeof data === "string" || (data[0] !== KIND.reply && data[0] !== KIND.long);
    const mustWait = isEvent || (this.inUse && this.#held.length > 0);
    if (mustWait && this.#events === undefined) this.#held.push(data);
    else this.#take(data);
  }

  lost(code: number, reason: string): void {
    this.#watch.stop();
    this.#hostWatch?.stop();
    this.#renewalAnswered(false);
    this.end = { code, reason };
    this.over();
    if (this.#events !== undefined) this.#ended(this.end, this.#events);
  }

  #ended(close: ClientClose, events: ConnectionEvents): void {
    const cause = this.#verdict ?? close;
    // If the node stops without reading the client's last request, the connection is reset or falls silent.
    const end = this.#leaving && cause.code === ABNORMAL ? LEFT : cause;
    this.#closing = true;
    this.#failStreams("node-lost", `the connection closed with ${end.code} ${end.reason}`.trimEnd());
    events.ended(this.#redirect === undefined ? end : { ...end, redirect: this.#redirect });
  }

  // --- Reports of the streams to the node ---

  credit(stream: number, bytes: number, chunks: number): void {
    this.#socket.send(encodeCredit(stream, bytes, chunks));
  }

  cancelled(stream: number, reason: string): void {
    this.#streams.delete(stream);
    this.#socket.send(encodeCancel(stream, reason));
  }

  finished(stream: number): void {
    this.#streams.delete(stream);
    this.#socket.send(encodeFinished(stream));
  }

  // --- Frames of the node ---

  #take(data: string | Bytes): void {
    if (this.#closing) return;
    if (typeof data === "string") return this.#events?.message(data);
    try {
      this.#frame(decodeToClient(data));
    } catch (thrown) {
      this.#refuse(reasonOf(thrown));
    }
  }

  #frame(frame: ToClient): void {
    switch (frame.kind) {
      case "message":
        return this.#events?.message(aligned(frame.payload));
      case "request":
        return void this.#events?.request(frame.topic, aligned(frame.data)).then((reply) => {
          const refusal = reply instanceof FlotillaError ? undefined : this.refusal(reply);
          this.#upload(encodeReply(frame.number, refusal ?? reply));
        });
      case "reply":
        return this.replied(frame.number, frame.data);
      case "long":
        return this.#watch.heard(frame.bytes);
      case "goodbye":
        this.#events?.leaving();
        return this.#leave(frame.redirect);
      case "move":
        return this.#events?.move(frame);
      case "moved":
        // The node has handled all messages, and answers no more requests.
        this.#hasSentMessages = false;
        return this.#events?.moved();
      case "publication":
        return this.#events?.channel(
          typeof frame.data === "string" ? frame : { ...frame, data: aligned(frame.data) },
        );
      case "cleared":
      case "removed":
      case "presence":
      case "skipped":
      case "dropped":
        return this.#events?.channel(frame);
      case "entries":
      case "position":
      case "over":
        return this.#events?.feed(frame);
      case "missed":
        return this.#events?.missed();
      case "receipt":
        return void this.#socket.send(encodeReceipt());
      case "probe":
        return void this.probe(frame.challenge).then((answer) =>
          answer?.evidence && this.#socket.send(encodeProbe(answer.evidence))
        );
      case "pong":
        return;
      case "renew":
        return void this.#renew(true);
      case "renewed":
        if (frame.isAccepted) this.#events?.renewed();
        return this.#renewalAnswered(frame.isAccepted);
      case "hello":
        throw malformed("a second hello");
      case "open": {
        const { stream, head } = frame;
        if (this.#streams.has(stream)) {
          throw malformed(`stream ${stream} is open already`);
        }
        if (!hasStreams()) return this.cancelled(stream, "the client has no ReadableStream");
        const incoming = new Incoming(stream, head, this, this.#settings);
        this.#streams.set(stream, incoming);
        if (this.#events?.stream(incoming) !== true) incoming.cancel("nobody listens for streams");
        return;
      }
      // Frames of unknown streams are ignored. The node sent them before it learned that the stream was
      // cancelled.
      case "data":
        return this.#streams.get(frame.stream)?.data(alignedChunk(frame.payload));
      case "end":
        return this.#streams.get(frame.stream)?.end(frame.bytes, frame.checksum);
      case "abort": {
        const incoming = this.#streams.get(frame.stream);
        this.#streams.delete(frame.stream);
        return incoming?.fail(knownErrorCode(frame.code), frame.message);
      }
    }
  }

  /** Shows the node a fresh token, if the application has one. Resolves with whether the node has accepted it. */
  async refresh(): Promise<boolean> {
    const { token, clock, connectTimeoutMs } = this.#settings;
    if (typeof token !== "function") return false;
    return await (this.#renewal ??= new Promise<boolean>((resolve) => {
      const timer = clock.timer(connectTimeoutMs, () => resolve(false));
      void this.#renew(false).then(resolve).then(() => timer.cancel());
    }).finally(() => this.#renewal = undefined));
  }

  /** `isAsked` is true if the node has asked. It may then also accept the same credentials again. */
  async #renew(isAsked: boolean): Promise<boolean> {
    // An error of the application's function can be ignored here, because the node will ask for the credentials again.
    // If the function keeps failing, the node closes the connection, and the client reports the error of its reconnect.
    const credentials = await freshCredentials(this.#settings).catch(() => {});
    if (!credentials || (!isAsked && credentials.token === this.#token)) return false;
    // A node keeps nothing with which to authenticate a client that came without a token.
    if (!isAsked && this.#token === "") return this.drop("the client has a token now"), false;
    const renewal = encodeRenewal(parametersOf(credentials));
    const isInFrame = this.#token !== "" && !this.url.searchParams.has("token");
    // Without its token, such a client would seem to be somebody else.
    if (isInFrame && credentials.token === "") return false;
    // A longer renewal would make the node close the client for good. If the client skips the renewal, it
    // reconnects when its credentials expire.
    if (renewal.byteLength > (isInFrame ? CREDENTIALS_BYTES_MAX : RENEWAL_BYTES_MAX)) return false;
    if (!this.#socket.send(renewal)) return false;
    this.#renewalAnswered(false);
    const isAccepted = await new Promise<boolean>((resolve) => this.#renewalAnswered = resolve);
    if (isAccepted) this.#token = credentials.token;
    return isAccepted;
  }

  /**
   * Handles the node's `goodbye`: stops sending new messages, waits for the replies to requests in flight,
   * and then closes the socket. If the replies take too long, the node closes the socket itself.
   */
  #leave(redirect: string | null): void {
    this.#redirect = redirect ?? undefined;
    // A busy or throttling node may need longer to read the messages than a closing socket would wait.
    if (this.#hasSentMessages) this.confirm();
    this.#leaving = true;
    this.leaveIfDone();
  }

  /**
   * Closes the socket if the node has said goodbye and no request is pending. Must be called whenever a request
   * on this connection ends, even if it times out or is aborted.
   */
  leaveIfDone(): void {
    if (!this.#leaving || this.#closing || this.isAwaited()) return;
    this.#abandon(LEFT.code, LEFT.reason, "node-lost", CLOSE.normal);
  }

  #refuse(problem: string): void {
    this.#settings.logger.warn("the node broke the protocol", { reason: problem });
    this.#abandon(CLOSE.protocolError, problem, "malformed");
  }

  /**
   * Closes the socket. The client then reports `code` and `reason`, even if the socket closes with a
   * different code and reason.
   */
  #abandon(code: number, reason: string, streamError: ErrorCode, codeToSend: number = code): void {
    this.#verdict = { code, reason };
    this.#closing = true;
    this.#failStreams(streamError, reason);
    this.#socket.close(codeToSend, reason);
  }

  #failStreams(code: ErrorCode, problem: string): void {
    const streams = [...this.#streams.values()];
    this.#streams.clear();
    for (const stream of streams) stream.fail(code, problem);
  }
}

/** Like `aligned()`, but moves a stream's chunk over the header of its own frame, so that a fast stream allocates nothing more. */
function alignedChunk({ buffer, byteOffset, byteLength }: Bytes): Bytes {
  const shift = byteOffset % 8;
  return new Uint8Array(buffer, byteOffset - shift, shift + byteLength).copyWithin(0, shift).subarray(
    0,
    byteLength,
  );
}
