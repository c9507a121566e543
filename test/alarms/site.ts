/** Three nodes whose clocks are seconds apart, with a consumer. They can be deployed and crashed. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createCluster, serve, silentLogger } from "../../mod.ts";
import { centrifuge } from "../../src/centrifuge/mod.ts";
import { systemClock } from "../../src/lib/clock.ts";
import { freePort } from "../support/free_port.ts";
import { until } from "../support/until.ts";
import { API_TOKEN, INBOX, LIVE, LOG, ROOMS, START_MS, USER } from "./readers.ts";

export const PEER_TIMEOUT_MS = 3_000;
const HISTORY = { entries: 1_000, ageMs: 3_600_000 };
const OPTIONS = {
  secret: "s".repeat(32),
  channels: { "room:*": { history: HISTORY }, short: { history: { entries: 60 } } },
  users: { history: HISTORY },
  logs: { clients: true },
  peerTimeoutMs: PEER_TIMEOUT_MS,
  logger: silentLogger,
};

export class Site {
  /** Those that take calls. */
  nodes = [];
  #random;
  #consumer;
  #options;
  #folder;
  #places;

  /** Without `engine`, the nodes keep the logs on their disks. `consumer` is a record of the judge. */
  static async start(engine, random, consumer) {
    const site = new Site(), ports = [await freePort(), await freePort(), await freePort()];
    site.#random = random;
    site.#consumer = consumer;
    site.#folder = mkdtempSync(join(tmpdir(), "alarms-"));
    site.#options = engine ? { engine } : { nodes: ports.map((port) => `ws://127.0.0.1:${port}`) };
    site.#places = ports.map((port, at) =>
      engine ? { port: 0 } : { port, nodeId: `n${at}`, dataDir: join(site.#folder, `${at}`) }
    );
    await Promise.all(site.#places.map((place) => site.#add(place)));
    await site.#met();
    await site.anyNode().cluster.log(LOG).append("first");
    return site;
  }

  anyNode() {
    return this.nodes[Math.floor(this.#random() * this.nodes.length)];
  }

  /** Returns the function that publishes a text in `topic`. */
  writerOf(topic) {
    const { cluster } = this.anyNode();
    if (topic === LOG) return (text) => cluster.log(LOG).append(text);
    return (text) => (topic === INBOX ? cluster.user(USER) : cluster.channel(topic)).publish(text);
  }

  /** Resolves with the texts that the store has. */
  async kept() {
    const { cluster } = this.anyNode(), { histories } = cluster.serving.channels;
    const audiences = [...ROOMS.map((name) => `c${name}`), `u${USER}`];
    const pages = await Promise.all(
      audiences.map((audience) => histories.page(audience, 1_000, undefined, 1e8)),
    );
    const entries = await Array.fromAsync(cluster.log(LOG).read({ live: false }));
    const decoder = new TextDecoder();
    return [
      ...pages.flat().map(({ payload }) => decoder.decode(payload.subarray(0, 12))),
      ...entries.map(({ data }) => data),
    ];
  }

  /** Stops a node, in good order or by `force`, and starts one in its place. */
  async replace(node, force) {
    this.nodes.splice(this.nodes.indexOf(node), 1);
    await node.stop({ force, deadlineMs: 2_000 });
    await this.#add(node.place);
    await this.#met();
  }

  async [Symbol.asyncDispose]() {
    await Promise.all(this.nodes.splice(0).map((node) => node.stop({ force: true })));
    rmSync(this.#folder, { recursive: true, force: true });
  }

  #met() {
    const hasMet = ({ cluster }) => cluster.ready && cluster.view().nodes.filter(isUp).length === 3;
    return until("the nodes to meet", () => this.nodes.every(hasMet), START_MS);
  }

  async #add(place) {
    const { port, ...own } = place, skewMs = Math.round((this.#random() - 0.5) * 6_000);
    const clock = { ...systemClock, wallTime: () => Date.now() + skewMs };
    const cluster = createCluster({ ...OPTIONS, ...this.#options, ...own, clock }),
      life = new AbortController();
    const terms = { events: ["message"], channels: [...ROOMS, LIVE] };
    const consumer = cluster.consume("backend", terms, (events) => {
      for (const event of events) {
        event.type === "gap" ? this.#consumer.told() : this.#consumer.got(event.data);
      }
    });
    const listener = await serve(cluster, {
      port,
      hostname: "127.0.0.1",
      apiToken: API_TOKEN,
      httpClients: true,
      protocols: [centrifuge()],
      authenticate: () => ({ userId: USER }),
      authorize: () => true,
    });
    const stop = async (options) => {
      life.abort();
      await cluster.shutdown(options);
      await listener.close();
    };
    await cluster.start();
    await consumer.ready;
    this.nodes.push({ cluster, place, port: Number(new URL(listener.url).port), life: life.signal, stop });
  }
}

const isUp = ({ status }) => status === "up";
