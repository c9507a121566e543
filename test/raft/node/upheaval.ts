/**
 * Injects random faults into a simulated cluster, and checks Raft's guarantees while every node writes. Nodes
 * are killed, wiped, disconnected and paused. Some restart with stale data or with a full disk. Sometimes
 * several nodes leave together.
 */
import { fromUtf8 } from "../../../src/lib/bytes.ts";
import { sleep } from "../../../src/lib/clock.ts";
import { type Random, randomBelow, seededRandom } from "../../../src/lib/random.ts";
import type { RaftStorage } from "../../../src/raft/storage/storage.ts";
import { SimRaft, type SimRaftNode } from "../../support/sim_raft.ts";

const WRITE_MS = 1_000;
const THINK_MS = 400;
/** After all faults have ended, the cluster must recover within this many ms. */
const HEAL_MS = 40_000;
const OPTIONS = { electionTimeoutMs: 600, heartbeatMs: 150, voterReplaceAfterMs: 8_000 };

export interface Upheaval {
  readonly seed: number;
  /** Number of nodes, from 3 to 7. */
  readonly nodes: number;
  readonly disks: "all" | "none" | "some";
  /**
   * If true, the nodes use the option `bootstrapExpect`. If false, each node has a list of all other nodes.
   */
  readonly counted: boolean;
  /**
   * Whether any number of nodes may lose their storage at once. If false, one node is killed at a time, and
   * the cluster recovers before the next fault.
   */
  readonly reckless: boolean;
  /** Number of random faults. */
  readonly harms: number;
}

export interface Outcome {
  readonly virtualMs: number;
  readonly writes: number;
  readonly clusters: number;
  readonly longestHealMs: number;
  readonly harms: readonly string[];
}

/**
 * Runs one simulation. If a guarantee is violated, throws an error that lists `plan` and the injected faults.
 */
export async function upheave(plan: Upheaval): Promise<Outcome> {
  const run = new Run(plan);
  try {
    return await run.through();
  } catch (thrown) {
    const what = thrown instanceof Error ? thrown.message : String(thrown);
    throw new Error(`${JSON.stringify(plan)} after ${run.harms.join("; ")}: ${what}`, { cause: thrown });
  }
}

/** Writes increasing numbers to one key through one node. */
interface Writer {
  readonly node: SimRaftNode;
  /** The highest acknowledged value. This write must not be lost. */
  acknowledged: number;
  attempted: number;
}

class Run {
  readonly harms: string[] = [];
  readonly #plan: Upheaval;
  readonly #sim: SimRaft;
  readonly #random: Random;
  readonly #writers: Writer[] = [];
  #nodes: SimRaftNode[] = [];
  /** The leader of each term, by cluster and term. */
  readonly #leaders = new Map<string, string>();
  /**
   * Clusters in the order of their first acknowledged write. `endedAt`: when the next cluster acknowledged
   * its first write.
   */
  readonly #clusters: { readonly id: string; endedAt: number }[] = [];
  readonly #tokens: { readonly at: number; readonly token: number }[] = [];
  readonly #oldDisks = new Map<SimRaftNode, RaftStorage>();
  /** The content of each node's map, according to the node's events. */
  readonly #told = new Map<SimRaftNode, Map<string, string>>();
  /** Nodes that have lost their storage since the cluster was last healthy. */
  readonly #lost = new Set<SimRaftNode>();
  /** The first violated guarantee. */
  #fault: string | undefined;
  #writes = 0;
  #longestHealMs = 0;
  #over = false;

  constructor(plan: Upheaval) {
    this.#plan = plan;
    this.#sim = new SimRaft(plan.seed, { features: [], faults: {} });
    this.#random = seededRandom(plan.seed);
  }

  async through(): Promise<Outcome> {
    const { nodes, disks, counted, harms, seed } = this.#plan;
    const ids = ["a", "b", "c", "d", "e", "f", "g"].slice(0, nodes);
    for (const nodeId of ids) {
      const disk = disks === "all" || (disks === "some" && this.#random.float() < 0.5);
      const node = await this.#sim.node(nodeId, {
        ...OPTIONS,
        disk,
        ...counted ? { bootstrapExpect: nodes } : { nodes: ids.filter((id) => id !== nodeId) },
      });
      this.#nodes.push(node);
      this.#observe(node);
    }
    await this.#heal("begin");
    for (const node of this.#nodes) {
      const writer = { node, acknowledged: 0, attempted: 0 };
      this.#writers.push(writer);
      this.#write(writer, seededRandom(seed + this.#writers.length)).catch((error: unknown) => {
        this.#fault ??= `a writer: ${String(error)}`;
      });
    }
    for (let round = 0; round < harms; round++) {
      await this.#harm();
      await this.#sim.clock.advance(this.#random.float() * 1_500);
      this.#demand();
      if (!this.#plan.reckless || this.#random.float() < 0.15) await this.#heal(`round ${round}`);
    }
    await this.#heal("end");
    this.#over = true;
    await this.#sim.clock.advance(2 * WRITE_MS);
    await this.#sim.stop();
    this.#demand();
    return {
      virtualMs: this.#sim.clock.now(),
      writes: this.#writes,
      clusters: this.#clusters.length,
      longestHealMs: this.#longestHealMs,
      harms: this.harms,
    };
  }

  async #start(node: SimRaftNode): Promise<void> {
    const started = node.start();
    // The node may emit the events for its stored entries before `started` resolves.
    this.#observe(node);
    await started;
  }

  #observe(node: SimRaftNode): void {
    node.raft.events.on("leaderchange", ({ leaderId, term }) => {
      const cluster = node.clusterId;
      if (leaderId === null || cluster === undefined) return;
      const key = `${cluster} ${term}`, known = this.#leaders.get(key);
      if (known !== undefined && known !== leaderId) {
        this.#fault ??= `${known} and ${leaderId} lead in ${key}`;
      }
      this.#leaders.set(key, leaderId);
    });
    const told = new Map<string, string>();
    this.#told.set(node, told);
    node.raft.events.on("statechange", ({ key, value }) => {
      if (value === null) told.delete(key);
      else told.set(key, fromUtf8(value));
    });
  }

  async #write(writer: Writer, random: Random): Promise<void> {
    const { node } = writer, { clock } = this.#sim;
    const pause = (ms: number): Promise<void> => new Promise((resolve) => void clock.timer(ms, resolve));
    while (!this.#over) {
      await pause(random.float() * THINK_MS);
      if (!node.runs) continue;
      const startedAt = clock.now();
      // The call needs its own timeout, because a call to a killed node never settles.
      const patience = pause(WRITE_MS + 500).then(() => undefined);
      if (random.float() < 0.1) {
        const lease = node.map.acquireLease(`${node.nodeId} ${startedAt}`, {
          ttlMs: 100,
          timeoutMs: WRITE_MS,
        });
        const granted = await Promise.race([lease.catch(() => undefined), patience]);
        if (granted !== undefined) this.#granted(granted.token, startedAt);
        continue;
      }
      const number = ++writer.attempted;
      const write = node.map.set(node.nodeId, `${number}`, { timeoutMs: WRITE_MS });
      const done = await Promise.race([write.then(() => node.clusterId, () => undefined), patience]);
      if (done === undefined) continue;
      writer.acknowledged = Math.max(writer.acknowledged, number);
      this.#writes++;
      this.#acknowledgedBy(done, startedAt);
    }
  }

  #granted(token: number, startedAt: number): void {
    const above = this.#tokens.find((one) => one.at < startedAt && one.token >= token);
    if (above !== undefined) {
      this.#fault ??= `token ${token} was granted after the larger token ${above.token}`;
    }
    this.#tokens.push({ at: this.#sim.clock.now(), token });
    this.#tokens.splice(0, this.#tokens.length - 100);
  }

  /**
   * Records that a cluster acknowledged a write that began at `startedAt`. Earlier clusters must not
   * acknowledge writes that begin after the first acknowledgement of a later cluster.
   */
  #acknowledgedBy(id: string, startedAt: number): void {
    const known = this.#clusters.find((cluster) => cluster.id === id);
    if (known !== undefined) {
      if (startedAt > known.endedAt) {
        this.#fault ??= `cluster ${id} accepts writes besides ${this.#clusters.at(-1)?.id}`;
      }
      return;
    }
    const last = this.#clusters.at(-1);
    if (last !== undefined) last.endedAt = this.#sim.clock.now();
    this.#clusters.push({ id, endedAt: Infinity });
  }

  #demand(): void {
    if (this.#fault !== undefined) throw new Error(this.#fault);
  }

  /** Ends all faults, and checks that the cluster recovers and still has all acknowledged writes. */
  async #heal(when: string): Promise<void> {
    const { clock, hub } = this.#sim;
    hub.heal();
    hub.setFaults({});
    for (const node of this.#nodes) node.keeper.broken = false;
    for (const node of this.#nodes) if (!node.runs) await this.#start(node);
    for (const node of this.#nodes) node.clock.resume();
    const before = clock.now();
    while (!this.#areWell() && clock.now() < before + HEAL_MS) {
      await clock.advance(50);
      await this.#setAsideOldDisks();
    }
    if (!this.#areWell()) {
      const views = this.#nodes.map(({ nodeId, raft, clusterId, complaints }) =>
        `${nodeId} ${JSON.stringify(raft.view())} in ${clusterId}, ${complaints.slice(-3).join(" | ")}`
      );
      throw new Error(`${when}: the cluster has not recovered after ${HEAL_MS} ms:\n${views.join("\n")}`);
    }
    this.#longestHealMs = Math.max(this.#longestHealMs, clock.now() - before);
    const isAllowed = this.#lost.size * 2 >= Math.min(5, this.#nodes.length);
    for (const writer of this.#writers) {
      const { acknowledged, node } = writer;
      const other = this.#nodes[randomBelow(this.#random, this.#nodes.length)] as SimRaftNode;
      const found = await this.#sim.settle(other.map.get(node.nodeId, { timeoutMs: 10_000 }));
      const value = found === undefined ? 0 : Number(fromUtf8(found.value));
      const told = Number(this.#told.get(other)?.get(node.nodeId) ?? 0);
      if (told < value) throw new Error(`${when}: ${other.nodeId} has ${value}, but its events told ${told}`);
      if (value < acknowledged) {
        if (!isAllowed) {
          throw new Error(`${when}: ${node.nodeId} wrote ${acknowledged}, ${other.nodeId} has ${value}`);
        }
        writer.acknowledged = value;
      }
    }
    this.#lost.clear();
    this.#demand();
  }

  /**
   * Acts as the operator: wipes and restarts each node that logs "one node probably started with an old
   * disk".
   */
  async #setAsideOldDisks(): Promise<void> {
    for (const node of this.#nodes) {
      const isLed = this.#nodes.some(({ raft, clusterId }) => raft.isLeader && clusterId !== node.clusterId);
      if (
        !isLed || !node.complaints.splice(0).join().includes("one node probably started with an old disk")
      ) continue;
      await node.kill();
      node.wipe();
      this.#lost.add(node);
      await this.#start(node);
    }
  }

  #areWell(): boolean {
    const views = this.#nodes.map(({ raft }) => raft.view());
    const [first] = views;
    const led = views.every(({ leaderId, role }) =>
      leaderId !== null && leaderId === first?.leaderId && role !== null
    );
    const learners = views.filter(({ role }) => role === "learner").length;
    return led && learners === Math.max(0, this.#nodes.length - 5) &&
      this.#nodes.some(({ raft }) => raft.isLeader);
  }

  /** Injects one random fault. */
  async #harm(): Promise<void> {
    const random = this.#random, { reckless } = this.#plan, { hub, clock } = this.#sim;
    const ids = this.#nodes.map(({ nodeId }) => nodeId);
    const node = this.#nodes[randomBelow(random, ids.length)] as SimRaftNode;
    const lastingMs = 50 + random.float() * (random.float() < 0.2 ? 12_000 : 3_000);
    const dice = random.float();
    const say = (what: string): void => void this.harms.push(`${Math.round(clock.now())} ${what}`);
    if (random.float() < 0.2) {
      const others = this.#nodes.filter((one) => one !== node && one.runs && random.float() < 0.5);
      const fault = random.float() < 0.5 ? "full disks" : "leave";
      say(`${fault} ${others.map(({ nodeId }) => nodeId).join("")}`);
      return fault === "leave"
        ? await this.#leave(others, lastingMs)
        : await this.#fillDisks(others, lastingMs);
    }
    if (dice < 0.45) {
      const several = reckless && random.float() < 0.5 ? 1 + randomBelow(random, ids.length) : 1;
      const victims = [node, ...this.#nodes.filter((one) => one !== node && random.float() < 0.5)].slice(
        0,
        several,
      );
      for (const victim of victims) {
        const wiped = await this.#kill(victim);
        say(`kill ${victim.nodeId}${wiped}`);
      }
      await clock.advance(random.float() < 0.3 ? random.float() * 100 : lastingMs);
      for (const victim of victims) {
        if (victim.runs || (reckless && random.float() < 0.2)) continue;
        await this.#start(victim);
        if (random.float() < 0.5) await clock.advance(random.float() * 300);
      }
    } else if (dice < 0.65) {
      const side = ids.filter(() => random.float() < 0.5);
      say(`partition ${side.join("")}`);
      hub.partition([side, ids.filter((id) => !side.includes(id))], { cut: random.float() < 0.5 });
      await clock.advance(lastingMs);
      if (random.float() < 0.7) hub.heal();
    } else if (dice < 0.75) {
      const other = ids[randomBelow(random, ids.length)] as string;
      say(`block ${node.nodeId} ${other}`);
      if (other !== node.nodeId) hub.block(node.nodeId, other);
      await clock.advance(lastingMs);
      if (random.float() < 0.7) hub.heal();
    } else if (dice < 0.87) {
      say(`pause ${node.nodeId}`);
      if (node.runs) node.clock.pause();
      await clock.advance(lastingMs);
      if (node.runs) node.clock.resume();
    } else if (dice < 0.95) {
      say("loss");
      hub.setFaults({ lossProbability: 0.2, duplicationProbability: 0.1, latencyMs: 5, jitterMs: 60 });
      await clock.advance(lastingMs);
      if (random.float() < 0.7) hub.setFaults({});
    } else if (node.runs) {
      say(`transfer from ${node.nodeId}`);
      node.raft.transferLeadership(undefined, { timeoutMs: 1_000 }).catch(() => {});
      await clock.advance(lastingMs / 4);
    }
  }

  async #fillDisks(nodes: readonly SimRaftNode[], lastingMs: number): Promise<void> {
    for (const { keeper } of nodes) keeper.broken = true;
    await this.#sim.clock.advance(lastingMs);
    for (const { keeper } of nodes) keeper.broken = false;
  }

  /** Stops nodes gracefully, at almost the same time, and restarts them. */
  async #leave(nodes: readonly SimRaftNode[], lastingMs: number): Promise<void> {
    const { clock } = this.#sim;
    const leaving = nodes.map(async ({ raft }) => {
      await sleep(clock, this.#random.float() * 200);
      await raft.leave();
    });
    await this.#sim.settle(Promise.all(leaving));
    for (const node of nodes) await node.stop();
    await clock.advance(lastingMs);
    for (const node of nodes) await this.#start(node);
  }

  /**
   * Kills a node and sometimes wipes its disk or swaps in an old one. Returns a description of what happened
   * to the disk.
   */
  async #kill(node: SimRaftNode): Promise<string> {
    const { reckless } = this.#plan, random = this.#random;
    if (node.runs) await node.kill();
    if (node.options.disk !== true) {
      this.#lost.add(node);
      return ", in memory";
    }
    const dice = random.float();
    const old = this.#oldDisks.get(node);
    if (reckless && old !== undefined && dice < 0.3) {
      this.#oldDisks.delete(node);
      this.#lost.add(node);
      node.wipe();
      node.giveDisk(old);
      return ", with an old disk";
    }
    if (dice < (reckless ? 0.4 : 0.25)) {
      this.#lost.add(node);
      if (reckless && dice < 0.15 && node.hasDisk) this.#oldDisks.set(node, node.takeDisk());
      node.wipe();
      return ", wiped";
    }
    return "";
  }
}
