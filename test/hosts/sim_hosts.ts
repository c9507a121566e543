/**
 * A site in virtual time: three complete nodes with direct links and Raft, a balancer that checks their readiness, and
 * real SDK clients. Its network loses packets silently, in any direction.
 */
import { createClient } from "../../src/client/connect.ts";
import { createNode } from "../../src/create.ts";
import { every } from "../../src/lib/clock.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import { seededRandom } from "../../src/lib/random.ts";
import { acceptClient } from "../../src/server/client_route.ts";
import { WsTransport } from "../../transports/ws.ts";
import { userIn } from "../support/identity.ts";
import { SimBase } from "../support/sim_base.ts";
import { SocketNetwork } from "../support/socket_network.ts";

export const HOSTS = ["a", "b", "c"];
export const USERS = "users";
const SECRET = "only the nodes know this";
const REMOTE = { address: "10.0.0.1", port: 1, private: true, sameHost: false };
/** As HAProxy by default: a check every two seconds, and three failures take a node out. */
const [CHECK_MS, FALL] = [2_000, 3];
const CONNECT_MS = 2_000;
const originOf = (host) => `ws://${host}:1`;

export class SimHosts extends SimBase {
  network = new SocketNetwork(this.clock);
  nodes = {};
  clocks = {};
  clients = [];
  /** How many handshakes were probes, and how often `authenticate` was called. */
  counts = { probes: 0, authenticated: 0 };
  onRequest = () => "";
  /** Each `nodedown`, as "a misses b". */
  downs = [];
  #failedChecks = Object.fromEntries(HOSTS.map((host) => [host, 0]));
  #turn = 0;
  #checks;
  #mathRandom = Math.random;

  /** With `hasBroker`, detours can also lead through a broker, as they do with `engine`. The nodes hide the capability `lacks`. */
  static async start(seed, { hasBroker = false, skewsMs = {}, lacks, ...options } = {}) {
    const sim = Object.assign(new SimHosts(seed), { hasBroker, skewsMs, lacks, options });
    // The SDK draws its pauses from this.
    Math.random = seededRandom(seed).float;
    for (const host of HOSTS) await sim.powerOn(host);
    await sim.clock.runUntil(() => sim.isWell);
    sim.#checks = every(sim.clock, CHECK_MS, () => sim.#check());
    return sim;
  }

  get isWell() {
    return Object.values(this.nodes).every((node) =>
      (node.nodeId === this.options.witness || (node.ready && node.leaderId !== null)) &&
      node.warnings.length === 0 &&
      node.view().nodes.every(({ status }) => status === "up")
    );
  }

  async powerOn(nodeId) {
    const clock = this.clocks[nodeId] = this.clock.withSkew(this.skewsMs[nodeId] ?? 0),
      random = seededRandom(this.nextSeed());
    const transport = new WsTransport({
      nodes: HOSTS.map((host) => ({ url: originOf(host) })),
      advertise: originOf(nodeId),
      dialer: this.network.dialerOf(nodeId),
      broker: this.hasBroker ? this.hub.transport(nodeId, clock) : undefined,
    }, { nodeId, clock, random, logger: silentLogger });
    this.network.listen(
      originOf(nodeId),
      (socket) => transport.accept(socket, { ...REMOTE, address: "10.0.0.1:1" }),
    );
    const node = this.nodes[nodeId] = createNode({
      nodeId,
      clock,
      random,
      transportType: transport,
      secret: SECRET,
      dev: true,
      seal: "never",
      bootstrapExpect: HOSTS.length,
      allowInMemory: true,
      channels: { kept: { history: { entries: 100_000 } } },
      logger: silentLogger,
      ...this.options,
    });
    node.node.links.greeting.capabilities.delete(this.lacks);
    node.on("nodedown", (event) => void this.downs.push(`${nodeId} misses ${event.nodeId}`));
    await this.settle(node.start());
  }

  /** The cable goes first, so that nobody hears of it. */
  async powerOff(host) {
    this.cut([host], [...HOSTS, USERS]);
    this.hub.partition([[host]]);
    await this.settle(this.nodes[host].shutdown({ force: true }));
    this.network.reset(host);
    delete this.nodes[host];
  }

  cut(some, others) {
    for (const one of some) {
      for (const other of others.filter((each) => each !== one)) {
        this.network.drop(one, other);
        this.network.drop(other, one);
      }
    }
  }

  /** Cuts a host off from all other servers. Clients still reach it. */
  isolate(host) {
    this.cut([host], HOSTS);
    for (const other of HOSTS) {
      this.hub.block(host, other);
      this.hub.block(other, host);
    }
  }

  async heal() {
    this.network.heal();
    this.hub.heal();
    for (const host of HOSTS) if (this.nodes[host] === undefined) await this.powerOn(host);
  }

  async client(options = {}) {
    const client = createClient(`ws://balancer/ws?user=user${this.clients.length}`, {
      WebSocket: webSocketOf(this),
      clock: this.clock,
      logger: silentLogger,
      ...options,
    });
    this.clients.push(client);
    await this.clock.runUntil(() => client.connected);
    return client;
  }

  #check() {
    for (const host of HOSTS) {
      const isReady = this.#reaches(host) && this.nodes[host]?.ready === true;
      this.#failedChecks[host] = isReady ? 0 : this.#failedChecks[host] + 1;
    }
  }

  #reaches(host) {
    return this.network.carries(USERS, host) && this.network.carries(host, USERS);
  }

  /** Hands a handshake to the next node, as the balancer does. Resolves with false if no node takes it. */
  async balance(url, protocols, dialled) {
    const hosts = HOSTS.filter((host) => this.#failedChecks[host] < FALL),
      host = hosts[this.#turn++ % hosts.length];
    if (host === undefined) return false;
    if (!this.#reaches(host)) {
      await new Promise((resolve) => this.clock.timer(CONNECT_MS, resolve));
      return await this.balance(url, protocols, dialled);
    }
    if (url.includes("flotilla-probe")) this.counts.probes++;
    const authenticate = (request) => {
      this.counts.authenticated++;
      return userIn("user")(request);
    };
    const { open } = await acceptClient(
      this.nodes[host],
      { authenticate, authorize: () => true, onRequest: this.onRequest },
      new Request(url.replace("ws:", "http:")),
      { remote: REMOTE, messageBytes: 1_048_576 },
      protocols.join(),
    );
    this.network.connect(USERS, host, dialled, open);
    return true;
  }

  async [Symbol.asyncDispose]() {
    this.#checks?.cancel();
    Math.random = this.#mathRandom;
    for (const client of this.clients) client.close();
    await this.settle(Promise.all(Object.values(this.nodes).map((node) => node.shutdown({ force: true }))));
  }
}

/** Returns the class of standard WebSockets that lead to the balancer. */
function webSocketOf(sim) {
  return class extends EventTarget {
    readyState = 0;
    bufferedAmount = 0;
    #socket;

    constructor(url, protocols) {
      super();
      this.protocol = protocols[0];
      sim.clock.timer(2, async () => {
        if (!await sim.balance(url, protocols, (socket) => this.#opened(socket))) this.#closed(1006, "");
      });
    }

    #opened(socket) {
      if (this.readyState !== 0) socket.terminate();
      else {
        this.#socket = socket;
        this.readyState = 1;
        this.dispatchEvent(new Event("open"));
      }
      return {
        message: (data) => this.#emit("message", { data }),
        close: (code, reason) => this.#closed(code, reason),
      };
    }

    #emit(type, fields) {
      this.dispatchEvent(Object.assign(new Event(type), fields));
    }

    #closed(code, reason) {
      if (this.readyState === 3) return;
      this.readyState = 3;
      this.#emit("close", { code, reason });
    }

    send(data) {
      this.#socket.send(data);
    }

    close(code = 1000, reason = "") {
      if (this.#socket === undefined) return this.#closed(1006, "");
      this.readyState = Math.max(this.readyState, 2);
      this.#socket.close(code, reason);
    }

    terminate() {
      this.#socket.terminate();
    }
  };
}
