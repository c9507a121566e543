import type { LocalConnection } from "../connection/local_connection.ts";
import type { Outbox } from "../connection/outbox.ts";
import type { ConnectionDetails } from "../connection/sink.ts";
import { NONE } from "../../lib/collections/id_index.ts";
import { isPlainObject } from "../../lib/plain_object.ts";
import type { Claims } from "../../peers/replica/claims.ts";
import { checkDetails } from "./details.ts";
import { checkConnectionId } from "./ids.ts";

/**
 * Registers and unregisters this node's own connections. Keeps the local list of connections in sync with the
 * replicated table of claims, which tells other nodes where each connection is.
 */
export class OwnConnections {
  readonly #claims: Claims;
  /** Called after a local connection is removed because another node made a newer claim on its id. */
  readonly #lost: (connection: LocalConnection) => void;
  /**
   * The connections by handle, in the order of registration. To find a connection by its id, first get its
   * handle from `#claims.table`.
   */
  readonly #connections = new Map<number, LocalConnection>();
  #lastHandle = 0;

  constructor(claims: Claims, lost: (connection: LocalConnection) => void) {
    this.#claims = claims;
    this.#lost = lost;
    // This must be the first listener of the table. It removes a local connection whose id another node has
    // taken over, so that later listeners no longer see that connection.
    claims.onChange(({ id: connectionId }) => {
      if (claims.table.contested(connectionId)) this.#concede(connectionId);
    });
  }

  /** The handle of the most recently registered connection, or 0 if none has been registered. */
  get lastHandle(): number {
    return this.#lastHandle;
  }

  /**
   * Returns the connections in the order of their handles. Connections may be added and removed during the
   * iteration.
   */
  connections(): IterableIterator<LocalConnection> {
    return this.#connections.values();
  }

  /** Returns the handles of the connections, in ascending order. */
  handles(): IterableIterator<number> {
    return this.#connections.keys();
  }

  byHandle(handle: number): LocalConnection | undefined {
    return this.#connections.get(handle);
  }

  get(connectionId: string): LocalConnection | undefined {
    const slot = this.#slotOf(connectionId);
    return slot === NONE ? undefined : this.#connections.get(this.#claims.table.handleAt(slot));
  }

  /** See `Directory.register`. */
  register(
    connectionId: string,
    details: ConnectionDetails,
    outbox: Outbox,
    provided: boolean,
  ): LocalConnection {
    checkConnectionId(connectionId);
    checkDetails(connectionId, details);
    const replaced = this.get(connectionId);
    if (replaced !== undefined) this.#connections.delete(replaced.handle);
    // Copies the tags. Otherwise, the application could later add invalid tags to its own object, and peers
    // would refuse them. A class instance is copied even if it is frozen: if it is iterable, CBOR would encode it
    // as an array.
    const kept = Object.isFrozen(details.tags) && isPlainObject(details.tags)
      ? details
      : { ...details, tags: Object.freeze({ ...details.tags }) };
    const connection = { connectionId, handle: ++this.#lastHandle, details: kept, outbox, provided };
    this.#connections.set(connection.handle, connection);
    this.#claims.put(connectionId, connection.handle);
    return connection;
  }

  /** See `Directory.unregister`. */
  unregister(connectionId: string, handle: number | undefined): boolean {
    const connection = this.get(connectionId);
    if (connection === undefined || (handle !== undefined && connection.handle !== handle)) return false;
    this.#release(connection);
    return true;
  }

  /** Removes the local connection with this id if another node has made a newer claim on the id. */
  #concede(connectionId: string): void {
    const connection = this.get(connectionId);
    if (connection === undefined) return;
    if (this.#slotOf(connectionId) === this.#claims.table.winner(connectionId)) return;
    this.#release(connection);
    this.#lost(connection);
  }

  #slotOf(connectionId: string): number {
    return this.#claims.table.claim(this.#claims.self, connectionId);
  }

  #release({ connectionId, handle }: LocalConnection): void {
    this.#connections.delete(handle);
    this.#claims.remove(connectionId);
  }
}
