import type { Bans } from "../delivery/bans/bans.ts";
import type { LocalConnection } from "../delivery/connection/local_connection.ts";
import type { Outboxes } from "../delivery/connection/outboxes.ts";
import type { ConnectionDetails, ConnectionProvider, ConnectionSink } from "../delivery/connection/sink.ts";
import { CLOSE } from "../lib/net/close_codes.ts";
import { describeThrown, FlotillaError, shown } from "../lib/errors.ts";
import type { Emitter } from "../lib/events.ts";
import { Connection, type ConnectionParts } from "./connection.ts";
import type { ClusterEvents } from "./contract.ts";
import { ConnectionHealth } from "./stale_connections.ts";
import type { ResolvedOptions } from "./options.ts";

/** An empty tags object, shared by all untagged connections to save memory. */
const NO_TAGS: Readonly<Record<string, string>> = Object.freeze({});

interface Parts extends ConnectionParts {
  readonly outboxes: Outboxes;
  readonly bans: Bans;
  readonly events: Emitter<ClusterEvents>;
  readonly options: Pick<ResolvedOptions, "clock" | "logger">;
}

/** Registers this node's connections with all parts that must know them, and forgets them again. */
export class OwnConnections {
  provider: ConnectionProvider | undefined;
  /** How many errors the health checks have corrected. */
  repairs = 0;
  /** How many connections have lost their id to a newer one. */
  replacements = 0;
  readonly #parts: Parts;
  readonly #health: ConnectionHealth;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#health = new ConnectionHealth(parts.directory);
    parts.directory.onLost((connection) =>
      parts.departures.handOver(connection) ? this.#movedAway(connection) : this.#replaced(connection)
    );
  }

  /** Returns what the client with this socket can do, once it is registered or has moved here. */
  of<Sink extends ConnectionSink>(connectionId: string, sink: Sink): Connection<Sink> {
    return new Connection(this.#parts, connectionId, sink);
  }

  /** Returns whether another client fits within `clientBytesMax`. May disconnect slow clients to make room. */
  makeRoom(): boolean {
    return this.#parts.outboxes.memory.makeRoom(0, false);
  }

  /** See `ClusterManager.registerConnection`. */
  register(
    connectionId: string,
    details: Partial<ConnectionDetails>,
    sink: ConnectionSink | undefined,
  ): void {
    const given = sink ?? this.provider?.get(connectionId);
    if (given === undefined) {
      const why = "the connection provider has no such connection";
      throw new FlotillaError("not-found", `cannot register ${shown(connectionId)}: ${why}`);
    }
    this.#register(connectionId, details, given, sink === undefined);
  }

  #register(
    connectionId: string,
    details: Partial<ConnectionDetails>,
    sink: ConnectionSink,
    provided: boolean,
  ): void {
    checkRegistration(connectionId, details, sink);
    const { directory, outboxes, options } = this.#parts;
    const { endpoint = "/ws", remoteAddress = null, userId = null, ownId = false, tags = NO_TAGS } = details;
    const connectedAt = details.connectedAt ?? options.clock.wallTime();
    const complete = { endpoint, remoteAddress, connectedAt, userId, ownId, tags };
    const earlier = directory.localConnection(connectionId);
    const outbox = earlier?.outbox.sink === sink ? earlier.outbox : outboxes.open(sink);
    const connection = directory.register(connectionId, complete, outbox, provided);
    if (earlier?.outbox === outbox) return this.#parts.channels.memberships.changed(connection, earlier);
    // `opened()` must run while the new connection is still registered. So it runs before `#replaced()`,
    // whose listeners may unregister that connection.
    this.#parts.channels.memberships.opened(connection);
    this.#parts.bans.effects.catchUp(connection);
    if (earlier !== undefined) this.#replaced(earlier);
    this.#parts.events.emit("connectionopen", { connectionId, endpoint });
  }

  /** Registers a connection that has moved here. It is in its channels already. */
  adopt({ connectionId, details, outbox }: LocalConnection): void {
    const { directory, events } = this.#parts;
    const earlier = directory.localConnection(connectionId);
    directory.register(connectionId, details, outbox);
    if (earlier !== undefined) this.#replaced(earlier);
    events.emit("connectionopen", { connectionId, endpoint: details.endpoint, moved: true });
  }

  #movedAway(connection: LocalConnection): void {
    this.#parts.channels.memberships.replaced(connection);
    this.#parts.outboxes.keep(connection.outbox);
    this.#parts.events.emit("connectionclose", { connectionId: connection.connectionId, moved: true });
  }

  /** Unregisters the connection with this id, whichever socket it has. */
  unregister(connectionId: string): void {
    const connection = this.#parts.directory.localConnection(connectionId);
    if (connection !== undefined) this.forget(connection);
  }

  /** Unregisters a connection, unless a newer socket has taken its id. */
  release(connection: Connection): void {
    if (connection.outbox === undefined) this.#parts.outboxes.socketClosed(connection.sink);
    else this.unregister(connection.id);
  }

  /**
   * Closes the socket of a connection after a newer connection has taken its id, on this node or on another
   * one.
   */
  #replaced(connection: LocalConnection): void {
    const { connectionId, outbox } = connection;
    this.replacements++;
    this.#parts.channels.memberships.replaced(connection);
    this.#parts.outboxes.replace(outbox, CLOSE.replaced, "a newer connection has this id");
    this.#parts.events.emit("connectionclose", { connectionId });
  }

  /** Removes a connection after its socket has closed or the application has unregistered it. */
  forget(connection: LocalConnection): void {
    const { connectionId, handle, outbox } = connection;
    outbox.closed();
    this.#parts.channels.memberships.closed(connection);
    if (!this.#parts.directory.unregister(connectionId, handle)) return;
    this.#parts.events.emit("connectionclose", { connectionId });
  }

  checkHealth(): void {
    const { directory, options } = this.#parts;
    directory.verify();
    this.repairs += this.#parts.channels.audiences.verify();
    let stale = 0;
    try {
      for (const { connection, sink } of this.#health.stale(this.provider)) {
        stale++;
        if (sink === undefined) this.forget(connection);
        else this.#register(connection.connectionId, connection.details, sink, true);
      }
    } catch (thrown) {
      // The application's `ConnectionProvider` may throw, and that must not crash the process.
      options.logger.error("the health check failed", describeThrown(thrown));
    }
    this.repairs += stale;
    if (stale > 0) {
      options.logger.warn("the health check found connections whose socket was closed or replaced", {
        count: stale,
      });
    }
  }
}

/** Validates the arguments of `registerConnection()`, because JavaScript callers have no type checks. */
function checkRegistration(connectionId: string, details: unknown, sink: Partial<ConnectionSink>): void {
  const problem = typeof details !== "object" || details === null
    ? `the details must be an object such as { endpoint: "/chat" }, not ${shown(details)}`
    : "endpoint" in details && !String(details.endpoint ?? "/").startsWith("/")
    ? `an endpoint begins with a slash, unlike ${shown(details.endpoint)}`
    : typeof sink.bufferedBytes !== "number"
    ? "the socket has no bufferedBytes; wrap a WebSocket with `add` of a DefaultConnectionProvider"
    : undefined;
  if (problem === undefined) return;
  throw new FlotillaError("invalid-option", `cannot register connection ${shown(connectionId)}: ${problem}`);
}
