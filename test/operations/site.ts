/** The machines of one operator, in virtual time. */
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { SimBase } from "../support/sim_base.ts";
import { Machine } from "./machine.ts";

/** Virtual time does not wait for a disk, so the files may as well be in memory. */
const ROOT = existsSync("/dev/shm") ? "/dev/shm" : tmpdir();

export class Site extends SimBase {
  machines = [];
  options = { channels: { "*": { history: { entries: 100_000 } } } };
  trace = process.env.FLOTILLA_TRACE && ((line) => console.log(Math.round(this.clock.now()), line));
  #root = mkdtempSync(join(ROOT, "flotilla-operations-"));
  #folders = 0;

  constructor(seed = 1) {
    super(seed, { features: ["lossless"], faults: { latencyMs: 2 } });
  }

  get running() {
    return this.machines.filter(({ run }) => run !== undefined);
  }

  newFolder() {
    return join(this.#root, String(++this.#folders));
  }

  machine(nodeId, folder) {
    const machine = new Machine(this, nodeId, folder);
    this.machines.push(machine);
    return machine;
  }

  /** Starts machines together, and waits as an orchestrator does: until they are ready. */
  async start(...machines) {
    for (const machine of machines) await machine.start();
    await this.until("the new nodes are ready", () => machines.every(({ cluster }) => cluster.ready));
    return machines;
  }

  async stop(...machines) {
    await this.settle(Promise.all(machines.map((machine) => machine.stop())));
  }

  /** Starts machines one by one, and waits until all vote. */
  async form(...machines) {
    for (const machine of machines) {
      await this.start(machine);
      await this.until("the cluster is whole", () => this.isWhole);
    }
    return machines;
  }

  formWithDisks(...nodeIds) {
    return this.form(...nodeIds.map((nodeId) => this.machine(nodeId, this.newFolder())));
  }

  async publish({ cluster }, data) {
    return (await this.settle(cluster.channel("room").publish(data))).offset;
  }

  async history({ cluster }) {
    return (await this.settle(cluster.channel("room").history({ last: 1_000 }))).map(({ data }) => data);
  }

  async until(what, condition, limitMs = 40_000) {
    for (const deadline = this.clock.now() + limitMs; !await condition(); await this.clock.advance(25)) {
      if (this.clock.now() > deadline) throw new Error(`waited in vain until ${what}`);
    }
  }

  /** Whether all running nodes vote, as far as there are votes, and follow one leader. */
  get isWhole() {
    const views = this.running.map(({ cluster }) => cluster.view());
    const voters = views.filter(({ role }) => role === "leader" || role === "follower");
    return voters.length === Math.min(views.length, 5) &&
      views.every(({ leaderId }) => leaderId === views[0].leaderId) &&
      voters.some(({ role }) => role === "leader");
  }

  describe() {
    return this.running.map(({ cluster, complaints }) => {
      const { role, raft: { reason, members } } = cluster.view();
      const names = members.map(({ nodeId, votes }) => votes ? nodeId : `(${nodeId})`);
      return `${cluster.nodeId}: ${role} of ${names}; ${reason}; ${complaints.slice(-2).join("; ")}`;
    }).join("\n");
  }

  async [Symbol.asyncDispose]() {
    for (const machine of this.running) {
      machine.folder = undefined;
      await machine.kill();
    }
    rmSync(this.#root, { recursive: true });
  }
}
