/** Cumulative counters for one replicated table. */
export interface ReplicationStats {
  /** How many snapshots this node requested because its copy of a peer's claims was wrong. */
  repairs: number;
  snapshotsSent: number;
  snapshotsReceived: number;
  /** How many frames with changes, snapshots, heartbeats or confirmation requests were sent. */
  framesSent: number;
}

export function emptyReplicationStats(): ReplicationStats {
  return { repairs: 0, snapshotsSent: 0, snapshotsReceived: 0, framesSent: 0 };
}
