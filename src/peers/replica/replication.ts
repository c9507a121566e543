/** See README.md. This folder may import `src/lib` and the contract of the links. */
import type { Bytes } from "../../lib/bytes.ts";
import { type Clock, everyInStep, type Timer } from "../../lib/clock.ts";
import { Deque } from "../../lib/collections/deque.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Session } from "../link/contract.ts";
import type { Claims } from "./claims.ts";
import { BEHIND_POLL_MS, HEARTBEAT_MS, HEARTBEAT_PEERS } from "./options.ts";
import { ClaimReceiver } from "./receiver.ts";
import { ClaimSender } from "./sender.ts";
import { emptyReplicationStats, type ReplicationStats } from "./stats.ts";
import type { Owner } from "./table.ts";
import { decodeFrame, type ReplicaFrame } from "./wire.ts";

interface ReplicationPeer {
  /** Undefined unless the peer gets the whole table. */
  sender: ClaimSender | undefined;
  readonly receiver: ClaimReceiver;
  /** The peer has confirmed this node's changes up to this sequence number. */
  confirmed: number;
  isSuspect: boolean;
  /** The `Confirmation`s that are waiting for this peer's answer, oldest first. */
  readonly owed: Deque<Confirmation>;
}

/** A promise that resolves when all peers have applied this node's changes up to `number`. */
interface Confirmation {
  /**
   * The sequence number of the last change that the peers must confirm. `confirmed()` may raise this number
   * until the request is sent to the peers.
   */
  number: number;
  /** Whether this node has sent the confirmation request to its peers. */
  isAsked: boolean;
  readonly promise: Promise<void>;
  readonly resolve: () => void;
  /** The peers that have not confirmed yet. */
  readonly waiting: Set<ReplicationPeer>;
}

/**
 * Exchanges claims with all peers. The changes of one turn of the event loop are sent together. Heartbeats
 * show whether a peer has missed changes.
 */
export class Replication {
  readonly stats: ReplicationStats;
  /** A table that is flushed before this one, so that a peer gets its changes or its `behind` frame first. */
  follows: Replication | undefined;
  /** Whether a peer gets nothing before `decide()`. */
  awaitsDecision = false;
  readonly #port: number;
  readonly #claims: Claims;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #peers = new Map<Session, ReplicationPeer>();
  /** The pending confirmations, oldest first. */
  readonly #confirmations = new Deque<Confirmation>();
  #heartbeats: Timer | undefined;
  /** How many times the timer has fired since the last heartbeat. */
  #beats = 0;
  #behind: Timer | undefined;
  #flushing = false;

  /**
   * `port` is the link port for outgoing replication frames. The caller must pass incoming frames to
   * `frame()`.
   */
  constructor(
    port: number,
    claims: Claims,
    clock: Clock,
    logger: Logger,
    stats: ReplicationStats = emptyReplicationStats(),
  ) {
    this.#port = port;
    this.#claims = claims;
    this.#clock = clock;
    this.#logger = logger;
    this.stats = stats;
    claims.log.onChange = () => this.#flushLater();
  }

  start(heartbeatMs: number = HEARTBEAT_MS): void {
    this.#heartbeats ??= everyInStep(this.#clock, heartbeatMs, () => this.#heartbeat());
  }

  stop(): void {
    this.#heartbeats?.cancel();
    this.#behind?.cancel();
    this.#heartbeats = this.#behind = undefined;
  }

  sessions(): Iterable<Session> {
    return this.#peers.keys();
  }

  *receivers(): IterableIterator<ClaimReceiver> {
    for (const { receiver } of this.#peers.values()) yield receiver;
  }

  receiverOf(session: Session): ClaimReceiver | undefined {
    return this.#peers.get(session)?.receiver;
  }

  /** Returns the session with the peer `owner`. */
  sessionOf(owner: Owner): Session | undefined {
    for (const [session, { receiver }] of this.#peers) if (receiver.owner === owner) return session;
    return undefined;
  }

  /** Returns the `Owner` object of this node or of a connected peer. Undefined for any other `nodeId`. */
  ownerOf(nodeId: string): Owner | undefined {
    if (nodeId === this.#claims.self.nodeId) return this.#claims.self;
    for (const { owner } of this.receivers()) if (owner.nodeId === nodeId) return owner;
    return undefined;
  }

  /** Whether all connected peers have confirmed this node's changes up to `number`. */
  isConfirmed(number: number): boolean {
    for (const { confirmed } of this.#peers.values()) if (confirmed < number) return false;
    return true;
  }

  /**
   * Resolves when all connected peers have applied the changes that this node has made so far. Stops waiting
   * for a peer that disconnects or is suspected to have failed.
   */
  confirmed(): Promise<void> {
    const { number } = this.#claims.log;
    const latest = this.#confirmations.at(this.#confirmations.size - 1);
    if (latest?.number === number) return latest.promise;
    // All calls before the next `flush()` share one promise.
    const unasked = latest?.isAsked === false ? latest : undefined;
    const behind = [...this.#peers.values()].filter((peer) => peer.confirmed < number && !peer.isSuspect);
    if (unasked === undefined && behind.length === 0) return Promise.resolve();
    const confirmation = unasked ?? this.#addConfirmation(number);
    confirmation.number = number;
    for (const peer of behind) {
      if (!confirmation.waiting.has(peer)) peer.owed.pushBack(confirmation);
      confirmation.waiting.add(peer);
    }
    return confirmation.promise;
  }

  #addConfirmation(number: number): Confirmation {
    const { promise, resolve } = Promise.withResolvers<void>();
    const confirmation: Confirmation = { number, isAsked: false, promise, resolve, waiting: new Set() };
    this.#confirmations.pushBack(confirmation);
    this.#flushLater();
    return confirmation;
  }

  up(session: Session): void {
    this.#peers.set(session, {
      sender: undefined,
      receiver: new ClaimReceiver(session, this.#port, this.#claims, this.#logger, this.stats),
      confirmed: 0,
      isSuspect: false,
      owed: new Deque(),
    });
    if (!this.awaitsDecision) this.decide(session, true);
  }

  /** Sets whether the two nodes exchange their whole tables. Otherwise, the caller feeds the peer's receiver. */
  decide(session: Session, isWhole: boolean): void {
    const peer = this.#peers.get(session);
    if (peer === undefined || peer.sender !== undefined) return;
    if (!isWhole) return this.#waitNoLonger(peer, peer.confirmed = Infinity);
    peer.sender = new ClaimSender(session, this.#port, this.#claims, this.stats);
    this.flush();
  }

  /** Sets whether the peer is suspected to have failed. `confirmed()` does not wait for suspected peers. */
  suspect(session: Session, suspected: boolean): void {
    const peer = this.#peers.get(session);
    if (peer === undefined) return;
    peer.isSuspect = suspected;
    if (suspected) this.#waitNoLonger(peer, Infinity);
  }

  /** Must be called when a session has ended. Drops all claims of the peer immediately. */
  down(session: Session): void {
    const peer = this.#peers.get(session);
    if (peer === undefined) return;
    this.#peers.delete(session);
    this.#claims.table.drop(peer.receiver.owner);
    this.#claims.sweepLater();
    this.#waitNoLonger(peer, Infinity);
  }

  /** Handles a frame from a peer. Throws `malformed` if the frame is invalid. */
  frame(session: Session, bytes: Bytes): void {
    const frame: ReplicaFrame = decodeFrame(bytes);
    const peer = this.#peers.get(session);
    if (peer === undefined) return;
    switch (frame.kind) {
      case "changes":
        return peer.receiver.changes(frame.first, frame.changes);
      case "snapshot-begin":
        return peer.receiver.beginSnapshot(frame.number);
      case "claims":
        return peer.receiver.claims(frame.claims);
      case "snapshot-end":
        return peer.receiver.endSnapshot(frame.state);
      case "heartbeat":
        return peer.receiver.heartbeat(frame.state);
      case "behind":
        peer.receiver.isBehind = true;
        return;
      case "snapshot-request":
        peer.sender?.request();
        return this.flush();
      case "confirm":
        return peer.receiver.confirm(frame.number);
      case "confirmed":
        peer.confirmed = frame.number;
        return this.#waitNoLonger(peer, frame.number);
    }
  }

  /**
   * Sends each peer the changes that it does not have yet. If a peer's lane is congested, sends the rest
   * later.
   */
  flush(): void {
    this.follows?.flush();
    const { log } = this.#claims;
    log.seal();
    const latest = this.#confirmations.at(this.#confirmations.size - 1);
    if (latest !== undefined) latest.isAsked = true;
    const toConfirm = latest?.number ?? 0;
    let behind = false;
    let sentToAll = Infinity;
    for (const { sender } of this.#peers.values()) {
      if (sender === undefined) continue;
      const isDone = sender.pump();
      sender.report(!isDone);
      behind ||= !isDone;
      // Also asks a peer that is behind, because steady changes could keep it behind for a long time.
      sender.confirm(Math.min(toConfirm, sender.number));
      sentToAll = Math.min(sentToAll, sender.number);
    }
    log.forget(sentToAll);
    if (!behind || this.#behind !== undefined) return;
    this.#behind = this.#clock.timer(BEHIND_POLL_MS, () => {
      this.#behind = undefined;
      this.flush();
    });
  }

  /** Calls `flush` in a microtask, so that the changes of this turn are sent together. */
  #flushLater(): void {
    if (this.#flushing || this.#peers.size === 0) return;
    this.#flushing = true;
    queueMicrotask(() => {
      this.#flushing = false;
      this.flush();
    });
  }

  /**
   * Stops waiting for one peer to apply the changes up to `number`. Resolves the confirmations that were
   * waiting only for this peer.
   */
  #waitNoLonger(peer: ReplicationPeer, number: number): void {
    const { owed } = peer;
    for (let first = owed.front(); first !== undefined && first.number <= number; first = owed.front()) {
      owed.popFront();
      first.waiting.delete(peer);
    }
    while (this.#confirmations.front()?.waiting.size === 0) this.#confirmations.popFront()?.resolve();
  }

  #heartbeat(): void {
    this.flush();
    const isDue = ++this.#beats >= this.#peers.size / HEARTBEAT_PEERS;
    if (isDue) this.#beats = 0;
    for (const { sender } of this.#peers.values()) if (sender?.pump() && isDue) sender.heartbeat();
  }
}
