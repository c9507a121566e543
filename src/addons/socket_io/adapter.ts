import type { ByteBudget } from "../../lib/byte_budget.ts";
import type { Bytes } from "../../lib/bytes.ts";
import { describeThrown, FlotillaError, reasonOf } from "../../lib/errors.ts";
import { TIMER_MS_MAX } from "../../lib/limits.ts";
import { warnOfMissingPart } from "../../lib/runtime/packages/private_parts.ts";
import {
  Adapter,
  type BroadcastFlags,
  type BroadcastOptions,
} from "../../lib/runtime/packages/socket_io_adapter.ts";
import type { Acknowledgements } from "./acknowledgements.ts";
import type { Stamp } from "./cursor.ts";
import {
  type AdapterCluster,
  type Answers,
  ANSWERS_MISSING,
  DELIVERY_MS,
  type LocalNamespace,
  type LocalServers,
} from "./local_servers.ts";
import { Recovery, type StoredSession } from "./recovery.ts";
import {
  encodableName,
  optionsOf,
  type Rooms,
  type Target,
  targetOf,
  unwrapRooms,
  wrapRooms,
} from "./targets.ts";
import { checkDepth, decodeValue, encodeValue } from "./values.ts";

/** How long Socket.IO waits for other servers to answer if the application sets no timeout. */
export const ANSWER_MS = 5_000;
/**
 * How much longer than `ANSWER_MS` this node waits for another node. The other node may wait the full
 * `ANSWER_MS` for its Socket.IO servers, and its answer then needs time to arrive.
 */
const ARRIVAL_MS = 500;
/** The maximum total size of the sockets in one answer to `fetchSockets()`, unless `messageBytesMax` is higher. */
const SOCKETS_BYTES_MAX = 33_554_432;
const TOO_BUSY = "a server was too busy to finish in time";

/** The parts of a Socket.IO namespace that the adapter uses. */
export interface SocketIoNamespace {
  readonly name: string;
  /** Calls the application's listeners for an event from another server. */
  _onServerSideEmit?(args: unknown[]): void;
}

/** A notification or request between Socket.IO servers. */
export type Message =
  | {
    readonly type: "broadcast";
    readonly packet: object;
    readonly to: Target;
    readonly stamp?: Stamp & { readonly bytes: number };
  }
  | { readonly type: "join" | "leave"; readonly rooms: Rooms; readonly to: Target }
  | { readonly type: "disconnect"; readonly close: boolean; readonly to: Target }
  | { readonly type: "emit"; readonly args: readonly unknown[] }
  /** The receiver answers with a `ServerAnswer`. */
  | { readonly type: "emitWithAck"; readonly args: readonly unknown[] }
  /**
   * The receiver answers with the number of clients that got the event. Later, it forwards the clients'
   * acknowledgements with `Acknowledgements.send()`.
   */
  | {
    readonly type: "broadcastWithAck";
    readonly packet: object;
    readonly to: Target;
    readonly eventId: string;
  }
  /** The answer is a list of `RemoteSocket`, each encoded with `encodeValue()`, or a reason for failure. */
  | { readonly type: "fetch"; readonly to: Target }
  /** Ends the old socket of a client that has come back. The server that had it answers with its session. */
  | { readonly type: "release"; readonly sid: string }
  /** Counts the servers. Each server answers with `true`. */
  | { readonly type: "count" };

/** A server's acknowledgement of an event. `value` is the listener's answer, encoded by `encodeValue()`. */
type ServerAnswer = { readonly isMissing: true } | { readonly isMissing: false; readonly value: Bytes };

/** The application's view of a socket on another server. */
interface RemoteSocket {
  readonly id: string;
  readonly handshake: { readonly auth: unknown };
  readonly rooms: Iterable<string>;
  readonly data: unknown;
}

/**
 * The adapter for one namespace of a Socket.IO server. The base class handles local sockets, and this class
 * extends its operations to the other servers.
 */
export class ClusterAdapter extends Adapter implements LocalNamespace<Message> {
  readonly namespace: string;
  readonly #cluster: AdapterCluster;
  readonly #servers: LocalServers<Message>;
  readonly #acknowledgements: Acknowledgements;
  readonly #events: SocketIoNamespace;
  readonly #answerMs: number;
  /** Set if the server has the option `connectionStateRecovery`. */
  readonly #recovery: Recovery | undefined;
  #id = 0;
  #isOpen = false;
  /** Callbacks that stop waiting for acknowledgements, one per pending wait. `close()` calls all of them. */
  readonly #waits = new Set<() => void>();
  /**
   * How many servers the current broadcast was sent to. Set only briefly, for Socket.IO's call of
   * `serverCount()`.
   */
  #reached: Promise<number> | undefined;

  constructor(
    namespace: SocketIoNamespace,
    cluster: AdapterCluster,
    servers: LocalServers<Message>,
    acknowledgements: Acknowledgements,
    answerMs: number,
  ) {
    super(namespace);
    this.namespace = namespace.name;
    this.#events = namespace;
    this.#cluster = cluster;
    this.#servers = servers;
    this.#acknowledgements = acknowledgements;
    this.#answerMs = answerMs;
    const recovery = this.nsp.server?.opts?.connectionStateRecovery, { log, node } = cluster;
    this.#recovery = recovery && log && new Recovery({ log: log.bind(cluster), node }, {
      namespace: this.namespace,
      socket: (sid) => this.nsp.sockets.get(sid),
      send: (data, options) => super.broadcast({ type: 2, data }, options),
      releaseElsewhere: async (sid) => (await this.#ask<StoredSession>({ type: "release", sid })).answers,
    }, recovery.maxDisconnectionDuration);
  }

  /** Starts receiving messages from other servers. Idempotent. */
  open(): void {
    if (!this.#isOpen) this.#id = this.#servers.join(this);
    this.#isOpen = true;
    this.#recovery?.open();
  }

  override close(): void {
    this.#isOpen = false;
    this.#recovery?.close();
    this.#servers.leave(this.#id, this.namespace);
    for (const end of this.#waits) end();
  }

  /**
   * Adds a socket to `rooms`. Also reopens a closed adapter, because a new socket is the only sign that the
   * application has restarted its Socket.IO server with `attach()`.
   */
  override addAll(socketId: string, rooms: Set<string>): Promise<void> | void {
    // A slow middleware may call `socket.join()` after `io.close()`. That socket is not in `sockets`.
    if (this.nsp.sockets.has(socketId)) this.open();
    super.addAll(socketId, rooms);
    this.#recovery?.changed(socketId);
  }

  override del(socketId: string, room: string): void {
    super.del(socketId, room);
    this.#recovery?.changed(socketId);
  }

  override delAll(socketId: string): void {
    super.delAll(socketId);
    this.#recovery?.ended(socketId);
  }

  override persistSession({ sid }: { readonly sid: string }): void {
    this.#recovery?.persist(sid);
    this.#awaitJournal();
  }

  /** Socket.IO's type for the result lacks the null that it expects for a session that cannot be restored. */
  override async restoreSession(pid: string, offset: string): Promise<never> {
    return (await this.#recovery?.restore(pid, offset) ?? null) as never;
  }

  #awaitJournal(): void {
    const writing = this.#recovery?.journal.writer.writing;
    if (writing !== undefined) this.#servers.track(writing);
  }

  // --- What the application asks for ---

  override broadcast(packet: object, options: BroadcastOptions): void {
    if (this.#recovery !== undefined && isRecoverable(packet, options.flags)) {
      const to = targetOf(options);
      this.#recovery.emit(
        to,
        packet.data,
        options,
        (stamp) => this.#tell(options, () => ({ type: "broadcast", packet, to, stamp })),
      );
      return this.#awaitJournal();
    }
    this.#tell(options, (to) => ({ type: "broadcast", packet, to }));
    super.broadcast(packet, options);
  }

  override addSockets(options: BroadcastOptions, rooms: string[]): void {
    this.#tell(options, (to) => ({ type: "join", rooms: wrapRooms(rooms), to }));
    super.addSockets(options, rooms);
  }

  override delSockets(options: BroadcastOptions, rooms: string[]): void {
    this.#tell(options, (to) => ({ type: "leave", rooms: wrapRooms(rooms), to }));
    super.delSockets(options, rooms);
  }

  override disconnectSockets(options: BroadcastOptions, close: boolean): void {
    this.#tell(options, (to) => ({ type: "disconnect", close, to }));
    super.disconnectSockets(options, close);
  }

  override broadcastWithAck(
    packet: object,
    options: BroadcastOptions,
    countClients: (clients: number) => void,
    acknowledge: (value: unknown) => void,
  ): void {
    const reached = options.flags?.local === true
      ? Promise.resolve(1)
      : this.#broadcastWithAck(packet, options, countClients, acknowledge);
    super.broadcastWithAck(packet, options, countClients, acknowledge);
    // Socket.IO calls `serverCount()` right after this method, and then expects one call of `countClients`
    // per server. It would wait in vain for a server that was never asked, so `serverCount()` must count only
    // the servers that this packet was sent to.
    this.#reached = reached;
  }

  /** Resolves with the number of servers that the packet was sent to, including this one. */
  #broadcastWithAck(
    packet: object,
    options: BroadcastOptions,
    countClients: (clients: number) => void,
    acknowledge: (value: unknown) => void,
  ): Promise<number> {
    const timeoutMs = this.#timeoutOf(options.flags);
    let expected = Infinity;
    let received = 0;
    const receivedByNode = new Map<string, number>();
    let lost: readonly string[] = [];
    // The callback keeps the event and all its acknowledgements in memory, so it is removed as early as possible.
    const eventId = this.#acknowledgements.expect((value, nodeId) => {
      // A lost node may come back. Socket.IO does not expect its clients, and would take them for other clients.
      if (lost.includes(nodeId)) return;
      receivedByNode.set(nodeId, (receivedByNode.get(nodeId) ?? 0) + 1);
      if (++received >= expected) end();
      acknowledge(value);
    });
    const end = this.#main.#wait(timeoutMs, () => this.#acknowledgements.forget(eventId));
    const message = { type: "broadcastWithAck", packet, to: targetOf(options), eventId } as const;
    // A request that times out is removed from the queue, so a short timeout would drop the event. Socket.IO has
    // its own timer for the acknowledgements.
    return this.#ask<number>(message, Math.max(timeoutMs, DELIVERY_MS)).then((answers) => {
      lost = answers.lost;
      // Socket.IO must also expect the acknowledgements that it has already got from lost nodes.
      const counts = [...answers.answers, ...lost.flatMap((nodeId) => receivedByNode.get(nodeId) ?? [])];
      for (const clients of counts) countClients(clients);
      if (answers.silent === 0) expected = counts.reduce((sum, clients) => sum + clients, 0);
      if (received >= expected) end();
      // If no server has the one addressed socket, Socket.IO must time out. It would otherwise report success.
      const isUnanswered = expectsSingleResponse(options) && counts.every((clients) => clients === 0);
      return serversIn({ ...answers, answers: counts }) + (isUnanswered ? 1 : 0);
    });
  }

  override serverCount(): Promise<number> {
    const reached = this.#reached;
    this.#reached = undefined;
    return reached ?? this.#ask({ type: "count" }).then(serversIn);
  }

  /** Resolves with the matching sockets of all servers. Skips servers that do not answer in time. */
  override async fetchSockets(options: BroadcastOptions): Promise<unknown[]> {
    if (options.flags?.local === true) return await super.fetchSockets(options);
    const others = this.#ask<Bytes[] | string>(
      { type: "fetch", to: targetOf(options) },
      this.#timeoutOf(options.flags),
    );
    const own: unknown[] = await super.fetchSockets(options);
    const { answers } = await others;
    const { logger } = this.#cluster.node;
    const encoded = answers.flatMap((answer) => typeof answer === "string" ? [] : answer);
    const decoded = await this.#servers.decodings.map(encoded, decodeValue, this.#answerMs);
    const reason = decoded === null ? TOO_BUSY : answers.find((answer) => typeof answer === "string");
    if (reason !== undefined) logger.warn(ANSWERS_MISSING, { reason });
    return [...own, ...decoded ?? []];
  }

  /** `packet` holds the event name, the arguments and, optionally, an acknowledgement callback. */
  override serverSideEmit(packet: unknown[]): void {
    const last = packet.at(-1);
    if (typeof last !== "function") {
      return this.#servers.tell(this.#id, this.namespace, { type: "emit", args: packet });
    }
    const acknowledge = last as (error: Error | null, values: unknown[]) => void;
    const message = { type: "emitWithAck", args: packet.slice(0, -1) } as const;
    const asked = this.#ask<ServerAnswer>(message, this.#answerMs + ARRIVAL_MS, this.#servers.listenerBudget);
    void asked.then(async ({ answers, silent }) => {
      // A listener may emit events before it answers. On a busy node, these events still wait for their turn.
      await this.#servers.caughtUp();
      const values = answers.flatMap((answer) => answer.isMissing ? [] : [decodeValue(answer.value)]);
      const missing = answers.length - values.length + silent;
      const error = new FlotillaError("timeout", `timeout reached: missing ${missing} responses`);
      acknowledge(missing === 0 ? null : error, values);
    });
  }

  /**
   * The adapter of the main namespace, which stays open until the server closes. Pending acknowledgements are
   * tracked there, because Socket.IO may close a dynamic namespace as soon as its last local socket has left.
   */
  get #main(): ClusterAdapter {
    const main: unknown = this.nsp.server.sockets.adapter;
    return main instanceof ClusterAdapter ? main : this;
  }

  /** Calls `ended` after `timeoutMs`, when this server closes, or when the returned function is called. */
  #wait(timeoutMs: number, ended: () => void): () => void {
    const end = (): void => {
      timer.cancel();
      this.#waits.delete(end);
      ended();
    };
    const timer = this.#cluster.node.clock.timer(timeoutMs, end);
    this.#waits.add(end);
    return end;
  }

  /** Returns how long to wait for other servers: the given timeout, or `requestsTimeout` if it is missing or not positive. */
  #timeoutOf({ timeout = 0 }: BroadcastFlags = {}): number {
    return timeout > 0 ? Math.min(timeout, TIMER_MS_MAX) : this.#answerMs;
  }

  #tell(options: BroadcastOptions, messageTo: (to: Target) => Message): void {
    if (options.flags?.local === true) return;
    this.#servers.tell(this.#id, this.namespace, messageTo(targetOf(options)));
  }

  #ask<Answer>(message: Message, timeoutMs = this.#answerMs, budget?: ByteBudget): Promise<Answers<Answer>> {
    return this.#servers.ask(this.#id, this.namespace, message, timeoutMs, budget);
  }

  // --- What other servers ask for ---

  receive(message: Message, nodeId: string, arrivedAt: number): unknown {
    switch (message.type) {
      case "broadcast":
        return this.#recovery !== undefined && isRecoverable(message.packet, message.to.flags)
          ? this.#recovery.received(message.stamp, message.to, message.packet.data)
          : super.broadcast(message.packet, optionsOf(message.to));
      case "release":
        return this.#recovery?.release(message.sid);
      case "join":
        return super.addSockets(optionsOf(message.to), unwrapRooms(message.rooms));
      case "leave":
        return super.delSockets(optionsOf(message.to), unwrapRooms(message.rooms));
      case "disconnect":
        return super.disconnectSockets(optionsOf(message.to), message.close);
      case "emit":
        return void this.#emitLocally([...message.args]);
      case "emitWithAck":
        // Without this wait, the answer could overtake the events that the listener has emitted.
        return this.#acknowledged(message.args).finally(() => this.#servers.batchSent());
      case "broadcastWithAck":
        return this.#askClients(message, nodeId);
      case "fetch":
        return this.#fetch(message.to, arrivedAt);
      case "count":
        return true;
    }
  }

  /** Calls the listeners for an event from another server. Returns false if this version of Socket.IO cannot. */
  #emitLocally(args: unknown[]): boolean {
    if (typeof this.#events._onServerSideEmit !== "function") {
      const effect = "this server misses the events of serverSideEmit()";
      warnOfMissingPart(this.#cluster.node.logger, "_onServerSideEmit of Socket.IO's namespaces", effect);
      return false;
    }
    this.#events._onServerSideEmit(args);
    return true;
  }

  /** Removes a socket's callback for an acknowledgement. */
  #forgetCallback({ acks }: { readonly acks?: unknown }, packetId: unknown): void {
    if (acks instanceof Map) return void acks.delete(packetId);
    const effect = "unanswered events take memory until their client disconnects";
    warnOfMissingPart(this.#cluster.node.logger, "acks of Socket.IO's sockets", effect);
  }

  countTargets(message: Message): number {
    if (!("to" in message)) return 0;
    const { rooms, except } = message.to;
    if (rooms.length === 0) return this.sids.size;
    // Socket.IO lists all excluded sockets for each message, even if the target rooms are empty.
    return [...rooms, ...except].reduce((sum, { name }) => sum + (this.rooms.get(name)?.size ?? 0), 0);
  }

  /**
   * Sends an event to this server's clients, and forwards their acknowledgements to `nodeId`. Returns the
   * number of clients.
   */
  #askClients({ packet, to, eventId }: Message & { type: "broadcastWithAck" }, nodeId: string): number {
    let missing = 0;
    // Visiting all sockets at each timeout would block a large server for seconds if thousands of events time out.
    const asked = super.fetchSockets(optionsOf(to));
    const end = this.#wait(this.#timeoutOf(to.flags), () => {
      if (missing === 0 || !("id" in packet)) return;
      // Removes the callbacks for acknowledgements that never arrived. Socket.IO removes them only on the
      // server that emitted the event.
      void asked.then((sockets) => sockets.forEach((socket) => this.#forgetCallback(socket, packet.id)));
    });
    super.broadcastWithAck(packet, optionsOf(to), (clients) => missing = clients, (value: unknown) => {
      this.#acknowledgements.send(nodeId, eventId, value);
      if (--missing === 0) end();
    });
    if (missing === 0) end();
    return missing;
  }

  /** Resolves with the encoded sockets, or with the reason why this server cannot list them. */
  async #fetch(to: Target, arrivedAt: number): Promise<Bytes[] | string> {
    const sockets = await super.fetchSockets(optionsOf(to));
    const bytesMax = Math.max(SOCKETS_BYTES_MAX, this.#cluster.node.options.messageBytesMax);
    let bytes = 0;
    const encode = (socket: RemoteSocket): Bytes[] => {
      // Stops encoding at the limit. Otherwise, clients with a long `auth` could make the answer take gigabytes.
      const encoded = bytes > bytesMax ? [] : this.#encoded(socket);
      bytes += encoded[0]?.byteLength ?? 0;
      return encoded;
    };
    const encoded = await this.#servers.encodings.map(sockets, encode, this.#timeoutOf(to.flags), arrivedAt);
    if (bytes > bytesMax) return `the sockets of a server take more than ${bytesMax} bytes`;
    return encoded?.flat() ?? TOO_BUSY;
  }

  /**
   * Encodes the socket fields that other servers may see. Returns an empty list if encoding fails, for
   * example because `data` contains a circular reference.
   */
  #encoded({ id, handshake, rooms, data }: RemoteSocket): Bytes[] {
    // The client chooses `auth`. Without the second attempt, it could hide by nesting `auth` too deeply.
    for (const auth of [handshake.auth, {}]) {
      try {
        checkDepth(auth);
        // Omit `sessionStore`: it may contain circular references, which cannot be encoded.
        const shared = { ...handshake, auth, sessionStore: undefined };
        return [encodeValue({ id, handshake: shared, rooms: [...rooms].map(encodableName), data })];
      } catch (thrown) {
        this.#cluster.node.logger.warn("cannot encode a Socket.IO socket for other servers", {
          socket: id,
          reason: reasonOf(thrown),
        });
      }
    }
    return [];
  }

  /**
   * Calls the listeners for an event from another server, and resolves when a listener acknowledges the
   * event. Resolves with undefined if this server closes first. Never rejects: a rejection would also discard
   * the answers of the other servers on this node.
   */
  #acknowledged(args: readonly unknown[]): Promise<ServerAnswer | undefined> {
    const waits = this.#main.#waits;
    const { clock, logger } = this.#cluster.node;
    return new Promise((resolve) => {
      const answer = (given?: ServerAnswer): void => {
        timer.cancel();
        waits.delete(answer);
        resolve(given);
      };
      const timer = clock.timer(this.#answerMs, () => answer({ isMissing: true }));
      waits.add(answer);
      const attempt = (action: () => void): void => {
        try {
          action();
        } catch (thrown) {
          logger.error("a listener for an event of another Socket.IO server failed", describeThrown(thrown));
          answer({ isMissing: true });
        }
      };
      // Encodes at once, because the listener may change the value after this call.
      const acknowledge = (value: unknown): void =>
        attempt(() => answer({ isMissing: false, value: encodeValue(value) }));
      attempt(() => this.#emitLocally([...args, acknowledge]) || answer({ isMissing: true }));
    });
  }
}

/**
 * Counts the Socket.IO servers, including this one. Assumes one server on each node that has not answered.
 */
function serversIn({ answers, silent }: Answers<unknown>): number {
  return 1 + answers.length + silent;
}

/** Whether the event was emitted to one remote socket, from the result of `fetchSockets()`. */
function expectsSingleResponse({ flags = {} }: BroadcastOptions): boolean {
  return "expectSingleResponse" in flags && flags.expectSingleResponse === true;
}

/** Whether a client that is away can get this packet later. Socket.IO's type for events is 2. */
function isRecoverable(packet: object, flags: BroadcastFlags = {}): packet is { readonly data: unknown[] } {
  return "type" in packet && packet.type === 2 && flags.volatile !== true;
}
