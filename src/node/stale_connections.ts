import type { LocalConnection } from "../delivery/connection/local_connection.ts";
import type { Outbox } from "../delivery/connection/outbox.ts";
import type { ConnectionProvider, ConnectionSink } from "../delivery/connection/sink.ts";
import type { Directory } from "../delivery/directory/directory.ts";

/**
 * The maximum number of connections checked per `stale()` call. A full batch blocks the event loop for about
 * 20 ms.
 */
const CHECKED_PER_CALL = 16_384;

/** A connection whose registered socket has closed or has been replaced. */
export interface StaleConnection {
  readonly connection: LocalConnection;
  /** The connection's new socket. Undefined if the old socket closed without a replacement. */
  readonly sink: ConnectionSink | undefined;
}

/** Finds local connections whose socket was closed or replaced without the cluster being notified. */
export class ConnectionHealth {
  readonly #directory: Pick<Directory, "localConnections">;
  /** The handle of the last connection that the current pass has checked. */
  #checkedHandle = 0;
  /** The outboxes whose sockets were already closing at an earlier health check. */
  readonly #closing = new WeakSet<Outbox>();

  constructor(directory: Pick<Directory, "localConnections">) {
    this.#directory = directory;
  }

  /**
   * Checks the next `CHECKED_PER_CALL` connections, or fewer at the end of a pass over all connections.
   * Connections may be registered and unregistered between the calls. If the application's
   * `ConnectionProvider` throws for some connections, the others are still checked, and the first error is
   * thrown at the end.
   */
  *stale(provider: ConnectionProvider | undefined): IterableIterator<StaleConnection> {
    const errors: unknown[] = [];
    let count = 0;
    for (const connection of this.#directory.localConnections()) {
      const { connectionId, handle, outbox, provided } = connection;
      if (handle <= this.#checkedHandle) continue;
      if (++count > CHECKED_PER_CALL) break;
      this.#checkedHandle = handle;
      let { sink }: { sink: ConnectionSink | undefined } = outbox;
      try {
        if (provided) sink = provider?.get(connectionId);
      } catch (thrown) {
        errors.push(thrown);
      }
      if (sink !== outbox.sink) yield { connection, sink };
      else if (this.#hasEnded(outbox)) yield { connection, sink: undefined };
    }
    if (count <= CHECKED_PER_CALL) this.#checkedHandle = 0;
    if (errors.length > 0) throw errors[0];
  }

  /**
   * Whether the socket has been closing or closed since the previous health check. One check is not enough:
   * a socket refuses messages during an ordinary closing handshake, and is unregistered only afterwards.
   */
  #hasEnded(outbox: Outbox): boolean {
    // A closed socket that still has a backlog is not stale: it unregisters itself after handling the backlog.
    if (outbox.open || outbox.departing || outbox.sink.isPaused === true) return false;
    if (this.#closing.has(outbox)) return true;
    this.#closing.add(outbox);
    return false;
  }
}
