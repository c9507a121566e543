import { DISK_WARNING } from "../../src/raft/storage/reopening.ts";
import { CHANNELS_DEFAULTS } from "../../src/delivery/channel/contract.ts";
import { BanList } from "../../src/delivery/bans/ban_list.ts";
import type {
  BroadcastOptions,
  ClusterEvents,
  ClusterStats,
  ClusterView,
  ConnectionInfo,
  ConnectionPage,
  DeliverOptions,
  DrainOptions,
  DrainReport,
  ListOptions,
  Published,
  RejectionKind,
} from "../../src/node/contract.ts";
import type { ConnectionDetails, ConnectionSink } from "../../src/delivery/connection/sink.ts";
import { ByteBudget } from "../../src/lib/byte_budget.ts";
import { type Clock, systemClock } from "../../src/lib/clock.ts";
import { NOWHERE } from "../../src/lib/net/close_codes.ts";
import { Emitter, type Unsubscribe } from "../../src/lib/events.ts";
import { type Logger, silentLogger } from "../../src/lib/logger.ts";
import { systemRandom } from "../../src/lib/random.ts";
import { arrived, type Outcome, OUTCOMES } from "../../src/lib/outcome.ts";
import { Replies } from "../../src/node/replies.ts";
import type { StreamOptions, StreamResult } from "../../src/delivery/stream/contract.ts";
import type { StreamData } from "../../src/delivery/stream/cutter.ts";
import type { OutgoingStream } from "../../src/delivery/stream/outgoing.ts";
import type { Bytes } from "../../src/lib/bytes.ts";
import type { SocketAcceptor } from "../../src/peers/transport.ts";
import { Tally } from "../../src/lib/load/tally.ts";
import { emptyStats } from "../../src/peers/link/contract.ts";
import { FakeState } from "./fake_state.ts";

interface Registered {
  readonly details: ConnectionDetails;
  readonly sink: ConnectionSink | undefined;
}

const NOTHING_MOVED: DrainReport = { moved: 0, refused: 0, timedOut: 0, targets: {}, batches: [], ms: 0 };

const withoutChannels = (): never => {
  throw new Error("FakeCluster has no channels and no other nodes: use a SimCluster or serveNode()");
};

const zeros = <Name extends string>(names: readonly Name[]): Record<Name, number> =>
  Object.fromEntries(names.map((name) => [name, 0])) as Record<Name, number>;

/** Accepts the sockets of all nodes at `/cluster`, and ignores what they send. */
export const ACCEPTS_ALL: SocketAcceptor = {
  channelName: "/cluster",
  packetBytesMax: 1_000,
  admits: () => true,
  accept: () => ({ message() {}, drain() {}, close() {} }),
};

/**
 * A fake cluster of one node. Keeps its connections in a Map and sends messages directly to their sinks.
 * Tests can set the outcome for a connectionId (`outcomes`), an error that every call throws (`failure`), and
 * the values of `node`.
 */
export class FakeCluster {
  /** The node's public URL, as `view()` reports it. */
  publicUrl: string | null = null;
  readonly nodeId: string = "fake";
  running = true;
  draining = false;
  ready = true;
  secured = true;
  dev = true;
  acceptor: SocketAcceptor | null = null;
  logger: Logger = silentLogger;
  clock: Clock = systemClock;
  messageBytesMax: number = 64 * 1024;
  goodbye: string | null = null;
  storageFault: string | null = null;
  get warnings(): readonly string[] {
    return this.storageFault === null ? [] : [DISK_WARNING];
  }
  failure: Error | undefined;
  hasRoomForClient = true;
  /** The port on which the server listens. */
  port = 0;
  readonly outcomes: Map<string, Outcome> = new Map();
  readonly delivered: { connectionIds: readonly string[]; data: string | Uint8Array }[] = [];
  readonly streamed: StreamOptions[] = [];
  /** The filters of all calls of `listConnections()`. */
  readonly filters: Omit<ListOptions, "limit" | "after">[] = [];
  readonly reports: { connectionId: string; report: unknown }[] = [];
  readonly shutdowns: DrainOptions[] = [];
  readonly drains: (DrainOptions | "ended")[] = [];
  readonly #tally = new Tally();
  readonly rejected: Record<RejectionKind, number> = this.#tally.rejected;
  readonly connections: Map<string, Registered> = new Map();
  readonly state: FakeState = new FakeState();
  readonly isLeader = false;
  readonly leaderId: string | null = null;
  readonly term = 0;
  readonly #events = new Emitter<ClusterEvents>(silentLogger);
  #replies: Replies | undefined;

  get node() {
    return {
      tally: this.#tally,
      options: {
        secret: this.secured ? "a secret" : undefined,
        dev: this.dev,
        messageBytesMax: this.messageBytesMax,
      },
      endpoint: { acceptor: this.acceptor, listening: (port) => void (this.port = port) },
      statuses: { givenUrl: null },
      cutOff: { warning: undefined },
      clock: this.clock,
      random: systemRandom,
      logger: this.logger,
      typedEvents: { serve() {} },
      lifecycle: {
        turnAway: () => this.goodbye ?? (this.running ? null : NOWHERE),
        handling() {},
        beforeStop() {},
      },
      connections: {
        makeRoom: () => this.hasRoomForClient,
        of: (id, sink) => ({
          id,
          sink,
          subscribe: withoutChannels,
          unsubscribe: () => false,
          reported: (report) => {
            if (this.failure !== undefined) throw this.failure;
            this.reports.push({ connectionId: id, report });
          },
          reply: async (frame) => void sink.send(await frame),
        }),
      },
      replies: this.#replies ??= new Replies(this.clock),
      rpc: { isolate() {} },
      bans: {
        list: new BanList(),
        now: () => 0,
        closeConnection: async (id, { code, reason }) => ({
          isDone: await this.closeConnection(id, code, reason),
          result: Promise.resolve({ count: 0, unknown: 0 }),
        }),
      },
      channels: {
        readers: { authorizers: new Map() },
        memberships: { expect: () => undefined, paceClose: (_connectionId, unregister) => unregister() },
        audiences: { isFull: false },
        watchSteps: () => 0,
        presenceSteps: () => 0,
        connectionChannelsMax: CHANNELS_DEFAULTS.connectionChannelsMax,
        requestBudget: new ByteBudget(Infinity),
        rightsBudget: new ByteBudget(Infinity),
        isSubscribed: () => false,
        histories: { rules: { hasAny: false, own: () => undefined } },
      },
    };
  }

  async start(): Promise<void> {
    this.running = true;
  }

  async shutdown(options: DrainOptions = {}): Promise<DrainReport> {
    this.shutdowns.push(options);
    this.running = false;
    return NOTHING_MOVED;
  }

  async drain(options: DrainOptions = {}): Promise<DrainReport> {
    this.drains.push(options);
    return NOTHING_MOVED;
  }

  undrain(): void {
    this.drains.push("ended");
  }

  registerConnection(connectionId: string, details: Partial<ConnectionDetails>, sink?: ConnectionSink): void {
    this.connections.get(connectionId)?.sink?.close(4409, "replaced");
    const whole = {
      endpoint: "/",
      remoteAddress: null,
      connectedAt: 0,
      userId: null,
      ownId: false,
      tags: {},
      ...details,
    };
    this.connections.set(connectionId, { details: whole, sink });
    this.#events.emit("connectionopen", { connectionId, endpoint: whole.endpoint });
  }

  unregisterConnection(connectionId: string, sink?: ConnectionSink): void {
    if (sink !== undefined && this.connections.get(connectionId)?.sink !== sink) return;
    if (this.connections.delete(connectionId)) this.#events.emit("connectionclose", { connectionId });
  }

  async deliver(
    connectionIds: readonly string[],
    data: string | Uint8Array,
    _options?: DeliverOptions,
  ): Promise<Map<string, Outcome>> {
    if (this.failure !== undefined) throw this.failure;
    this.delivered.push({ connectionIds, data });
    return new Map(connectionIds.map((id) => [id, this.outcomes.get(id) ?? this.#send(id, data)]));
  }

  async broadcast(data: string | Uint8Array, { nodeId }: BroadcastOptions = {}): Promise<Published> {
    if (nodeId !== undefined && nodeId !== this.nodeId) return { connections: 0, unknown: 1 };
    await this.deliver([...this.connections.keys()], data);
    return { connections: this.connections.size, unknown: 0 };
  }

  async routeMessage(
    connectionId: string,
    data: string | Uint8Array,
    options?: DeliverOptions,
  ): Promise<boolean> {
    return arrived((await this.deliver([connectionId], data, options)).get(connectionId) ?? "not-found");
  }

  request(): Promise<string | Bytes> {
    throw this.failure ?? new Error("FakeCluster does not implement request");
  }

  readonly channel: () => never = withoutChannels;
  readonly user: () => never = withoutChannels;
  readonly onNodeRequest: () => never = withoutChannels;
  readonly requestNode: () => never = withoutChannels;
  readonly requestNodes: () => never = withoutChannels;

  async routeMessages(
    connectionIds: readonly string[],
    data: string | Uint8Array,
    options?: DeliverOptions,
  ): Promise<Map<string, boolean>> {
    const outcomes = await this.deliver(connectionIds, data, options);
    return new Map([...outcomes].map(([id, outcome]) => [id, arrived(outcome)]));
  }

  routeText(connectionId: string, text: string): Promise<boolean> {
    return this.routeMessage(connectionId, text);
  }

  routeTexts(connectionIds: readonly string[], text: string): Promise<Map<string, boolean>> {
    return this.routeMessages(connectionIds, text);
  }

  routeJson(connectionId: string, value: unknown): Promise<boolean> {
    return this.routeMessage(connectionId, JSON.stringify(value));
  }

  routeJsons(connectionIds: readonly string[], value: unknown): Promise<Map<string, boolean>> {
    return this.routeMessages(connectionIds, JSON.stringify(value));
  }

  async deliverStreams(
    connectionIds: readonly string[],
    readable: ReadableStream<StreamData>,
    options: StreamOptions = {},
  ): Promise<Map<string, StreamResult>> {
    if (this.failure !== undefined) throw this.failure;
    this.streamed.push(options);
    const data = new Uint8Array(await new Response(readable as ReadableStream<Uint8Array>).arrayBuffer());
    const outcomes = await this.deliver(connectionIds, data);
    const sizes = { bytes: data.byteLength, chunks: 1, ms: 1, reason: undefined };
    return new Map([...outcomes].map(([id, outcome]) => [id, { outcome, ...sizes }]));
  }

  async deliverStream(
    connectionId: string,
    readable: ReadableStream<StreamData>,
    options?: StreamOptions,
  ): Promise<StreamResult> {
    const results = await this.deliverStreams([connectionId], readable, options);
    return results.get(connectionId) as StreamResult;
  }

  async routeStream(
    connectionId: string,
    readable: ReadableStream<StreamData>,
    options?: StreamOptions,
  ): Promise<boolean> {
    return arrived((await this.deliverStream(connectionId, readable, options)).outcome);
  }

  async routeStreams(
    connectionIds: readonly string[],
    readable: ReadableStream<StreamData>,
    options?: StreamOptions,
  ): Promise<Map<string, boolean>> {
    const results = await this.deliverStreams(connectionIds, readable, options);
    return new Map([...results].map(([id, { outcome }]) => [id, arrived(outcome)]));
  }

  openStream(): OutgoingStream {
    throw this.failure ?? new Error("FakeCluster does not implement openStream");
  }

  getConnectionNodeId(connectionId: string): string | undefined {
    return this.connections.has(connectionId) ? this.nodeId : undefined;
  }

  async getConnection(connectionId: string): Promise<ConnectionInfo | undefined> {
    if (this.failure !== undefined) throw this.failure;
    const found = this.connections.get(connectionId);
    return found === undefined ? undefined : { connectionId, nodeId: this.nodeId, ...found.details };
  }

  async listConnections({ limit, after = "", ...filter }: ListOptions): Promise<ConnectionPage> {
    this.filters.push(filter);
    const ids = [...this.connections.keys()].sort().filter((id) => id > after);
    const connections = await Promise.all(ids.slice(0, limit).map((id) => this.getConnection(id)));
    return {
      connections: connections.filter((found) => found !== undefined),
      next: ids.length > limit ? ids[limit - 1] ?? null : null,
    };
  }

  async closeConnection(connectionId: string, code = 1000, reason = ""): Promise<boolean> {
    const found = this.connections.get(connectionId);
    found?.sink?.close(code, reason);
    return found !== undefined;
  }

  async transferLeadership(): Promise<void> {}

  async removeNode(): Promise<void> {}

  view(): ClusterView {
    const local = this.connections.size;
    const node = {
      nodeId: this.nodeId,
      status: "up",
      latencyMs: 0,
      quality: 100,
      connections: local,
    } as const;
    return {
      nodeId: this.nodeId,
      incarnation: "0000000000000001",
      role: null,
      leaderId: null,
      term: null,
      commitIndex: null,
      raft: { status: "off", reason: "a fake has no Raft", storageFault: this.storageFault, members: [] },
      nodes: [{ ...node, publicUrl: this.publicUrl, draining: this.draining }],
      connections: { local, total: local },
    };
  }

  stats(): ClusterStats {
    return {
      connections: { [this.nodeId]: this.connections.size },
      routed: zeros(OUTCOMES),
      messagesOut: this.delivered.length,
      bytesOut: 0,
      queuedBytes: 0,
      streams: { calls: 0, streams: 0, connections: 0, reservedBytes: 0, watches: 0 },
      links: emptyStats(),
      repairs: 0,
      rejected: this.rejected,
    };
  }

  on<Name extends keyof ClusterEvents>(
    name: Name,
    listener: (event: ClusterEvents[Name]) => void,
  ): Unsubscribe {
    return this.#events.on(name, listener);
  }

  #send(connectionId: string, data: string | Uint8Array): Outcome {
    const sink = this.connections.get(connectionId)?.sink;
    if (sink === undefined) return "not-found";
    return sink.send(typeof data === "string" ? data : new Uint8Array(data)) ? "delivered" : "closed";
  }
}
