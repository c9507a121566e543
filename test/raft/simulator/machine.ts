/**
 * A simulated machine. It has a disk, a clock with its own speed, and a Raft member that runs until the
 * machine crashes.
 */
import type {
  ConfChange,
  ConfState,
  Entry,
  Message,
  RaftId,
  Snapshot,
} from "../../../src/raft/core/types.ts";
import type { RawNode } from "../../../src/raft/core/raw_node.ts";
import type { Ready } from "../../../src/raft/core/ready.ts";
import { EMPTY_CONF_STATE } from "../../../src/raft/core/configuration.ts";
import { SimDisk } from "./disk.ts";

export class Machine {
  readonly index: number;
  raftId: RaftId;
  disk: SimDisk = new SimDisk();
  /** The running member, or undefined while the machine is down. */
  raw: RawNode | undefined;
  /**
   * Identifies the machine's current run, from boot to crash. Events scheduled in an earlier run are ignored.
   */
  run = 0;
  /** The speed of the machine's clock relative to simulated time. */
  rate = 1;
  pausedUntil = 0;
  /** The number of clock ticks that passed while the machine was paused. */
  missedTicks = 0;
  /** Messages that arrived while the machine was paused. */
  backlog: Message[] = [];
  /** The `Ready` that the machine is writing to its disk. */
  writing: Ready | undefined;
  state: AppliedState = FRESH;
  /**
   * The last configuration change that the member was asked to propose since it booted. The change may not be
   * on the disk yet.
   */
  asked: ConfChange | undefined;
  /** Whether the machine has failed permanently. */
  dead = false;

  constructor(index: number, raftId: RaftId) {
    this.index = index;
    this.raftId = raftId;
  }
}

/** The state of the state machine: a hash of all applied entries, and the configuration. */
export interface AppliedState {
  readonly index: number;
  readonly term: number;
  readonly hash: number;
  readonly confState: ConfState;
}

export const FRESH: AppliedState = { index: 0, term: 0, hash: 0, confState: EMPTY_CONF_STATE };

export function hashAfter(hash: number, entry: Entry): number {
  let mixed = Math.imul(hash ^ entry.index, 0x01000193) ^ Math.imul(entry.term, 0x85ebca6b);
  if (entry.type === "normal") { for (const byte of entry.data) mixed = Math.imul(mixed ^ byte, 0x01000193); }
  else for (const { id } of entry.change.steps) mixed = Math.imul(mixed ^ id, 0x01000193);
  return mixed | 0;
}

export function snapshotOf({ index, term, hash, confState }: AppliedState): Snapshot {
  const data = new Uint8Array(4);
  new DataView(data.buffer).setInt32(0, hash);
  return { index, term, confState, data };
}

export function stateOf({ index, term, confState, data }: Snapshot): AppliedState {
  return { index, term, confState, hash: new DataView(data.buffer).getInt32(0) };
}
