/**
 * The frames that nodes exchange for Raft. The Raft messages that travel as datagrams are not defined here.
 */
import type { Bytes } from "../../lib/bytes.ts";
import { concatBytes } from "../../lib/bytes.ts";
import { decodeCbor, encodeCbor } from "../../lib/codec/cbor.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { asBoolean, asBytes, asList, asText, asTuple, asWhole } from "../../lib/codec/shape.ts";
import type { RaftId } from "../core/types.ts";
import {
  asClusterId,
  asIdentity,
  asNodeId,
  asPosition,
  asRaftId,
  type Identity,
  identityFields,
} from "./identity.ts";
import { LINEAGE_MAX, MEMBERS_MAX } from "../state/limits.ts";

export interface PlannedMember {
  readonly nodeId: string;
  readonly raftId: RaftId;
  readonly voter: boolean;
}

/** A proposal to form or re-form a cluster. */
export interface Plan {
  readonly clusterId: string;
  /** The id of the cluster to re-form, or null if the plan forms a new, empty cluster. */
  readonly from: string | null;
  /**
   * Term and index of the last entry in the coordinator's log. The re-formed cluster starts with the state
   * after that entry. Both are 0 for a new cluster.
   */
  readonly base: LogEnd;
  readonly members: readonly PlannedMember[];
}

export interface LogEnd {
  readonly term: number;
  readonly index: number;
}

/**
 * - `identity`: the sender's whole identity, sent at the start of a session and after each change.
 * - `propose`, `agree`, `withdraw`: the steps of forming a cluster (membership/founder.ts).
 * - `welcome`: tells the receiver that it is a member of `clusterId`, with the encoded snapshot from which it
 *   starts.
 * - `retire`: tells the receiver that `raftId` is not a member any more, according to the log up to `index`.
 *   `again`: whether the receiver may join at once with a new raftId.
 * - `message`: a Raft message that is too long for a datagram.
 * - `snapshot-taken`: the member `raftId` has received the snapshot at `index`. This does not mean that it
 *   could install the snapshot.
 * - `record-request`: asks a witness process to create, swap or remove its stored voting state (`Records`).
 * - `record`: the answer to a `record-request`. `content` is null if the witness has no such state.
 * - `part`: the next bytes of a frame that is too long to be sent at once. `total`: the length of that frame.
 * - `taken`: acknowledges parts. `bytes`: how much of the long frame has arrived.
 * - `recover`: lets the receiver re-form its cluster without a majority.
 * - `lull`: the leader of `term` has begun a lull (lull.ts). `stir`: the sender has ended it, or does not join it.
 */
export type RaftFrame =
  | { readonly kind: "identity"; readonly identity: Identity }
  | { readonly kind: "propose"; readonly plan: Plan }
  | { readonly kind: "agree"; readonly clusterId: string }
  | { readonly kind: "withdraw"; readonly clusterId: string }
  | {
    readonly kind: "welcome";
    readonly clusterId: string;
    readonly lineage: readonly string[];
    readonly snapshot: Bytes;
  }
  | {
    readonly kind: "retire";
    readonly clusterId: string;
    readonly lineage: readonly string[];
    readonly raftId: RaftId;
    readonly index: number;
    readonly again: boolean;
  }
  | { readonly kind: "message"; readonly clusterId: string; readonly message: Bytes }
  | { readonly kind: "snapshot-taken"; readonly raftId: RaftId; readonly index: number }
  | { readonly kind: "part"; readonly id: number; readonly total: number; readonly content: Bytes }
  | { readonly kind: "taken"; readonly id: number; readonly bytes: number }
  | {
    readonly kind: "record-request";
    /** Identifies the request. The answer has the same id. */
    readonly id: number;
    readonly action: (typeof ACTIONS)[number];
    readonly clusterId: string;
    readonly raftId: RaftId;
    readonly expected: string;
    readonly next: string;
  }
  | { readonly kind: "record"; readonly id: number; readonly content: string | null }
  | { readonly kind: "recover" }
  | { readonly kind: "lull"; readonly term: number }
  | { readonly kind: "stir" };

/**
 * Maximum bytes of a frame. This is several times the maximum size of the replicated state. It bounds the
 * memory that a peer can make this node use.
 */
const FRAME_BYTES_MAX = 268_435_456;
const ACTIONS = ["create", "swap", "remove"] as const;
const RECORD_BYTES_MAX = 128;

const KINDS: readonly RaftFrame["kind"][] = [
  "identity",
  "propose",
  "agree",
  "withdraw",
  "welcome",
  "retire",
  "message",
  "snapshot-taken",
  "record-request",
  "record",
  "part",
  "taken",
  "recover",
  "lull",
  "stir",
];

export function encodeFrame(frame: RaftFrame): Bytes {
  return concatBytes(Uint8Array.of(KINDS.indexOf(frame.kind)), encodeCbor(fieldsOf(frame)));
}

function fieldsOf(frame: RaftFrame): unknown[] {
  switch (frame.kind) {
    case "identity":
      return identityFields(frame.identity);
    case "propose": {
      const { clusterId, from, base, members } = frame.plan;
      const rows = members.map(({ nodeId, raftId, voter }) => [nodeId, raftId, voter]);
      return [clusterId, from, base.term, base.index, rows];
    }
    case "agree":
    case "withdraw":
      return [frame.clusterId];
    case "welcome":
      return [frame.clusterId, frame.lineage, frame.snapshot];
    case "retire":
      return [frame.clusterId, frame.lineage, frame.raftId, frame.index, frame.again];
    case "message":
      return [frame.clusterId, frame.message];
    case "snapshot-taken":
      return [frame.raftId, frame.index];
    case "record-request": {
      const { id, action, clusterId, raftId, expected, next } = frame;
      return [id, ACTIONS.indexOf(action), clusterId, raftId, expected, next];
    }
    case "record":
      return [frame.id, frame.content];
    case "part":
      return [frame.id, frame.total, frame.content];
    case "taken":
      return [frame.id, frame.bytes];
    case "lull":
      return [frame.term];
    case "recover":
    case "stir":
      return [];
  }
}

/** Decodes a frame. Throws `malformed` if it is invalid. */
export function decodeFrame(bytes: Uint8Array): RaftFrame {
  const kind = KINDS[bytes[0] ?? -1];
  if (kind === undefined) throw new FlotillaError("malformed", `unknown Raft frame kind ${shown(bytes[0])}`);
  const fields = decodeCbor(bytes.subarray(1));
  switch (kind) {
    case "identity":
      return { kind, identity: asIdentity(fields) };
    case "recover":
    case "stir":
      return { kind };
    case "lull":
      return { kind, term: asPosition(asTuple(fields, 1, "a lull")[0], "a term") };
    case "propose":
      return { kind, plan: asPlan(fields) };
    case "agree":
    case "withdraw":
      return { kind, clusterId: asClusterId(asTuple(fields, 1, "a formation")[0]) };
    case "welcome": {
      const [clusterId, lineage, snapshot] = asTuple(fields, 3, "a welcome");
      return {
        kind,
        clusterId: asClusterId(clusterId),
        lineage: asLineage(lineage),
        snapshot: asBytes(snapshot, "a snapshot"),
      };
    }
    case "retire": {
      const [clusterId, lineage, raftId, index, again] = asTuple(fields, 5, "a retirement");
      return {
        kind,
        clusterId: asClusterId(clusterId),
        lineage: asLineage(lineage),
        raftId: asRaftId(raftId),
        index: asPosition(index, "an index"),
        again: asBoolean(again, "a flag"),
      };
    }
    case "message": {
      const [clusterId, message] = asTuple(fields, 2, "a message");
      return { kind, clusterId: asClusterId(clusterId), message: asBytes(message, "a message") };
    }
    case "snapshot-taken": {
      const [raftId, index] = asTuple(fields, 2, "the receipt of a snapshot");
      return { kind, raftId: asRaftId(raftId), index: asPosition(index, "an index") };
    }
    case "record-request": {
      const [id, action, clusterId, raftId, expected, next] = asTuple(fields, 6, "a request to a witness");
      return {
        kind,
        id: asPosition(id, "a request's number"),
        action: ACTIONS[asWhole(action, 0, ACTIONS.length - 1, "an action")] as (typeof ACTIONS)[number],
        clusterId: asClusterId(clusterId),
        raftId: asRaftId(raftId),
        expected: asText(expected, RECORD_BYTES_MAX, "a record", 0),
        next: asText(next, RECORD_BYTES_MAX, "a record", 0),
      };
    }
    case "record": {
      const [id, content] = asTuple(fields, 2, "a witness's answer");
      return {
        kind,
        id: asPosition(id, "a request's number"),
        content: content === null ? null : asText(content, RECORD_BYTES_MAX, "a record", 0),
      };
    }
    case "part": {
      const [id, total, content] = asTuple(fields, 3, "a part");
      return {
        kind,
        id: asPosition(id, "a transfer"),
        total: asWhole(total, 1, FRAME_BYTES_MAX, "the length of a frame"),
        content: asBytes(content, "a part"),
      };
    }
    case "taken": {
      const [id, bytes] = asTuple(fields, 2, "a transfer's progress");
      return {
        kind,
        id: asPosition(id, "a transfer"),
        bytes: asWhole(bytes, 0, FRAME_BYTES_MAX, "its bytes"),
      };
    }
  }
}

function asLineage(value: unknown): string[] {
  return asList(value, "a lineage", LINEAGE_MAX).map(asClusterId);
}

function asPlan(value: unknown): Plan {
  const [clusterId, from, term, index, rows] = asTuple(value, 5, "a formation");
  return {
    clusterId: asClusterId(clusterId),
    from: from === null ? null : asClusterId(from),
    base: { term: asPosition(term, "a term"), index: asPosition(index, "an index") },
    members: asList(rows, "members", MEMBERS_MAX).map(asMember),
  };
}

function asMember(value: unknown): PlannedMember {
  const [nodeId, raftId, voter] = asTuple(value, 3, "a member");
  return {
    nodeId: asNodeId(nodeId),
    raftId: asRaftId(raftId),
    voter: asBoolean(voter, "a flag"),
  };
}
