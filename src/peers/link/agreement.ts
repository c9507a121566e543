/** The session parameters negotiated in a handshake. */
import type { Path } from "../transport.ts";
import type { TrafficSecrets } from "./cluster_keys.ts";
import type { Confirm, Hello, LanePositions, PathEnd, Reply } from "./handshake_wire.ts";
import type { LinkOptions } from "./options.ts";
import type { PacketSpaceOptions } from "./packet_space.ts";
import { plainProtection, SealedProtection } from "./protection.ts";

export interface Agreement {
  /** The peer's incarnation: 16 hexadecimal digits that identify its current run. */
  readonly incarnation: string;
  readonly sessionId: string;
  /** Whether an existing session continues. */
  readonly resumed: boolean;
  /** For each lane, the sequence number of the next fragment that the peer expects. */
  readonly peerReceived: LanePositions;
  /**
   * How many bytes may be in flight on each bulk lane. `peerWindowBytes` limits what this node sends, and
   * `ownWindowBytes` limits what the peer sends.
   */
  readonly peerWindowBytes: number;
  readonly ownWindowBytes: number;
  /** The longest frame that both sides accept, in bytes. */
  readonly frameBytesMax: number;
  readonly space: PacketSpaceOptions;
}

/** The lane positions of a new session: each lane expects fragment 0 next. */
export const FRESH_POSITIONS: LanePositions = [0, 0, 0];

/**
 * Returns the session parameters that a handshake has negotiated. `role` is this node's role in the
 * handshake, and `path` is the path that the handshake used.
 */
export function agree(
  role: "initiator" | "responder",
  hello: Hello,
  reply: Reply,
  confirm: Confirm,
  secrets: TrafficSecrets,
  path: Path | undefined,
): Agreement {
  const isInitiator = role === "initiator";
  const [own, peer] = isInitiator ? [hello, reply] : [reply, hello];
  const { initiator, responder } = secrets;
  const protection = reply.plain && confirm.plain
    ? plainProtection
    : isInitiator
    ? new SealedProtection(initiator, responder)
    : new SealedProtection(responder, initiator);
  return {
    incarnation: peer.incarnation,
    sessionId: reply.sessionId,
    resumed: reply.resumed,
    peerReceived: reply.resumed ? (isInitiator ? reply : confirm).received : FRESH_POSITIONS,
    peerWindowBytes: peer.windowBytes,
    ownWindowBytes: own.windowBytes,
    frameBytesMax: Math.min(own.frameBytesMax, peer.frameBytesMax),
    space: { tagIn: own.tag, tagOut: peer.tag, path, protection },
  };
}

/**
 * Whether this node allows unencrypted packets on `path`. For a transport without paths, `allPrivate` takes
 * the place of `path.private`.
 */
export function allowsPlain(seal: LinkOptions["seal"], allPrivate: boolean, path: Path | undefined): boolean {
  return seal === "never" || (seal === "auto" && (path === undefined ? allPrivate : path.private));
}

/** Returns `opened` if this node has opened `path`, and `accepted` if the other end has. */
export function pathEndOf(path: Path | undefined): PathEnd {
  if (path === undefined) return "none";
  return path.outbound ? "opened" : "accepted";
}

/**
 * Whether `path` leads directly to the peer. `peerEnd` is the peer's report of whether it dialed or accepted.
 * On a direct path, one node has dialed and the other has accepted. If both have dialed, or both have
 * accepted, a third party is relaying their packets.
 */
export function isDirect(path: Path | undefined, peerEnd: PathEnd): boolean {
  if (path === undefined) return peerEnd === "none";
  return peerEnd === (path.outbound ? "accepted" : "opened");
}
