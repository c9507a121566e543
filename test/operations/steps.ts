/** What operators do. A step that returns false does not apply to the cluster as it is. */

import { TRANSFER_MS } from "../../src/store/embedded/snapshot_transfers.ts";

const NODES_MAX = 5;
export const STORE_BYTES = 2 * 1_048_576;

export const STEPS = {
  async grow(world) {
    const room = NODES_MAX - world.running.length;
    if (room === 0) return false;
    const stopped = world.shuffled(world.machines.filter(({ run }) => run === undefined));
    const next = () => (world.below(2) === 0 && stopped.pop()) || world.newMachine();
    await world.start(...Array.from({ length: 1 + world.below(room) }, next));
  },

  async shrink(world) {
    if (world.running.length === 1) return false;
    await world.stopSomehow(world.shuffled(world.running).slice(1 + world.below(world.running.length - 1)));
  },

  async "deploy stop-first"(world) {
    const isAlone = world.running.length === 1, isRenamed = !isAlone && world.below(2) === 0;
    if (isAlone && !world.hasDisks) return false;
    for (const machine of world.shuffled(world.running)) {
      await world.stop(machine);
      await world.start(isRenamed ? world.newMachine() : machine);
    }
  },

  async "deploy start-first"(world) {
    for (const machine of world.shuffled(world.running)) {
      await world.start(world.newMachine());
      await world.stop(machine);
    }
  },

  async "deploy blue/green"(world) {
    const blue = world.running;
    await world.start(...blue.map(() => world.newMachine()));
    await world.stopSomehow(blue);
  },

  async "stop all"(world) {
    if (!world.hasDisks) return false;
    const all = world.running;
    await world.stopSomehow(all);
    world.traffic.mayFail = true;
    for (const machine of world.shuffled(all)) await world.start(machine);
  },

  async "put back one folder"(world) {
    const machine = world.pick(world.running.filter((each) => world.copies.some(({ of }) => of.has(each))));
    if (machine === undefined) return false;
    const copy = world.pick(world.copies.filter(({ of }) => of.has(machine)));
    const stopped = world.below(2) === 0 ? [machine] : world.running;
    // Beside running nodes, the member has only gone back in time.
    if (stopped.length === world.running.length || copy.losses < world.losses) world.expectLossSince(copy);
    await world.stopSomehow(stopped);
    machine.putBack(copy.of.get(machine));
    await startSlowly(world, stopped);
  },

  async "put back all folders"(world) {
    const copy = world.pick(world.copies);
    if (copy === undefined) return false;
    world.expectLossSince(copy);
    await world.stopSomehow(world.running);
    for (const [machine, folder] of copy.of) machine.putBack(folder);
    world.machines = [...copy.of.keys()];
    await startSlowly(world, world.machines);
  },

  /** Writes enough for Raft to compact its log, so that a node that is away must fetch the logs. */
  async "fill the store"(world) {
    const away = world.shuffled(world.running).slice(1, 2);
    await world.stop(...away);
    // Raft keeps its entries for that long after a peer has fetched the logs.
    await world.clock.advance(TRANSFER_MS + 200);
    const room = world.pick(world.running).cluster.channel("big:pictures"), picture = new Uint8Array(100_000);
    for (let bytes = 0; bytes < 3.5 * STORE_BYTES; bytes += picture.length) {
      await world.settle(room.publish(picture));
    }
    await world.start(...away);
    for (const { cluster } of world.running) {
      const kept = await world.settle(cluster.channel("big:pictures").history({ last: 100 }));
      if (kept.length < 15) throw new Error(`${cluster.nodeId} keeps only ${kept.length} pictures`);
    }
  },

  async "change retention"(world) {
    const room = () => world.pick(world.running).cluster.channel("quiet:room"), entries = 2 + world.below(8);
    await world.settle(Promise.all(Array.from({ length: 12 }, () => room().publish("old"))));
    const kept = Math.min(entries, world.options.channels["quiet:*"].history.entries);
    world.options.channels = { ...world.options.channels, "quiet:*": { history: { entries } } };
    if (await STEPS["deploy stop-first"](world) === false) await STEPS["deploy start-first"](world);
    await world.clock.advance(500);
    // Members that are away might return with the old setting.
    const { cluster } = world.pick(world.running), present = world.running.map((each) => each.cluster.nodeId);
    for (const { nodeId } of cluster.view().raft.members) {
      if (!present.includes(nodeId)) await world.settle(cluster.removeNode(nodeId));
    }
    await world.until(`a quiet room keeps ${kept} messages`, async () => {
      await world.clock.advance(1_000);
      return (await world.settle(room().history({ last: 100 }))).length === kept;
    }, 120_000);
  },

  async "crash a minority"(world) {
    const voters = world.running[0].cluster.view().raft.members.filter(({ votes }) => votes).length;
    const spare = world.running.length - (voters >> 1) - 1;
    if (spare < 1) return false;
    const victims = world.shuffled(world.running).slice(0, 1 + world.below(spare));
    world.traffic.mayFail = true;
    for (const victim of victims) await victim.kill();
    await world.clock.advance(world.below(8_000));
    await world.start(...victims.map((victim) => world.below(2) === 0 ? victim : world.newMachine()));
  },
};

/** With pauses in which the first ones may elect a leader and take writes. */
async function startSlowly(world, machines) {
  for (const machine of world.shuffled(machines)) {
    await world.start(machine);
    await world.clock.advance(world.below(2) * 2_000);
  }
}
