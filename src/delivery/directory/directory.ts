/**
 * The directory: connectionId → node. It is a replicated table (see `src/peers/replica/README.md`), in which each node
 * claims its own connections. Every node has all of it, unless there are circles (`src/peers/circle/README.md`).
 *
 * This folder may import `src/lib`, `src/peers/circle`, `src/peers/replica`, `src/peers/link/contract.ts`, `src/peers/link/requests.ts`, and types
 * of `src/delivery/connection`.
 */
import { Tally } from "../../lib/load/tally.ts";
import type { Circles } from "../../peers/circle/circles.ts";
import { ROUTES_TABLE } from "../../peers/circle/contract.ts";
import type { LocalConnection } from "../connection/local_connection.ts";
import type { Outbox } from "../connection/outbox.ts";
import type { ConnectionDetails } from "../connection/sink.ts";
import { getUint32 } from "../../lib/bytes.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import type { Logger } from "../../lib/logger.ts";
import { CONTROL, type Lane, type LinkService, type Session } from "../../peers/link/contract.ts";
import { DIRECTORY_PORT } from "../../peers/link/ports.ts";
import { Claims } from "../../peers/replica/claims.ts";
import type { Digest } from "../../peers/replica/digest.ts";
import { Replication } from "../../peers/replica/replication.ts";
import { emptyReplicationStats } from "../../peers/replica/stats.ts";
import type { Owner } from "../../peers/replica/table.ts";
import { isReplicaFrame, type OwnerState } from "../../peers/replica/wire.ts";
import { ConnectionList } from "./connection_list.ts";
import type {
  ConnectionPage,
  Description,
  DirectoryContext,
  DirectoryStats,
  ListOptions,
  Route,
} from "./contract.ts";
import { routeName, routesIn } from "./ids.ts";
import { DIRECTORY_DEFAULTS, type DirectoryOptions } from "./options.ts";
import { OwnConnections } from "./own_connections.ts";
import { Resolver } from "./resolver.ts";
import { decodeFrame } from "./wire.ts";

/** Maps each connection to the node that owns it. */
export class Directory implements LinkService {
  readonly circles: Circles | undefined;
  /** The directory is the first part that counts, and all others have it. */
  readonly tally: Tally = new Tally();
  /** Counts the nodes that are known to run, but whose connections this node cannot learn. */
  countUnreached: () => number = () => 0;
  readonly #logger: Logger;
  readonly #options: DirectoryOptions;
  readonly #claims: Claims;
  readonly #own: OwnConnections;
  readonly #replication: Replication;
  readonly #resolver: Resolver;
  readonly #list: ConnectionList;
  readonly #stats: DirectoryStats = {
    ...emptyReplicationStats(),
    questionsAsked: 0,
    questionsRefused: 0,
    lost: 0,
  };
  #isStarted = false;
  #onLost: (connection: LocalConnection) => void;

  /** Registers the directory as a service on `links`. Must be called before `links.start()`. */
  constructor({ links, clock, random, logger, options, circles, onLost }: DirectoryContext) {
    this.circles = circles;
    this.#logger = logger;
    this.#options = { ...DIRECTORY_DEFAULTS, ...options };
    this.#onLost = onLost ?? (() => {});
    const { nodeId } = links;
    const { clockSkewMaxMs } = this.#options;
    const seed = getUint32(random.bytes(4), 0) | 0;
    this.#claims = new Claims({ nodeId, clock, logger, seed, clockSkewMaxMs });
    this.#own = new OwnConnections(this.#claims, (connection) => {
      this.#stats.lost++;
      this.#claims.guard("onLost", () => this.#onLost(connection));
    });
    this.#replication = new Replication(DIRECTORY_PORT, this.#claims, clock, logger, this.#stats);
    circles?.share(ROUTES_TABLE, {
      claims: this.#claims,
      replication: this.#replication,
      isExclusive: true,
      nameOf: routeName,
      idsOf: routesIn,
    });
    this.#resolver = new Resolver(
      clock,
      this.#options,
      this.#claims,
      this.#own,
      this.#replication,
      this.#stats,
      circles,
    );
    this.#list = new ConnectionList(
      nodeId,
      this.#own,
      () => this.#replication.sessions(),
      clock,
      this.#options,
    );
    links.register(DIRECTORY_PORT, this);
  }

  /** Replaces the `onLost` listener that was passed to the constructor. */
  onLost(listener: (connection: LocalConnection) => void): void {
    this.#onLost = listener;
  }

  /** Whether `start()` was called. Stays true after `stop()`. */
  get isStarted(): boolean {
    return this.#isStarted;
  }

  /** Starts the heartbeats. Idempotent. */
  start(): void {
    this.#isStarted = true;
    this.#replication.start(this.#options.directoryHeartbeatMs);
  }

  /**
   * Whether this node is still connecting to its peers after startup. While this is true, `resolve()` keeps
   * waiting for an unknown connection, without a timeout, because the owner may be a peer that is not
   * connected yet. Default false.
   */
  get joining(): boolean {
    return this.#resolver.joining;
  }

  set joining(value: boolean) {
    this.#resolver.joining = value;
  }

  /** Cancels all timers and ends all pending calls. Idempotent. */
  stop(): void {
    this.#replication.stop();
    this.#claims.stop();
    this.#resolver.stop();
    this.#list.stop();
  }

  // --- This node's own connections ---

  /**
   * Claims `connectionId` for this node and tells all peers. The new claim supersedes earlier claims by
   * other nodes. If this node already has a connection with that id, the directory forgets the old
   * connection, and the caller must close the old socket.
   *
   * @throws FlotillaError `invalid-option` for invalid details, and for an id that breaks
   * `CONNECTION_ID_RULE`.
   */
  register(
    connectionId: string,
    details: ConnectionDetails,
    outbox: Outbox,
    provided = false,
  ): LocalConnection {
    return this.#own.register(connectionId, details, outbox, provided);
  }

  /**
   * Withdraws this node's claim on `connectionId`. If `handle` is given, does so only if the connection still
   * has that handle. Returns whether a claim was withdrawn.
   */
  unregister(connectionId: string, handle?: number): boolean {
    return this.#own.unregister(connectionId, handle);
  }

  /** Resolves when all connected peers know which connections this node has now. */
  confirmed(): Promise<void> {
    const inCircles = this.circles?.routesConfirmed(), confirmed = this.#replication.confirmed();
    return inCircles === undefined ? confirmed : inCircles.then(() => confirmed);
  }

  /** Returns the outbox of this node's own connection with the given handle. */
  outbox(handle: number): Outbox | undefined {
    return this.#own.byHandle(handle)?.outbox;
  }

  /** Returns this node's own connection with the given id. */
  localConnection(connectionId: string): LocalConnection | undefined {
    return this.#own.get(connectionId);
  }

  /**
   * Returns this node's own connections, in the order of their handles. To continue later, keep the last handle and
   * not the iterator: on Node and Deno, an idle Map iterator keeps deleted entries in memory.
   */
  localConnections(): IterableIterator<LocalConnection> {
    return this.#own.connections();
  }

  /** The handle of this node's most recently registered connection, or 0 if none has been registered. */
  get lastHandle(): number {
    return this.#own.lastHandle;
  }

  // --- Connections of all nodes ---

  /** Returns the route to a connection, or undefined if this node does not know its owner. */
  lookup(connectionId: string): Route | undefined {
    return this.#resolver.lookup(connectionId);
  }

  /** Makes `lookup()` and `onRouteChange()` cover a connection until the returned function is called, once. */
  follow(connectionId: string): Unsubscribe | undefined {
    return this.circles?.hold(routeName(connectionId));
  }

  /**
   * Like `lookup()`, but asks the peers about an unknown connection. Resolves with undefined if every
   * connected peer answers that it does not have the connection, if `askTimeoutMs` has passed, or if `signal`
   * fires. Never rejects.
   */
  resolve(connectionId: string, signal?: AbortSignal): Promise<Route | undefined> {
    return this.#resolver.resolve(connectionId, signal);
  }

  /**
   * Asks the peers about a connection that `lookup()` does not know. Unlike `resolve()`, ignores the option
   * `unknownConnection` and the "not found" cache. If a peer has the connection, `lookup()` then returns it.
   * Otherwise, resolves with the nodeIds of the peers that have not answered within `askTimeoutMs`. May reject with
   * `backpressure`.
   */
  search(connectionId: string): Promise<string[]> {
    return this.#resolver.search(connectionId);
  }

  /**
   * Resolves with the owner of a connection and the connection's details, which this node requests from the
   * owner. Resolves with undefined if no node owns the connection. The owner must answer within `timeoutMs`
   * (default: `askTimeoutMs`). May reject with `timeout`, `node-lost`, `aborted` or `backpressure`.
   */
  describe(
    connectionId: string,
    options: { readonly timeoutMs?: number; readonly signal?: AbortSignal } = {},
  ): Promise<Description | undefined> {
    return this.#resolver.describe(
      connectionId,
      options.timeoutMs ?? this.#options.askTimeoutMs,
      options.signal,
    );
  }

  /**
   * Resolves with a page of the connections of all nodes, with their details. Connections that open or close
   * while the pages are read may be missing. Rejects with `invalid-option` for invalid options, and with
   * `timeout` if a node does not answer.
   */
  list(options: ListOptions): Promise<ConnectionPage> {
    return this.#list.page(options);
  }

  /** Returns how many connections a node has, as far as this node knows. Returns 0 for unknown nodes. */
  countOf(nodeId: string): number {
    const owner = this.#replication.ownerOf(nodeId);
    if (owner === undefined) return 0;
    const session = this.circles && this.#replication.sessionOf(owner);
    return (session && this.circles?.countOf(session)) ?? this.#claims.table.countOf(owner);
  }

  /**
   * The total number of connections in the cluster. If two nodes claim the same connectionId, both claims are
   * counted.
   */
  get total(): number {
    const { table, self } = this.#claims;
    let count = table.countOf(self);
    for (const session of this.#replication.sessions()) {
      const owner = this.#replication.receiverOf(session)?.owner as Owner;
      count += this.circles?.countOf(session) ?? table.countOf(owner);
    }
    return count;
  }

  /** Whether this node has received a complete snapshot of claims from every connected peer. */
  get synced(): boolean {
    for (const { synced } of this.#replication.receivers()) if (!synced) return false;
    return true;
  }

  /**
   * Calls `listener` with the id of each connection whose route was added, changed or removed. When a node
   * goes down, `lookup()` stops returning its connections immediately, but `listener` is called for them in
   * later turns of the event loop.
   */
  onRouteChange(listener: (connectionId: string) => void): Unsubscribe {
    return this.#claims.onChange(({ id }) => listener(id));
  }

  // --- Health ---

  /**
   * Recomputes the counts and digests of all claims from the table. Corrects the stored ones and returns how
   * many were wrong. Each call checks up to `VERIFY_SLOTS_PER_CALL` slots of the table. If the table is
   * larger, a complete check takes several calls. All but the last call return 0.
   */
  verify(): number {
    const differences = this.#claims.verify();
    this.#stats.repairs += differences;
    if (differences > 0) {
      this.#logger.warn("corrected wrong counts in the directory", { differences });
    }
    return differences;
  }

  stats(): Readonly<DirectoryStats> {
    return { ...this.#stats };
  }

  /**
   * Returns the state of this node's own claims: their count, their digest, and the sequence number of the
   * last change.
   */
  ownState(): OwnerState {
    return this.#claims.state;
  }

  /**
   * Returns the count and digest of a node's claims, as far as this node knows them. When no changes are in
   * flight, all nodes return the same values for the same `nodeId`.
   */
  digestOf(nodeId: string): Readonly<Digest> | undefined {
    const owner = this.#replication.ownerOf(nodeId);
    return owner && this.#claims.table.digestOf(owner);
  }

  // --- The interface `LinkService` ---

  up(session: Session): void {
    this.#resolver.up(session);
    this.#replication.up(session);
  }

  down(session: Session): void {
    this.#replication.down(session);
    this.#resolver.down(session);
    this.#list.down(session);
  }

  /** Handles a frame from a peer. Throws `malformed` if the frame is invalid. */
  frame(session: Session, lane: Lane, payload: Uint8Array<ArrayBuffer>): void {
    if (lane !== CONTROL) {
      const from = shown(session.nodeId);
      throw new FlotillaError(
        "malformed",
        `cannot read a directory frame of node ${from}: it came on lane ${lane}, not on the control lane`,
      );
    }
    if (isReplicaFrame(payload)) return this.#replication.frame(session, payload);
    const frame = decodeFrame(payload);
    if (!this.#list.apply(session, frame)) this.#resolver.apply(session, frame);
  }
}
