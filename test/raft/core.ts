/**
 * The Raft core under test. The simulator and the scripted scenarios take the core as an argument, so that
 * they can also run a copy with a planted bug. Only `RawNode` is taken from that copy.
 */
import { RawNode } from "../../src/raft/core/raw_node.ts";

export interface Core {
  readonly RawNode: typeof RawNode;
}

export const realCore: Core = { RawNode };
