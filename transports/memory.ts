/**
 * An in-process transport that can simulate network faults. For tests of the library and of applications.
 *
 * ```ts
 * const faults = { lossProbability: 0.05, latencyMs: 20 };
 * const hub = new MemoryHub({ clock: systemClock, random: seededRandom(1), faults });
 * const a = hub.transport("a");
 * const b = hub.transport("b");
 * hub.partition([["a"], ["b"]]);
 * hub.heal();
 * ```
 *
 * Packets are copied when they are sent, and arrive in a later turn of the receiver's clock. Faults are
 * reproducible: with the same seed and the same calls, the same packets are lost, duplicated and delayed.
 */
import type { Bytes } from "../src/lib/bytes.ts";
import type { Clock } from "../src/lib/clock.ts";
import type { Unsubscribe } from "../src/lib/events.ts";
import type { Random } from "../src/lib/random.ts";
import type { ClusterTransport, Path, TransportFeature, TransportSink } from "../src/peers/transport.ts";
import { Inbox } from "./memory_inbox.ts";
import { type FaultPlan, faultPlan, Wire } from "./memory_wire.ts";
import { checkPacketSize } from "./packet_size.ts";

export type { FaultPlan } from "./memory_wire.ts";

export interface MemoryHubOptions {
  readonly clock: Clock;
  /** The random numbers that decide which packets are lost, duplicated or delayed. */
  readonly random: Random;
  /** The network faults to simulate between all nodes. `setFaults` can change them later. Default: none. */
  readonly faults?: Partial<FaultPlan>;
  /**
   * The features that the transports declare. A `lossless` hub delivers packets in order, and only `cut()`
   * drops them. Packets between blocked nodes wait until `heal()` is called. Default: `[]` if `faults` is
   * given, otherwise `["lossless"]`.
   */
  readonly features?: readonly ("lossless" | "private")[];
  /** The maximum packet size, in bytes. Default: 262,144. */
  readonly packetBytesMax?: number;
  /**
   * Whether transports call `peerSeen` and `peerGone` when other nodes start, stop or are cut off. Default:
   * true.
   */
  readonly hints?: boolean;
}

/** A packet that is being sent, as a `Tap` receives it. Its bytes must not be changed. */
export interface TappedPacket {
  readonly from: string;
  readonly to: string;
  readonly packet: Bytes;
  readonly broadcast: boolean;
}

/** Called for every packet. The packet is lost if the tap returns false. */
export type Tap = (packet: TappedPacket) => boolean | void;

/**
 * The maximum number of bytes that a lossless hub buffers on a blocked path. Above this limit the hub cuts
 * the path, like a TCP connection that times out.
 */
const HELD_BYTES_MAX = 67_108_864;

/** Connects the transports of several nodes. */
export class MemoryHub {
  readonly clock: Clock;
  readonly features: ReadonlySet<TransportFeature>;
  readonly packetBytesMax: number;
  readonly #random: Random;
  readonly #hints: boolean;
  #faults: FaultPlan;
  /**
   * The running transports by nodeId. If two have the same nodeId, both receive its packets, like two
   * subscribers of a broker.
   */
  readonly #running = new Map<string, Set<MemoryTransport>>();
  readonly #wires = new Map<string, Map<string, Wire>>();
  readonly #taps = new Set<Tap>();
  #groups: Map<string, number> | undefined;

  constructor(options: MemoryHubOptions) {
    this.clock = options.clock;
    this.#random = options.random;
    this.features = new Set(options.features ?? (options.faults === undefined ? ["lossless"] : []));
    this.#faults = faultPlan(options.faults ?? {}, this.#lossless);
    this.packetBytesMax = options.packetBytesMax ?? 262_144;
    this.#hints = options.hints ?? true;
  }

  /**
   * Creates a transport for `nodeId`. It delivers packets through timers of `clock`, so a paused clock
   * simulates a paused process.
   */
  transport(nodeId: string, clock: Clock = this.clock): ClusterTransport {
    return new MemoryTransport(this, nodeId, clock);
  }

  /**
   * Sets the faults for packets from `from` to `to`. Without `from` and `to`, sets the hub's default faults,
   * which apply wherever none were set for a specific pair of nodes.
   */
  setFaults(faults: Partial<FaultPlan>, from?: string, to?: string): void {
    const plan = faultPlan(faults, this.#lossless);
    if (from !== undefined && to !== undefined) this.#wire(from, to).plan = plan;
    else this.#faults = plan;
  }

  /** Blocks packets from `from` to `to`, but not in the other direction. The nodes are not informed. */
  block(from: string, to: string): void {
    this.#wire(from, to).blocked = true;
  }

  /**
   * Blocks packets between the groups, replacing any earlier partition. All unlisted nodes form one extra
   * group. The partition also applies to nodes that start later. `cut: true` also breaks the paths between
   * the groups (see `cut()`).
   */
  partition(groups: readonly (readonly string[])[], options: { cut?: boolean } = {}): void {
    this.#groups = new Map(groups.flatMap((group, index) => group.map((nodeId) => [nodeId, index] as const)));
    for (const wires of this.#allWires()) for (const wire of wires) this.#resume(wire);
    if (options.cut !== true) return;
    this.#eachPair((a, b) => this.#blocked(this.#wire(a, b)) && this.cut(a, b));
  }

  /** Breaks the path between two nodes and drops all packets in flight. Both transports call `peerGone`. */
  cut(a: string, b: string): void {
    this.#wire(a, b).cutNow();
    this.#wire(b, a).cutNow();
    this.#hint("peerGone", a, b);
    this.#hint("peerGone", b, a);
  }

  /**
   * Removes all blocks, cuts and partitions, or only the blocks and cuts between `a` and `b`. Transports that
   * can reach each other again call `peerSeen`.
   */
  heal(a?: string, b?: string): void {
    const one = a !== undefined && b !== undefined;
    if (!one) this.#groups = undefined;
    for (const wires of one ? [[this.#wire(a, b), this.#wire(b, a)]] : this.#allWires()) {
      for (const wire of wires) {
        wire.blocked = wire.cut = false;
        this.#resume(wire);
      }
    }
    if (one) this.#announce(a, b);
    else this.#eachPair((first, second) => this.#announce(first, second));
  }

  /** If `wire` is no longer blocked, sends the packets that were queued on it. */
  #resume(wire: Wire): void {
    if (this.#blocked(wire)) return;
    for (const packet of wire.release()) this.#carry(wire, packet);
  }

  /** Calls `tap` for every packet that is sent, until the returned function is called. */
  tap(tap: Tap): Unsubscribe {
    this.#taps.add(tap);
    return () => void this.#taps.delete(tap);
  }

  /**
   * Delivers `packet` to `to` as if `from` had sent it. Simulated faults do not affect the packet, and
   * `tap()` listeners do not see it.
   */
  inject(from: string, to: string, packet: Bytes): void {
    for (const receiver of this.#running.get(to) ?? []) {
      receiver.inbox.add(receiver.inbox.clock.now(), (sink) => sink.packet(from, packet.slice()));
    }
  }

  /** Called by each MemoryTransport when it starts. Returns the time by which it will have seen its peers. */
  join(transport: MemoryTransport): number {
    const { nodeId } = transport;
    const running = this.#running.get(nodeId);
    if (running === undefined) this.#running.set(nodeId, new Set([transport]));
    else running.add(transport);
    const nodeIds = [...this.#running.keys()];
    for (const other of nodeIds) this.#announce(nodeId, other);
    // `peerSeen` waits for packets that are still in flight to a previous transport with this nodeId.
    const arrivals = nodeIds.map((other) => this.#wire(other, nodeId).lastArrivalMs);
    return Math.max(transport.inbox.clock.now(), ...arrivals);
  }

  /** Called by each MemoryTransport when it stops. */
  leave(transport: MemoryTransport): void {
    const { nodeId } = transport;
    const running = this.#running.get(nodeId);
    if (running?.delete(transport) !== true || running.size > 0) return;
    this.#running.delete(nodeId);
    for (const other of this.#running.keys()) {
      const wire = this.#wire(nodeId, other);
      if (!wire.cut && !this.#blocked(wire)) this.#hint("peerGone", other, nodeId, wire.lastArrivalMs);
    }
  }

  /** Called by each MemoryTransport to send a packet. Without `to`, the packet is a broadcast. */
  transmit(sender: MemoryTransport, packet: Bytes, to?: string): void {
    const from = sender.nodeId;
    for (const receiver of to === undefined ? this.#running.keys() : [to]) {
      if (receiver === from && this.#running.get(from)?.size === 1) continue;
      const seen: TappedPacket = { from, to: receiver, packet, broadcast: to === undefined };
      let lost = false;
      for (const tap of this.#taps) if (tap(seen) === false) lost = true;
      if (!lost) this.#carry(this.#wire(from, receiver), packet, sender);
    }
  }

  /** Returns how many bytes the node `from` has queued for the node `to`. Called by MemoryTransport. */
  queuedBytes(from: string, to: string): number {
    return this.#wires.get(from)?.get(to)?.queuedBytes(this.clock.now()) ?? 0;
  }

  #carry(wire: Wire, packet: Bytes, sender?: MemoryTransport): void {
    if (wire.cut) return;
    if (this.#blocked(wire)) {
      if (!this.#lossless) return;
      wire.hold(packet.slice());
      if (wire.queuedBytes(this.clock.now()) > HELD_BYTES_MAX) this.cut(wire.from, wire.to);
      return;
    }
    const receivers = this.#running.get(wire.to);
    if (receivers === undefined) return;
    const plan = wire.plan ?? this.#faults;
    const { epoch } = wire;
    const at = wire.arrivals(packet.byteLength, this.clock.now(), plan, this.#lossless, this.#random);
    for (const dueMs of at) {
      for (const receiver of receivers) {
        if (receiver === sender) continue;
        const copy = packet.slice();
        receiver.inbox.add(dueMs, (sink) => wire.epoch === epoch && sink.packet(wire.from, copy));
      }
    }
  }

  get #lossless(): boolean {
    return this.features.has("lossless");
  }

  #blocked(wire: Wire): boolean {
    return wire.blocked || this.#groups?.get(wire.from) !== this.#groups?.get(wire.to);
  }

  #announce(a: string, b: string): void {
    for (const [from, to] of [[a, b], [b, a]] as const) {
      const wire = this.#wire(from, to);
      if (!wire.cut && !this.#blocked(wire)) this.#hint("peerSeen", to, from, wire.lastArrivalMs);
    }
  }

  /**
   * Makes the transports of node `at` call `peerSeen(about)` or `peerGone(about)`, no earlier than `dueMs`.
   */
  #hint(kind: "peerSeen" | "peerGone", at: string, about: string, dueMs = 0): void {
    if (!this.#hints || at === about) return;
    for (const { inbox } of this.#running.get(at) ?? []) {
      inbox.add(Math.max(inbox.clock.now(), dueMs), (sink) => sink[kind](about));
    }
  }

  #eachPair(visit: (a: string, b: string) => void): void {
    const nodeIds = [...this.#running.keys()];
    nodeIds.forEach((a, index) => nodeIds.slice(index + 1).forEach((b) => visit(a, b)));
  }

  #allWires(): Wire[][] {
    return [...this.#wires.values()].map((wires) => [...wires.values()]);
  }

  #wire(from: string, to: string): Wire {
    let wires = this.#wires.get(from);
    if (wires === undefined) this.#wires.set(from, wires = new Map());
    let wire = wires.get(to);
    if (wire === undefined) wires.set(to, wire = new Wire(from, to));
    return wire;
  }
}

class MemoryTransport implements ClusterTransport {
  readonly name = "memory";
  readonly isSimulated = true;
  readonly nodeId: string;
  readonly inbox: Inbox;
  isDiscovering = true;
  readonly #hub: MemoryHub;

  constructor(hub: MemoryHub, nodeId: string, clock: Clock) {
    this.#hub = hub;
    this.nodeId = nodeId;
    this.inbox = new Inbox(clock);
  }

  get features(): ReadonlySet<TransportFeature> {
    return this.#hub.features;
  }

  get packetBytesMax(): number {
    return this.#hub.packetBytesMax;
  }

  start(sink: TransportSink): Promise<void> {
    this.inbox.sink = sink;
    const discoveredAt = this.#hub.join(this);
    // Queues the end of discovery behind the `peerSeen` events that `join` has just queued.
    this.inbox.add(discoveredAt, () => void (this.isDiscovering = false));
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.inbox.close();
    this.#hub.leave(this);
    return Promise.resolve();
  }

  send(nodeId: string, packet: Bytes, _path?: Path): void {
    this.#transmit(packet, nodeId);
  }

  broadcast(packet: Bytes): void {
    this.#transmit(packet);
  }

  #transmit(packet: Bytes, to?: string): void {
    checkPacketSize(packet, this.packetBytesMax, to);
    if (this.inbox.sink !== undefined) this.#hub.transmit(this, packet, to);
  }

  queuedBytes(nodeId: string): number {
    return this.#hub.queuedBytes(this.nodeId, nodeId);
  }

  counters(): Readonly<Record<string, number>> {
    return {};
  }

  confirm(_nodeId: string, _path: Path): void {}

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
  }
}
