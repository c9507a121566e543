/**
 * Checks the guarantees of channels in a simulated cluster, with partitions, broken paths, crashes, and
 * members that come and go:
 * - A publication reaches every subscriber that stays connected, provided that the publisher's node and the
 *   subscriber's node see each other as up or suspect. This is not checked if `publish` reports that a node did not
 *   answer (`unknown`).
 * - No subscriber gets a publication twice. The publications of one node arrive in order.
 * - `publish` never reports more `connections` than got the message.
 * - When the network has healed, all nodes know the same channels and members.
 */
import { expect, test } from "bun:test";
import { randomBelow, seededRandom } from "../../../src/lib/random.ts";
import type { FakeSink } from "../../support/fake_sink.ts";
import { firstSeed, report } from "../../support/measure.ts";
import { scale } from "../../support/scale.ts";
import { SimCluster, type SimClusterNode } from "../../support/sim_cluster.ts";

const CHANNELS = ["room:1", "room:2", "plain"];
const NODE_IDS = ["a", "b", "c"];
const STEPS = 150;

interface Subscriber {
  readonly connectionId: string;
  readonly node: SimClusterNode;
  readonly sink: FakeSink;
  /** For each channel, the sequence number of the last publication before the current subscription began. */
  readonly channels: Map<string, number>;
  connected: boolean;
  /**
   * Resolves when the last call of `add` or `remove` for this connection has finished. The next call waits
   * for that.
   */
  calls: Promise<void>;
}

class World {
  readonly sim: SimCluster;
  readonly nodes = new Map<string, SimClusterNode>();
  readonly subscribers: Subscriber[] = [];
  readonly problems: string[] = [];
  readonly pending: Promise<unknown>[] = [];
  readonly below: (limit: number) => number;
  published = 0;
  #lastConnection = 0;

  constructor(seed: number) {
    // Every other network is like a broker: it loses packets instead of holding them back.
    const faults = { latencyMs: 2, lossProbability: 0.02 };
    this.sim = new SimCluster(seed, seed % 2 === 0 ? { faults } : {});
    const random = seededRandom(seed);
    this.below = (limit) => randomBelow(random, limit);
  }

  pick<Item>(items: readonly Item[]): Item | undefined {
    return items.length === 0 ? undefined : items[this.below(items.length)];
  }

  async start(nodeId: string): Promise<void> {
    const channels = { "room:*": { presence: true } };
    const node = await this.sim.node(nodeId, { channels });
    this.nodes.set(nodeId, node);
    // A node is most likely to have outdated claims while a session begins.
    node.cluster.on("nodeup", () => this.publishEverywhere());
  }

  sees(one: SimClusterNode, other: SimClusterNode): boolean {
    if (one === other) return true;
    return one.cluster.view().nodes.some(({ nodeId, status }) =>
      nodeId === other.cluster.nodeId && status !== "down"
    );
  }

  publish(node: SimClusterNode, name: string): void {
    const number = ++this.published;
    const text = `${node.cluster.nodeId} ${number} ${name}`;
    const expected = this.subscribers.filter((each) =>
      each.connected && each.channels.has(name) && this.sees(node, each.node) && this.sees(each.node, node)
    );
    const check = async (): Promise<void> => {
      const { connections, unknown } = await node.cluster.channel(name).publish(text);
      const got = this.subscribers.filter(({ sink }) => sink.received.includes(text));
      if (connections > got.length) {
        this.problems.push(`${text}: ${connections} reported, ${got.length} got it`);
      }
      if (unknown > 0) return;
      for (const each of expected) {
        const hasStayed = each.connected && (each.channels.get(name) ?? Infinity) < number;
        if (hasStayed && !got.includes(each)) {
          this.problems.push(`${text}: ${each.connectionId} has missed it`);
        }
      }
    };
    // `publish` rejects if the node stops in the meantime. Such a publication is not checked.
    this.pending.push(check().catch(() => undefined));
  }

  publishEverywhere(): void {
    for (const node of this.nodes.values()) for (const name of CHANNELS) this.publish(node, name);
  }

  connect(node: SimClusterNode): Subscriber {
    const connectionId = `client ${++this.#lastConnection}`;
    const sink = node.connect(connectionId);
    const subscriber: Subscriber = {
      connectionId,
      node,
      sink,
      channels: new Map(),
      connected: true,
      calls: Promise.resolve(),
    };
    this.subscribers.push(subscriber);
    return subscriber;
  }

  subscribe(subscriber: Subscriber, from: SimClusterNode, name: string): void {
    subscriber.calls = subscriber.calls.then(async () => {
      await from.cluster.channel(name).add(subscriber.connectionId);
      if (!subscriber.channels.has(name)) subscriber.channels.set(name, this.published);
    }).catch(() => undefined);
  }

  unsubscribe(subscriber: Subscriber, name: string): void {
    subscriber.calls = subscriber.calls.then(async () => {
      subscriber.channels.delete(name);
      await subscriber.node.cluster.channel(name).remove(subscriber.connectionId);
    }).catch(() => undefined);
  }

  disconnect(subscriber: Subscriber): void {
    subscriber.connected = false;
    subscriber.node.cluster.unregisterConnection(subscriber.connectionId, subscriber.sink);
  }

  async restart(nodeId: string): Promise<void> {
    const node = this.nodes.get(nodeId) as SimClusterNode;
    for (const each of this.subscribers) if (each.node === node) each.connected = false;
    await this.sim.settle(node.cluster.shutdown({ force: true }));
    await this.start(nodeId);
  }

  /** Blocks all packets to `node` until it declares its peers down. Meanwhile, a new client subscribes on `node`. */
  async timeOutPeers(node: SimClusterNode, name: string): Promise<void> {
    for (const from of NODE_IDS) this.sim.hub.block(from, node.cluster.nodeId);
    await this.sim.clock.advance(5_000);
    this.subscribe(this.connect(node), node, name);
    await this.sim.clock.advance(2_000);
    this.sim.hub.heal();
    await this.sim.whole();
  }

  async step(): Promise<void> {
    const node = this.pick([...this.nodes.values()]) as SimClusterNode;
    const subscriber = this.pick(this.subscribers.filter(({ connected }) => connected));
    const name = this.pick(CHANNELS) as string;
    const dice = this.below(100);
    if (dice < 50) this.publish(node, name);
    else if (dice < 58) this.connect(node);
    else if (dice < 70 && subscriber !== undefined) this.subscribe(subscriber, node, name);
    else if (dice < 74 && subscriber !== undefined) this.unsubscribe(subscriber, name);
    else if (dice < 77 && subscriber !== undefined) this.disconnect(subscriber);
    else if (dice < 80) this.sim.hub.cut(this.pick(NODE_IDS) as string, node.cluster.nodeId);
    else if (dice < 82) this.sim.hub.partition([[node.cluster.nodeId]], { cut: this.below(2) === 0 });
    else if (dice < 85) this.sim.hub.heal();
    else if (dice < 86) await this.restart(node.cluster.nodeId);
    else if (dice < 87) await this.timeOutPeers(node, name);
    else await this.sim.clock.advance(this.pick([0, 1, 5, 50, 1_500]) as number);
  }

  /** Returns what a node knows about all channels. */
  async knowledge({ cluster }: SimClusterNode): Promise<unknown> {
    const listed = await this.sim.settle(cluster.node.channels.channelList.page({ limit: 100 }));
    const members = CHANNELS.map(async (name) => {
      const ids = (await cluster.channel(name).members()).map(({ connectionId, nodeId }) =>
        `${connectionId}@${nodeId}`
      );
      return ids.sort();
    });
    return [listed, await this.sim.settle(Promise.all(members))];
  }

  checkOrder(): void {
    for (const { connectionId, sink } of this.subscribers) {
      const last = new Map<string, number>();
      for (const text of sink.received as string[]) {
        const [nodeId, number, name] = text.split(" ");
        const key = `${nodeId} ${name}`;
        if (Number(number) <= (last.get(key) ?? 0)) {
          this.problems.push(`${text}: late or repeated at ${connectionId}`);
        }
        last.set(key, Number(number));
      }
    }
  }
}

test("channels keep their guarantees through partitions, crashes and changing members", async () => {
  const rounds = scale(5, 1_000);
  const seed = firstSeed(1);
  let published = 0;
  for (let round = 0; round < rounds; round++) {
    const world = new World(seed + round);
    for (const nodeId of NODE_IDS) await world.start(nodeId);
    await world.sim.whole();
    // Outdated claims only matter for the first subscriber on a node, so this comes while the channels are empty.
    await world.timeOutPeers(world.pick([...world.nodes.values()]) as SimClusterNode, "plain");
    for (let step = 0; step < STEPS; step++) await world.step();
    world.sim.hub.heal();
    await world.sim.clock.advance(30_000);
    await world.sim.settle(Promise.all([...world.pending, ...world.subscribers.map(({ calls }) => calls)]));
    await world.sim.whole();
    await world.sim.clock.advance(10_000);
    world.checkOrder();
    const [a, b, c] = [...world.nodes.values()] as [SimClusterNode, SimClusterNode, SimClusterNode];
    const known = await world.knowledge(a);
    const others = [await world.knowledge(b), await world.knowledge(c)];
    expect({ seed: seed + round, others, problems: world.problems }).toEqual({
      seed: seed + round,
      others: [known, known],
      problems: [],
    });
    published += world.published;
    await world.sim.stop();
  }
  report("channels", { seed, rounds, published });
}, 600_000);
