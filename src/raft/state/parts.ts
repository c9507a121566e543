/** The parts of the replicated state. */
import type { KeyValues } from "./key_values.ts";
import type { Leases } from "./leases.ts";
import type { Mark } from "./marks.ts";
import type { Members } from "./members.ts";
import type { Sessions } from "./sessions.ts";

export interface Parts {
  readonly clusterId: string;
  /** Ids of the clusters that this one was re-formed from: the latest 16, oldest first. */
  readonly lineage: readonly string[];
  readonly values: KeyValues;
  readonly leases: Leases;
  readonly sessions: Sessions;
  readonly members: Members;
  /** The capabilities that the leader has enabled, oldest first. */
  readonly capabilities: Set<string>;
  /** The index of the last command for the state machine; 0 if there was none. */
  machineIndex: number;
  /** The latest marks, oldest first. */
  marks: readonly Mark[];
  /** The token of the restore that holds back other writes to the map; 0 if there is none. */
  restore: number;
}

/** Returns the number of bytes that count towards `STATE_BYTES_MAX`. */
export function stateBytesOf({ values, leases }: Parts): number {
  return values.bytes + leases.bytes;
}
