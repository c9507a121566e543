import type { ByteBudget } from "../../lib/byte_budget.ts";
import { checkTimeout } from "../../peers/rpc/checks.ts";
import type { ReplyFrame } from "../../protocol/relayed.ts";
import type { Outbox } from "../connection/outbox.ts";
import type { Directory } from "../directory/directory.ts";
import type { Bytes } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError, notRunning, shown } from "../../lib/errors.ts";
import { checkConnectionIds } from "../../lib/ids.ts";
import { onAbort } from "../../lib/on_abort.ts";
import { arrived, type Outcome } from "../../lib/outcome.ts";
import {
  CONTROL,
  type Lane,
  type Links,
  type LinkService,
  MESSAGES,
  type Session,
} from "../../peers/link/contract.ts";
import { ROUTER_PORT } from "../../peers/link/ports.ts";
import { Requests } from "../../peers/link/requests.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import { checkClose, checkId, deliveryOf, jsonOf } from "./checks.ts";
import {
  CLOSE_REQUESTS_MAX,
  type DeliverOptions,
  type InFlight,
  ROUTER_DEFAULTS,
  type RouterOptions,
  type Wants,
} from "./contract.ts";
import type { Delivery } from "./delivery.ts";
import { Flows, type Stage, type UndeliveredListener } from "./flows.ts";
import { decodeClientReply, decodeControl, decodeMessage, encodeClose, RUN, type Run } from "./frames.ts";
import { LocalDelivery } from "./local_delivery.ts";
import { PeerCalls } from "./peer_calls.ts";

/** Maps a failed request's outcome to the explanation in its error message. */
const NO_REPLY: Readonly<Record<Exclude<Outcome, "delivered" | "acknowledged">, string>> = {
  "not-found": "no node has the connection",
  "closed": "it closed before it replied",
  "backpressure": "too much data is waiting for it or for its node",
  "too-large": "the request or the reply is too long",
  "unauthorized": "the client does not use the SDK",
  "node-lost": "its node was lost",
  "timeout": "there was none in time",
};

export interface RouterContext {
  readonly links: Pick<Links, "nodeId" | "register">;
  /**
   * Finds the node that has a connection. Register the directory with `links` before the router is
   * registered, so that the directory is notified first when a session ends.
   */
  readonly directory: Directory;
  readonly clock: Clock;
  readonly options?: Partial<RouterOptions>;
}

/**
 * Delivers messages to connections on any node. The outcome `delivered` means that the client's node has
 * written the whole message to the kernel's socket buffer. `node-lost` and `timeout` mean that the message
 * may have arrived.
 *
 * Messages from this node to one connection arrive in the order of the calls. Do not change the bytes of a
 * message before the promise of the call has resolved.
 */
export class ClusterRouter implements LinkService {
  readonly #directory: Directory;
  readonly #clock: Clock;
  readonly #options: RouterOptions;
  readonly #local: LocalDelivery;
  /** By nodeId. */
  readonly #peers = new Map<string, PeerCalls>();
  readonly #flows: Flows;
  /** The close requests that await a peer's answer. The answer is true if the peer had the connection. */
  readonly #closes: Requests<boolean>;
  readonly #scheduler: Scheduler;
  #stopped = false;

  /** Registers the router with the links. Must run before the links start. */
  constructor({ links, directory, clock, options }: RouterContext) {
    this.#directory = directory;
    this.#clock = clock;
    this.#options = { ...ROUTER_DEFAULTS, ...options };
    this.#local = new LocalDelivery(links.nodeId, directory, clock, this.#options);
    this.#flows = new Flows(directory, this.#local, this.#peers, clock, this.#options);
    this.#closes = new Requests(clock, CLOSE_REQUESTS_MAX);
    this.#scheduler = Scheduler.of(clock);
    links.register(ROUTER_PORT, this);
  }

  // --- Calls ---

  /**
   * Sends one message to each of the connections and resolves with the outcome of each, in the order of the
   * list. A connection that is listed twice gets the message once. Rejects with `not-running` after `stop()`.
   * Rejects with `invalid-option` if an option is invalid, if the data are neither text nor bytes, or if
   * bytes to be sent as text are not valid UTF-8. For `budget`, see `Delivery.budget`.
   */
  deliver(
    connectionIds: readonly string[],
    data: string | Uint8Array,
    options: DeliverOptions = {},
    budget?: ByteBudget,
  ): Promise<Map<string, Outcome>> {
    return new Promise((resolve) => {
      checkConnectionIds("send a message", connectionIds);
      for (const connectionId of connectionIds) checkId("send a message", connectionId);
      const delivery = this.#delivery(data, options);
      delivery.budget = budget;
      for (const connectionId of new Set(connectionIds)) delivery.add(connectionId);
      this.#send(delivery, options.signal, () => resolve(delivery.outcomes()));
    });
  }

  /**
   * The short way for a checked message of this many `bytes` that needs no outcome. Returns false, and does nothing,
   * unless the connection is on this node and keeps up: see `Outbox.offer`. Nobody may change `data` afterwards.
   */
  offer(connectionId: string, data: string | Bytes, bytes: number): boolean {
    return !this.#stopped && this.#flows.offer(connectionId, data, bytes);
  }

  /**
   * Resolves when this node's messages so far to a connection have reached `stage`, whatever becomes of their other
   * recipients. Never rejects. Returns undefined if there is nothing to wait for.
   */
  afterMessages(connectionId: string, stage: Stage): Promise<void> | undefined {
    return this.#flows.after(connectionId, stage);
  }

  /**
   * Sends a message to one connection. Resolves with true if the message has arrived. Resolves with false if
   * it has not arrived or if that is unknown; `deliver()` distinguishes these cases.
   */
  routeMessage(
    connectionId: string,
    data: string | Uint8Array,
    options: DeliverOptions = {},
  ): Promise<boolean> {
    return new Promise((resolve) => {
      checkId("send a message", connectionId);
      const delivery = this.#delivery(data, options);
      const call = delivery.add(connectionId);
      this.#send(
        delivery,
        options.signal,
        () => resolve(call.outcome !== undefined && arrived(call.outcome)),
      );
    });
  }

  /**
   * Sends a request to an SDK client and resolves with its reply. Requests and messages from this node to one
   * connection arrive in the order of the calls.
   *
   * If there is no reply, rejects with an error whose code is the outcome of the request, for example
   * `timeout`. Rejects with `unsupported` if the client has no request handler, and with `handler-failed` if
   * its handler failed.
   */
  async request(
    connectionId: string,
    data: string | Uint8Array,
    options: Pick<DeliverOptions, "timeoutMs" | "signal"> = {},
  ): Promise<string | Bytes> {
    checkId("make a request", connectionId);
    const delivery = this.#delivery(data, options, "reply");
    const call = delivery.add(connectionId);
    await new Promise<void>((resolve) => this.#send(delivery, options.signal, resolve));
    const { reply } = delivery;
    if (reply instanceof FlotillaError) throw reply;
    // Copies the bytes, because they may share the buffer of a packet with other replies.
    if (reply !== undefined) return typeof reply === "string" ? reply : new Uint8Array(reply);
    const outcome = call.outcome === undefined || arrived(call.outcome) ? "node-lost" : call.outcome;
    const why = NO_REPLY[outcome];
    throw new FlotillaError(outcome, `cannot get a reply from connection ${shown(connectionId)}: ${why}`);
  }

  /** Must be called when one of this node's SDK clients has sent a reply. */
  replied(outbox: Outbox, reply: ReplyFrame): void {
    this.#local.clientCalls.replied(outbox, reply);
  }

  async routeMessages(
    connectionIds: readonly string[],
    data: string | Uint8Array,
    options: DeliverOptions = {},
  ): Promise<Map<string, boolean>> {
    const outcomes = await this.deliver(connectionIds, data, options);
    return new Map([...outcomes].map(([connectionId, outcome]) => [connectionId, arrived(outcome)]));
  }

  routeText(connectionId: string, text: string, options: DeliverOptions = {}): Promise<boolean> {
    return this.routeMessage(connectionId, text, { ...options, messageType: "text" });
  }

  routeTexts(
    connectionIds: readonly string[],
    text: string,
    options: DeliverOptions = {},
  ): Promise<Map<string, boolean>> {
    return this.routeMessages(connectionIds, text, { ...options, messageType: "text" });
  }

  /** Sends `value` as JSON text. Rejects with `invalid-option` if `value` cannot be converted to JSON. */
  async routeJson(connectionId: string, value: unknown, options: DeliverOptions = {}): Promise<boolean> {
    return await this.routeText(connectionId, jsonOf(value), options);
  }

  async routeJsons(
    connectionIds: readonly string[],
    value: unknown,
    options: DeliverOptions = {},
  ): Promise<Map<string, boolean>> {
    return await this.routeTexts(connectionIds, jsonOf(value), options);
  }

  /** Returns the nodeId of the connection's owner, or undefined if this node does not know the connection. */
  getConnectionNodeId(connectionId: string): string | undefined {
    return this.#directory.lookup(connectionId)?.nodeId;
  }

  /**
   * Closes a connection on any node. Messages that the owner has already received are still sent to the
   * client, but messages in flight to the owner may arrive too late. Resolves with false if no node has the
   * connection. May reject with `invalid-option`, `node-lost`, `timeout`, `backpressure` or `not-running`.
   */
  closeConnection(
    connectionId: string,
    code: number,
    reason: string,
    timeoutMs: number = this.#options.deliveryTimeoutMs,
  ): Promise<boolean> {
    return this.#scheduler.after(this.#close(connectionId, code, reason, timeoutMs));
  }

  async #close(connectionId: string, code: number, reason: string, timeoutMs: number): Promise<boolean> {
    this.#checkRunning("close a connection");
    checkId("close a connection", connectionId);
    checkClose(code, reason);
    checkTimeout(timeoutMs);
    const expiresAt = this.#clock.now() + timeoutMs;
    let denied: number | undefined;
    this.#flows.resume(connectionId);
    for (;;) {
      const route = this.#directory.lookup(connectionId) ?? await this.#directory.resolve(connectionId);
      // A shutdown ends the lookup without a result, even if the connection exists.
      this.#checkRunning("close a connection");
      // Give up if the lookup returns the route that has just failed. Retrying that route could loop forever.
      if (route === undefined || route.stamp === denied) return false;
      const { nodeId, handle } = route;
      if (route.local) return this.#local.close(handle, code, reason);
      const action = `close connection ${shown(connectionId)} on node ${shown(nodeId)}`;
      const session = this.#peers.get(nodeId)?.session;
      if (session === undefined) {
        throw new FlotillaError("node-lost", `cannot ${action}: there is no session with that node`);
      }
      const request = (number: number): void => {
        session.send(CONTROL, ROUTER_PORT, encodeClose({ number, handle, code, reason }));
      };
      const remainingMs = Math.max(expiresAt - this.#clock.now(), 0);
      if (await this.#closes.ask(session, action, request, remainingMs)) return true;
      denied = route.stamp;
    }
  }

  /**
   * Sets the listener for this node's failed or unconfirmed deliveries. The listener runs once per message
   * and connection. Its `nodeId` argument is the connection's last known owner, or null if none is known.
   */
  set onUndelivered(listener: UndeliveredListener) {
    this.#flows.onUndelivered = listener;
  }

  /** Replaces how this node closes one of its connections for `closeConnection()`. */
  set closeOutbox(close: LocalDelivery["closeOutbox"]) {
    this.#local.closeOutbox = close;
  }

  /** How many of this node's messages have ended with each outcome, counted once per target connection. */
  get routed(): Readonly<Record<Outcome, number>> {
    return this.#flows.routed;
  }

  get inFlight(): InFlight {
    let calls = 0;
    let { waitingBytes } = this.#flows;
    for (const peer of this.#peers.values()) {
      calls += peer.size;
      waitingBytes += peer.budget.used;
    }
    return { connections: this.#flows.size, calls, waitingBytes };
  }

  /**
   * Ends all calls with `node-lost` and cancels all timers. Later calls are rejected with `not-running`.
   * Idempotent.
   */
  stop(): void {
    this.#stopped = true;
    this.#flows.stop();
    this.#local.clientCalls.stop();
    for (const { session } of this.#peers.values()) this.#closes.end(session);
    this.#closes.stop();
  }

  // --- The interface `LinkService` ---

  up(session: Session): void {
    const { waitingBytesMax } = this.#options;
    const peer = new PeerCalls(session, this.#clock, waitingBytesMax, (call, answer) => {
      this.#flows.answered(call, answer);
    });
    this.#peers.set(session.nodeId, peer);
  }

  /** Handles a frame from a peer. If the frame is invalid, throws `malformed` and ignores all of it. */
  frame(session: Session, lane: Lane, payload: Bytes): void {
    const peer = this.#peer(session);
    if (peer === undefined || this.#stopped) return;
    if (lane === MESSAGES) {
      const reply = decodeClientReply(payload);
      if (reply !== undefined) return peer.replied(reply.number, reply.data);
      return this.#local.receive(peer.answers, decodeMessage(payload));
    }
    if (lane !== CONTROL) {
      throw new FlotillaError(
        "malformed",
        `cannot read a router frame: it arrived on lane ${lane}, which the router does not use`,
      );
    }
    const control = decodeControl(payload);
    if (control.kind === "answers") this.#receiveAnswers(peer, control.runs);
    else this.#local.receiveClose(peer.answers, control.request);
  }

  writable(session: Session, lane: Lane): void {
    if (lane === MESSAGES) this.#peer(session)?.writable();
  }

  down(session: Session): void {
    const peer = this.#peer(session);
    if (peer === undefined) return;
    this.#peers.delete(session.nodeId);
    peer.end();
    this.#local.peerLeft(peer.answers);
    this.#closes.end(session);
  }

  #peer(session: Session): PeerCalls | undefined {
    const peer = this.#peers.get(session.nodeId);
    return peer?.session === session ? peer : undefined;
  }

  #receiveAnswers(peer: PeerCalls, runs: readonly Run[]): void {
    for (const run of runs) if (run.code <= RUN.held) peer.check(run);
    for (const run of runs) {
      const { code, first, count } = run;
      if (code !== RUN.closing && code !== RUN.notClosing) peer.receive(run);
      else this.#closes.answered(peer.session, first, code === RUN.closing, count);
    }
  }

  // --- Sending ---

  #delivery(data: string | Uint8Array, options: DeliverOptions, wants?: Wants): Delivery {
    this.#checkRunning("send a message");
    return deliveryOf(data, options, this.#clock, this.#options, wants);
  }

  /** Sends a message to its recipients. Calls `resolve` when there is an outcome for every recipient. */
  #send(delivery: Delivery, signal: AbortSignal | undefined, resolve: () => void): void {
    const finished = (): void => {
      const pause = this.#scheduler.pause();
      if (pause === undefined) resolve();
      else void pause.then(resolve);
    };
    if (delivery.open === 0) return finished();
    delivery.finished = finished;
    if (delivery.isLongerThan(this.#options.messageBytesMax)) return this.#flows.end(delivery, "too-large");
    if (signal?.aborted === true) return this.#flows.end(delivery, "timeout");
    if (signal !== undefined) {
      const stopListening = onAbort(signal, () => this.#flows.end(delivery, "timeout"));
      delivery.finished = () => {
        stopListening();
        finished();
      };
    }
    this.#flows.send(delivery);
  }

  #checkRunning(action: string): void {
    if (this.#stopped || !this.#directory.isStarted) throw notRunning(action, !this.#stopped);
  }
}
