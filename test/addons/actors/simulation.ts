/** Three nodes with actors and their clients, in virtual time. One seed is one sequence of faults. */
import { Actor } from "../../../src/addons/actors/mod.ts";
import { ActorNode } from "../../../src/addons/actors/node.ts";
import { sleep } from "../../../src/lib/clock.ts";
import { FlotillaError } from "../../../src/lib/errors.ts";
import { randomBelow, seededRandom } from "../../../src/lib/random.ts";
import { Site } from "../../operations/site.ts";
import { Banks } from "./simulation_banks.ts";
import { Tables } from "./simulation_tables.ts";

const NAMES = ["busy", "calm", "asleep"];
const STEPS = 5;
/** So many actors are clearly more than a node's share. */
const CROWD = 14;

/** Each move gets the next number of one history. The padding causes snapshots, and records in pieces. */
function gameFor(world, clock) {
  return class Game extends Actor {
    onConnect(connection) {
      connection.send(JSON.stringify({ count: this.storage.get("count") ?? 0 }));
    }
    onMessage(_connection, move) {
      if (!move.endsWith("?")) this.#add(move);
    }
    onRequest(text) {
      if (text === "") return JSON.stringify(this.storage.keys("move ").map((key) => this.storage.get(key)));
      if (text.startsWith("alarm")) {
        this.setAlarm(Number(text.split(" ")[1]));
        this.storage.set("alarm", text);
      }
      return String(this.#add(text));
    }
    onAlarm() {
      const text = this.storage.get("alarm");
      if (clock.wallTime() < Number(text.split(" ")[1])) world.fault(`${text} has rung early`);
      this.#add(`rang ${text}`);
    }
    #add(move) {
      const count = (this.storage.get("count") ?? 0) + 1;
      this.broadcast(JSON.stringify({ count, move }));
      this.storage.set("count", count);
      this.storage.set(`move ${String(count).padStart(6)}`, move);
      this.storage.set("padding", "x".repeat(count % 4 === 0 ? 6_000 : 10));
      return count;
    }
  };
}

/** One connection. */
class Client {
  isOpen = true;
  /** Whether it has missed a broadcast, and has not got the state since. */
  isBehind = false;
  sent = [];
  pending = 0;
  count;

  constructor(world, machine, name) {
    const { cluster, node } = machine.run, id = this.id = `c${world.clients.push(this)}`;
    Object.assign(this, { world, machine, name, run: machine.run });
    const sink = {
      bufferedBytes: 0,
      send: (text) => (this.#hear(JSON.parse(text)), true),
      close: (code, reason) => void (this.isOpen && (world.closed(this, code, reason), this.leave(code))),
    };
    cluster.registerConnection(id, {}, sink);
    const hello = { connectionId: id, userId: null, url: "http://localhost/", headers: [], hasMoved: false };
    this.attachment = node.attachments.open({ ...hello, key: `game/${name}`, sink });
  }

  #hear({ count, move }) {
    if (!this.isOpen) return;
    if (count < (this.count ?? 0) + Number(move !== undefined)) {
      this.world.fault(`${this.id} went from ${this.count} to ${count}`);
    }
    const hasSkipped = count > (this.count ?? count) + Number(move !== undefined);
    if (hasSkipped && this.world.isGraceful) {
      this.world.fault(`${this.id} has missed a broadcast in a deploy`);
    }
    this.isBehind = move !== undefined && (this.isBehind || hasSkipped);
    this.count = count;
    if (move !== undefined) this.world.seen[this.name].push([count, move]);
  }

  /** A message that ends with a question mark changes nothing. */
  send(isQuestion) {
    const move = isQuestion ? "?" : `${this.id}:${this.sent.length}`;
    if (!isQuestion) this.sent.push(move);
    this.pending++;
    this.attachment.send(move).then(
      () => isQuestion || this.world.acknowledged[this.name].push(move),
      () => {},
    ).then(() => this.pending--);
  }

  leave(code = 1000) {
    this.isOpen = false;
    queueMicrotask(() => {
      this.run.cluster.unregisterConnection(this.id);
      this.attachment.closed([code, ""]);
    });
  }
}

export class Simulation extends Site {
  clients = [];
  faults = [];
  steps = [];
  /** By the actor's name. */
  seen = Object.fromEntries(NAMES.map((name) => [name, []]));
  acknowledged = Object.fromEntries(NAMES.map((name) => [name, []]));
  isGraceful = true;
  /** The machines whose clients the present step may close. */
  mayClose = [];
  tables = new Tables(this);
  banks = new Banks(this);
  /** How many of the steps so far were not graceful. */
  upsets = 0;
  #random;
  #requests = 0;
  #isPlaying = false;

  constructor(seed) {
    super(seed);
    this.#random = seededRandom(seed);
    this.hasLargeTurns = seed % 8 === 2;
    // Heartbeats are most of the cost of a seed.
    this.options = {
      bootstrapExpect: 3,
      heartbeatMs: 300,
      electionTimeoutMs: 900,
      logs: { appendBytesMax: this.hasLargeTurns ? 400_000 : 4_096 },
    };
  }

  fault(text) {
    this.faults.push(`at ${Math.round(this.clock.now())}, in step ${this.steps.length}: ${text}`);
  }

  closed(client, code, reason) {
    if (!this.mayClose.includes(client.machine)) this.fault(`${client.id} was closed with ${code} ${reason}`);
  }

  /** Whether a node may find no class of the version that an actor needs. */
  get mayLackVersion() {
    return this.machines.some(({ version }) => version === undefined) && this.steps.length > 0;
  }

  below(count) {
    return randomBelow(this.#random, count);
  }

  oneOf(list) {
    return list[this.below(list.length)];
  }

  async #boot(machine) {
    const { run } = await machine.start(),
      { store } = run.cluster.node.logs,
      write = store.write.bind(store);
    const kinds = [
      ["game", gameFor(this, run.clock)],
      ...this.tables.kindsFor(run.clock, machine.version ?? 1),
      ...this.banks.kindsFor(run.clock, machine.version ?? 1),
    ];
    run.version = machine.version ?? 1;
    run.node = new ActorNode(run.cluster, new Map(kinds), 1_000, { userBytesPerHour: 1e9 });
    store.write = async (name, given) => {
      if (run.store === "away") throw new FlotillaError("unavailable", "the store is away");
      if (run.stall !== undefined) await run.stall;
      const written = await write(name, given);
      if (run.store === "last" && name.startsWith("./actors/")) await new Promise(() => run.store = "deaf");
      if (run.store === "mute" && name.startsWith("./") && this.below(3) === 0) {
        throw new FlotillaError("timeout", "no answer");
      }
      return written;
    };
  }

  get #awake() {
    return this.running.filter(({ run }) => !run.clock.paused);
  }

  /** Clients come, go and send, and servers ask. */
  #play() {
    const open = this.clients.filter(({ isOpen, run, machine }) => isOpen && machine.run === run);
    const ready = this.#awake.filter(({ cluster }) => cluster.ready),
      client = this.oneOf(open),
      dice = this.below(100);
    this.tables.play(ready);
    this.banks.play(ready);
    if (open.length < 5 && ready.length > 0) {
      new Client(this, this.oneOf(ready), this.oneOf(["busy", "busy", "calm"]));
    }
    if (client === undefined || client.run.clock.paused) return;
    if (dice < 3) client.leave();
    else if (dice < 10 && ready.length > 0) this.#request(this.oneOf(ready), this.oneOf(NAMES), dice < 5);
    else if (client.name === "busy" || dice < 20) {
      for (let count = 1 + this.below(3); count > 0; count--) client.send(dice > 90);
    }
  }

  #request({ run }, name, isAlarm) {
    const id = ++this.#requests,
      data = isAlarm ? `alarm ${this.clock.wallTime() + this.below(40_000)} ${id}` : `request ${id}`;
    run.node.call("request", { key: `game/${name}`, data }, 30_000).then(
      (count) => this.seen[name].push([Number(count), data]),
      () => {},
    );
  }

  async #step() {
    const host = this.running.find(({ run }) => run.node.instances.all.has("game/busy"));
    const machine = (this.below(3) > 0 ? host : undefined) ?? this.oneOf(this.machines), { run } = machine;
    const other = this.oneOf(this.machines.filter((each) => each !== machine));
    const ms = this.oneOf([300, 2_000, 4_800, 6_000, 9_000]), pass = () => this.clock.advance(ms);
    const withStore = async (machines, store) => {
      for (const each of machines) each.run.store = store;
      await pass();
      for (const each of machines) each.run.store = undefined;
    };
    const steps = {
      deploy: () => this.stop(machine).then(() => this.#boot(machine)),
      upgrade: () => {
        machine.version = 2;
        return steps.deploy();
      },
      crowd: async () => {
        this.tables.crowd(machine, CROWD);
        await this.clock.advance(1_000);
        const canSpread = machine.version === undefined ||
          this.machines.filter(({ version }) => version === 2).length > 1;
        if (canSpread) await this.until("the crowd has spread", () => run.node.instances.all.size < CROWD);
      },
      drain: () => this.settle(run.cluster.drain()).then(() => run.cluster.undrain()),
      crash: () => machine.kill().then(pass).then(() => this.#boot(machine)),
      "crash in a commit": async () => {
        const client = new Client(this, other, "busy");
        await this.clock.advance(500);
        run.store = "last";
        client.send();
        for (let waitedMs = 0; run.store === "last" && waitedMs < 2_000; waitedMs += 10) {
          await this.clock.advance(10);
        }
        await steps.crash();
      },
      freeze: () => (run.clock.pause(), pass().then(() => run.clock.resume())),
      cut: () => (this.hub.partition([[machine.nodeId], [other.nodeId]]), pass().then(() => this.hub.heal())),
      "one link": async () => {
        this.hub.block(machine.nodeId, other.nodeId);
        this.hub.block(other.nodeId, machine.nodeId);
        await pass();
        this.hub.heal();
      },
      outage: () => withStore(this.machines, "away"),
      "own outage": () => withStore([machine], "away"),
      "lost answers": () => withStore(this.machines, "mute"),
      "late writes": () => (run.stall = sleep(this.clock, ms).then(() => run.stall = undefined), pass()),
    };
    const name = this.oneOf(
      Object.keys(steps).filter((name) => !this.steps.some((step) => step.startsWith(`${name}:`))),
    );
    this.steps.push(`${name}: ${machine.nodeId} ${ms} at ${Math.round(this.clock.now())}`);
    this.trace?.(this.steps.at(-1));
    this.isGraceful = ["deploy", "upgrade", "crowd", "drain"].includes(name);
    this.upsets += Number(!this.isGraceful);
    this.mayClose = ["cut", "one link"].includes(name)
      ? this.machines
      : ["outage", "lost answers", "crowd"].includes(name)
      ? []
      : [machine];
    await steps[name]();
    await this.#settled();
  }

  /** Waits until the cluster has got over a fault. */
  async #settled() {
    const isFit = ({ cluster }) =>
      cluster.ready && cluster.node.leases.own !== undefined &&
      cluster.view().nodes.every(({ status }) => status === "up");
    await this.until("the cluster is whole", () => this.isWhole && this.machines.every(isFit), 90_000);
    await this.clock.advance(2_000);
    this.#isPlaying = false;
    await this.until("all messages are answered", () => this.#open.every(({ pending }) => pending === 0));
    await this.until(
      "all clients have the state",
      () => this.#open.every(({ isBehind, count }) => !isBehind && count !== undefined),
    );
    await this.tables.settled();
    await this.banks.settled();
    await this.clock.advance(6_000);
    this.#isPlaying = true;
  }

  get #open() {
    return this.clients.filter(({ isOpen, run, machine }) => isOpen && machine.run === run);
  }

  /** Resolves with the faults that the judge has found. */
  async run() {
    for (const nodeId of "abc") await this.#boot(this.machine(nodeId, this.newFolder()));
    await this.#settled();
    const tick =
      () => (this.#isPlaying && this.#play(), timer = this.clock.timer(20 + this.below(200), tick));
    let timer = this.clock.timer(0, tick);
    try {
      while (this.steps.length < STEPS && this.faults.length === 0) {
        await this.clock.advance(1_000).then(() => this.#step());
      }
      timer.cancel();
      for (const client of [...this.#open, ...this.tables.open, ...this.banks.pages]) client.leave();
      // Long enough for each alarm. The histories then come from the journals, after a start of all nodes.
      await this.clock.advance(45_000);
      const endedAt = this.clock.wallTime();
      for (const machine of this.machines) await machine.kill();
      for (const machine of this.machines) await this.#boot(machine);
      await this.until("the cluster is whole", () => this.isWhole);
      for (const name of NAMES) await this.#judge(name, endedAt);
      await this.tables.judge(this.machines[0]);
      await this.banks.judge(this.machines[0]);
    } catch (thrown) {
      this.fault(thrown.message);
    }
    return this.faults;
  }

  async #judge(name, endedAt) {
    const { node } = this.machines[0].run;
    const history = JSON.parse(
      await this.settle(node.call("request", { key: `game/${name}`, data: "" }, 30_000)),
    );
    const kept = new Set(history), fault = (text) => this.fault(`${name}: ${text}`);
    if (kept.size < history.length) {
      fault(`${history.find((move, at) => history.indexOf(move) < at)} counts twice`);
    }
    for (const move of this.acknowledged[name]) {
      if (!kept.has(move)) fault(`${move} was acknowledged, and is lost`);
    }
    for (const [count, move] of this.seen[name]) {
      if (history[count - 1] !== move) fault(`${move} was seen as ${count}, and taken back`);
    }
    for (const { id, sent } of this.clients) {
      const own = history.filter((move) => move.startsWith(`${id}:`));
      if (own.some((move, at) => move !== sent[at])) {
        fault(`the moves of ${id} have a gap, or are out of order`);
      }
    }
    const alarm = history.findLast((move) => move.startsWith("alarm"));
    if (alarm !== undefined && !kept.has(`rang ${alarm}`)) fault(`${alarm} has not rung by ${endedAt}`);
    if (name === "busy" && history.length < 20) fault("hardly anything was played");
  }
}
