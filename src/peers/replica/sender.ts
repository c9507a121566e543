import type { Bytes } from "../../lib/bytes.ts";
import type { Session } from "../link/contract.ts";
import type { Claims } from "./claims.ts";
import {
  CHANGE_BYTES_PER_PIECE,
  FRAME_BYTES_MAX,
  LANE_PENDING_BYTES_MAX,
  OUT_OF_TURN_PENDING_BYTES_MAX,
  SNAPSHOT_PENDING_BYTES_MAX,
} from "./options.ts";
import { SharedLane } from "./shared_lane.ts";
import type { ReplicationStats } from "./stats.ts";
import { type Claim, encodeFrame, EntriesWriter } from "./wire.ts";

const sharedLanes = new WeakMap<Session, SharedLane>();

/**
 * Sends this node's own claims to one peer, during one session: first a snapshot in pieces, then the frames
 * of the log.
 *
 * Claims may change while the snapshot is being sent. The changes are sent before the next piece, so that the
 * peer can apply all frames in the order in which they arrive.
 *
 * Sending pauses while the tables have `LANE_PENDING_BYTES_MAX` bytes queued on the control lane, and a snapshot
 * pauses earlier. If the log drops unsent changes during the pause, the peer gets a new snapshot.
 */
export class ClaimSender {
  readonly #port: number;
  readonly #claims: Claims;
  readonly #stats: ReplicationStats;
  readonly #lane: SharedLane;
  /** The sequence number of the last change that was sent. */
  #number = 0;
  /** The rest of the snapshot that is being sent. */
  #snapshot: IterableIterator<Claim> | undefined;
  #snapshotWanted = true;
  /** Once `SharedLane.changeBytes` reaches this value, the snapshot's next piece has the same priority as changes. */
  #pieceDueAt = 0;
  /** The sequence number of the change that the peer was last asked to confirm. */
  #toConfirm = 0;
  /** Whether the peer has been told that this sender is behind. */
  #isBehind = false;

  constructor(session: Session, port: number, claims: Claims, stats: ReplicationStats) {
    this.#port = port;
    this.#claims = claims;
    this.#stats = stats;
    this.#lane = sharedLanes.get(session) ?? new SharedLane(session);
    sharedLanes.set(session, this.#lane);
  }

  /**
   * The sequence number of the last change sent to the peer. The log need not keep earlier changes for this
   * peer.
   */
  get number(): number {
    return this.#number;
  }

  /** Called when the peer requests a snapshot. Does nothing if a snapshot is already being sent. */
  request(): void {
    if (this.#snapshot === undefined) this.#snapshotWanted = true;
  }

  /**
   * Sends frames until the lane's backlog reaches its limit. Returns true if nothing is left to send, or if a
   * send failed because the session has ended. Call `ChangeLog.seal()` first.
   */
  pump(): boolean {
    const { log } = this.#claims;
    const [next = this] = this.#lane.waiting;
    const pendingBytesMax = next === this ? LANE_PENDING_BYTES_MAX : OUT_OF_TURN_PENDING_BYTES_MAX;
    while (this.#lane.pendingBytes < pendingBytesMax) {
      this.#lane.waiting.delete(this);
      if (this.#number < log.number && !this.#snapshotWanted) {
        const frame = log.after(this.#number);
        this.#lane.changeBytes += frame?.bytes.byteLength ?? 0;
        if (frame === undefined) this.#snapshotWanted = true;
        else if (this.#send(frame.bytes)) this.#number = frame.last;
        else return true;
      } else if (this.#snapshotWanted) {
        if (!this.#begin()) return true;
      } else if (this.#snapshot !== undefined) {
        if (this.#mustPauseSnapshot) return false;
        if (!this.#continue(this.#snapshot)) return true;
      } else {
        return true;
      }
    }
    const isDone = this.#number === log.number && !this.#snapshotWanted && this.#snapshot === undefined;
    if (!isDone) this.#lane.waiting.add(this);
    return isDone;
  }

  get #mustPauseSnapshot(): boolean {
    if (this.#lane.changeBytes >= this.#pieceDueAt) return false;
    return this.#lane.pendingBytes >= SNAPSHOT_PENDING_BYTES_MAX;
  }

  /** Sends a heartbeat. Call this only if `pump()` has just returned true. */
  heartbeat(): void {
    this.#isBehind = false;
    this.#send(encodeFrame({ kind: "heartbeat", state: this.#claims.state }));
  }

  /** Sends a `behind` frame when a backlog begins, and a heartbeat when the backlog has been sent. */
  report(isBehind: boolean): void {
    if (isBehind === this.#isBehind) return;
    if (!isBehind) return this.heartbeat();
    this.#isBehind = true;
    this.#send(encodeFrame({ kind: "behind" }));
  }

  /**
   * Asks the peer to reply once it has applied the changes up to `number`. Never asks twice for the same
   * changes. These changes must have been sent already.
   */
  confirm(number: number): void {
    if (number <= this.#toConfirm) return;
    this.#toConfirm = number;
    this.#send(encodeFrame({ kind: "confirm", number }));
  }

  #begin(): boolean {
    this.#snapshotWanted = false;
    this.#number = this.#claims.log.number;
    this.#snapshot = this.#claims.table.claimsOf(this.#claims.self);
    this.#pieceDueAt = this.#lane.changeBytes + CHANGE_BYTES_PER_PIECE;
    this.#stats.snapshotsSent++;
    return this.#send(encodeFrame({ kind: "snapshot-begin", number: this.#number }));
  }

  /**
   * Sends the next piece of the snapshot, or the frame that ends the snapshot. Returns false if the session
   * has ended.
   */
  #continue(claims: IterableIterator<Claim>): boolean {
    this.#pieceDueAt = Math.min(this.#pieceDueAt, this.#lane.changeBytes) + CHANGE_BYTES_PER_PIECE;
    const entries = new EntriesWriter();
    entries.beginClaims();
    const empty = entries.bytes;
    while (entries.bytes < FRAME_BYTES_MAX) {
      const next = claims.next();
      if (next.done) {
        this.#snapshot = undefined;
        break;
      }
      const { id, handle, stamp, value } = next.value;
      entries.put(id, handle, stamp, value);
    }
    if (entries.bytes > empty && !this.#send(entries.take())) return false;
    if (this.#snapshot !== undefined) return true;
    return this.#send(encodeFrame({ kind: "snapshot-end", state: this.#claims.state }));
  }

  /** Sends a frame. Returns false if the session has ended. */
  #send(frame: Bytes): boolean {
    this.#stats.framesSent++;
    return this.#lane.send(this.#port, frame);
  }
}
