/** Nodes with actors in the process of the test, on real sockets. A client's `?user=` is its userId. */
import { connect, createCluster, serve, silentLogger } from "../../../mod.ts";
import { actors } from "../../../src/addons/actors/mod.ts";
import { until } from "../../support/until.ts";
import { userIn } from "../../support/identity.ts";

let clusters = 0;

export class Site {
  nodes = [];
  complaints = [];
  #kinds;
  #settings;
  #cleanups = [];

  /** `cluster` and `serve` are options of Flotilla, and the rest those of `actors()`. */
  static async start(count, kinds, { cluster = {}, ...settings } = {}) {
    const site = new Site(), clusterName = `actors-${process.pid}-${Date.now()}-${++clusters}`;
    const own = cluster.engine === undefined &&
      { bootstrapExpect: count, electionTimeoutMs: 300, heartbeatMs: 50 };
    site.#kinds = kinds;
    site.#settings = { ...settings, cluster: { clusterName, ...own, ...cluster } };
    await site.restart(count);
    return site;
  }

  async restart(count) {
    for (let at = 0; at < count; at++) await this.add();
    const hasHeartbeat = ({ cluster }) => cluster.ready && cluster.node.leases.own !== undefined;
    await until("the nodes to be ready", () => this.running.every(hasHeartbeat));
  }

  get running() {
    return this.nodes.filter(({ cluster }) => cluster.running);
  }

  /** `release` may have the exports of another release. */
  async add(more = {}, kinds = this.#kinds, release = { createCluster, actors, serve }) {
    const { cluster: options, serve: serving, ...rest } = this.#settings;
    const warn = (message, fields) => this.complaints.push(`${message} ${JSON.stringify(fields)}`);
    const cluster = release.createCluster({
      dev: true,
      logger: { debug() {}, info() {}, warn, error: warn },
      ...options.engine === undefined && { nodes: this.running.map(({ url }) => url) },
      ...options,
      ...more,
    });
    const all = release.actors(cluster, kinds, rest);
    const authenticate = userIn("user");
    const listener = await release.serve(cluster, { port: 0, protocols: [all], authenticate, ...serving });
    await cluster.start();
    const node = { cluster, all, listener, url: listener.url.replace("http", "ws") };
    this.nodes.push(node);
    return node;
  }

  /** `heard` has the messages, and `closed` resolves with the code and the reason. */
  plain(node, path, protocols = []) {
    const socket = new WebSocket(`${node.url}/parties/${path}`, protocols), heard = [];
    const opened = new Promise((resolve) => socket.onopen = resolve);
    const closed = new Promise((resolve) => socket.onclose = ({ code, reason }) => resolve([code, reason]));
    socket.binaryType = "arraybuffer";
    socket.onmessage = ({ data }) => heard.push(data);
    this.#cleanups.push(() => socket.close());
    return {
      socket,
      heard,
      opened,
      closed,
      hears: (count) => until(`${count} messages`, () => heard.length >= count),
    };
  }

  async sdk(node, path, options = {}) {
    const client = await connect(`${node.url}/parties/${path}`, {
      logger: silentLogger,
      reconnectDelayMs: 20,
      ...options,
    });
    const heard = [], ends = [];
    client.on("message", (data) => heard.push(data));
    for (const name of ["disconnect", "close"]) client.on(name, (event) => ends.push(event));
    this.#cleanups.push(() => client.close());
    return { client, heard, ends };
  }

  logs() {
    return this.running[0].cluster.node.logs.store.list({ prefix: "./", after: "", limit: 10_000 });
  }

  async journal(key) {
    const query = { direction: "backward", limit: 0, bytesMax: 0, isFresh: true };
    return (await this.running[0].cluster.node.logs.store.read(`./actors/${key}`, query)).info;
  }

  asleep() {
    return until(
      "the actors to sleep",
      () => this.running.every(({ cluster }) => cluster.node.tally.actors.running === 0),
    );
  }

  async stop(node, options) {
    await node.cluster.shutdown(options);
    await node.listener.close();
  }

  async [Symbol.asyncDispose]() {
    for (const cleanup of this.#cleanups) await cleanup();
    await Promise.all(this.nodes.map((node) => this.stop(node, { force: true })));
  }
}
