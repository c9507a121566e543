import { FlotillaError, shown } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import { CONTROL, type Session } from "../link/contract.ts";
import type { Claims } from "./claims.ts";
import { equalDigests } from "./digest.ts";
import { UNFINISHED_SNAPSHOTS_MAX } from "./options.ts";
import type { ReplicationStats } from "./stats.ts";
import type { Owner } from "./table.ts";
import { type Change, type Claim, encodeFrame, type OwnerState } from "./wire.ts";

/**
 * Applies the frames of one peer to the table, during one session. The digest in each heartbeat
 * shows whether this node knows exactly the claims that the peer has. If not, the receiver requests a
 * snapshot.
 */
export class ClaimReceiver {
  readonly owner: Owner;
  /** Whether the latest snapshot is complete. If it is not, the table may lack claims of the peer. */
  synced = false;
  /** Whether the peer has changes that it could not send yet, because the lane is congested. */
  isBehind = false;
  readonly #session: Session;
  readonly #port: number;
  readonly #claims: Claims;
  readonly #logger: Logger;
  readonly #stats: ReplicationStats;
  /** The sequence number of the last change that was applied. Undefined before the first snapshot. */
  #number: number | undefined;
  #inSnapshot = false;
  #requested = false;
  /**
   * The number of consecutive failed snapshots. A snapshot has failed if this node's digest differs from the
   * peer's digest afterwards.
   */
  #failures = 0;
  /** How many heartbeats to ignore before the next request for a snapshot. */
  #heartbeatsToIgnore = 0;
  /** The sequence number of the change that the peer has asked this node to confirm. 0 if there is none. */
  #toConfirm = 0;

  constructor(session: Session, port: number, claims: Claims, logger: Logger, stats: ReplicationStats) {
    this.#session = session;
    this.#port = port;
    this.#claims = claims;
    this.#logger = logger;
    this.#stats = stats;
    this.owner = claims.table.open(session.nodeId);
  }

  /** Stores one of the peer's claims in the table. */
  put({ id, handle, stamp, value }: Claim): void {
    this.#claims.stamps.observe(stamp);
    const change = this.#claims.table.put(this.owner, id, handle, stamp, value);
    if (change !== undefined) this.#claims.changed(change);
  }

  remove(id: string): void {
    const change = this.#claims.table.remove(this.owner, id);
    if (change !== undefined) this.#claims.changed(change);
  }

  changes(first: number, changes: readonly Change[]): void {
    if (this.#number === undefined || first !== this.#number + 1) {
      return this.#requestSnapshot(`change ${first} came after change ${this.#number ?? "none"}`);
    }
    for (const change of changes) {
      if (change.kind === "put") this.put(change.claim);
      else this.remove(change.id);
    }
    this.#number += changes.length;
    this.#confirmIfApplied();
  }

  beginSnapshot(number: number): void {
    this.#number = number;
    this.#inSnapshot = true;
    this.synced = false;
    this.#requested = false;
    this.#claims.table.renew(this.owner);
    // The peer may abandon a snapshot and start a new one. The table keeps the claims from a few abandoned
    // snapshots until the new one is complete, so that claims rarely disappear in the meantime.
    this.#claims.table.settle(this.owner, UNFINISHED_SNAPSHOTS_MAX);
    this.#claims.sweepLater();
  }

  claims(claims: readonly Claim[]): void {
    if (!this.#inSnapshot) throw this.#outOfOrder("claims");
    for (const claim of claims) this.put(claim);
  }

  endSnapshot(state: OwnerState): void {
    if (!this.#inSnapshot) throw this.#outOfOrder("snapshot-end");
    this.#inSnapshot = false;
    this.synced = true;
    this.#stats.snapshotsReceived++;
    this.#claims.table.settle(this.owner);
    this.#claims.sweepLater();
    if (this.#agrees(state)) this.#failures = 0;
    else this.#heartbeatsToIgnore = 2 ** Math.min(++this.#failures, 8);
    this.#confirmIfApplied();
  }

  /** Handles a `confirm` frame: replies once this node has applied the peer's changes up to `number`. */
  confirm(number: number): void {
    this.#toConfirm = number;
    this.#confirmIfApplied();
  }

  /**
   * Tells the peer that its changes up to `#toConfirm` have been applied. Does nothing if some of them are
   * not applied yet, or if a snapshot is pending.
   */
  #confirmIfApplied(): void {
    const number = this.#toConfirm;
    if (number === 0 || this.#inSnapshot || this.#requested || (this.#number ?? 0) < number) return;
    this.#toConfirm = 0;
    this.#session.send(CONTROL, this.#port, encodeFrame({ kind: "confirmed", number }));
  }

  heartbeat(state: OwnerState): void {
    this.isBehind = false;
    if (this.#inSnapshot || this.#requested) return;
    if (this.#agrees(state)) {
      this.#failures = this.#heartbeatsToIgnore = 0;
      return;
    }
    // Backs off between snapshot requests if the digests still differ after a snapshot.
    if (this.#heartbeatsToIgnore > 0) this.#heartbeatsToIgnore--;
    else this.#requestSnapshot(`after change ${state.number} the peer has ${state.digest.count} entries`);
  }

  /** Requests a snapshot, unless one has already been requested or is being received. */
  #requestSnapshot(reason: string): void {
    if (this.#requested || this.#inSnapshot) return;
    this.#requested = true;
    this.#stats.repairs++;
    this.#logger.warn("the replica of a peer's claims is out of sync: requesting a snapshot", {
      peer: this.#session.nodeId,
      reason,
    });
    this.#session.send(CONTROL, this.#port, encodeFrame({ kind: "snapshot-request" }));
  }

  #agrees(state: OwnerState): boolean {
    const digest = this.#claims.table.digestOf(this.owner);
    return state.number === this.#number && equalDigests(state.digest, digest);
  }

  #outOfOrder(what: string): FlotillaError {
    const from = shown(this.#session.nodeId);
    return new FlotillaError(
      "malformed",
      `cannot apply a ${what} frame of node ${from}: no snapshot has begun`,
    );
  }
}
