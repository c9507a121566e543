/**
 * Runs random sequences of actions with SDK clients and simulated nodes. Each client keeps a list of users as
 * README.md advises. Tabs open, close, unsubscribe and move, while nodes start, shut down, crash and are cut
 * off. In half of the runs, `authorize` sometimes fails and credentials expire, which must not make a user leave.
 */
import { expect, test } from "bun:test";
import { type ChannelAccess, silentLogger } from "../../../mod.ts";
import { connect } from "../../../src/client/connect.ts";
import type { FlotillaClient } from "../../../src/client/contract.ts";
import { encodePong, isPing } from "../../../src/protocol/sdk/frames.ts";
import type { Member } from "../../../src/protocol/values.ts";
import type { Bytes } from "../../../src/lib/bytes.ts";
import { sleep } from "../../../src/lib/clock.ts";
import { hasCode } from "../../../src/lib/errors.ts";
import { type Random, randomBelow, seededRandom } from "../../../src/lib/random.ts";
import { type Admission, admissionOf } from "../../../src/server/gateway/admission.ts";
import { opener } from "../../../src/server/gateway/opener.ts";
import { FakeSocket } from "../../client/fake_node.ts";
import { SDK } from "../../../src/protocol/sdk/protocol.ts";
import { firstSeed, report } from "../../support/measure.ts";
import { scale } from "../../support/scale.ts";
import { SimCluster, type SimClusterNode } from "../../support/sim_cluster.ts";

const NODE_IDS = ["a", "b", "c"];
const USERS = ["ann", "bob", "cat", "dan"];
const LEAVE_DELAY_MS = 5_000;
/** The longest time that a change needs to reach a client. */
const LATENCY_MS = 200;
/** A crashed node's grace periods count from its last heartbeat, which may be this much before the crash. */
const HEARTBEAT_MS = 1_500;
/** After this time without actions, all sessions are up and all grace periods are over. */
const SETTLE_MS = 15_000;
/** The SDK's longest pause before it retries a subscription for which `authorize` has failed. */
const RETRY_MS_MAX = 72_000;

interface Node extends Pick<SimClusterNode, "cluster"> {
  readonly startedAt: number;
}

interface Tab {
  readonly name: string;
  readonly userId: string;
  readonly keepsId: boolean;
  /** Whether the tab's identity lists the room in `channels`. If so, the test never unsubscribes the tab. */
  readonly isListed: boolean;
  client?: FlotillaClient;
  connection?: { readonly node: Node; close(): void } | undefined;
  wantsRoom: boolean;
  /** Whether the SDK would retry a failed subscription to the room. It does so only after one success. */
  retries: boolean;
  /** The users that the tab shows. Undefined until the current subscription has loaded its members. */
  list?: Set<string | null> | undefined;
  stay?: Stay | undefined;
}

/** A time during which a user was subscribed on one connection. */
interface Stay {
  readonly userId: string;
  readonly node: Node;
  readonly from: number;
  until: number;
}

class World {
  readonly trace: string[] = [];
  readonly problems: string[] = [];
  readonly #sim: SimCluster;
  readonly #random: Random;
  readonly #nodes = new Map<string, Node>();
  readonly #tabs = new Set<Tab>();
  readonly #stays: Stay[] = [];
  readonly #unsubscribedAt = new Map<string, number>();
  /** Until this time, nodes may miss users because of a partition. */
  #splitUntil = 0;
  /** Whether `authorize` sometimes fails, and new credentials expire within seconds. */
  #isFlaky = false;

  constructor(seed: number) {
    this.#sim = new SimCluster(seed);
    this.#random = seededRandom(seed);
  }

  async run(): Promise<void> {
    const { clock, hub } = this.#sim;
    hub.setFaults({ latencyMs: this.#pick(0, 1, 20) });
    for (const nodeId of NODE_IDS) await this.#start(nodeId);
    await clock.advance(LEAVE_DELAY_MS);
    const maySplit = this.#pick(true, false, false);
    this.#isFlaky = this.#pick(true, false);
    for (let steps = this.#pick(10, 30, 60); steps > 0; steps--) {
      if (this.#pick(true, false, false, false)) await this.#disturbNode(maySplit);
      else if (this.#tabs.size < this.#pick(2, 4, 6)) this.#open();
      else this.#useTab(this.#pick<Tab[]>(...this.#tabs));
      await clock.advance(this.#pick(0, 1, 10, 100, 500, 2_000));
    }
    this.#heal();
    this.#isFlaky = false;
    const deadline = clock.now() + RETRY_MS_MAX;
    const isSubscribing = (tab: Tab): boolean => tab.wantsRoom && tab.list === undefined;
    while (clock.now() < deadline && [...this.#tabs].some(isSubscribing)) await clock.advance(1_000);
    await clock.advance(SETTLE_MS);
    await this.#checkLists();
    for (const { client } of this.#tabs) client?.close();
    await this.#sim.stop();
  }

  async #checkLists(): Promise<void> {
    const tabs = [...this.#tabs].filter(({ wantsRoom }) => wantsRoom);
    const users = tabs.map(({ userId }) => userId).sort();
    for (const { name, list = [] } of tabs) {
      if (`${[...list].sort()}` !== `${[...new Set(users)]}`) this.#fail(`${name} shows ${[...list]}`);
    }
    for (const { cluster } of this.#nodes.values()) {
      const listed = (await this.#sim.settle(cluster.channel("room").members())).map(({ userId }) => userId);
      if (`${listed.sort()}` !== `${users}`) this.#fail(`${cluster.nodeId} lists ${listed}`);
    }
  }

  /** Checks that `tab` has a reason not to show the user. */
  #checkAbsence(tab: Tab, userId: string): void {
    const now = this.#sim.clock.now();
    if (tab.connection === undefined || now < this.#splitUntil) return;
    // A new connection ends the user's grace period, and may then unsubscribe. A new node does not know of earlier
    // grace periods.
    const since = LATENCY_MS + Math.max(
      now - LEAVE_DELAY_MS,
      this.#unsubscribedAt.get(userId) ?? 0,
      tab.connection.node.startedAt + HEARTBEAT_MS,
    );
    const stays = this.#stays.filter((stay) => stay.userId === userId && stay.from < now - LATENCY_MS);
    if (stays.some(({ until }) => until > since)) this.#fail(`${tab.name} misses ${userId}`);
  }

  async #start(nodeId: string): Promise<void> {
    this.#log(`start ${nodeId}`);
    const channels = { room: { presence: true, leaveDelayMs: LEAVE_DELAY_MS } };
    const { cluster } = await this.#sim.node(nodeId, { channels });
    this.#nodes.set(nodeId, { cluster, startedAt: this.#sim.clock.now() });
  }

  async #disturbNode(maySplit: boolean): Promise<void> {
    const { hub, clock } = this.#sim;
    const nodeId = this.#pick(...NODE_IDS);
    const node = this.#nodes.get(nodeId);
    if (node === undefined) return await this.#start(nodeId);
    if (this.#nodes.size === 1) return;
    const step = this.#pick("shut down", "crash", ...maySplit ? ["isolate", "isolate", "heal"] : []);
    this.#log(`${step} ${nodeId}`);
    if (step === "heal") return this.#heal();
    if (step !== "shut down") hub.partition([[nodeId]], { cut: step === "crash" || this.#pick(true, false) });
    if (step === "isolate") return void (this.#splitUntil = Infinity);
    this.#nodes.delete(nodeId);
    if (step === "shut down") return void await this.#sim.settle(node.cluster.shutdown());
    for (const { connection } of this.#tabs) if (connection?.node === node) connection.close();
    for (const stay of this.#stays) {
      if (stay.node === node) stay.until = Math.min(stay.until, clock.now() - HEARTBEAT_MS);
    }
    await this.#sim.settle(node.cluster.shutdown({ force: true }));
    this.#heal();
  }

  #heal(): void {
    this.#sim.hub.heal();
    this.#splitUntil = Math.min(this.#splitUntil, this.#sim.clock.now() + SETTLE_MS);
  }

  #useTab(tab: Tab): void {
    const { client } = tab;
    if (client === undefined) return;
    const toggle = tab.wantsRoom ? "unsubscribe" : "subscribe";
    const step = this.#pick("close", "move", "move", tab.isListed ? "move" : toggle);
    this.#log(`${step} ${tab.name}`);
    if (step === "move") return tab.connection?.close();
    tab.wantsRoom = step === "subscribe";
    tab.retries = false;
    this.#endStay(tab);
    if (step === "unsubscribe") this.#unsubscribedAt.set(tab.userId, this.#sim.clock.now());
    if (step !== "close") return void client.channel("room")[step]();
    this.#tabs.delete(tab);
    client.close();
  }

  #endStay(tab: Tab): void {
    if (tab.stay !== undefined) tab.stay.until = this.#sim.clock.now();
    tab.stay = tab.list = undefined;
  }

  #open(): void {
    const userId = this.#pick(...USERS);
    const name = `${userId}-${this.trace.length}`;
    const keepsId = this.#pick(true, false), isListed = this.#pick(true, false, false);
    const tab: Tab = { name, userId, keepsId, isListed, wantsRoom: true, retries: false };
    this.#log(`open ${name}`);
    this.#tabs.add(tab);
    const { clock } = this.#sim;
    const accept = (socket: FakeSocket): void => this.#accept(tab, socket);
    connect("ws://127.0.0.1/ws", {
      clock,
      random: this.#random,
      logger: silentLogger,
      query: () => ({ token: name }),
      reconnectDelayMs: this.#pick(20, 500),
      reconnectDelayMsMax: 5_000,
      WebSocket: class extends FakeSocket {
        constructor(url: string) {
          super(url, []);
          clock.timer(1, () => accept(this));
        }
      },
    }).then((client) => this.#keepList(tab, client), () => this.#tabs.delete(tab));
  }

  #keepList(tab: Tab, client: FlotillaClient): void {
    tab.client = client;
    const room = client.channel("room");
    for (const event of ["join", "leave"] as const) {
      room.on(event, ({ userId }) => {
        this.#log(`${tab.name} sees ${userId} ${event}`);
        if (tab.list?.has(userId) === (event === "join")) {
          this.#fail(`${tab.name}: ${userId} ${event}s twice`);
        }
        tab.list?.[event === "join" ? "add" : "delete"](userId);
        // Before the list has loaded, a starting node may not know all connections of the user yet.
        if (event === "leave" && tab.list !== undefined) this.#checkAbsence(tab, `${userId}`);
      });
    }
    room.on("subscribed", async () => {
      tab.retries = true;
      if (tab.connection === undefined) return;
      const { node } = tab.connection;
      const stay = tab.stay ??= { userId: tab.userId, node, from: this.#sim.clock.now(), until: Infinity };
      this.#stays.push(stay);
      // Retries, because `members()` rejects if `authorize` throws.
      const load = (): Promise<Member[] | undefined> =>
        room.members().catch((error) => hasCode(error, "handler-failed") ? load() : undefined);
      const members = await load();
      if (members === undefined || tab.stay !== stay) return;
      tab.list = new Set(members.map(({ userId }) => userId));
      this.#log(`${tab.name} loads ${[...tab.list]}`);
      for (const userId of USERS) if (!tab.list.has(userId)) this.#checkAbsence(tab, userId);
    });
    void room.subscribe();
    // A failure of `authorize` in this channel must not affect the room.
    void client.channel("other").subscribe();
  }

  async #authorize(tab: Tab, { name, action }: ChannelAccess): Promise<boolean> {
    if (!this.#isFlaky) return true;
    await sleep(this.#sim.clock, this.#pick(0, 5, 20));
    if ((name === "room" && !tab.retries) || this.#pick(true, true, true, false)) return true;
    this.#log(`authorize fails for ${tab.name}: ${action} ${name}`);
    throw new Error("the database is down");
  }

  #authenticate(tab: Tab, connectionId: string, { cluster }: Node): Admission {
    const expiresAt = this.#sim.clock.wallTime() + (this.#isFlaky ? this.#pick(2_000, 6_000) : 3_600_000);
    const channels = tab.isListed ? { room: {} } : {};
    return admissionOf({ connectionId, userId: tab.userId, channels, expiresAt }, null, cluster.node);
  }

  /** Connects a tab's socket to a random node. */
  #accept(tab: Tab, socket: FakeSocket): void {
    if (socket.readyState !== 0 || socket.url.includes("flotilla-probe")) return;
    const node = this.#pick<Node[]>(...this.#nodes.values());
    const latencyMs = this.#pick(0, 2, 20);
    const later = (deliver: () => unknown): void => void this.#sim.clock.timer(latencyMs, deliver);
    let isOpen = true;
    const close = (code = 1006, reason = ""): void => {
      if (!isOpen) return;
      isOpen = false;
      this.#log(`${tab.name} is disconnected with ${code}`);
      tab.connection = undefined;
      this.#endStay(tab);
      // Delays the close event, as the closing handshake of a real socket does.
      this.#sim.clock.timer(this.#pick(0, 50), () => events.close(code, reason));
      later(() => socket.lose(code, reason));
    };
    const send = (data: string | Bytes): boolean => {
      if (isOpen) later(() => socket.say(data));
      return isOpen;
    };
    socket.send = (data) =>
      later(() => isOpen && (isPing(data as Bytes) ? send(encodePong()) : events.message(data)));
    socket.close = close;
    socket.open();
    tab.connection = { node, close };
    const connectionId = tab.keepsId ? tab.name : `${tab.name}-${this.trace.length}`;
    this.#log(`${connectionId} connects to ${node.cluster.nodeId}`);
    const authenticate = (): Admission => this.#authenticate(tab, connectionId, node);
    const authorize = (access: ChannelAccess): Promise<boolean> => this.#authorize(tab, access);
    const { url } = socket;
    const arrival = {
      url,
      headers: new Headers(),
      protocol: SDK,
      remote: undefined,
      messageBytesMax: 9_999,
      startedAt: Infinity,
    };
    const open = opener(
      node.cluster,
      { authorize },
      authenticate(),
      arrival,
      () => Promise.resolve(authenticate()),
    );
    const events = open({ bufferedBytes: 0, send, close, terminate: close });
  }

  #pick<const Items extends unknown[]>(...items: Items): Items[number] {
    return items[randomBelow(this.#random, items.length)];
  }

  #log(event: string): void {
    this.trace.push(`${this.#sim.clock.now()} ${event}`);
  }

  #fail(problem: string): void {
    this.problems.push(`${this.#sim.clock.now()} ${problem}`);
  }
}

test("SDK clients keep correct lists of users while tabs and nodes come and go", async () => {
  const first = firstSeed(1);
  const rounds = scale(5, 1_000);
  // Reports the seed first, so that a run that times out can be repeated.
  report("presence", { seed: first, rounds });
  for (let seed = first; seed < first + rounds; seed++) {
    const world = new World(seed);
    await world.run();
    const { problems, trace } = world;
    expect(problems.length === 0 ? "" : [`seed ${seed}`, ...problems, "", ...trace].join("\n")).toBe("");
  }
}, 600_000);
