/**
 * A fake lossless transport. As with WebSockets, two nodes can have several connections (paths) between them.
 * Each end of a path can claim any nodeId, so the link layer has to verify it.
 */
import type { Bytes } from "../../src/lib/bytes.ts";
import type { ClusterTransport, Path, TransportFeature, TransportSink } from "../../src/peers/transport.ts";
import type { SimClock } from "./sim_clock.ts";

/** One end of a path. */
export class TestPath implements Path {
  readonly private = true;
  readonly sameHost = false;
  readonly holdsSmallWrites = false;
  readonly outbound: boolean;
  /** The nodeId that the other end claims. */
  readonly claimed: string;
  readonly #network: PathNetwork;
  other: TestPath | undefined;
  owner: PathTransport | undefined;
  /**
   * The packets that arrived at this end, if it is an attacker's end (see `intrude()`). A node's end passes
   * packets to the node's link layer instead.
   */
  readonly inbox: Bytes[] = [];
  /** If true, the path loses all packets but stays open, like a broken cable. */
  silent = false;
  open = true;
  closedFor: string | undefined;

  constructor(network: PathNetwork, claimed: string, outbound: boolean) {
    this.outbound = outbound;
    this.#network = network;
    this.claimed = claimed;
  }

  close(reason: string): void {
    this.#close(reason, (tell) => this.#network.later(tell));
  }

  /** Closes the path and informs both nodes immediately, even if a cryptographic operation is pending. */
  closeNow(): void {
    this.#close("closed now", (tell) => tell());
  }

  #close(reason: string, when: (tell: () => void) => void): void {
    if (!this.open) return;
    this.closedFor = reason;
    const ends = this.other === undefined ? [this] : [this, this.other];
    for (const end of ends) end.open = false;
    for (const end of ends) when(() => end.owner?.sink?.peerGone(end.claimed, end));
  }

  send(packet: Bytes): void {
    const other = this.other;
    if (other === undefined || !this.open || this.silent) return;
    const copy = packet.slice();
    this.#network.later(() => {
      if (!this.open || this.silent) return;
      if (other.owner === undefined) other.inbox.push(copy);
      else other.owner.sink?.packet(other.claimed, copy, other);
    });
  }
}

export class PathTransport implements ClusterTransport {
  readonly name = "paths";
  readonly features: ReadonlySet<TransportFeature> = new Set(["lossless", "paths"]);
  readonly packetBytesMax = 262_144;
  sink: TransportSink | undefined;
  readonly #paths = new Map<string, TestPath[]>();

  start(sink: TransportSink): Promise<void> {
    this.sink = sink;
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.sink = undefined;
    for (const path of [...this.#paths.values()].flat()) path.close("stopped");
    return Promise.resolve();
  }

  add(path: TestPath): void {
    path.owner = this;
    this.#paths.set(path.claimed, [...this.#paths.get(path.claimed) ?? [], path]);
    this.sink?.peerSeen(path.claimed, path);
  }

  send(nodeId: string, packet: Bytes, path?: Path): void {
    const paths = this.#paths.get(nodeId) ?? [];
    (paths.find((own) => own === path) ?? paths.findLast(({ open }) => open))?.send(packet);
  }

  broadcast(): void {}

  queuedBytes(): number {
    return 0;
  }

  counters(): Readonly<Record<string, number>> {
    return {};
  }

  confirm(nodeId: string, path: Path): void {
    const paths = this.#paths.get(nodeId) ?? [];
    if (!paths.some((own) => own === path && own.open)) return;
    for (const other of paths) if (other !== path) other.close("another path is confirmed");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
  }
}

export class PathNetwork {
  readonly #clock: SimClock;

  constructor(clock: SimClock) {
    this.#clock = clock;
  }

  later(run: () => void): void {
    this.#clock.timer(1, run);
  }

  /** Creates a path between two nodes that both claim their real nodeIds. Returns the first node's end. */
  connect(
    [oneId, one]: readonly [string, PathTransport],
    [twoId, two]: readonly [string, PathTransport],
  ): TestPath {
    const [path, other] = this.#pair(twoId, oneId);
    one.add(path);
    two.add(other);
    return path;
  }

  /**
   * Creates a path between a node and an attacker who claims the nodeId `claimed`. If `lured` is true, the
   * node dials. Otherwise the attacker dials. Returns the attacker's end.
   */
  intrude(transport: PathTransport, claimed: string, lured = false): TestPath {
    const [opened, accepted] = lured ? this.#pair(claimed, "") : this.#pair("", claimed);
    const [outsider, path] = lured ? [accepted, opened] : [opened, accepted];
    transport.add(path);
    return outsider;
  }

  #pair(oneClaims: string, twoClaims: string): [TestPath, TestPath] {
    const [one, two] = [new TestPath(this, oneClaims, true), new TestPath(this, twoClaims, false)];
    one.other = two;
    two.other = one;
    return [one, two];
  }
}
