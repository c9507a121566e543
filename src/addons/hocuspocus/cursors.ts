import type { Connection, Document } from "../../lib/runtime/packages/yjs.ts";
import { cursorsOf } from "./hocuspocus_adapter.ts";

/**
 * Ties each cursor to the connection that it has last come from. Hocuspocus does that only for a cursor that is new to
 * the document, which that of a client who has changed nodes is not.
 */
export class Cursors {
  readonly #document: Document;
  /** By the clientID of Yjs. */
  readonly #owners = new Map<number, Connection>();
  readonly #heard = new WeakSet<Connection>();

  constructor(document: Document) {
    this.#document = document;
  }

  /** The first cursors of a connection are its own, even if they are no news. y-websocket later repeats those of others. */
  heardFrom(connection: Connection, clients: Iterable<number>): void {
    if (!this.#heard.has(connection)) this.assign(clients, connection);
    this.#heard.add(connection);
  }

  /** Without `owner`, the cursors are gone, or belong to another node. */
  assign(clients: Iterable<number>, owner?: Connection): void {
    for (const client of clients) {
      const earlier = this.#owners.get(client);
      if (earlier !== undefined) cursorsOf(this.#document, earlier).delete(client);
      this.#owners.delete(client);
      if (owner === undefined || !this.#document.hasConnection(owner)) continue;
      cursorsOf(this.#document, owner).add(client);
      this.#owners.set(client, owner);
    }
  }
}
