import { BoundedMap } from "../../lib/collections/bounded_map.ts";
import { CONTROL, type Session } from "../../peers/link/contract.ts";
import { MEMBERS_PORT } from "../../peers/link/ports.ts";

/**
 * The one-byte frames by which a node tells a peer whether the node had joined the cluster before their session
 * began. They cannot be confused with the replication frames on `MEMBERS_PORT`, which never start with these
 * bytes.
 */
const ALREADY_JOINED = 255;
const STILL_JOINING = 254;

/**
 * The maximum number of unreachable nodes to remember. Guests and renamed nodes never return, so the oldest
 * entries must go. If a forgotten node restarts, clients are not warned that they may have missed publications.
 */
const UNREACHABLE_MAX = 1_000;

/**
 * Detects the end of a network partition, during which this node may have missed a peer's publications. A new
 * session with a peer counts as the end of a partition in two cases:
 * - Both nodes were already serving clients before the session began.
 * - The peer became unreachable and has restarted since. It may have kept publishing until the restart.
 */
export class Partitions {
  readonly #onHealed: () => void;
  /** The sessions that began after this node had joined the cluster. */
  readonly #lateSessions = new WeakSet<Session>();
  /**
   * Maps the nodeId of each lost peer to its incarnation (the id of its process). A new session alone does not
   * remove the entry, because the peer may stop before it has said whether it had joined.
   */
  readonly #unreachable = new BoundedMap<string>(UNREACHABLE_MAX);

  constructor(onHealed: () => void) {
    this.#onHealed = onHealed;
  }

  /** Must be called when a session begins. `hasJoined` is whether this node has joined the cluster. */
  up(session: Session, hasJoined: boolean): void {
    const incarnation = this.#unreachable.get(session.nodeId) ?? session.incarnation;
    if (incarnation !== session.incarnation) {
      this.#unreachable.delete(session.nodeId);
      this.#onHealed();
    }
    if (hasJoined) this.#lateSessions.add(session);
    session.send(CONTROL, MEMBERS_PORT, Uint8Array.of(hasJoined ? ALREADY_JOINED : STILL_JOINING));
  }

  /** Handles an `ALREADY_JOINED` or `STILL_JOINING` frame. Returns false for any other frame. */
  frame(session: Session, frame: Uint8Array): boolean {
    if (frame[0] !== ALREADY_JOINED && frame[0] !== STILL_JOINING) return false;
    this.#unreachable.delete(session.nodeId);
    if (this.#lateSessions.delete(session) && frame[0] === ALREADY_JOINED) this.#onHealed();
    return true;
  }

  /** Must be called when a session has ended, unless the peer has shut down after delivering everything. */
  lost({ nodeId, incarnation }: Session): void {
    this.#unreachable.set(nodeId, incarnation);
  }
}
