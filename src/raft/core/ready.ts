/** The core's output types: its pending work and the member's status. */
import type { Configuration } from "./configuration.ts";
import type { Entry, HardState, Message, RaftId, ReadState, Snapshot, SoftState } from "./types.ts";

/**
 * The work that is due. The code that runs the core must do it in this order:
 * - Persist `snapshot`, then `entries`, then `hardState`. `entries` replace all stored entries from the index
 *   of the first new entry on.
 * - Apply `snapshot` or `committedEntries`. Call `applyConfChange()` for each configuration change among
 *   them.
 * - Send `messages` and answer `readStates`.
 * - Call `advance()`.
 *
 * If `mustSync` is set, everything written so far, including the content of earlier `Ready` objects, must be
 * durable before anything is applied or sent (thesis, 3.8). Without `mustSync`, a crash may lose what was
 * written.
 */
export interface Ready {
  /** The leader and this member's role; undefined if neither has changed. They are not persisted. */
  readonly softState: SoftState | undefined;
  readonly hardState: HardState | undefined;
  readonly snapshot: Snapshot | undefined;
  readonly entries: readonly Entry[];
  readonly committedEntries: readonly Entry[];
  readonly messages: readonly Message[];
  readonly readStates: readonly ReadState[];
  readonly mustSync: boolean;
}

export interface RaftStatus {
  readonly id: RaftId;
  readonly term: number;
  readonly vote: RaftId;
  readonly commit: number;
  readonly applied: number;
  readonly lastIndex: number;
  readonly softState: SoftState;
  readonly configuration: Configuration;
  /** The member that leadership is being transferred to; 0 if there is no transfer. */
  readonly transferee: RaftId;
}
