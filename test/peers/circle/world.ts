/** A simulated cluster with an index, random steps on it, and what its users may expect afterwards. */
import { randomBelow, seededRandom } from "../../../src/lib/random.ts";
import { MemoryIndex } from "../../support/memory_index.ts";
import { SimCluster } from "../../support/sim_cluster.ts";

const NODE_IDS = ["a", "b", "c", "d", "e"];
const CHANNELS = ["room:1", "room:2", "room:3", "plain:1", "plain:2", "plain:3"];
const IDS = Array.from({ length: 24 }, (_, at) => `id${at}`);
const USERS = ["ann", "bob", "cat", "dan", "eve"];
const SHARDS = 2;
/** A session that is going to end has done so after this time. */
const DOOM_MS = 12_000;
/** After this time in a calm network, a connection is known even if the index hangs. */
const KNOWN_MS = 1_500;

export class World {
  problems = [];
  trace = [];
  checked = { publications: 0, messages: 0, takeovers: 0 };
  #sim;
  #index;
  #random;
  #nodes = new Map();
  #clients = [];
  #sent = [];
  #takeovers = [];
  #watches = [];
  /** The times in which some packets were held back: `[from, until]`. */
  #storms = [];
  #promotions = [];
  /** Whether some nodes have no index, as during a rolling switch. */
  #isMixed;

  constructor(seed) {
    this.#sim = new SimCluster(seed);
    this.#random = seededRandom(seed + 1);
    this.#index = new MemoryIndex(this.#sim.clock, SHARDS);
    const delayMsMax = this.#pick([1, 10, 60]);
    this.#index.delayMs = () => 1 + this.#below(delayMsMax);
    this.#isMixed = seed % 4 === 0;
    for (const from of NODE_IDS) {
      for (const to of NODE_IDS) this.#sim.hub.setFaults({ latencyMs: this.#pick([1, 1, 5, 40]) }, from, to);
    }
  }

  async run(steps) {
    for (const nodeId of NODE_IDS) await this.#start(nodeId);
    await this.#sim.whole();
    await this.#advance(500);
    const actions = Object.entries(this.#actions).flatMap(([name, [weight, act]]) =>
      Array(weight).fill([name, act])
    );
    for (let step = 0; step < steps; step++) {
      const [name, act] = this.#pick(actions);
      this.trace.push(`${this.#now} ${name} ${await act() ?? ""}`);
      await this.#advance(this.#pick([0, 0, 0, 1, 3, 20, 100, 700]));
    }
    this.#heal();
    this.#index.trouble.clear();
    await this.#advance(2 * DOOM_MS);
    this.#checkSent();
    await this.#checkState();
    await this.#checkEmptied();
  }

  #actions = {
    connect: [12, () => this.#connect()],
    close: [3, () => this.#with(this.#open, (client) => this.#close(client))],
    subscribe: [16, () => this.#with(this.#open, (client) => this.#subscribe(client))],
    unsubscribe: [5, () => this.#with(this.#open, (client) => this.#unsubscribe(client))],
    publish: [26, () => this.#publish(this.#anyNode, this.#pick(CHANNELS))],
    tellUser: [4, () => this.#publish(this.#anyNode, this.#pick(USERS))],
    route: [10, () => this.#route()],
    watch: [2, () => this.#watch()],
    flush: [2, () => this.#index.flush(this.#below(SHARDS))],
    replicate: [3, () => void this.#promotions.push(this.#index.replicate(this.#below(SHARDS)))],
    failOver: [3, () => this.#promotions.shift()?.()],
    troubleIndex: [2, () => {
      const trouble = this.#pick(["fail", "lose", "hang"]);
      const nodeIds = this.#below(3) === 0 ? NODE_IDS : [this.#pick(NODE_IDS)];
      for (const nodeId of nodeIds) this.#index.trouble.set(nodeId, trouble);
      return `${trouble} ${nodeIds}`;
    }],
    mendIndex: [5, () => this.#index.trouble.clear()],
    partition: [1, () => this.#partition(NODE_IDS.filter(() => this.#below(3) === 0))],
    heal: [4, () => this.#heal()],
    restart: [1, () => this.#restart(this.#below(2) === 0)],
    wait: [2, () => this.#advance(this.#pick([1_500, 6_000, 11_000]))],
    // The others sweep a node that is still running.
    vanish: [1, async () => {
      if (this.#below(6) > 0) return;
      const nodeId = this.#pick(NODE_IDS);
      this.#partition([nodeId]);
      this.#index.trouble.set(nodeId, "hang");
      await this.#advance(125_000);
      this.#heal();
      await this.#advance(1_000);
      return nodeId;
    }],
  };

  // --- Actions ---

  async #start(nodeId) {
    this.#sim.index = this.#isMixed && this.#below(3) === 0 ? undefined : this.#index;
    const node = await this.#sim.node(nodeId, {
      channels: { "room:*": { presence: true, leaveDelayMs: 2_000 } },
    });
    node.clock.skewMs = this.#pick([0, 0, -60_000, 60_000]);
    const life = { nodeId, node, cluster: node.cluster, losses: [], endedAt: Infinity };
    node.cluster.on("nodedown", (event) => life.losses.push([event.nodeId, this.#now]));
    this.#nodes.set(nodeId, life);
  }

  async #restart(crashes) {
    const life = this.#anyNode, { nodeId } = life;
    life.endedAt = this.#now;
    for (const client of this.#open) if (client.life === life) client.closedAt = this.#now;
    if (crashes) {
      this.#partition([nodeId], true);
      this.#index.trouble.set(nodeId, "fail");
    }
    await this.#sim.settle(life.cluster.shutdown({ force: true }));
    if (crashes) this.#heal();
    this.#index.trouble.delete(nodeId);
    await this.#start(nodeId);
    // Until its peers have met the new node, they wait for the old one.
    this.#storms.push([life.endedAt, this.#now + (crashes ? 7_000 : 1_000)]);
    return `${nodeId} ${crashes ? "crashes" : "stops"}`;
  }

  #partition(group, cut = false) {
    this.#sim.hub.partition([group], { cut });
    this.#storms.push([this.#now, Infinity]);
    return group.join();
  }

  #heal() {
    this.#sim.hub.heal();
    for (const storm of this.#storms) storm[1] = Math.min(storm[1], this.#now + 7_000);
  }

  #connect() {
    const life = this.#anyNode, id = this.#pick(IDS), userId = this.#pick(USERS);
    const sink = life.node.connect(id, Infinity, { userId }), close = sink.close.bind(sink);
    const client = { id, userId, life, sink, openedAt: this.#now, closedAt: Infinity, stays: new Map() };
    sink.close = (...how) => {
      client.closedAt = Math.min(client.closedAt, this.#now);
      close(...how);
    };
    this.#takeovers.push(client);
    this.#clients.push(client);
    return `${id} of ${userId} at ${life.nodeId}`;
  }

  #close(client) {
    client.closedAt = this.#now;
    client.life.cluster.unregisterConnection(client.id, client.sink);
    return client.id;
  }

  #subscribe(client) {
    const { id, sink, life, stays } = client, channel = this.#pick(CHANNELS);
    if (stays.has(channel)) return;
    const stay = { isConfirmed: false, until: Infinity };
    stays.set(channel, stay);
    life.cluster.node.connections.of(id, sink).subscribe(channel, {}).then(() => {
      stay.isConfirmed = true;
      // The promise is at its weakest just now.
      if (this.#below(2) === 0 && life.cluster.running) this.#publish(this.#anyNode, channel);
    }, () => {});
    return `${id} at ${life.nodeId} to ${channel}`;
  }

  #unsubscribe({ id, sink, life, stays }) {
    const channel = this.#pick([...stays.keys()]);
    if (channel === undefined) return;
    stays.get(channel).until = this.#now;
    stays.delete(channel);
    life.cluster.node.connections.of(id, sink).unsubscribe(channel);
    return `${id} from ${channel}`;
  }

  #publish(life, name) {
    const isUser = USERS.includes(name), owed = [];
    for (const client of this.#open) {
      const isKnown = isUser && client.userId === name && this.#now > client.openedAt + KNOWN_MS &&
        this.#wasCalm(client.openedAt, client.openedAt + KNOWN_MS);
      const stay = isKnown ? { isConfirmed: true, until: Infinity } : client.stays.get(name);
      if (stay?.isConfirmed && this.#sees(life, client.life)) owed.push([client, stay]);
    }
    return this.#send(
      "publications",
      life,
      name,
      owed,
      (text) => (isUser ? life.cluster.user(name) : life.cluster.channel(name)).publish(text),
    );
  }

  #route() {
    const life = this.#anyNode,
      id = this.#below(5) > 0 && this.#pick(this.#open)?.id || this.#pick(IDS),
      open = this.#open.filter((client) => client.id === id);
    const isAlone = open.length === 1 &&
      this.#clients.every((other) =>
        other.id !== id || other === open[0] || other.closedAt < this.#now - KNOWN_MS
      );
    const owed = isAlone && this.#sees(life, open[0].life) ? [[open[0], { until: Infinity }]] : [];
    return this.#send("messages", life, id, owed, (text) => life.cluster.deliver([id], text));
  }

  #send(kind, life, to, owed, send) {
    const number = this.#sent.length;
    this.#sent.push({ kind, life, to, owed, at: this.#now });
    send(`${number}`).catch(() => {});
    return `${number} from ${life.nodeId} to ${to}`;
  }

  /** Keeps a list of a room's users, as an application would. */
  #watch() {
    const life = this.#anyNode, name = this.#pick(CHANNELS.slice(0, 3)), room = life.cluster.channel(name);
    const watch = { life, name, users: new Set() };
    room.on("join", ({ userId }) => watch.users.add(userId));
    room.on("leave", ({ userId }) => watch.users.delete(userId));
    room.members().then((members) => watch.users = new Set(members.map(({ userId }) => userId)), () => {});
    this.#watches.push(watch);
    return `${name} at ${life.nodeId}`;
  }

  // --- Checks ---

  #checkSent() {
    this.#sent.forEach(({ kind, life, to, owed, at }, number) => {
      for (const [client, stay] of owed) {
        const until = at + DOOM_MS,
          isLost = (one, { nodeId }) =>
            one.losses.some(([lost, time]) => lost === nodeId && time >= at - DOOM_MS && time <= until);
        const isCalm = this.#wasCalm(at - KNOWN_MS, at + 2 * KNOWN_MS);
        if (Math.min(client.closedAt, stay.until, life.endedAt) <= (isCalm ? at + 2 * KNOWN_MS : until)) {
          continue;
        }
        if (!isCalm && (kind === "messages" || isLost(life, client.life) || isLost(client.life, life))) {
          continue;
        }
        this.checked[kind]++;
        if (client.sink.received.includes(`${number}`)) continue;
        this.problems.push(
          `${client.id} at ${client.life.nodeId} lacks ${number}, sent at ${at} by ${life.nodeId} to ${to}`,
        );
      }
    });
    for (const { id, sink } of this.#clients) {
      const lines = Map.groupBy(
        sink.received.map(Number),
        (n) => this.#sent[n].life.nodeId + this.#sent[n].kind,
      );
      for (const line of lines.values()) {
        if (line.some((number, at) => number <= line[at - 1])) this.problems.push(`${id} got ${line}`);
      }
    }
    for (const client of this.#takeovers) {
      const { id, openedAt, sink } = client,
        rivals = this.#clients.filter((other) => other.id === id && other !== client);
      const isNewest = rivals.every((other) =>
        other.openedAt < openedAt - KNOWN_MS || other.openedAt > client.closedAt
      );
      const wasCalm = [client, ...rivals.filter(({ closedAt }) => closedAt >= openedAt)]
        .every((each) => this.#wasCalm(each.openedAt, openedAt + KNOWN_MS));
      if (!isNewest || !wasCalm) continue;
      this.checked.takeovers++;
      if (sink.closedWith?.code === 4409) {
        this.problems.push(`${id} of ${openedAt} was replaced by an older one`);
      }
    }
  }

  async #checkState() {
    const open = this.#open,
      same = (what, seen, truth) => {
        const [one, other] = [seen, truth].map((list) => [...list].sort().join());
        if (one !== other) this.problems.push(`${what}: ${one} instead of ${other}`);
      };
    same("open ids", open.map(({ id }) => id), new Set(open.map(({ id }) => id)));
    const membersOf = (name) => open.filter(({ stays }) => stays.has(name));
    for (const { life, name, users } of this.#watches.filter(({ life }) => life.cluster.running)) {
      same(
        `the users of ${name} at ${life.nodeId}`,
        users,
        new Set(membersOf(name).map(({ userId }) => userId)),
      );
    }
    await this.#sim.settle(Promise.all(Array.from(this.#nodes.values(), async ({ cluster, nodeId }) => {
      const place = ({ connectionId, nodeId }) => `${connectionId}@${nodeId}`;
      const truth = ({ id, life }) => `${id}@${life.nodeId}`;
      same(`the count at ${nodeId}`, [cluster.view().connections.total], [open.length]);
      for (const name of CHANNELS) {
        same(
          `${name} at ${nodeId}`,
          (await cluster.channel(name).members()).map(place),
          membersOf(name).map(truth),
        );
      }
      const found = await Promise.all(IDS.map((id) => cluster.getConnection(id)));
      same(`the routes at ${nodeId}`, found.filter(Boolean).map(place), open.map(truth));
    })));
  }

  /** When all nodes have been replaced, nothing of them stays in the index. */
  async #checkEmptied() {
    await this.#sim.stop();
    this.#isMixed = false;
    await this.#start("z");
    await this.#sim.clock.runUntil(() => this.#index.entries === 0, 200_000)
      .catch(() => this.problems.push(`${this.#index.entries} entries stay in the index`));
    await this.#sim.stop();
  }

  // --- Tools ---

  get #now() {
    return this.#sim.clock.now();
  }

  get #open() {
    return this.#clients.filter(({ closedAt }) => closedAt === Infinity);
  }

  get #anyNode() {
    return this.#pick([...this.#nodes.values()]);
  }

  #sees({ cluster }, other) {
    return cluster.view().nodes.some(({ nodeId, status }) => nodeId === other.nodeId && status !== "down");
  }

  #wasCalm(from, until) {
    return this.#storms.every(([start, end]) => end < from || start > until);
  }

  #advance(ms) {
    return this.#sim.clock.advance(ms);
  }

  #with(clients, act) {
    return clients.length === 0 ? undefined : act(this.#pick(clients));
  }

  #below(limit) {
    return randomBelow(this.#random, limit);
  }

  #pick(items) {
    return items.length === 0 ? undefined : items[this.#below(items.length)];
  }
}
