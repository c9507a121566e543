import type { Bans } from "../delivery/bans/bans.ts";
import type { PortService } from "../peers/rpc/service.ts";
import type { Channels } from "../delivery/channel/channels.ts";
import type { CarriedConnection, RedeemedConnection } from "../delivery/channel/transfers.ts";
import type { LocalConnection } from "../delivery/connection/local_connection.ts";
import type { Outboxes } from "../delivery/connection/outboxes.ts";
import type { ConnectionDetails, ConnectionSink } from "../delivery/connection/sink.ts";
import type { Directory } from "../delivery/directory/directory.ts";
import { FlotillaError, shown } from "../lib/errors.ts";
import type { Links } from "../peers/link/contract.ts";
import type { Connection } from "./connection.ts";
import type { OwnConnections } from "./own_connections.ts";
import { type Bearer, HANDOVER_MS_MAX, issuerOf, type Redemption } from "./tickets.ts";

/** Calls `Departures.redeem` and `Departures.release` of other nodes. */
export type MoveRequests = PortService<{
  readonly redeem: (redemption: Redemption) => CarriedConnection;
  readonly release: (ticket: string) => Promise<void>;
}>;

interface Parts {
  readonly links: Pick<Links, "nodeId" | "session">;
  readonly directory: Pick<Directory, "follow">;
  readonly outboxes: Pick<Outboxes, "open">;
  readonly channels: Pick<Channels, "transfers" | "memberships">;
  readonly bans: Pick<Bans, "now" | "effects">;
  readonly connections: Pick<OwnConnections, "adopt">;
  readonly requests: MoveRequests;
  readonly takesClients: () => boolean;
}

/** The new node's part in a move without loss: see README.md. */
export class Arrivals {
  readonly #parts: Parts;
  /** The connections that get publications already, but are not registered yet. By connectionId. */
  readonly #standbys = new Map<string, LocalConnection>();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Redeems a client's ticket at its issuer. Rejects with `unauthorized` if the issuer refuses it. */
  async redeem(ticket: string, bearer: Bearer): Promise<RedeemedConnection> {
    const { bans, links, requests } = this.#parts;
    const issuer = issuerOf(ticket);
    // Also refuses this node's own tickets, which a load balancer may bring back.
    if (links.session(issuer) === undefined) {
      throw new FlotillaError("not-found", `cannot move: ${shown(issuer)} is not another node; try again`);
    }
    const redemption: Redemption = { ...bearer, ticket, nodeId: links.nodeId };
    const askedAt = bans.now();
    return { ...await requests.call(issuer, "redeem", redemption), askedAt };
  }

  /**
   * Subscribes the new connection, and registers it once the old one has all earlier publications. Calls `registered`
   * in the same turn. If the call rejects, the old node keeps the connection.
   */
  async takeOver(
    ticket: string,
    redeemed: RedeemedConnection,
    details: ConnectionDetails,
    sink: ConnectionSink,
    registered: () => void,
  ): Promise<void> {
    const { bans, channels, connections, outboxes, requests, takesClients } = this.#parts;
    const { connectionId } = redeemed;
    // Two connections with one id share their entries in the table of members, so the earlier one must leave first.
    this.#giveUp(this.#standbys.get(connectionId));
    const standby = { connectionId, handle: 0, details, outbox: outboxes.open(sink), provided: false };
    this.#standbys.set(connectionId, standby);
    const unfollow = this.#parts.directory.follow(connectionId);
    try {
      const confirmed = channels.transfers.standBy(standby, redeemed);
      // The standby gets publications from now on.
      bans.effects.catchUp(standby, redeemed.survived);
      await confirmed;
      await requests.call(issuerOf(ticket), "release", ticket, { timeoutMs: HANDOVER_MS_MAX });
      bans.effects.catchUp(standby, redeemed.survived);
      if (!standby.outbox.open || !takesClients()) {
        throw new FlotillaError(
          "closed",
          "cannot move: the new connection or its node is closing; try again",
        );
      }
      connections.adopt(standby);
    } catch (thrown) {
      this.#giveUp(standby);
      throw thrown;
    } finally {
      unfollow?.();
    }
    this.#standbys.delete(connectionId);
    channels.transfers.endStandby(standby);
    registered();
  }

  /** Must be called when the socket that was passed to `takeOver()` has closed. */
  closed({ id, sink }: Connection): void {
    const standby = this.#standbys.get(id);
    if (standby?.outbox.sink === sink) this.#giveUp(standby);
  }

  #giveUp(standby: LocalConnection | undefined): void {
    if (standby === undefined || this.#standbys.get(standby.connectionId) !== standby) return;
    const { channels } = this.#parts;
    this.#standbys.delete(standby.connectionId);
    standby.outbox.closed();
    channels.transfers.endStandby(standby);
    channels.memberships.closed(standby);
  }
}
