/** Three nodes with default options, whose clocks are seconds apart. They can be deployed, crashed and cut off. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createCluster, serve, silentLogger } from "../../mod.ts";
import { systemClock } from "../../src/lib/clock.ts";
import { LINK_DEFAULTS } from "../../src/peers/link/options.ts";
import { freePort } from "../support/free_port.ts";
import { until } from "../support/until.ts";
import { Network } from "./network.ts";
import { API_TOKEN, START_MS, USER } from "./readers.ts";

export const PEER_TIMEOUT_MS = LINK_DEFAULTS.peerTimeoutMs;

export class Site {
  /** Those that take calls: `{ cluster, port, life, skewMs }`. `life` is a signal that fires when the node stops. */
  nodes = [];
  #random;
  #kinds;
  #options;
  #folder;
  #network;

  constructor(random) {
    this.#random = random;
  }

  /** Without `engine`, the nodes keep the logs on their disks. `kinds` are the kinds of data. */
  async start(engine, kinds) {
    const ports = [await freePort(), await freePort(), await freePort()];
    this.#kinds = kinds;
    this.#network = new Network();
    this.#folder = mkdtempSync(join(tmpdir(), "alarms-"));
    this.#options = {
      secret: "s".repeat(32),
      logger: silentLogger,
      ...engine ? { engine } : { nodes: ports.map((port) => `ws://127.0.0.1:${port}`) },
      ...Object.assign({}, ...kinds.map(({ options }) => options)),
      channels: Object.assign({}, ...kinds.map(({ options }) => options?.channels)),
    };
    const places = ports.map((port, at) =>
      engine ? { port: 0 } : { port, nodeId: `n${at}`, dataDir: join(this.#folder, `${at}`) }
    );
    await Promise.all(places.map((place) => this.#add(place)));
    await this.#met();
  }

  /** The nodes that reach each other. */
  get connected() {
    return this.nodes.filter(({ cluster }) => cluster.nodeId !== this.#network.cutOff);
  }

  anyNode(nodes = this.nodes) {
    return nodes[Math.floor(this.#random() * nodes.length)];
  }

  /** Stops a node, in good order or by `force`, and starts one in its place. */
  async replace(node, force) {
    this.nodes.splice(this.nodes.indexOf(node), 1);
    await node.stop({ force, deadlineMs: 2_000 });
    await this.#add(node.place);
    await this.#met();
  }

  /** Cuts a node off from its peers until `meanwhile()` has settled. */
  async cutOff(node, meanwhile) {
    this.#network.cutOff = node.cluster.nodeId;
    try {
      await meanwhile();
    } finally {
      this.#network.cutOff = undefined;
    }
    await this.#met();
  }

  /** Sets the clock of each node anew, forwards or backwards. */
  setClocks(spreadMs) {
    for (const node of this.nodes) node.skewMs = this.#anySkew(spreadMs);
  }

  async [Symbol.asyncDispose]() {
    await Promise.all(this.nodes.splice(0).map((node) => node.stop({ force: true })));
    this.#network?.[Symbol.dispose]();
    if (this.#folder !== undefined) rmSync(this.#folder, { recursive: true, force: true });
  }

  #anySkew(spreadMs) {
    return Math.round((this.#random() - 0.5) * spreadMs);
  }

  #met() {
    const hasMet = ({ cluster }) => cluster.ready && cluster.view().nodes.filter(isUp).length === 3;
    return until("the nodes to meet", () => this.nodes.every(hasMet), 2 * START_MS);
  }

  async #add(place) {
    const { port, ...own } = place;
    const life = new AbortController();
    const node = { place, life: life.signal, skewMs: this.#anySkew(6_000) };
    const clock = { ...systemClock, wallTime: () => Date.now() + node.skewMs };
    const cluster = node.cluster = createCluster({ ...this.#options, ...own, clock });
    const parts = this.#kinds.map((kind) => kind.equip?.(node) ?? {});
    const listener = await serve(cluster, {
      port,
      hostname: "127.0.0.1",
      apiToken: API_TOKEN,
      httpClients: true,
      protocols: parts.flatMap(({ protocols = [] }) => protocols),
      authenticate: (request) => ({ userId: new URL(request.url).searchParams.get("user") ?? USER }),
      authorize: () => true,
    });
    node.port = Number(new URL(listener.url).port);
    node.stop = async (options) => {
      life.abort();
      await cluster.shutdown(options);
      await listener.close();
    };
    await cluster.start();
    await Promise.all(parts.map(({ ready }) => ready));
    this.nodes.push(node);
  }
}

const isUp = ({ status }) => status === "up";
