/** Clusters on either store, with the same verbs: the embedded one in virtual time, and Redis in real time. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { createCluster } from "../../../mod.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { Site } from "../../operations/site.ts";
import { FakeSink } from "../../support/fake_sink.ts";
import { askRedis, someRedis } from "../../support/redis.ts";
import { TcpProxy } from "../../support/tcp_proxy.ts";
import { until } from "../../support/until.ts";

const optionsOf = (leaveDelayMs) => ({
  channels: { "room:*": { history: { entries: 10_000 }, leaveDelayMs }, "*": { leaveDelayMs } },
  users: { leaveDelayMs, history: { entries: 100 } },
});

class Place {
  /** Called with each new node, before it starts if possible. */
  prepare = () => {};
  /** Called when `start()` of a node has resolved. Returns the promises of what it publishes. */
  started = () => [];
  #connections = 0;

  get any() {
    return this.running[0].cluster;
  }

  /** Runs a consumer on all nodes. */
  async consume(options, name = "archive", isDown = false) {
    const backend = Object.assign(new Backend(this), { isDown });
    backend.consumers = this.running.map(({ cluster }) => cluster.consume(name, options, backend.handler));
    await this.settle(Promise.all(backend.consumers.map(({ ready }) => ready)));
    return backend;
  }

  connect({ cluster }, userId) {
    const id = `c${++this.#connections}`;
    cluster.registerConnection(id, { userId }, new FakeSink(this.clock));
    return { id, userId, cluster, close: () => cluster.unregisterConnection(id) };
  }
}

export class EmbeddedSite extends Place {
  leaveDelayMs = 5_000;
  /** Long enough for a killed node's users to go offline. */
  quietMs = 14_000;
  hasDisks = true;

  constructor(seed = 1, options = {}) {
    super();
    this.sim = new Site(seed);
    this.sim.options = { ...optionsOf(this.leaveDelayMs), ...options };
    this.clock = this.sim.clock;
  }

  static async open(count, seed, options) {
    const site = new EmbeddedSite(seed, options);
    for (let at = 0; at < count; at++) await site.start(site.machine());
    if (count > 0) await site.whole();
    return site;
  }

  get running() {
    return this.sim.running;
  }

  get log() {
    return this.sim.machines.flatMap(({ complaints }) => complaints).join("\n");
  }

  machine() {
    return this.sim.machine(`n${this.sim.machines.length}`, this.sim.newFolder());
  }

  async start(...machines) {
    for (const machine of machines) {
      const { cluster } = await this.settle(machine.start(machine.options));
      this.prepare(cluster);
      this.publishing = this.started(cluster);
    }
    await this.until(
      "the nodes are ready",
      () => machines.every(({ cluster, options }) => cluster.ready || options?.guest),
    );
  }

  stores(text) {
    return this.running.some(({ folder }) =>
      readdirSync(folder).some((name) => readFileSync(join(folder, name)).includes(text))
    );
  }

  async cutOff(machine, ms) {
    const others = this.running.filter((each) => each !== machine);
    this.sim.hub.partition([[machine.nodeId], others.map(({ nodeId }) => nodeId)]);
    await this.pass(ms);
    this.sim.hub.heal();
  }

  whole = () => this.until("the cluster is whole", () => this.sim.isWhole);
  stop = (machine) => this.sim.stop(machine);
  kill = (machine) => machine.kill();
  pass = (ms) => this.clock.advance(ms);
  settle = (promise) => this.sim.settle(promise);
  until = (what, condition, limitMs = 90_000) => this.sim.until(what, condition, limitMs);

  [Symbol.asyncDispose]() {
    return this.sim[Symbol.asyncDispose]();
  }
}

export class RedisSite extends Place {
  leaveDelayMs = 1_500;
  quietMs = 2_500;
  clock = systemClock;
  machines = [];
  log = "";
  #stack = new AsyncDisposableStack();

  /** `redis` is a server of the test's own. */
  static async open(count, _seed, options = {}, redis = undefined) {
    const site = new RedisSite(), note = (text, fields) => site.log += `${text} ${JSON.stringify(fields)}\n`;
    site.redis = redis ?? site.#stack.use(await someRedis());
    site.options = {
      ...optionsOf(site.leaveDelayMs),
      secret: "0123456789abcdef0123456789abcdef",
      clusterName: crypto.randomUUID(),
      logger: { debug() {}, info() {}, warn: note, error: note },
      pingIntervalMs: 300,
      peerTimeoutMs: 1_500,
      ...options,
    };
    await site.start(...Array.from({ length: count }, () => site.machine()));
    return site;
  }

  get running() {
    return this.machines.filter(({ cluster }) => cluster !== undefined);
  }

  machine() {
    this.machines.push({});
    return this.machines.at(-1);
  }

  /** Each node reaches Redis through a proxy, so that it can die without a word. */
  async start(...machines) {
    await Promise.all(machines.map(async (machine) => {
      const url = new URL(this.redis.url);
      machine.proxy = await TcpProxy.start(Number(url.port));
      url.port = machine.proxy.port;
      const cluster = createCluster({
        ...this.options,
        engine: this.redis.isGroup ? this.redis.url : url.href,
        ...machine.options,
      });
      this.prepare(cluster);
      await cluster.start();
      this.publishing = this.started(cluster);
      await this.until("a node is ready", () => cluster.ready || machine.options?.guest);
      machine.cluster = cluster;
    }));
  }

  async stop(machine) {
    const { cluster } = machine;
    machine.cluster = undefined;
    await cluster.shutdown();
    await machine.proxy[Symbol.asyncDispose]();
  }

  async kill(machine) {
    const { cluster } = machine;
    machine.cluster = undefined;
    await Promise.all([machine.proxy[Symbol.asyncDispose](), cluster.shutdown({ force: true })]);
  }

  /** Looks at the backlogs only. */
  async stores(text) {
    const script = `for _, key in ipairs(redis.call('KEYS', ARGV[1])) do
      if table.concat(redis.call('HVALS', key)):find(ARGV[2], 1, true) then return 1 end
    end return 0`;
    const pattern = `flotilla:${this.options.clusterName}:*:backlogs`;
    return await askRedis(this.redis.url, "EVAL", script, "0", pattern, text) === 1;
  }

  async cutOff({ proxy }, ms) {
    const count = proxy.connections;
    for (let at = 0; at < count; at++) proxy.apply("stall", (at + 0.5) / count, ms);
    await sleep(ms);
  }

  whole = () => {};
  pass = (ms) => sleep(ms);
  settle = (promise) => promise;
  until = (what, condition, limitMs = 40_000) => until(what, condition, limitMs);

  async [Symbol.asyncDispose]() {
    await Promise.all(this.running.map((machine) => this.kill(machine)));
    await this.#stack.disposeAsync();
  }
}

/** A backend with a unique column for the id. */
export class Backend {
  events = [];
  /** How many events it has got more than once. */
  repeats = 0;
  calls = 0;
  isDown = false;
  /** It refuses each batch that has a message with one of these texts. */
  poisons = new Set();
  /** What its errors ask for. */
  retryAfterMs = undefined;
  #byId = new Map();

  constructor(site) {
    this.heard = (count) =>
      site.until(`${count} events`, () => this.events.length >= count)
        .catch((cause) =>
          Promise.reject(new Error(`heard only ${this.lines.slice(-20)}\n${site.log}`, { cause }))
        );
  }

  handler = (events) => {
    this.calls++;
    const refusal = this.isDown
      ? "the database is down"
      : events.some(({ data }) => this.poisons.has(data)) && "poison";
    if (refusal) throw Object.assign(new Error(refusal), { retryAfterMs: this.retryAfterMs });
    for (const event of events) {
      const known = this.#byId.get(event.id), json = JSON.stringify({ ...event, time: 0 });
      if (known !== undefined && known !== json) this.fault = `one id for ${known} and ${json}`;
      if (known !== undefined) this.repeats++;
      else this.events.push(event);
      this.#byId.set(event.id, json);
    }
  };

  /** Like "join room:1 ann" or "message room:1 hello". */
  get lines() {
    return this.events.map(({ type, channel, userId, data }) =>
      [type, channel, userId, data].filter((part) => part !== null).join(" ")
    );
  }

  of(type) {
    return this.events.filter((event) => event.type === type);
  }
}

export const ALL_EVENTS = ["message", "deleted", "online", "offline", "join", "leave", "occupied", "vacated"];
