import { Outboxes } from "../../../src/delivery/connection/outboxes.ts";
import type { Outbox, OutboxOptions } from "../../../src/delivery/connection/outbox.ts";
import { Directory } from "../../../src/delivery/directory/directory.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { seededRandom } from "../../../src/lib/random.ts";
import type { RouterOptions } from "../../../src/delivery/router/contract.ts";
import { ClusterRouter } from "../../../src/delivery/router/router.ts";
import { DETAILS } from "../directory/nodes.ts";
import { FakeSink } from "../../support/fake_sink.ts";
import { SimClock } from "../../support/sim_clock.ts";
import { type FakeLinks, FakeNetwork, type FakeSession } from "../../support/fake_links.ts";

export interface ClusterOptions {
  readonly router?: Partial<RouterOptions>;
  readonly outbox?: Partial<OutboxOptions>;
}

/** A node with a real router, a real directory and fake links. Tests connect clients to the node. */
export class FakeNode {
  readonly nodeId: string;
  readonly links: FakeLinks;
  readonly directory: Directory;
  readonly outboxes: Outboxes;
  readonly router: ClusterRouter;
  readonly #clock: SimClock;

  constructor(cluster: FakeCluster, nodeId: string, options: ClusterOptions) {
    this.nodeId = nodeId;
    this.#clock = cluster.clock;
    this.links = cluster.network.node(nodeId);
    this.directory = new Directory({
      links: this.links,
      clock: cluster.clock,
      random: seededRandom(1),
      logger: silentLogger,
      onLost: ({ outbox }) => this.#replace(outbox),
    });
    this.directory.start();
    this.outboxes = new Outboxes(cluster.clock, options.outbox);
    this.router = new ClusterRouter({
      links: this.links,
      directory: this.directory,
      clock: cluster.clock,
      ...(options.router === undefined ? {} : { options: options.router }),
    });
  }

  connect(connectionId: string, bytesPerMs: number = Infinity): FakeSink {
    const sink = new FakeSink(this.#clock, bytesPerMs);
    const replaced = this.outbox(connectionId);
    this.directory.register(connectionId, DETAILS, this.outboxes.open(sink));
    if (replaced !== undefined) this.#replace(replaced);
    return sink;
  }

  /** Returns the outbox of a connection of this node. */
  outbox(connectionId: string): Outbox | undefined {
    return this.directory.localConnection(connectionId)?.outbox;
  }

  /** Closes a replaced socket after 5 ms. Data that are still in its buffer at that time are lost. */
  #replace(outbox: Outbox): void {
    this.outboxes.replace(outbox, 4409, "replaced");
    const { sink } = outbox;
    if (!(sink instanceof FakeSink)) return;
    this.#clock.timer(5, () => {
      sink.cut();
      this.outboxes.socketClosed(sink);
    });
  }

  disconnect(connectionId: string): void {
    const outbox = this.outbox(connectionId);
    if (outbox?.sink instanceof FakeSink) outbox.sink.cut();
    this.directory.unregister(connectionId);
    outbox?.closed();
  }

  sessionWith(node: FakeNode): FakeSession {
    return this.links.session(node.nodeId) as FakeSession;
  }
}

export class FakeCluster {
  readonly clock: SimClock = new SimClock();
  readonly network: FakeNetwork = new FakeNetwork(this.clock);
  readonly nodes: FakeNode[];

  constructor(nodes: number, options: ClusterOptions = {}) {
    const ids = Array.from({ length: nodes }, (_, index) => `node-${String.fromCharCode(97 + index)}`);
    this.nodes = ids.map((nodeId) => new FakeNode(this, nodeId, options));
    this.network.joinAll();
  }

  node(index: number): FakeNode {
    return this.nodes[index] as FakeNode;
  }

  /** Advances virtual time until `promise` has settled. */
  async run<Result>(promise: Promise<Result>, limitMs = 60_000): Promise<Result> {
    let settled = false;
    const done = (): void => void (settled = true);
    promise.then(done, done);
    await this.clock.runUntil(() => settled, limitMs);
    return await promise;
  }

  /** Whether all calls of all routers have ended. */
  get idle(): boolean {
    return this.nodes.every(({ router: { inFlight } }) =>
      inFlight.connections === 0 && inFlight.calls === 0 && inFlight.waitingBytes === 0
    );
  }
}
