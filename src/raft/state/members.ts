/** The member records in the replicated state, and the raftIds that were permanently removed. */
import { checked, type Codec, FLAG, nullable, oneOf, record, text } from "../../lib/codec/codec.ts";
import { isNodeId } from "../../lib/ids.ts";
import { PUBLIC_URL_BYTES_MAX } from "../../lib/limits.ts";
import { wrong } from "../../lib/codec/shape.ts";
import type { RaftId } from "../core/types.ts";
import { label, RAFT_ID } from "./fields.ts";
import { INCARNATION_BYTES_MAX, MEMBERS_MAX, REMOVED_MEMBERS_MAX } from "./limits.ts";

const STATUSES = ["up", "down", "draining"] as const;

export interface MemberRecord {
  readonly raftId: RaftId;
  readonly nodeId: string;
  /** The node's public URL, at most 2,048 bytes of UTF-8. Null if the node has none. */
  readonly publicUrl: string | null;
  /** Identifies this run of the node. 1 to 64 bytes of UTF-8. */
  readonly incarnation: string;
  readonly status: (typeof STATUSES)[number];
  /** A witness votes and stores log positions, but does not hold the state. */
  readonly witness: boolean;
}

export class Members {
  readonly #records: Map<RaftId, MemberRecord> = new Map();
  /** Removed members, oldest first. */
  readonly #removed: Set<RaftId> = new Set();

  get size(): number {
    return this.#records.size;
  }

  get(raftId: RaftId): MemberRecord | undefined {
    return this.#records.get(raftId);
  }

  /** All members, in ascending order of raftId. */
  all(): Iterable<MemberRecord> {
    return [...this.#records.values()].sort((a, b) => a.raftId - b.raftId);
  }

  isRemoved(raftId: RaftId): boolean {
    return this.#removed.has(raftId);
  }

  /** The latest 1,024 removed members, oldest first. */
  removed(): Iterable<RaftId> {
    return this.#removed;
  }

  /**
   * Adds or replaces a member's record. Refuses a raftId that was removed, so that a late command cannot add
   * it again.
   */
  set(member: MemberRecord): "set" | "removed" | "full" {
    const { raftId } = member;
    if (this.#removed.has(raftId)) return "removed";
    if (this.#records.size >= MEMBERS_MAX && !this.#records.has(raftId)) return "full";
    this.#records.set(raftId, member);
    return "set";
  }

  remove(raftId: RaftId): void {
    this.#records.delete(raftId);
    if (this.#removed.has(raftId)) return;
    this.#removed.add(raftId);
    if (this.#removed.size <= REMOVED_MEMBERS_MAX) return;
    for (const oldest of this.#removed) {
      this.#removed.delete(oldest);
      break;
    }
  }

  /**
   * Replaces the member list with `members`. Marks every omitted member as removed, and clears that mark for
   * every listed member.
   */
  replace(members: readonly MemberRecord[]): void {
    const kept = new Set(members.map(({ raftId }) => raftId));
    for (const raftId of [...this.#records.keys()]) if (!kept.has(raftId)) this.remove(raftId);
    for (const member of members) {
      this.#removed.delete(member.raftId);
      this.set(member);
    }
  }
}

export const MEMBER: Codec<MemberRecord> = record({
  raftId: RAFT_ID,
  nodeId: checked(text("a nodeId"), (nodeId) => {
    if (!isNodeId(nodeId)) throw wrong("a nodeId", nodeId);
  }),
  publicUrl: nullable(label("a public URL", PUBLIC_URL_BYTES_MAX)),
  incarnation: label("an incarnation", INCARNATION_BYTES_MAX),
  status: oneOf("status", STATUSES),
  witness: FLAG,
});
