import type { Clock, Timer } from "../lib/clock.ts";
import { decodeCbor, encodeCbor } from "../lib/codec/cbor.ts";
import { NODE_ID_BYTES_MAX, PUBLIC_URL_BYTES_MAX } from "../lib/limits.ts";
import { asList, asText, asTuple, asWhole } from "../lib/codec/shape.ts";
import {
  CONTROL,
  type DownReason,
  type Lane,
  type Links,
  type LinkService,
  type Session,
} from "../peers/link/contract.ts";
import { STATUS_PORT } from "../peers/link/ports.ts";
import { checkPublicUrl } from "./options.ts";

/** The status that a node advertises to its peers. */
export interface NodeStatus {
  /** Where clients reach the node: `ws://host:port`. Null if it serves no clients. */
  readonly publicUrl: string | null;
  /** If true, clients must not be sent to the node, because it is draining or is a witness or a guest. */
  readonly draining: boolean;
}

/** A new host gets so many ms to meet all nodes, before they hear of it from others. */
const RETELL_MS = 2_000;
const UNKNOWN: NodeStatus = { publicUrl: null, draining: false };

/**
 * Sends this node's status to every new peer, and to all peers after each change. Remembers the peers'
 * statuses.
 */
export class NodeStatuses implements LinkService {
  readonly #links: Pick<Links, "sessions" | "peer">;
  readonly #clock: Clock;
  readonly #peers = new Map<string, NodeStatus>();
  readonly #isHost: boolean;
  /** The connected peers that are hosts. A host can have clients, unlike a guest or a witness. */
  readonly #hosts = new Set<string>();
  /** Maps each peer's nodeId to the hosts listed in its latest status. The peer was connected to those hosts. */
  readonly #namedBy = new Map<string, readonly string[]>();
  /**
   * Caches the hosts in `#namedBy`, without duplicates. Each peer may name all other hosts, and thousands of searches
   * may end in one turn of the event loop.
   */
  #named: readonly string[] | undefined;
  readonly #suspects = new Set<string>();
  #hasDefaultUrl = false;
  #own: NodeStatus = UNKNOWN;
  #isCutOff = false;
  /** Tells the peers of the hosts that this node has met since its last status. */
  #retelling: Timer | undefined;
  /** Called when a peer begins to accept clients: at its startup, or when it stops draining. */
  onTarget: () => void = () => {};
  /** Called when a peer has said in a new session that it is a host. */
  onHost: (session: Session) => void = () => {};
  /** Called when the session with a host has ended, unless it has left in good order. */
  onHostLost: (nodeId: string) => void = () => {};

  constructor(links: Pick<Links, "sessions" | "peer">, clock: Clock, isHost: boolean) {
    this.#links = links;
    this.#clock = clock;
    this.#isHost = isHost;
  }

  get own(): NodeStatus {
    return this.#own;
  }

  set own(status: NodeStatus) {
    this.#own = status;
    this.#tellAll();
  }

  /** See `CutOff`. To its peers, such a node seems to drain. */
  get isCutOff(): boolean {
    return this.#isCutOff;
  }

  set isCutOff(isCutOff: boolean) {
    this.#isCutOff = isCutOff;
    this.#tellAll();
  }

  /** How many hosts are known to run although this node has no link to them. */
  get unreached(): number {
    let count = 0;
    for (const nodeId of this.named) {
      if (!this.#peers.has(nodeId) && this.#links.peer(nodeId)?.hasLeft !== true) count++;
    }
    // The node that has given the evidence is one.
    return count === 0 && this.#isCutOff && this.#hosts.size === 0 ? 1 : count;
  }

  /**
   * Sets the URL at which clients reach this node. Pass null if the node has no public URL. Throws
   * `invalid-option` for a URL that peers would not accept.
   */
  announceUrl(publicUrl: string | null, isDefault = false): void {
    checkPublicUrl(publicUrl);
    this.#hasDefaultUrl = isDefault;
    this.own = { ...this.#own, publicUrl: publicUrl ?? null };
  }

  /** This node's public URL, unless it is a default. */
  get givenUrl(): string | null {
    return this.#hasDefaultUrl ? null : this.#own.publicUrl;
  }

  of(nodeId: string): NodeStatus {
    return this.#peers.get(nodeId) ?? UNKNOWN;
  }

  /**
   * Returns a host that a search for a connection has missed: one of `silentPeers`, which have not answered, or a
   * host that this node could not ask.
   */
  missingHost(silentPeers: readonly string[]): string | undefined {
    return silentPeers.find((nodeId) => this.mayBeHost(nodeId)) ?? this.#unmetHost;
  }

  /** A peer counts as a host until its status arrives. */
  mayBeHost(nodeId: string): boolean {
    return this.#hosts.has(nodeId) || !this.#peers.has(nodeId);
  }

  /** A host that a peer has named, but that this node has not met. */
  get #unmetHost(): string | undefined {
    return this.named.find((named) => this.#links.peer(named) === undefined);
  }

  /** The hosts that are suspect, or that only peers have met. */
  get silentHosts(): string[] {
    const isUnmet = (nodeId: string): boolean =>
      !this.#peers.has(nodeId) && this.#links.peer(nodeId) === undefined;
    return [...this.#suspects].filter((nodeId) => this.mayBeHost(nodeId)).concat(this.named.filter(isUnmet));
  }

  /** The hosts that the peers have named. */
  get named(): readonly string[] {
    return this.#named ??= [...new Set([...this.#namedBy.values()].flat())];
  }

  /** Whether this node is connected to a peer that can have clients. */
  get hasMetHost(): boolean {
    return this.#hosts.size > 0;
  }

  /** Whether every peer has sent its status, and this node has met all nodes that the peers have named. */
  get hasMetAll(): boolean {
    const hasAllStatuses = [...this.#links.sessions()].every(({ nodeId }) => this.#peers.has(nodeId));
    return hasAllStatuses && this.#unmetHost === undefined;
  }

  up(session: Session): void {
    this.#tell(session);
  }

  suspect({ nodeId }: Session, suspected: boolean): void {
    if (suspected) this.#suspects.add(nodeId);
    else this.#suspects.delete(nodeId);
  }

  down(session: Session, reason: DownReason): void {
    this.#suspects.delete(session.nodeId);
    this.#peers.delete(session.nodeId);
    this.#namedBy.delete(session.nodeId);
    this.#named = undefined;
    if (!this.#hosts.delete(session.nodeId) || reason === "stopping") return;
    if (reason !== "left") this.onHostLost(session.nodeId);
    // A starting peer may be waiting for the lost host, because this node has named it.
    this.#tellAll();
  }

  /** Handles the status that a peer has sent. Throws `malformed` if it is invalid. */
  frame(session: Session, _lane: Lane, payload: Uint8Array<ArrayBuffer>): void {
    const [publicUrl, draining, isHost, others] = asTuple(decodeCbor(payload), 4, "a node status");
    const wasTarget = isTarget(this.#peers.get(session.nodeId));
    const status = {
      publicUrl: publicUrl === null ? null : asText(publicUrl, PUBLIC_URL_BYTES_MAX, "a public URL"),
      draining: asWhole(draining, 0, 1, "a flag") === 1,
    };
    const named = asList(others, "a list of nodes").map((id) => asText(id, NODE_ID_BYTES_MAX, "a nodeId"));
    if (asWhole(isHost, 0, 1, "a flag") === 1 && !this.#hosts.has(session.nodeId)) {
      this.#hosts.add(session.nodeId);
      this.onHost(session);
      this.#retelling?.cancel();
      this.#retelling = this.#clock.timer(RETELL_MS, () => this.#tellAll());
    }
    this.#namedBy.set(session.nodeId, named);
    this.#named = undefined;
    this.#peers.set(session.nodeId, status);
    if (!wasTarget && isTarget(status)) this.onTarget();
  }

  stop(): void {
    this.#retelling?.cancel();
  }

  #tellAll(): void {
    for (const session of this.#links.sessions()) this.#tell(session);
  }

  #tell(session: Session): void {
    const others = [...this.#hosts].filter((nodeId) => nodeId !== session.nodeId);
    const { publicUrl, draining } = this.#own;
    session.send(
      CONTROL,
      STATUS_PORT,
      encodeCbor([publicUrl, draining || this.#isCutOff ? 1 : 0, this.#isHost ? 1 : 0, others]),
    );
  }
}

/** Whether clients can be sent to a node with this status. */
function isTarget(status: NodeStatus | undefined): boolean {
  return status !== undefined && status.publicUrl !== null && !status.draining;
}
