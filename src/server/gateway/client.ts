import type { Close, Subject } from "../../delivery/bans/contract.ts";
import type { CarriedSubscription } from "../../delivery/channel/transfers.ts";
import type { ConnectionSink, RemovedBy } from "../../delivery/connection/sink.ts";
import { aligned, type Bytes } from "../../lib/bytes.ts";
import type { Happening } from "../../lib/load/traces.ts";
import { ABNORMAL, CLOSE, EXPIRED } from "../../lib/net/close_codes.ts";
import { describeThrown, FlotillaError, reasonOf } from "../../lib/errors.ts";
import { nextMoment } from "../../lib/moment.ts";
import type { Socket, SocketEvents } from "../../lib/net/socket.ts";
import { isLonger } from "../../lib/codec/utf8_length.ts";
import { type Call, type Command, DONE, failed, type Request, type Result } from "../../protocol/commands.ts";
import { type ClientProtocol, type Frame, type RequestFrames, sizeOf } from "../../protocol/contract.ts";
import { replyOf } from "../../protocol/values.ts";
import { type Admission, carriesRights, type IdentityCopy } from "./admission.ts";
import { channelFailure } from "./channel_errors.ts";
import { ClientChannels } from "./client_channels.ts";
import type { Expiry } from "./expiry.ts";
import type { Connection } from "../../node/connection.ts";
import type { ClusterManager } from "../../node/manager.ts";
import type { RouteOptions } from "./options.ts";
import { tooLongReason } from "../sockets/server_socket.ts";
import { Standing } from "./standing.ts";
import { Turns } from "./turns.ts";

/**
 * The calls whose replies are kept, because a client may repeat them, and they must not be handled twice. A history
 * also recognizes a repeated publication, but in a large room it soon forgets the client.
 */
const REMEMBERED: readonly Call["kind"][] = ["message", "application", "publish", "append"];

/** The calls that need no right, and so do not wait while the client's rights are checked again. */
const UNGUARDED: readonly Call["kind"][] = ["invalid", "fence", "message", "application"];
const CLOSE_TO_RENEW: Close = { code: CLOSE.unauthorized, reason: EXPIRED };

/** What tells a request from all others. */
export type Repeatable = Pick<Request, "sender" | "number"> & Partial<Pick<Request, "ageMs">>;

/** How another part of the library takes charge of the clients of its route. */
export interface ClientHooks {
  /** See `ConnectionSink.takes`. */
  readonly takes?: "addressed";
  /** What `authenticate` is told of a new socket. Default `connect`. */
  readonly reason?: "actor";
  /** May refuse or change what `authenticate` has admitted, also in a renewal and after `reauthorize()`. */
  readonly screen?: (admission: Admission) => Promise<Admission>;
  readonly onOpen?: (client: Client, hasMoved: boolean) => void;
  /**
   * Takes the place of `onRequest`. The client gets the `FlotillaError` with which it rejects. It must know a repeated
   * request, on whichever node that arrives.
   */
  readonly onCall?: (data: string | Bytes, request: Repeatable) => Promise<string>;
  /** Takes the place of `onMessage` for a message with `acknowledge`, and rejects like `onCall`. */
  readonly onAwaitedMessage?: (data: string | Bytes) => Promise<unknown>;
  readonly onMovedAway?: () => void;
  readonly onClose?: (code: number, reason: string) => void;
}

/** With this error, such a part says that it has closed the client instead of handling a message. It is not logged. */
export const NOT_HANDLED: FlotillaError = new FlotillaError(
  "closed",
  "cannot handle a message: its connection is closed",
);

/** The application's handlers for client messages and requests. */
export type ClientHandlers = Pick<
  RouteOptions,
  "onMessage" | "onRequest" | "onPublish" | "concurrency" | "authorize"
>;

/**
 * Passes the events of a socket to its client. This is a class because closures would need more memory for
 * each client.
 */
export class ClientEvents implements SocketEvents {
  readonly client: Client;

  constructor(client: Client) {
    this.client = client;
  }

  message(data: string | Uint8Array<ArrayBuffer>): void {
    return this.client.received(data) as void;
  }

  drain(): void {
    this.client.onDrain?.();
  }

  close(code: number, reason: string): void {
    this.client.ended(code, reason);
  }
}

/** A registered client. Passes incoming messages to `onMessage`, and outgoing messages to the socket. */
export class Client implements ConnectionSink {
  onDrain: (() => void) | undefined = undefined;
  messagesIn = 0;
  isUploading = false;
  /** Changes when the client names its capabilities. */
  protocol: ClientProtocol;
  /** Undefined if the client's credentials neither expire nor can be renewed. */
  expiry: Expiry | undefined = undefined;
  readonly connection: Connection<Client>;
  readonly requestUrl: string | undefined;
  /** That of the latest credentials, or of the latest check of all rights. */
  signedInAt: number;
  /** Created on first use, to save memory. */
  standing: Standing | undefined = undefined;
  readonly #cluster: ClusterManager;
  readonly #options: ClientHandlers & ClientHooks;
  readonly #socket: Socket;
  readonly #messageBytesMax: number;
  /** When the socket opened, in `Clock.now()` milliseconds. */
  readonly #connectedAt: number;
  /** The queue of the client's messages. Undefined until the client sends a message, to save memory. */
  #turns: Turns | undefined;
  #identity: IdentityCopy;
  /** Handles the client's channel operations. Created on first use, to save memory. */
  #ownChannels: ClientChannels | undefined;
  /** What waits for the first message of an SDK client. Null once it has arrived. */
  #awaitingIntroduction: (() => void)[] | null | undefined;
  /** Resolves when the socket has closed. Created on first use, to save memory. */
  #end: PromiseWithResolvers<void> | undefined;

  constructor(
    cluster: ClusterManager,
    options: ClientHandlers,
    connectionId: string,
    socket: Socket,
    identity: IdentityCopy,
    { protocol, requestUrl, messageBytesMax, startedAt }: {
      startedAt: number;
      protocol: ClientProtocol;
      requestUrl: string | undefined;
      messageBytesMax: number;
    },
  ) {
    this.protocol = protocol;
    this.requestUrl = requestUrl;
    this.signedInAt = startedAt;
    this.#cluster = cluster;
    this.#options = options;
    this.connection = cluster.node.connections.of(connectionId, this);
    this.#socket = socket;
    this.#identity = identity;
    this.#messageBytesMax = messageBytesMax;
    this.#connectedAt = cluster.node.clock.now();
    cluster.node.tally.opened++;
    this.#trace("opened");
  }

  #trace(kind: Happening["kind"], data?: string | Bytes, outcome?: string): void {
    const { tally: { traces }, clock } = this.#cluster.node;
    if (traces.watches.size === 0) return;
    const { userId } = this.#identity, subject = `connection:${this.connection.id}`;
    traces.add(clock.wallTime(), { kind, subject, outcome }, data, userId && `user:${userId}`);
  }

  #count(data: string | Bytes): void {
    const { tally } = this.#cluster.node;
    tally.messagesIn++;
    tally.bytesIn += data.length;
  }

  get bufferedBytes(): number {
    return this.#socket.bufferedBytes;
  }

  get hasGivenId(): boolean {
    return this.#identity.connectionId !== undefined;
  }

  get takes(): ClientHooks["takes"] {
    return this.#options.takes;
  }

  get isPaused(): boolean {
    return this.#socket.isPaused === true;
  }

  get isClosing(): boolean {
    return this.connection.outbox?.open === false;
  }

  send(data: string | Uint8Array<ArrayBuffer>): boolean {
    const { session } = this.protocol;
    if (session !== undefined && isLonger(data, session.longBytes)) {
      this.#socket.send(session.announcement(sizeOf(data)));
    }
    return this.#socket.send(data);
  }

  offer(data: string | Bytes, bytes: number): boolean {
    return bytes <= (this.protocol.session?.longBytes ?? Infinity) &&
      this.#socket.offer?.(data, bytes) === true;
  }

  close(code: number, reason: string): void {
    this.#standing.hasGone = true;
    this.#socket.close(code, reason);
    // The backlog of a replaced client is still handled, but `remove()` and `user().close()` no longer find the
    // client. So it must not keep its cached rights.
    if (code === CLOSE.replaced && this.isPaused) this.#channels.ended();
    // If the process ended now, the client would lose its last messages and the close code. A leaving node
    // waits for SDK clients before it closes their sockets, so it waits again only for held-back messages.
    if (this.protocol.session !== undefined && !this.isPaused) return;
    this.#cluster.node.lifecycle.handling((this.#end ??= Promise.withResolvers()).promise);
  }

  replyWaits(sent: Promise<void>): void {
    this.#socket.replyWaits?.(sent);
  }

  readRest(listener: () => void): boolean {
    return this.#socket.readRest?.(listener) === true;
  }

  terminate(): void {
    this.#socket.terminate();
  }

  /** An SDK names its capabilities in its first message. An older one would stay silent, so it is asked something. */
  whenIntroduced(listener: () => void): void {
    const { session } = this.protocol;
    if (session === undefined || this.#awaitingIntroduction === null) return listener();
    if (this.#awaitingIntroduction === undefined) this.#socket.send(session.probe);
    (this.#awaitingIntroduction ??= []).push(listener);
  }

  /** Must be called when the client's protocol is final. Its first message does that. */
  introduced(): void {
    const listeners = this.#awaitingIntroduction;
    this.#awaitingIntroduction = null;
    // The message that names the capabilities is handled first.
    if (listeners) queueMicrotask(() => listeners.forEach((listener) => listener()));
  }

  /** Handles one WebSocket message. Returns a promise while the application handles it. */
  received(frame: Frame): unknown {
    if (this.#awaitingIntroduction !== null) this.introduced();
    // Counts the end of every upload, because `accepts()` does not count a long reply.
    if (this.isUploading) this.messagesIn++;
    this.isUploading = false;
    try {
      return this.#handle(this.protocol.decode(frame));
    } catch (thrown) {
      this.#cluster.node.tally.countRejection("bad-request");
      this.#socket.close(CLOSE.protocolError, reasonOf(thrown));
    }
  }

  /** @throws FlotillaError `malformed` */
  #handle(command: Command): unknown {
    switch (command.kind) {
      case "message":
        return this.accepts(command.data) ? this.#message(command.data) : undefined;
      case "request":
        return this.accepts(command.payload) ? this.#request(command) : undefined;
      case "upload":
        return void (this.isUploading = true);
      case "capabilities":
        return void (this.protocol = this.protocol.session?.withCapabilities(command.names) ?? this.protocol);
      case "renewal":
        return this.#renew(command.query);
      case "ticket":
        throw new FlotillaError("malformed", "only a moving client may show a ticket");
      default:
        return this.connection.reported(command);
    }
  }

  /** Answers like a request, so that a client cannot fill the memory with answers that it does not read. */
  #renew(query: string): unknown {
    const answer = this.protocol.session?.renewed, renewal = this.expiry?.renew(query, answer !== undefined);
    if (answer === undefined) {
      if (renewal === undefined) {
        throw new FlotillaError("malformed", "the server has not asked for new credentials");
      }
      return;
    }
    return this.connection.reply((renewal ?? Promise.resolve(false)).then(answer));
  }

  /**
   * Passes messages to `onMessage` in order. Returns a promise if the message is queued or handled
   * asynchronously, so that the socket can apply backpressure. Stream frames bypass the queue.
   */
  #message(data: string | Uint8Array<ArrayBuffer>): unknown {
    this.#trace("received", data);
    if (this.#options.onMessage === undefined) return;
    try {
      const handled = this.#inTurn(() => this.#passOn(data))?.catch((thrown) => this.#failed(thrown));
      if (handled !== undefined) this.#cluster.node.lifecycle.handling(handled);
      return handled;
    } catch (thrown) {
      this.#failed(thrown);
    }
  }

  /**
   * Calls `onMessage` for a message that the client has sent with `acknowledge`. If `onMessage` fails, this
   * method rejects, and the connection stays open. Without `acknowledge`, the same failure would close the
   * connection.
   */
  async #confirmed(data: string | Bytes): Promise<void> {
    const call = async (): Promise<unknown> => await this.#passOn(data);
    let results: PromiseSettledResult<unknown>[] = [];
    await this.#inTurn(async () => {
      results = await Promise.allSettled([call()]);
    });
    const [result] = results;
    if (result === undefined) {
      throw new FlotillaError(
        "closed",
        "cannot handle a message: an earlier message from this client failed",
      );
    }
    if (result.status === "rejected") throw result.reason;
  }

  /** It takes a turn, so that a `fence` waits for it. */
  #awaited(handle: () => Promise<unknown>): Promise<Result> {
    return new Promise((resolve) => void this.#inTurn(() => handle().then(() => DONE, failed).then(resolve)));
  }

  #passOn(data: string | Bytes): unknown {
    if (this.standing?.isBanned === true) throw NOT_HANDLED;
    return this.#options.onMessage?.(
      this.connection.id,
      aligned(data),
      this.#cluster,
      this.#identity.original,
    );
  }

  #inTurn(handle: () => unknown): Promise<void> | undefined {
    this.#turns ??= new Turns(this.#options.concurrency ?? 1);
    return this.#turns.take(handle);
  }

  /**
   * Increments `messagesIn` and checks the length of a message. If the message is too long, closes the socket and
   * returns false. The socket itself may accept slightly longer messages, to leave room for the protocol's framing.
   * Also returns false once the client is banned, or its node has stopped.
   */
  accepts(data: string | Bytes): boolean {
    this.messagesIn++;
    this.#count(data);
    if (!isLonger(data, this.#messageBytesMax)) {
      return this.standing === undefined ||
        !(this.standing.isBanned || this.#cluster.node.lifecycle.hasStopped);
    }
    this.#socket.close(CLOSE.tooLarge, tooLongReason(this.#messageBytesMax));
    return false;
  }

  #request(request: Request): Promise<void> {
    const { node } = this.#cluster,
      { call } = request,
      { kind } = call,
      frames = this.protocol.requests as RequestFrames;
    const isHooked = kind === "application" && this.#options.onCall !== undefined;
    // A client that repeats a request for a list or a page after a reconnect needs the current one.
    const frame = isHooked || !REMEMBERED.includes(kind) || (call.kind === "publish" && call.isEphemeral)
      ? replyFrame(frames, request.number, this.answer(request))
      : node.replies.to(request, this.#connectedAt, frames, () => this.answer(request));
    // A shutdown must wait for the handler even if the client disconnects before the reply.
    node.lifecycle.handling(frame);
    // These replies can share a write with what their request has sent to the client.
    const isFollowing = kind === "publish" || isHooked;
    // The node spreads member lists over several turns, which must not count as slowness of the client.
    const pace = isFollowing ? "offered" : kind === "members" ? "delayed" : "burst";
    return this.connection.reply(frame, pace);
  }

  /** Never rejects. A protocol that sends its replies itself calls this after `accepts()`. */
  answer(request: Omit<Request, "kind" | "ageMs">): Promise<Result> {
    const { call, payload } = request;
    const { onMessage, onAwaitedMessage, onRequest, onCall } = this.#options;
    const decision = this.standing?.decision;
    if (decision !== undefined && !UNGUARDED.includes(call.kind)) return this.#answerAfter(decision, request);
    switch (call.kind) {
      case "invalid":
        return Promise.resolve(failed(call.error));
      case "fence":
        return Promise.resolve(this.#turns?.fence()).then(() => DONE);
      case "message":
        this.#trace("received", call.data);
        if (onAwaitedMessage !== undefined) return this.#awaited(() => onAwaitedMessage(call.data));
        return this.#ask(onMessage && (() => this.#confirmed(call.data)));
      case "application":
        this.#trace("received", call.data, "as a request");
        if (onCall !== undefined) {
          return onCall(call.data, request).then((data) => ({ kind: "data", data }), failed);
        }
        return this.#ask(
          onRequest &&
            (() =>
              onRequest(
                this.connection.id,
                aligned(call.data),
                this.#cluster,
                this.#identity.original,
                call.method,
              )),
        );
      case "publish":
        return this.#channels.publish(call, payload.length, request);
      default:
        return this.#channels.answer(call, payload.length).catch(channelFailure);
    }
  }

  #answerAfter(decision: Promise<void>, request: Omit<Request, "kind" | "ageMs">): Promise<Result> {
    return decision.then(() => this.#standing.hasLostRights ? failed(NOT_HANDLED) : this.answer(request));
  }

  /** Resolves with what a handler of the application answers. */
  #ask(handler: (() => unknown) | undefined): Promise<Result> {
    return replyOf(handler, (thrown) => {
      if (thrown === NOT_HANDLED) return;
      const { node } = this.#cluster;
      node.tally.countRejection("handler-failed");
      node.logger.error("the handler of a request failed", {
        connectionId: this.connection.id,
        ...describeThrown(thrown),
      });
    }).then((data) => data instanceof FlotillaError ? failed(data) : { kind: "data", data });
  }

  // --- Channels ---

  get #channels(): ClientChannels {
    const { node } = this.#cluster;
    const { authorize, onPublish } = this.#options;
    return this.#ownChannels ??= new ClientChannels(
      node,
      authorize,
      this.connection,
      this.#identity,
      onPublish && ((publication) => onPublish(publication, this.#cluster)),
    );
  }

  get connectionId(): string {
    return this.connection.id;
  }

  /** That of the latest credentials. */
  get identity(): IdentityCopy {
    return this.#identity;
  }

  get rights(): ClientChannels["rights"] {
    return this.#channels.rights;
  }

  /** Subscribes the client to the channels listed in its identity and its URL. */
  enter(inUrl: readonly string[]): void {
    this.#channels.subscribeInitially(Object.keys(this.#identity.channels ?? {}), inUrl);
  }

  /** Must be called instead of `enter()` for a client that has moved here with these subscriptions. */
  arrived(subscriptions: readonly CarriedSubscription[]): void {
    if (this.#identity.channels !== undefined) this.enter([]);
    if (subscriptions.length > 0) this.#channels.recheck(subscriptions);
    this.#options.onOpen?.(this, true);
  }

  movedAway(): void {
    this.#standing.hasGone = true;
    this.#options.onMovedAway?.();
    this.#channels.ended();
  }

  wishFor(channel: string): { readonly presence: boolean } | undefined {
    return this.#ownChannels?.wishFor(channel);
  }

  hasAskedFor(channel: string): boolean {
    return this.#ownChannels?.hasAskedFor(channel) === true;
  }

  removedFrom(channel: string, by: RemovedBy): boolean {
    if (by === "application") this.expiry?.removedFrom(channel);
    return this.#ownChannels?.removedFrom(channel, by) === true;
  }

  doubtRights(channel: string, issuedAt: number): void {
    this.expiry?.removedFrom(channel);
    this.#channels.doubt(channel, { issuedAt, keepsGiven: this.signedInAt > issuedAt });
  }

  /** Updates the client's identity and channel rights after the client has renewed its credentials. */
  renewed(identity: IdentityCopy, removed: Iterable<string>, startedAt: number): void {
    this.signedInAt = startedAt;
    const channels = identity.channels === undefined ? this.#ownChannels : this.#channels;
    this.#identity = identity;
    void channels?.renewed(identity, removed);
  }

  // --- Bans ---

  get #standing(): Standing {
    return this.standing ??= new Standing(this.#cluster.node.bans.list, this);
  }

  get subject(): Subject {
    return { connectionId: this.connection.id, userId: this.#identity.userId ?? null };
  }

  banned(): void {
    this.#standing.ban();
    this.#ownChannels?.doubtAll();
    this.#ownChannels?.ended();
  }

  reauthorize(): Promise<void> {
    this.#ownChannels?.doubtAll();
    return this.#standing.reauthorize();
  }

  /** See `Questioned.askAgain`. */
  async askAgain(): Promise<Close | undefined> {
    const startedAt = nextMoment(this.#cluster.node.clock);
    const needsRenewal = carriesRights(this.#identity) || this.#ownChannels?.rights.hasVouched === true;
    if (needsRenewal) {
      const isRenewed = await this.expiry?.demand();
      if (isRenewed !== true) return this.protocol.closeToRenew ?? CLOSE_TO_RENEW;
    } else {
      const admission = {
        admitted: true,
        connectionId: this.connection.id,
        ownId: false,
        identity: this.#identity,
      } as const;
      const screened = await this.#options.screen?.(admission);
      if (screened?.admitted === false) return screened;
    }
    await this.#ownChannels?.recheckAll();
    this.signedInAt = Math.max(this.signedInAt, startedAt);
    return undefined;
  }

  ended(code: number, reason: string = ""): void {
    this.#standing.hasGone = true;
    this.#options.onClose?.(code, reason);
    this.expiry?.end();
    this.#cluster.node.tally.countClose(code);
    this.#trace("closed", undefined, `${code}`);
    if (code === CLOSE.tooLarge) this.#cluster.node.tally.countRejection("too-large");
    if (code === CLOSE.unfinished) this.#cluster.node.tally.countRejection("unfinished");
    if (code === ABNORMAL) this.#cluster.node.tally.countRejection("vanished");
    (this.#end ??= Promise.withResolvers()).resolve();
    this.#ownChannels?.ended();
    const id = this.connection.id;
    this.#cluster.node.channels.memberships.paceClose(id, () => this.#cluster.unregisterConnection(id, this));
  }

  #failed(thrown: unknown): void {
    if (thrown === NOT_HANDLED) return;
    const { logger, tally } = this.#cluster.node;
    tally.countRejection("handler-failed");
    logger.error("closing a client: onMessage failed", {
      connectionId: this.connection.id,
      ...describeThrown(thrown),
    });
    this.#socket.close(CLOSE.internal, "a handler failed");
  }
}

/** Encodes the reply once it is ready. A closure in `Client.#request()` would keep the whole request in memory. */
function replyFrame(frames: RequestFrames, number: number, answer: Promise<Result>): Promise<Frame> {
  return answer.then((result) => frames.reply(number, result));
}
