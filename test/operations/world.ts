/**
 * Draws a sequence of an operator's steps, and checks after each: graceful steps lose nothing, and the nodes that stay
 * keep serving. After a fault, readers are told of a loss, and the remedy in the warnings works.
 */
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { sleep } from "../../src/lib/clock.ts";
import { randomBelow, seededRandom } from "../../src/lib/random.ts";
import { Site } from "./site.ts";
import { STEPS, STORE_BYTES } from "./steps.ts";
import { Traffic } from "./traffic.ts";

class World extends Site {
  /** Copies of the folders of all running nodes, each with what was owed then. */
  copies = [];
  taken = [];
  remedies = 0;
  /** How often writes may have been lost. An earlier copy may have just those. */
  losses = 0;
  #named = 0;
  options = {
    logs: { bytesMax: STORE_BYTES },
    channels: { "quiet:*": { history: { entries: 10 } }, "*": { history: { entries: 100_000 } } },
  };
  #random;
  #plan;
  /** While a folder is being put back: the writes that must survive this. */
  #stillOwed;

  constructor(plan) {
    super(plan.seed * 10_000);
    this.#plan = plan;
    this.#random = seededRandom(plan.seed);
    this.hasDisks = plan.disks.endsWith("named");
  }

  below(count) {
    return randomBelow(this.#random, count);
  }

  pick(items) {
    return items.length === 0 ? undefined : items[this.below(items.length)];
  }

  shuffled(items) {
    return items.map((item) => [this.#random.float(), item]).sort(([a], [b]) => a - b).map(([, item]) =>
      item
    );
  }

  newMachine() {
    const nodeId = this.#plan.disks === "unnamed" ? undefined : `n${this.#named++}`;
    const hasDisk = this.#plan.disks === "some" ? this.below(2) === 0 : this.hasDisks;
    return this.machine(nodeId, hasDisk ? this.newFolder() : undefined);
  }

  /** Stops machines one by one, all at once, or nearly at once. */
  async stopSomehow(machines) {
    const way = this.below(3), order = this.shuffled(machines);
    if (way === 0) { for (const machine of order) await this.stop(machine); }
    else {
      const late = (machine) => sleep(this.clock, way === 1 ? 0 : this.below(400)).then(() => machine.stop());
      await this.settle(Promise.all(order.map(late)));
    }
  }

  expectLossSince({ owed }) {
    this.#stillOwed = owed.intersection(this.traffic.owed);
    this.traffic.mayFail = this.traffic.mayLose = true;
    this.losses++;
  }

  async through() {
    await this.start(this.newMachine());
    this.traffic = new Traffic(this);
    await this.start(
      ...Array.from({ length: (this.#plan.nodes ?? 1 + this.below(3)) - 1 }, () => this.newMachine()),
    );
    await this.#check();
    for (const wanted of this.#plan.steps) {
      await this.clock.advance(this.below(1_500));
      await this.#take(wanted);
      await this.#check();
    }
    this.traffic.end();
    const owed = [...this.traffic.owed];
    await this.clock.advance(500);
    await this.#checkRelease();
    for (const machine of this.running) if (machine.folder !== undefined) await this.#readBack(machine, owed);
    this.traffic.demand();
  }

  async #take(wanted) {
    const name = wanted ?? this.pick(Object.keys(STEPS));
    this.taken.push(name);
    this.trace?.(`--- ${name}`);
    if (await STEPS[name](this) !== false) return;
    this.taken.pop();
    await this.#take();
  }

  async #check() {
    const { traffic } = this;
    await this.until("the cluster is whole", async () => {
      traffic.demand();
      if (traffic.mayLose) await this.#followRemedy();
      return this.isWhole;
    });
    traffic.owed = this.#stillOwed ?? traffic.owed;
    this.#stillOwed = undefined;
    // To start one of the stopped machines now would be to put back its folder.
    if (traffic.mayLose) this.machines = this.running;
    await this.settle(traffic.stir(this.running[0].cluster, `step${this.taken.length}`));
    const owed = new Set(traffic.owed);
    for (const { cluster } of this.running) await this.settle(traffic.audit(cluster));
    await this.settle(traffic.auditReaders(this.pick(this.running).cluster));
    traffic.demand();
    traffic.mayFail = traffic.mayLose = false;
    const hasCopy = this.copies.some(({ of }) => this.running.some((machine) => of.has(machine)));
    if (!this.hasDisks || (hasCopy && this.below(2) === 0)) return;
    this.copies.push({
      owed,
      losses: this.losses,
      of: new Map(this.running.map((machine) => [machine, machine.copy()])),
    });
  }

  /** Does what `/healthz` has been saying for a while. */
  async #followRemedy() {
    const saying = (pattern) => this.running.find(({ cluster }) => pattern.test(cluster.warnings.join()));
    if (saying(/empty dataDir|recover/) === undefined) return;
    await this.clock.advance(4_000);
    const outdated = saying(/empty dataDir/), stuck = saying(/recover/);
    this.trace?.(`--- remedy for ${(outdated ?? stuck)?.cluster.nodeId}`);
    this.remedies++;
    if (outdated !== undefined) {
      await this.stop(outdated);
      outdated.wipe();
      await this.start(outdated);
    } else if (stuck !== undefined) await this.settle(stuck.cluster.recover());
  }

  /** Starts a copy of one folder where it has no peers. */
  async #readBack(machine, owed) {
    await using island = new Site();
    island.options = this.options;
    const [{ cluster }] = await island.start(island.machine(machine.nodeId, machine.copy()));
    await island.settle(cluster.recover());
    await island.settle(this.traffic.audit(cluster, owed));
  }

  async #checkRelease() {
    const { cluster } = this.running[0], log = cluster.log("scratch");
    const leave = this.running.map(({ cluster }) => cluster.channel("room:busy").on("message", () => {}));
    await this.settle(cluster.channel("big:pictures").clearHistory());
    for (let count = 0; count < 12; count++) await this.settle(log.append(new Uint8Array(100_000)));
    await this.settle(log.delete());
    for (const each of leave) each();
    await this.until("deserted rooms are released", () => this.running.every(({ run }) => run.watches === 0));
    const isSmall = ({ cluster, folder }) =>
      cluster.node.logs.fill.bytes < 100_000 && bytesIn(folder) < 1_000_000;
    await this.until("deleted logs have given back their space", () => this.running.every(isSmall), 120_000);
  }
}

/** Leaves out the files that were set aside. */
function bytesIn(folder) {
  const names = folder === undefined ? [] : readdirSync(folder).filter((name) => !name.includes(".old."));
  return names.reduce((sum, name) => sum + statSync(join(folder, name)).size, 0);
}

/**
 * Runs one sequence, and throws if a promise is broken. `plan`: `seed`; `disks` (none, some, named or unnamed); `steps`, in
 * which undefined stands for any step; and the number of `nodes` at first, by default 1 to 3.
 */
export async function operate(plan) {
  await using world = new World(plan);
  try {
    await world.through();
    return { ...world.traffic.tally, remedies: world.remedies, taken: world.taken };
  } catch (cause) {
    const story = `seed ${plan.seed}, disks ${plan.disks}, after ${world.taken.join("; ")}`;
    throw new Error(`${story}: ${cause.message}\n${world.describe()}`, { cause });
  }
}
