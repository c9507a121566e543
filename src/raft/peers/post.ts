/**
 * Sends Raft's messages and frames over the links. Small messages travel as datagrams, and larger ones on the
 * streams lane (the link's queue for streams). Snapshots are split into parts.
 */
import { type Bytes, concatBytes, hex, unhex } from "../../lib/bytes.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { CONTROL, type Session, STREAMS } from "../../peers/link/contract.ts";
import type { RawNode } from "../core/raw_node.ts";
import type { AppendMessage, Message, RaftId } from "../core/types.ts";
import { MARKS_CAPABILITY } from "../state/marks.ts";
import { decodeFrame, encodeFrame, type RaftFrame } from "./frames.ts";
import type { Identity } from "./identity.ts";
import { decodeMessage, encodeMessage } from "./message_codec.ts";
import type { PeerTable } from "./peer_table.ts";
import { PART_BYTES, Transfers } from "./transfers.ts";

const CLUSTER_ID_BYTES = 8;

/** The methods of the Raft core that `Post` needs to report whether messages and snapshots were delivered. */
type Sender = Pick<RawNode, "progress" | "reportUnreachable" | "reportGone" | "reportSnapshot">;

interface LargeAppend {
  readonly session: Session;
  readonly term: number;
  /** Index of the last entry in the append. */
  readonly last: number;
}

export class Post {
  readonly #port: number;
  readonly #peers: PeerTable;
  readonly #transfers: Transfers;
  /** Maps a member's raftId to the link session on which this node is sending it a snapshot. */
  readonly #snapshots = new Map<RaftId, Session>();
  /** For each member, the latest append that was too long for a datagram. */
  readonly #largeAppends = new Map<RaftId, LargeAppend>();
  /** The encoded id of the cluster, which comes before each message in a datagram. */
  #prefix: { readonly clusterId: string; readonly bytes: Bytes } | undefined;

  constructor(port: number, peers: PeerTable) {
    this.#port = port;
    this.#peers = peers;
    this.#transfers = new Transfers(port);
  }

  /** Sends a Raft message. Delivery is not guaranteed. */
  message(clusterId: string, message: Message, raw: Sender): void {
    const peer = this.#peers.byRaftId(message.to);
    if (peer === undefined) return this.#undeliverable(message, raw);
    const { session } = peer;
    const bytes = encodeMessage(message);
    if (message.type === "snapshot") {
      this.#snapshots.set(message.to, session);
      return this.frame(session, { kind: "message", clusterId, message: bytes });
    }
    if (!this.#mustQueue(session, message, raw)) {
      if (session.datagram(this.#port, this.#addressed(clusterId, bytes)) || !mayBeLong(message)) return;
      if (message.type === "append") this.#noteLarge(session, message);
    }
    const frame = encodeFrame({ kind: "message", clusterId, message: bytes });
    if (session.send(STREAMS, this.#port, frame) !== "sent") this.#undeliverable(message, raw);
  }

  /**
   * Sends a frame, in parts if it is long. A long frame is dropped if another long frame of the same kind is
   * still in flight to that peer. All other frames arrive unless the session ends.
   */
  frame(session: Session, frame: RaftFrame): void {
    const bytes = encodeFrame(
      frame.kind === "identity" ? { ...frame, identity: readableBy(session, frame.identity) } : frame,
    );
    if (bytes.byteLength > PART_BYTES) this.#transfers.send(session, frame.kind, bytes);
    else session.send(CONTROL, this.#port, bytes);
  }

  /**
   * Decodes a received frame. A large frame arrives in parts, and this method returns undefined until the
   * last part is there. Also returns undefined for a `taken` frame, which acknowledges parts. Throws
   * `malformed`.
   */
  receive(session: Session, payload: Bytes): RaftFrame | undefined {
    const frame = decodeFrame(payload);
    if (frame.kind === "taken") return void this.#transfers.taken(session, frame);
    if (frame.kind !== "part") return frame;
    const whole = this.#transfers.receive(session, frame);
    return whole && decodeFrame(whole);
  }

  /** Continues sending after the queue of a link was full. */
  writable(): void {
    this.#transfers.resume();
  }

  /** Decodes a datagram. Throws `malformed` if it is invalid. */
  openDatagram(payload: Bytes): { clusterId: string; message: Message } {
    if (payload.byteLength <= CLUSTER_ID_BYTES) {
      throw new FlotillaError(
        "malformed",
        `cannot read a Raft datagram: it has only ${shown(payload.byteLength)} bytes`,
      );
    }
    const clusterId = hex(payload.subarray(0, CLUSTER_ID_BYTES));
    return { clusterId, message: this.open(payload.subarray(CLUSTER_ID_BYTES)) };
  }

  /** Decodes a Raft message. Throws `malformed` if it is invalid. */
  open(message: Uint8Array): Message {
    return decodeMessage(message);
  }

  /** Called when the member `raftId` has received the snapshot that this node sent. */
  snapshotTaken(session: Session, raftId: RaftId, raw: Sender | undefined): void {
    if (this.#snapshots.get(raftId) !== session) return;
    this.#snapshots.delete(raftId);
    raw?.reportSnapshot(raftId, true);
  }

  /**
   * Called when a peer disconnects. Tells the Raft core that the peer is gone, and that any snapshot
   * being sent to the peer is lost.
   */
  down(session: Session, raw: Sender | undefined): void {
    this.#transfers.down(session);
    const raftId = this.#peers.down(session);
    if (raftId !== undefined) raw?.reportGone(raftId);
    for (const [to, append] of this.#largeAppends) {
      if (append.session === session) this.#largeAppends.delete(to);
    }
    for (const [to, carrier] of this.#snapshots) {
      if (carrier !== session) continue;
      this.#snapshots.delete(to);
      raw?.reportSnapshot(to, false);
    }
  }

  /**
   * Whether an append must use the streams lane because an earlier, large append on that lane is still
   * unacknowledged. A datagram could overtake the large append. The follower would then reject the datagram,
   * and the leader would resend the large append.
   */
  #mustQueue(session: Session, message: Message, raw: Sender): boolean {
    if (message.type !== "append") return false;
    const large = this.#largeAppends.get(message.to);
    if (large === undefined) return false;
    if (large.session === session && large.term === message.term && matchOf(raw, message.to) < large.last) {
      return true;
    }
    this.#largeAppends.delete(message.to);
    return false;
  }

  #noteLarge(session: Session, { to, term, index, entries }: AppendMessage): void {
    this.#largeAppends.set(to, { session, term, last: index + entries.length });
  }

  #undeliverable(message: Message, raw: Sender): void {
    if (message.type === "snapshot") raw.reportSnapshot(message.to, false);
    else raw.reportUnreachable(message.to);
  }

  #addressed(clusterId: string, message: Bytes): Bytes {
    if (this.#prefix?.clusterId !== clusterId) {
      this.#prefix = { clusterId, bytes: unhex(clusterId) };
    }
    return concatBytes(this.#prefix.bytes, message);
  }
}

/**
 * Whether the message may be too long for a datagram. Appends and proposals may be, because they carry
 * entries.
 */
function mayBeLong({ type }: Message): boolean {
  return type === "append" || type === "propose";
}

/** The index up to which the log of the member `raftId` is known to equal the leader's. */
function matchOf(raw: Sender, raftId: RaftId): number {
  for (const [id, { match }] of raw.progress()) if (id === raftId) return match;
  return 0;
}

function readableBy({ capabilities }: Session, identity: Identity): Identity {
  return {
    ...identity,
    standing: capabilities.has(MARKS_CAPABILITY) ? identity.standing : undefined,
  };
}
