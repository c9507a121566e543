/**
 * Keeps the pings of a node constant in a large cluster. See "Quiet links" in README.md.
 *
 * Frames, in CBOR: `[RELEASE]`, `[WATCH]`, and `[REPORT, nodeId, incarnation, silentMs]`.
 */
import type { Bytes } from "../../lib/bytes.ts";
import { decodeCbor, encodeCbor } from "../../lib/codec/cbor.ts";
import { asList, asText, asWhole } from "../../lib/codec/shape.ts";
import { hashOf } from "../../lib/collections/id_index.ts";
import { NODE_ID_BYTES_MAX } from "../../lib/limits.ts";
import { QUIET_LINKS } from "./capabilities.ts";
import { CONTROL, type DownReason, type Lane, type LinkService, type Session } from "./contract.ts";
import type { LocalNode } from "./local_node.ts";
import { type PeerLink, SUSPECT_INTERVALS } from "./peer_link.ts";
import { QUIET_PORT } from "./ports.ts";
import type { LinkSession } from "./session.ts";
import type { Silence } from "./silence.ts";

/** In a cluster of up to this many nodes, all nodes watch each other. */
export const ALL_WATCHED_NODES_MAX = 8;
const NEIGHBOURS_EACH_SIDE = 2;
/** The rotation pings one peer in this many ping intervals. */
const ROTATION_INTERVALS = 2;
/** A reported silence counts for at most this share of `peerTimeoutMs`. For the rest, this node's own pings must fail. */
const REPORTED_SHARE_MAX = 0.6;
const INCARNATION_BYTES = 16;

/** The sender does not need to watch the receiver, or to be watched by it. */
const RELEASE = 0;
/** Takes a release back. */
const WATCH = 1;
const REPORT = 2;

/** A peer that has the capability. */
interface Member {
  readonly session: LinkSession;
  readonly silence: Silence;
  /** How far the peer is ahead of this node on the ring. */
  readonly distance: number;
  isReleased: boolean;
  hasReleased: boolean;
  isOverdue: boolean;
  /** When a peer last reported this one. */
  reportedAt: number;
}

export class QuietLinks implements LinkService {
  readonly #node: LocalNode;
  readonly #linkTo: (nodeId: string) => PeerLink | undefined;
  readonly #members = new Map<Session, Member>();
  /** The members by `distance`. Undefined after a change, until the next check. */
  #ring: Member[] | undefined;
  /** The reports to send at the next check. */
  #reports: Bytes[] = [];
  #rotations = 0;
  #rotatedAt = -Infinity;

  constructor(node: LocalNode, linkTo: (nodeId: string) => PeerLink | undefined) {
    this.#node = node;
    this.#linkTo = linkTo;
  }

  greeted(peer: Session): void {
    const { greeting, nodeId } = this.#node, link = this.#linkTo(peer.nodeId);
    if (!greeting.capabilities.has(QUIET_LINKS) || !peer.capabilities.has(QUIET_LINKS)) return;
    if (link?.session === undefined) return;
    link.session.readsAckDelays = true;
    this.#members.set(peer, {
      session: link.session,
      silence: link.silence,
      distance: (hashOf(peer.nodeId, 0) - hashOf(nodeId, 0)) >>> 0,
      isReleased: false,
      hasReleased: false,
      isOverdue: false,
      reportedAt: -Infinity,
    });
    this.#ring = undefined;
  }

  /** Also reports a watched peer that has left, because its farewell may not have reached all nodes. */
  down(session: Session, _reason: DownReason, silentMs: number): void {
    const member = this.#members.get(session);
    if (member === undefined) return;
    if (!member.session.isQuiet) this.#report(session, silentMs);
    this.#members.delete(session);
    this.#ring = undefined;
  }

  /** Throws `malformed` if the frame is invalid. */
  frame(session: Session, _lane: Lane, payload: Bytes): void {
    const [first, nodeId, incarnation, silentMs] = asList(decodeCbor(payload), "a frame of quiet links");
    const kind = asWhole(first, RELEASE, REPORT, "the kind of a frame"), member = this.#members.get(session);
    if (member === undefined) return;
    if (kind === REPORT) {
      return this.#reported(
        asText(nodeId, NODE_ID_BYTES_MAX, "a nodeId"),
        asText(incarnation, INCARNATION_BYTES, "an incarnation"),
        asWhole(silentMs, 0, Number.MAX_SAFE_INTEGER, "a silence"),
      );
    }
    member.hasReleased = kind === RELEASE;
    member.session.isQuiet = member.isReleased && member.hasReleased;
  }

  /** Must be called after each `PeerLink.check()` of all peers. */
  check(now: number): void {
    const { pingIntervalMs, peerTimeoutMs } = this.#node.options;
    const overdueMs = Math.min(pingIntervalMs * SUSPECT_INTERVALS, peerTimeoutMs / 2);
    for (const member of this.#members.values()) {
      const { session, silence } = member, silentMs = silence.ms(now);
      const isOverdue = silentMs >= overdueMs && silence.isConfirmed(now, pingIntervalMs / 2);
      if (isOverdue === member.isOverdue) continue;
      member.isOverdue = isOverdue;
      this.#ring = undefined;
      // Watchers always report, in case the first reporter fails. The other nodes report only what is news.
      if (isOverdue && (!session.isQuiet || member.reportedAt < now - silentMs)) {
        this.#report(session, silentMs);
      }
    }
    const ring = this.#ring ??= this.#arrange();
    if (this.#reports.length > 0) this.#sendReports(now);
    if (!this.#isLarge || now - this.#rotatedAt < pingIntervalMs * ROTATION_INTERVALS) return;
    this.#rotatedAt = now;
    ring[this.#rotations++ % ring.length]?.session.ping();
  }

  /** Whether the cluster is large enough for quiet links. */
  get #isLarge(): boolean {
    return this.#members.size >= ALL_WATCHED_NODES_MAX;
  }

  /** Chooses the neighbours, tells the peers for which that changes something, and returns the ring. */
  #arrange(): Member[] {
    const ring = [...this.#members.values()].sort((one, other) => one.distance - other.distance);
    const alive = ring.filter(({ isOverdue }) => !isOverdue);
    const distant = new Set(this.#isLarge ? alive.slice(NEIGHBOURS_EACH_SIDE, -NEIGHBOURS_EACH_SIDE) : []);
    for (const member of ring) {
      if (member.isOverdue || distant.has(member) === member.isReleased) continue;
      member.isReleased = !member.isReleased;
      member.session.isQuiet = member.isReleased && member.hasReleased;
      member.session.send(CONTROL, QUIET_PORT, encodeCbor([member.isReleased ? RELEASE : WATCH]));
    }
    return ring;
  }

  #report({ nodeId, incarnation }: Session, silentMs: number): void {
    if (this.#isLarge || [...this.#members.values()].some(({ hasReleased }) => hasReleased)) {
      this.#reports.push(encodeCbor([REPORT, nodeId, incarnation, Math.floor(silentMs)]));
    }
  }

  /** A report also probes its receivers. That finds the nodes that have failed together with all their watchers. */
  #sendReports(now: number): void {
    for (const { session, silence } of this.#members.values()) {
      for (const report of this.#reports) session.send(CONTROL, QUIET_PORT, report);
      silence.presume(now, this.#node.options.pingIntervalMs);
    }
    this.#reports = [];
  }

  #reported(nodeId: string, incarnation: string, silentMs: number): void {
    const session = this.#linkTo(nodeId)?.session, member = session && this.#members.get(session);
    if (member === undefined || member.session.incarnation !== incarnation) return;
    const { clock, options } = this.#node, now = clock.now();
    member.reportedAt = now;
    member.silence.presume(now, Math.min(silentMs, options.peerTimeoutMs * REPORTED_SHARE_MAX));
    if (!member.session.isAwaitingPeer) member.session.ping();
  }
}
