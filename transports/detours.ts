/** Finds other ways to the nodes that this one cannot reach directly. See "Detours" in README.md. */
import type { Bytes } from "../src/lib/bytes.ts";
import type { Timer } from "../src/lib/clock.ts";
import { randomBelow } from "../src/lib/random.ts";
import { asWarning, type Warning } from "../src/lib/warning.ts";
import type { ClusterTransport, TransportContext, TransportSink } from "../src/peers/transport.ts";
import { Detour, type Way } from "./detour.ts";
import { decodeDetour, type DetourMessage } from "./detour_wire.ts";

/** The pause between two searches for a way to one node, in ms. */
const SEARCH_PAUSE_MS = 900;
/** How many relays one search tries. */
const RELAYS_TRIED = 2;
/** A node that this one has only heard of gets so many ms to connect directly. */
const DIRECT_MS = 2_000;
/** A node that only the broker may reach is searched for so many ms after its last sign of life. */
const BROKER_SEARCH_MS = 30_000;
/** The time limit for the links to verify the other end of a detour, in ms. */
const PROOF_MS = 5_000;
const UNPROVEN_MAX = 1_024;
/** A detour that has lasted so many ms is warned of. A shorter one may follow a mere pause of a process. */
const WARNING_AFTER_MS = 3_000;
const WARNING =
  "this node cannot reach another directly, so their packets take a detour: check the network " +
  "between them, and their nodeAddress; the log names the node";

/** What detours need of the transport with the direct paths. */
export interface DirectPaths {
  readonly packetBytesMax: number;
  /** Whether a verified direct path leads to the node. */
  reaches(nodeId: string): boolean;
  /** Sends over the verified direct path, if there is one. */
  send(nodeId: string, packet: Bytes): void;
  /** For each directly connected peer, the nodes to which it has a direct path. */
  neighbours(): ReadonlyMap<string, readonly string[]>;
}

interface State {
  /** Whether the links know of the detour. That of this node waits for the other end to accept it. */
  isOffered: boolean;
  readonly expiry: Timer;
}

export class Detours {
  readonly #direct: DirectPaths;
  readonly #broker: ClusterTransport | undefined;
  readonly #context: TransportContext;
  readonly #byId = new Map<number, Detour>();
  readonly #unproven = new Map<Detour, State>();
  /** By nodeId. */
  readonly #proven = new Map<string, { readonly detour: Detour; readonly since: number }>();
  /** For each node that this one knows of and has no path to: from when on it is searched for. */
  readonly #missing = new Map<string, number>();
  /** When each node was searched for, during the pause that follows. */
  readonly #searchedAt = new Map<string, number>();
  /** For each node that the broker may reach: until when it is searched for. */
  readonly #behindBroker = new Map<string, number>();
  #sink: TransportSink | undefined;
  #review: Timer | undefined;

  /** `broker` is a second transport between the same nodes, which only detours use. */
  constructor(direct: DirectPaths, broker: ClusterTransport | undefined, context: TransportContext) {
    this.#direct = direct;
    this.#broker = broker;
    this.#context = context;
  }

  get warning(): Warning | undefined {
    const before = this.#context.clock.now() - WARNING_AFTER_MS;
    return [...this.#proven.values()].some(({ since }) => since <= before) ? asWarning(WARNING) : undefined;
  }

  /** Returns the verified detour to a node. */
  to(nodeId: string): Detour | undefined {
    return this.#proven.get(nodeId)?.detour;
  }

  async start(sink: TransportSink): Promise<void> {
    this.#sink = sink;
    await this.#broker?.start({
      packet: (from, packet) => this.#fromBroker(from, packet),
      peerSeen: (nodeId) => this.#mayBeBehindBroker(nodeId),
      peerGone() {},
    });
  }

  /** Must be called while the direct paths are still open. */
  async stop(): Promise<void> {
    this.#sink = undefined;
    this.#review?.cancel();
    for (const detour of this.#byId.values()) {
      detour.say("leave");
      detour.end();
    }
    await this.#broker?.stop();
  }

  /** Opens a detour to a node on each way that may lead there. The links choose among those that the node accepts. */
  search(nodeId: string): void {
    const { clock, random } = this.#context, now = clock.now();
    if (this.#sink === undefined || now - (this.#searchedAt.get(nodeId) ?? -Infinity) < SEARCH_PAUSE_MS) {
      return;
    }
    this.#searchedAt.set(nodeId, now);
    const relayIds = [...this.#direct.neighbours()]
      .filter(([relayId, named]) => named.includes(nodeId) && this.#sink?.knowsDetours?.(relayId) === true)
      .map(([relayId]) => relayId);
    while (relayIds.length > RELAYS_TRIED) relayIds.splice(randomBelow(random, relayIds.length), 1);
    const ways = relayIds.map((relayId) => this.#wayThrough(relayId));
    if (this.#broker !== undefined) ways.push(this.#wayOf(this.#broker));
    for (const way of ways) {
      this.#add(randomBelow(random, Number.MAX_SAFE_INTEGER), nodeId, way, true)?.say("open");
    }
    this.changed();
  }

  /** Called when the links have verified a path to a node: `detour`, or else a direct one. Closes the other detours. */
  confirm(nodeId: string, detour?: Detour): void {
    const { clock, logger } = this.#context, former = this.#proven.get(nodeId);
    if (detour === undefined) {
      this.#proven.delete(nodeId);
      if (former !== undefined) logger.info("a node is reached directly again", { peer: nodeId });
    } else if (this.#byId.has(detour.id)) {
      this.#unproven.get(detour)?.expiry.cancel();
      this.#unproven.delete(detour);
      this.#proven.set(nodeId, { detour, since: former?.since ?? clock.now() });
      const fields = { peer: nodeId, through: detour.way.relayId ?? "the engine" };
      if (former?.detour !== detour) logger.info("packets to a node take a detour", fields);
    }
    for (const other of this.#byId.values()) if (other.nodeId === nodeId && other !== detour) other.close();
    this.changed();
  }

  /** Called when the verified direct path to a node has closed. */
  lost(nodeId: string, hasLeft: boolean): void {
    for (const detour of this.#byId.values()) if (detour.way.relayId === nodeId) detour.end();
    if (hasLeft) this.#behindBroker.delete(nodeId);
    else this.#mayBeBehindBroker(nodeId);
  }

  /** Called when the direct paths of this node or of a peer have changed. */
  changed(): void {
    if (this.#sink === undefined || this.#review !== undefined) return;
    this.#review = this.#context.clock.timer(SEARCH_PAUSE_MS / 2, () => {
      this.#review = undefined;
      this.#searchForMissing();
    });
    this.#review.unref?.();
  }

  /** Handles a packet of a detour from the verified direct path to `peerId`. Throws `malformed`. */
  fromPeer(peerId: string, packet: Bytes): void {
    const message = decodeDetour(packet), { from, to } = message;
    if (to === this.#context.nodeId) this.#receive(message, this.#wayThrough(peerId));
    else if (from === peerId && this.#sink?.knowsDetours?.(to) === true) this.#direct.send(to, packet);
  }

  #fromBroker(from: string, packet: Bytes): void {
    let message: DetourMessage;
    try {
      message = decodeDetour(packet);
    } catch {
      // Anybody who can use the broker can send this.
      return;
    }
    if (message.from === from) this.#receive(message, this.#wayOf(this.#broker as ClusterTransport));
  }

  #receive(message: DetourMessage, way: Way): void {
    const { kind, id, from } = message, detour = this.#byId.get(id);
    if (this.#sink === undefined) return;
    if (detour === undefined) return this.#receiveForUnknown(message, way);
    if (detour.nodeId !== from || detour.way.relayId !== way.relayId) return;
    if (kind === "accept") this.#offer(detour);
    else if (kind === "piece" || kind === "last-piece") detour.receive(message);
    else if (kind !== "open") detour.end();
    if (kind === "leave") this.#behindBroker.delete(from);
  }

  /** Accepts a new detour. The other end of an old one has missed its `close`, and is told again. */
  #receiveForUnknown({ kind, id, from }: DetourMessage, way: Way): void {
    if (kind === "close" || kind === "leave") return;
    const detour = this.#add(id, from, way, false);
    if (detour === undefined || kind !== "open") return detour?.close();
    detour.say("accept");
    this.#offer(detour);
  }

  #offer(detour: Detour): void {
    const state = this.#unproven.get(detour);
    if (state === undefined || state.isOffered) return;
    state.isOffered = true;
    this.#sink?.peerSeen(detour.nodeId, detour);
  }

  #add(id: number, nodeId: string, way: Way, outbound: boolean): Detour | undefined {
    if (this.#unproven.size >= UNPROVEN_MAX) return undefined;
    const detour: Detour = new Detour({
      id,
      ownId: this.#context.nodeId,
      nodeId,
      way,
      outbound,
      packetBytesMax: this.#direct.packetBytesMax,
      packet: (packet) => this.#sink?.packet(nodeId, packet, detour),
      closed: () => this.#closed(detour),
    });
    this.#byId.set(id, detour);
    const expiry = this.#context.clock.timer(PROOF_MS, () => detour.close());
    this.#unproven.set(detour, { isOffered: false, expiry });
    return detour;
  }

  #closed(detour: Detour): void {
    const { id, nodeId } = detour, state = this.#unproven.get(detour);
    this.#byId.delete(id);
    this.#unproven.delete(detour);
    state?.expiry.cancel();
    // The links may be closing this path right now, and do not expect a re-entrant call.
    if (state?.isOffered !== false) queueMicrotask(() => this.#sink?.peerGone(nodeId, detour));
    if (this.to(nodeId) !== detour) return;
    this.#proven.delete(nodeId);
    this.#missing.set(nodeId, -Infinity);
    this.#mayBeBehindBroker(nodeId);
  }

  #mayBeBehindBroker(nodeId: string): void {
    if (this.#broker !== undefined) {
      this.#behindBroker.set(nodeId, this.#context.clock.now() + BROKER_SEARCH_MS);
    }
    this.changed();
  }

  /** Searches for the nodes that a peer or the broker reaches, and this node does not. */
  #searchForMissing(): void {
    const now = this.#context.clock.now();
    for (const [nodeId, until] of this.#behindBroker) if (until < now) this.#behindBroker.delete(nodeId);
    const known = new Set([...this.#direct.neighbours().values(), [...this.#behindBroker.keys()]].flat());
    const isMissing = (nodeId: string): boolean =>
      nodeId !== this.#context.nodeId && !this.#direct.reaches(nodeId) && !this.#proven.has(nodeId);
    const missing = new Set([...known].filter(isMissing));
    for (const nodeId of this.#missing.keys()) if (!missing.has(nodeId)) this.#missing.delete(nodeId);
    for (const [nodeId, at] of this.#searchedAt) {
      if (now - at >= SEARCH_PAUSE_MS) this.#searchedAt.delete(nodeId);
    }
    for (const nodeId of missing) {
      const from = this.#missing.get(nodeId) ?? now + DIRECT_MS;
      this.#missing.set(nodeId, from);
      if (now >= from) this.search(nodeId);
    }
    if (this.#missing.size + this.#searchedAt.size > 0) this.changed();
  }

  #wayThrough(relayId: string): Way {
    const { packetBytesMax } = this.#direct;
    return { relayId, packetBytesMax, send: (_, packet) => this.#direct.send(relayId, packet) };
  }

  #wayOf(broker: ClusterTransport): Way {
    const { packetBytesMax } = broker;
    return { relayId: undefined, packetBytesMax, send: (nodeId, packet) => broker.send(nodeId, packet) };
  }
}
