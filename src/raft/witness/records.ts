/** The store of witness records: Redis (redis_records.ts) or a witness process (link_records.ts). */
import type { RaftId } from "../core/types.ts";

/**
 * Stores each witness's record: its term, vote and last acknowledged log position. Both nodes of the cluster
 * write to the same record. Each call is atomic. If a call rejects, the change may or may not have happened:
 * read the record to find out.
 */
export interface Records {
  /**
   * Creates a record. Resolves to false if it already exists. Must be called at most once for each raftId: a
   * record that is created again would have forgotten the witness's votes.
   */
  create(clusterId: string, raftId: RaftId, content: string): Promise<boolean>;
  /**
   * Compare-and-set: stores `next` if the record equals `expected`. Resolves to the record's content after
   * the call. Resolves to undefined if there is no record, or if a restart of the store may have lost the
   * record's latest changes.
   */
  swap(clusterId: string, raftId: RaftId, expected: string, next: string): Promise<string | undefined>;
  /**
   * Resolves to the content of a record. Resolves to undefined if there is no record, or if a restart of the
   * store may have lost the record's latest changes.
   */
  read(clusterId: string, raftId: RaftId): Promise<string | undefined>;
  remove(clusterId: string, raftId: RaftId): Promise<void>;
  /** Releases resources, such as a connection to the store. All later calls reject. */
  close(): void;
}
