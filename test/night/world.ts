/** The traffic of the night: speakers, visitors, and what happens to the nodes and the network meanwhile. */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { Line } from "../alarms/line.ts";
import { handOver } from "../alarms/stores.ts";
import { askRedis, startRedis } from "../support/redis.ts";
import { until } from "../support/until.ts";
import { Reading, Topic, Violation, WAIT_MS } from "./judge.ts";
import { KINDS } from "./visitors.ts";

export const VISITS_PER_SECOND = 43;
/** A machine that is too slow gets fewer visits a second, and a longer night. */
const VISITS_AT_ONCE_MAX = 400;
/** Each visit is of one of these kinds. */
const MIX = [...Object.keys(KINDS), ...Array(6).fill("sdk"), "plain", "plain", "centrifugo", "player"];
/** For how long after a disturbance calls may still fail. */
const AFTERMATH_MS = 2_000;
/** A fault quotes so many of the last things that have happened to its client. */
const STORY_LINES = 12;

const several = (count, make) => Array.from({ length: count }, (_, at) => make(at));
export const trace = (...words) => process.env.NIGHT_TRACE && console.log(new Date().toISOString(), ...words);

export class World {
  counts = {
    visits: 0,
    messages: 0,
    toldGaps: 0,
    failedCalls: 0,
    deploy: 0,
    kill: 0,
    tunnel: 0,
    failover: 0,
  };
  /** How often each of these was seen to work. */
  successes = {
    auctions: 0,
    upgrades: 0,
    deposits: 0,
    commits: 0,
    suspensions: 0,
    erasedUsers: 0,
    erasedActors: 0,
    erasedDocuments: 0,
  };
  faults = [];
  rooms = several(12, (at) => new Topic(`room:${at}`));
  /** The rooms whose speakers commit rows to the outbox. */
  outboxRooms = this.rooms.slice(0, 2);
  /** A reader in a tunnel misses messages of the last one. */
  histories = [...this.rooms, new Topic("short")];
  gauges = several(3, (at) => new Topic(`gauge:${at}`));
  inboxes = several(8, (at) => new Topic(`regular-${at}`));
  /** Those that are not here now. */
  regulars = this.inboxes.map((topic) => {
    const items = new Map();
    const storage = {
      getItem: (key) => items.get(key) ?? null,
      setItem: (key, text) => items.set(key, text),
    };
    return { inbox: new Reading(topic, this.counts), storage };
  });
  counters = several(30, (at) => ({ name: `${at}`, sent: 0, acknowledged: 0 }));
  /** The versions that are known to have run each account. */
  accounts = several(12, (at) => ({ name: `${at}`, versions: [] }));
  /** The balances with which deposits were acknowledged. */
  balances = new Set();
  /** The users that lose their rights again and again, and are not here now. The store keeps each one's ban for 30 days. */
  suspects = several(3, (at) => `suspect-${at}`);
  /** When the next visitor may have her data erased, which reads the whole store. */
  erasableAt = 0;
  /** When the publications were made that are erased afterwards. */
  erasedTimes = [];
  /** The publications of visitors that were acknowledged, with their times, and the edits that were shown as saved. */
  said = new Map();
  edits = [];
  #held;
  #lines = [];
  #calmSince = 0;
  #steps = 0;

  /** `steady` is the node that is never stopped. `pool` leads to the outbox. */
  static async open(fleet, steady, pool, random, held) {
    const world = Object.assign(new World(), { fleet, steady, pool, random });
    world.#held = held;
    for (const _ of [1, 2, 3]) world.#lines.push(held.use(await Line.open(() => world.anyNode().port)));
    return world;
  }

  pick(items) {
    return items[Math.floor(this.random() * items.length)];
  }

  anyNode() {
    return this.pick(this.fleet.nodes.filter(({ isRunning }) => isRunning));
  }

  /** Calls one of the `commands` in node.ts, and rejects if that fails. */
  async ask(command, parameters, node = this.anyNode()) {
    const { error, ...answer } = await this.fleet.ask(node, command, parameters);
    if (error !== undefined) throw new Error(`${command}: ${error}`);
    return answer;
  }

  /** Makes calls that may fail, but only if something has disturbed the visit. */
  async excusing({ startedAt }, calls) {
    try {
      await calls();
    } catch (thrown) {
      if (thrown instanceof Violation || startedAt > this.#calmSince) throw thrown;
      this.counts.failedCalls++;
    }
  }

  /** Resolves when so many visitors have come and gone. One of each kind stays for the whole time. */
  async run(visits, { hasFailover = false } = {}) {
    const gone = new AbortController(), last = new AbortController(), here = new Set();
    const topics = [...this.histories, ...this.gauges, ...this.inboxes];
    const speakers = topics.map((topic) => this.#speak(topic, gone.signal));
    const disturbing = this.#disturb(last.signal, hasFailover).catch((error) => this.faults.push(`${error}`));
    const end = new Promise((resolve) => last.signal.addEventListener("abort", resolve)).then(() =>
      disturbing
    );
    const residents = Object.keys(KINDS).map((kind) => this.#visit(kind, () => end));
    const startedAt = performance.now();
    for (let count = 0; count < visits && this.faults.length < 20; count++) {
      const earlyMs = startedAt + count * 1_000 / VISITS_PER_SECOND - performance.now();
      // After a slow time, the visitors catch up at twice the rate.
      await sleep(Math.max(earlyMs, 500 / VISITS_PER_SECOND));
      if (here.size >= VISITS_AT_ONCE_MAX) await Promise.race(here);
      const visit = this.#visit(this.pick(MIX), () => sleep(this.random() * 2_000));
      here.add(visit);
      void visit.then(() => here.delete(visit));
    }
    last.abort();
    await Promise.all([...here, ...residents]);
    gone.abort();
    await Promise.all(speakers);
    // Ends the idle connections of `fetch`.
    for (const line of this.#lines) line.cut();
  }

  async #visit(kind, stay) {
    const name = `${kind}-${this.counts.visits++}`, { port } = this.pick(this.#lines);
    const story = [];
    using held = new DisposableStack();
    try {
      await KINDS[kind]({ name, port, world: this, stay, held, story, startedAt: performance.now() });
    } catch (thrown) {
      const fault = `${name}: ${thrown.message ?? JSON.stringify(thrown)}`;
      this.faults.push([fault, ...story.slice(-STORY_LINES)].join("; "));
      trace(this.faults.at(-1));
    }
  }

  async #speak(topic, signal) {
    const pauseMs = this.inboxes.includes(topic) ? 1_000 : 500;
    const publish = this.outboxRooms.includes(topic)
      ? (text) => this.#commit(topic.name, text)
      : (text) => this.ask("publish", { topic: topic.name, text });
    while (!signal.aborted) {
      await this.excusing({ startedAt: performance.now() }, () => topic.speak(publish))
        .catch(({ message }) => this.faults.push(`the speaker of ${topic.name}: ${message}`));
      await sleep((0.5 + this.random()) * pauseMs);
    }
  }

  /** The first transaction is rolled back. If its row were published, readers would get the text twice. */
  async #commit(channel, text) {
    const connection = await this.pool.connect();
    try {
      for (const end of ["ROLLBACK", "COMMIT"]) {
        await connection.query("BEGIN");
        await connection.query("SELECT flotilla_publish($1, $2::text)", [channel, text]);
        await connection.query(end);
      }
      this.successes.commits++;
    } finally {
      connection.release();
    }
  }

  async #disturb(signal, hasFailover) {
    const { fleet } = this, others = fleet.nodes.filter((node) => node !== this.steady);
    const replace = async (signalName, pauseMs) => {
      const node = this.pick(others);
      await fleet.stop(node, signalName);
      await sleep(pauseMs);
      await fleet.run(node);
      await fleet.met();
    };
    const steps = Object.entries({
      deploy: () => replace("SIGTERM", 0),
      // The node is back before its peers have noticed its end, or after that.
      kill: () => replace("SIGKILL", this.random() * 8_000),
      tunnel: async () => {
        const line = this.pick(this.#lines);
        line.isAway = true, line.cut();
        await sleep(4_000);
        line.isAway = false;
      },
    });
    if (hasFailover) await sleep(3_000).then(() => this.#take("failover", () => this.#failOver()));
    while (await sleep(3_000 + this.random() * 10_000, true, { signal }).catch(() => false)) {
      await this.#take(...steps[this.#steps++ % steps.length]);
    }
  }

  async #take(name, step) {
    trace(name, JSON.stringify(this.counts));
    this.#calmSince = Infinity;
    await step();
    // Visitors that wait for a killed node go on when its peers have declared it down.
    this.#calmSince = performance.now() + AFTERMATH_MS + (name === "kill" ? 5_000 : 0);
    this.counts[name]++;
  }

  /** A planned failover behind the nodes' address. It loses nothing, so it excuses no gap and no alarm. */
  async #failOver() {
    const { fleet } = this;
    const former = fleet.redis;
    await askRedis(former.url, "CONFIG", "SET", "repl-diskless-sync-delay", "0");
    const options = ["--dir", fleet.pathOf(""), "--replicaof", "127.0.0.1", new URL(former.url).port];
    const replica = this.#held.use(await startRedis(undefined, options));
    await handOver(former, replica);
    fleet.redis = replica;
    await until("the nodes to find the new master", () => this.#areAllWriting(), WAIT_MS);
  }

  async #areAllWriting() {
    const message = { topic: "room:probe", text: "probe" };
    const answers = await Promise.all(
      this.fleet.nodes.map((node) => this.fleet.ask(node, "publish", message)),
    );
    return answers.every(({ error }) => error === undefined);
  }
}
