/** Nodes with real sockets in the process of the test, and SDK clients for them. */
import { connect, silentLogger } from "../../mod.ts";
import { serveNode } from "./served_node.ts";
import { TcpProxy } from "./tcp_proxy.ts";
import { until } from "./until.ts";
import { userIn } from "./identity.ts";

let clusters = 0;

export class LogNodes {
  nodes = [];
  #options;
  #serveOptions;
  #cleanups = [];

  /** Starts `count` nodes, named a, b, c and so on. A client's `?user=` is its userId. */
  static async start(count, options = {}, serveOptions = {}, release = undefined) {
    const all = new LogNodes();
    all.#options = {
      clusterName: `logs-${process.pid}-${Date.now()}-${++clusters}`,
      bootstrapExpect: count,
      ...options,
    };
    all.#serveOptions = serveOptions;
    for (const nodeId of "abcde".slice(0, count)) await all.add(nodeId, {}, release);
    await until("the nodes to be ready", () => all.nodes.every(({ cluster }) => cluster.ready));
    await Promise.all(all.nodes.map(({ cluster }) => cluster.logs()));
    return all;
  }

  get options() {
    return this.#options;
  }

  get clusters() {
    return this.nodes.map(({ cluster }) => cluster);
  }

  async add(nodeId, more = {}, release = undefined) {
    const nodes = this.nodes.filter(({ cluster }) => cluster.running).map(({ url }) => url);
    const node = await serveNode({
      nodeId,
      nodes,
      dev: true,
      logger: silentLogger,
      electionTimeoutMs: 300,
      heartbeatMs: 50,
      ...this.#options,
      ...more,
    }, {
      authenticate: userIn("user"),
      ...this.#serveOptions,
    }, release);
    this.nodes.push(node);
    return node;
  }

  async client(urls, options = {}, user = "ann") {
    const client = await connect([urls].flat().map((each) => `${each.url ?? each}/ws?user=${user}`), {
      reconnectDelayMs: 20,
      logger: silentLogger,
      ...options,
    });
    this.#cleanups.push(() => client[Symbol.asyncDispose]());
    return client;
  }

  /** Connects a client that stays away between `leave()` and `comeBack()`. It returns to the node that is given then. */
  async traveller(node, options = {}, user = "ann") {
    let gate, target = node.url;
    class Diverted extends WebSocket {
      constructor(url, protocols) {
        super(target + url.slice(url.indexOf("/ws")), protocols);
      }
    }
    const client = await this.client(node, {
      WebSocket: Diverted,
      query: async () => (await gate?.promise, {}),
      ...options,
    }, user);
    const leave = async () => {
      gate = Promise.withResolvers();
      client.reconnect();
      await until("the client to be away", () => !client.connected);
    };
    const comeBack = (to = node) => {
      target = to.url;
      gate.resolve();
    };
    return { client, leave, comeBack };
  }

  async proxy(node) {
    const proxy = await TcpProxy.start(Number(new URL(node.url).port));
    this.#cleanups.unshift(() => proxy[Symbol.asyncDispose]());
    return proxy;
  }

  async [Symbol.asyncDispose]() {
    for (const cleanup of this.#cleanups) await cleanup();
    await Promise.all(this.nodes.map((node) => node[Symbol.asyncDispose]()));
  }
}

/** Records the messages of a channel, their offsets, and `recovered` of each `subscribed`. */
export function record(channel) {
  const seen = { channel, data: [], offsets: [], recovered: [] };
  channel.on("message", (data, { offset }) => {
    seen.data.push(data);
    seen.offsets.push(offset);
  });
  channel.on("subscribed", ({ recovered }) => seen.recovered.push(recovered));
  return seen;
}

export const numbers = (from, to) => Array.from({ length: to - from }, (_, at) => String(from + at));

export const failureOf = (promise) => promise.then(() => undefined, (error) => error);
