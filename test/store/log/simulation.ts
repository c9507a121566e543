/**
 * Runs the embedded store in virtual time, on real links, Raft and SQLite, through random faults. Producers, readers
 * and a checker test the promises of logs meanwhile.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { sleep } from "../../../src/lib/clock.ts";
import { FlotillaError } from "../../../src/lib/errors.ts";
import { countOf, eraOf } from "../../../src/lib/offset.ts";
import { randomBelow, seededRandom } from "../../../src/lib/random.ts";
import { ClusterLinks } from "../../../src/peers/link/links.ts";
import { ERA_FLOOR } from "../../../src/peers/link/capabilities.ts";
import { EmbeddedLogStore } from "../../../src/store/embedded/store.ts";
import { Logs } from "../../../src/store/log/logs.ts";
import { isPassing } from "../../../src/store/log/refusals.ts";
import { RaftNode } from "../../../src/raft/raft_node.ts";
import { SqliteKeeper } from "../../../src/raft/storage/sqlite_keeper.ts";
import { createMember, readMember } from "../../../src/raft/storage/sqlite_tables.ts";
import { MemoryRaftStorage, MirroredStorage } from "../../../src/raft/storage/storage.ts";
import { drawRaftId, memberWith } from "../../../src/raft/storage/stored_member.ts";
import { SimBase } from "../../support/sim_base.ts";

/** `whole` keeps everything. `short` gets long entries, so that Raft compacts its log and nodes must fetch. */
const SETTINGS = { whole: {}, short: { retain: { bytes: 1_000_000 } } };
const FILLER_BYTES = { whole: 20, short: 80_000 };
const HEAL_MS = 60_000;

class Node {
  /** Undefined while the process is not running. */
  run;
  complaints = [];
  #disk;
  #isBroken = false;

  constructor(world, nodeId, kind) {
    Object.assign(this, { world, nodeId, kind });
  }

  async start() {
    const { world, nodeId } = this, clock = world.clock.view(), random = seededRandom(world.nextSeed());
    const complain = (message, fields) => void this.complaints.push(`${message} ${JSON.stringify(fields)}`);
    const logger = { debug() {}, info() {}, warn: complain, error: complain },
      context = { nodeId, clock, random, logger };
    const transport = world.hub.transport(nodeId, clock);
    const links = new ClusterLinks(transport, {
      clusterName: "test",
      secret: "only the nodes know",
      seal: "never",
    }, context);
    const raft = this.kind === "guest" ? undefined : new RaftNode({
      ...context,
      links,
      options: { electionTimeoutMs: 600, heartbeatMs: 150, voterReplaceAfterMs: 8_000 },
      expected: () => ({ kind: "count", count: world.plan.nodes }),
      openStorage: () => this.kind === "disk" ? this.#open(context) : new MemoryRaftStorage(random),
    });
    if (raft === undefined) links.register(5, {});
    const capacity = { bytesMax: 2 ** 30, headBytesMax: 2 ** 30 };
    links.greeting.capabilities.add(ERA_FLOOR);
    const store = new EmbeddedLogStore({ links, raft, clock, random, capacity, timeoutMs: 5_000 });
    const logs = new Logs({ store, clock, random, clients: false, appendBytesMax: 2 ** 20 });
    await world.settle(Promise.all([store.start(), raft?.start()]));
    await world.settle(links.start());
    this.run = { clock, transport, links, raft, store, logs, ended: Promise.withResolvers() };
  }

  #open({ nodeId, random, logger }) {
    if (this.#isBroken) throw new FlotillaError("storage-failed", "the disk is full");
    if (this.#disk === undefined) {
      this.#disk = new DatabaseSync(":memory:");
      createMember(this.#disk, nodeId, memberWith(drawRaftId(random), undefined, undefined));
    }
    const disk = this.#disk;
    if (disk.isTransaction) disk.exec("ROLLBACK");
    const db = { exec: (sql) => disk.exec(sql), prepare: (sql) => disk.prepare(sql), close() {} },
      { member } = readMember(db);
    const path = join(this.world.folder, `${nodeId}-${this.world.nextSeed()}.db`);
    // The database is in memory, but a scrub opens its file.
    writeFileSync(path, "");
    const keeper = new SqliteKeeper(path, db, member.hardState, (file) => new DatabaseSync(file), logger);
    return new MirroredStorage(member, random, keeper);
  }

  set isBroken(isBroken) {
    this.#isBroken = isBroken && this.#disk !== undefined;
    this.#disk?.exec(`PRAGMA query_only = ${isBroken ? "ON" : "OFF"}`);
  }

  async kill() {
    const { run } = this;
    this.run = undefined;
    run?.clock.pause();
    run?.ended.resolve();
    await run?.transport.stop();
  }

  /** Stops as `shutdown()` does. */
  async leave() {
    const { world, run } = this, deadline = world.clock.now() + 30_000;
    while (!run.store.leave() && world.clock.now() < deadline) await world.clock.advance(20);
    await world.settle(Promise.all([run.raft?.leave()]));
    await run.logs.stop();
    await world.settle(run.links.stop());
    run.raft?.stop();
    await this.kill();
  }

  wipe() {
    this.#disk?.close();
    this.#disk = undefined;
  }
}

class World extends SimBase {
  harms = [];
  tally = { appends: 0, reads: 0, losses: 0, failedWriters: 0 };
  #nodes = [];
  #random;
  /** What anybody has seen at each offset of each log. */
  #known = new Map();
  /** For each log, the offsets of the acknowledged appends that must still be there. */
  #acknowledged = { whole: [], short: [] };
  /** Whether a fault may have lost acknowledged appends. Readers may then be told so. */
  #mayHaveLost = false;
  #fault;
  #isOver = false;
  #isCalm = false;
  #tasks = [];

  constructor(plan) {
    super(plan.seed, { features: [], faults: {} });
    this.plan = plan;
    this.#random = seededRandom(plan.seed);
    this.folder = mkdtempSync(join(tmpdir(), "flotilla-simulation-"));
  }

  async through() {
    const { nodes, disks, harms } = this.plan;
    for (let at = 0; at < nodes; at++) {
      await this.#add(disks === "all" || (disks === "some" && at % 2 === 0) ? "disk" : "memory");
    }
    await this.#add("guest");
    await this.#heal();
    for (const name of Object.keys(SETTINGS)) {
      this.#begin(this.#produce(name, "p"));
      this.#begin(this.#produceOnce(name));
      for (let reader = 0; reader < 2; reader++) this.#begin(this.#read(name));
    }
    for (let round = 0; round < harms; round++) {
      await this.clock.advance(this.#random.float() * 2_000);
      await this.#harm();
      await this.#heal();
    }
    this.#isOver = true;
    await this.clock.advance(1_000);
    this.#demand();
    return this.tally;
  }

  async end() {
    for (const node of this.#nodes) {
      await node.kill();
      node.wipe();
    }
    rmSync(this.folder, { recursive: true });
  }

  async #add(kind) {
    const node = new Node(this, `n${this.#nodes.length + this.harms.length}`, kind);
    this.#nodes.push(node);
    await node.start();
    return node;
  }

  #begin(task) {
    this.#tasks.push(task.catch((error) => this.#fault ??= error));
  }

  #demand() {
    if (this.#fault !== undefined) throw this.#fault;
  }

  #pick(items) {
    return items[randomBelow(this.#random, items.length)];
  }

  /** Calls `call` on some running node. Resolves with undefined if that node or the store goes out of service. */
  async #onSomeNode(call) {
    const run = this.#pick(this.#nodes.filter((node) => node.run))?.run;
    await sleep(this.clock, this.#random.float() * 200);
    if (run === undefined || !this.#nodes.some((node) => node.run === run)) return undefined;
    return await Promise.race([call(run.logs, run), run.ended.promise]).catch((error) => {
      if (!isPassing(error) && error.code !== "not-running") throw error;
    });
  }

  #saw(name, offset, data) {
    const text = data.slice(0, data.indexOf(";")), earlier = this.#known.get(`${name} ${offset}`) ?? text;
    if (earlier !== text) throw new Error(`the offset ${offset} of ${name} names "${earlier}" and "${text}"`);
    this.#known.set(`${name} ${offset}`, text);
    return text;
  }

  /** Repeats each append on other nodes until it is acknowledged. */
  async #produce(name, id) {
    for (let epoch = 0, sequence = 0; !this.#isOver;) {
      const data = `${id} ${epoch} ${sequence};`.padEnd(FILLER_BYTES[name], "x");
      const result = await this.#onSomeNode(async (logs) => {
        if (this.#isCalm) return undefined;
        if (sequence === 0) await logs.log(name).create(SETTINGS[name]);
        return await logs.log(name).append(data, { producer: { id, epoch, sequence } });
      }).catch((error) => {
        if (error.code !== "conflict" || !this.#mayHaveLost) throw error;
        [epoch, sequence] = [epoch + 1, 0];
      });
      if (result === undefined) continue;
      this.#saw(name, result.offset, data);
      this.#acknowledged[name].push(result.offset);
      this.tally.appends++;
      sequence++;
    }
  }

  /** Tries each append once, without a producer that would hide a repetition. */
  async #produceOnce(name) {
    for (let number = 0; !this.#isOver; number++) {
      const data = `once ${number} 0;`.padEnd(FILLER_BYTES[name], "x");
      const isWanted = () => !this.#isCalm && this.#acknowledged[name].length > 0;
      const result = await this.#onSomeNode((logs) => isWanted() ? logs.log(name).append(data) : undefined);
      if (result === undefined) continue;
      this.#saw(name, result.offset, data);
      this.#acknowledged[name].push(result.offset);
      this.tally.appends++;
    }
  }

  /** Follows a log, on another node every few entries. */
  async #read(name) {
    let after, latest = new Map();
    while (!this.#isOver) {
      let isWanted = true;
      await this.#onSomeNode(async (logs) => {
        for await (const { offset, data } of logs.log(name).read({ after })) {
          if (!isWanted) return;
          if (after !== undefined && (offset <= after || countOf(offset) !== countOf(after) + 1)) {
            throw new Error(`a reader of ${name} got ${offset} after ${after}`);
          }
          const [id, epoch, sequence] = this.#saw(name, offset, data).split(" "),
            before = latest.get(id + epoch);
          if (before !== undefined && Number(sequence) !== before + 1) {
            throw new Error(`a reader of ${name} got sequence ${sequence} of ${id} after ${before}`);
          }
          latest.set(id + epoch, Number(sequence));
          after = offset;
          this.tally.reads++;
          if (this.#isOver || this.#random.float() < 0.1) return;
        }
      }).catch((error) => {
        if (error.code === "not-found") return;
        const wasDropped = name === "short" && eraOf(after ?? "") === eraOf(error.firstOffset ?? "") &&
          after < error.firstOffset;
        if (error.code !== "compacted" || !(wasDropped || this.#mayHaveLost)) throw error;
        if (!wasDropped) this.tally.losses++;
        [after, latest] = [undefined, new Map()];
      });
      isWanted = false;
    }
  }

  get #members() {
    return this.#nodes.filter(({ kind }) => kind !== "guest");
  }

  async #harm() {
    const { hub, clock } = this,
      node = this.#pick(this.#members),
      lastingMs = 200 + this.#random.float() * 7_000;
    const ids = this.#nodes.map(({ nodeId }) => nodeId);
    const harms = {
      kill: () => node.kill(),
      "kill and wipe": async () => (await node.kill(), node.wipe()),
      "kill while it catches up": async () => {
        await node.kill();
        await clock.advance(lastingMs);
        await node.start();
        await clock.advance(this.#random.float() * 1_500);
        await node.kill();
      },
      "kill with an open writable": async () => {
        const name = `open/${this.harms.length}`, writer = node.run.logs.log(name).writable().getWriter();
        writer.closed.catch(() => {});
        await this.settle(writer.write("x"));
        await clock.advance(12_000);
        const other = this.#members.find((each) => each !== node).run.logs.log(name);
        if ((await this.settle(other.info())).state !== "open") {
          throw new Error("a living writer's log has failed");
        }
        await node.kill();
        const error = await this.settle(Array.fromAsync(other.read()).catch((error) => error));
        if (error.code !== "producer-failed") throw new Error(`a dead writer's reader got ${error}`);
        this.tally.failedWriters++;
      },
      "kill all with a disk": async () => {
        if (this.plan.disks === "all") await Promise.all(this.#members.map((each) => each.kill()));
      },
      "fill the disk": () => node.isBroken = true,
      pause: () => node.run.clock.pause(),
      partition: () => {
        const store = ids.filter(() => this.#random.float() < 0.5);
        hub.partition([store, ids.filter((id) => !store.includes(id))], { cut: this.#random.float() < 0.5 });
      },
      "lose packets": () =>
        hub.setFaults({ lossProbability: 0.05, duplicationProbability: 0.05, latencyMs: 5, jitterMs: 30 }),
      replace: async () => {
        await this.#add(node.kind);
        await clock.advance(300);
        await node.leave();
        this.#nodes.splice(this.#nodes.indexOf(node), 1);
        node.wipe();
        const removal = this.#members[0].run.raft.removeNode(node.nodeId, { timeoutMs: 20_000 });
        await this.settle(removal.catch(() => {}));
      },
      "restart all in turn": async () => {
        for (const each of this.#members) {
          await each.leave();
          await each.start();
          await clock.runUntil(
            () => [...each.run.links.sessions()].length === this.#nodes.length - 1,
            30_000,
          );
          await clock.advance(100);
        }
      },
      ...this.plan.isReckless && {
        "lose a tail and recover": async () => {
          // A leader that is cut off keeps entries that the others will replace.
          const node = this.#members.find(({ run }) => run.raft.isLeader === (this.harms.length % 2 === 1)) ??
            this.#members[0];
          const others = this.#members.filter((each) => each !== node);
          this.#mayHaveLost = true;
          hub.partition([[node.nodeId], ids.filter((id) => id !== node.nodeId)], { cut: true });
          node.run.logs.log("whole").append(`cut-off ${this.harms.length} 0;`.padEnd(FILLER_BYTES.whole, "x"))
            .catch(() => {});
          await clock.advance(8_000);
          for (const each of others) await each.kill(), each.wipe();
          hub.heal();
          await clock.advance(6_000);
          await this.settle(node.run.raft.recover({ timeoutMs: 30_000 }));
          for (const name in SETTINGS) this.#acknowledged[name] = [];
        },
      },
    };
    const name = this.plan.only ?? this.#pick(Object.keys(harms));
    this.harms.push(`${name} ${node.nodeId}`);
    await harms[name]();
    await clock.advance(lastingMs);
  }

  /** Ends all faults, and checks that every node has the same logs, with all acknowledged appends. */
  async #heal() {
    this.hub.heal();
    // Logs must change while a node is fetching them.
    this.hub.setFaults({ latencyMs: 15 });
    for (const node of this.#nodes) {
      node.isBroken = false;
      if (node.run === undefined) await node.start();
      node.run.clock.resume();
    }
    const isWell = () =>
      this.#members.every(({ run: { raft } }) =>
        raft.view().status === "on" && ["leader", "follower"].includes(raft.view().role)
      );
    for (const deadline = this.clock.now() + HEAL_MS; !isWell(); await this.clock.advance(100)) {
      this.#demand();
      if (this.clock.now() < deadline) continue;
      const views = this.#members.map(({ nodeId, run, complaints }) =>
        `${nodeId}: ${run.raft.view().reason} ${complaints.slice(-2)}`
      );
      throw new Error(`the cluster has not recovered:\n${views.join("\n")}`);
    }
    await this.clock.advance(1_500);
    this.#isCalm = true;
    for (const name in SETTINGS) for (const node of this.#nodes) await this.settle(this.#check(node, name));
    this.#isCalm = false;
    this.#demand();
  }

  async #check({ nodeId, run }, name) {
    const acknowledged = [...this.#acknowledged[name]], log = run.logs.log(name);
    if (acknowledged.length === 0) return;
    const entries = await log.last(10_000), { entries: count, bytes } = await log.info();
    const offsets = new Set(entries.map(({ offset }) => offset)),
      first = name === "short" ? entries[0].offset : "";
    const texts = entries.map(({ offset, data }) => this.#saw(name, offset, data));
    const lost = acknowledged.find((offset) => offset >= first && !offsets.has(offset));
    if (lost !== undefined) throw new Error(`${nodeId} lacks the acknowledged ${lost} of ${name}`);
    if (new Set(texts).size < texts.length) throw new Error(`${nodeId} has an append twice in ${name}`);
    if (bytes !== count * FILLER_BYTES[name]) {
      throw new Error(`${nodeId} counts ${bytes} bytes for ${count} entries`);
    }
  }
}

/**
 * Runs one simulation, and throws if a promise is broken. `plan`: `seed`, `nodes`, `harms`, `disks` (all, none or some),
 * `isReckless` (whether a majority may be lost), and `only` (the one kind of harm).
 */
export async function simulate(plan) {
  const world = new World(plan);
  try {
    return await world.through();
  } catch (cause) {
    throw new Error(`${JSON.stringify(plan)} after ${world.harms.join("; ")}: ${cause.message}`, { cause });
  } finally {
    await world.end();
  }
}
