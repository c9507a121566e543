/** The index of src/peers/circle in memory. It can be slow, fail, fail over and be flushed, and it counts its steps. */
import process from "node:process";
import { NODE_LEASE_MS } from "../../src/peers/circle/contract.ts";
import { systemClock } from "../../src/lib/clock.ts";

/** Whether the nodes of the simulations, and those of `serveNode()`, use an index unless a test decides otherwise. */
export const withIndex = process.env["FLOTILLA_INDEX"] === "1";

const emptyState = () => ({ names: new Map(), nodes: new Map(), sweeps: 0 });

export class MemoryIndex {
  /** How many names were entered, read or left. */
  steps = 0;
  renewals = 0;
  /** Each way of a call takes so long, in ms. With 0 it takes no turn, so tests need not advance the time for it. */
  delayMs = () => 0;
  leases = new Map();
  /** By nodeId: `fail` rejects the node's calls, `lose` runs them first, and `hang` holds them back. */
  trouble = new Map();
  shards;
  #clock;
  #generations = 0;

  constructor(clock = systemClock, shards = 4) {
    this.#clock = clock;
    this.shards = Array.from(
      { length: shards },
      () => ({ generation: ++this.#generations, state: emptyState() }),
    );
  }

  /** How many entries the shards have. */
  get entries() {
    return this.shards.flatMap(({ state }) => [...state.names.values()]).reduce(
      (sum, { size }) => sum + size,
      0,
    );
  }

  flush(shard) {
    Object.assign(this.shards[shard], { generation: ++this.#generations, state: emptyState() });
    if (shard === 0) this.leases.clear();
  }

  /** Copies a shard. The returned function promotes the copy, so that all later writes are lost. */
  replicate(shard) {
    const state = structuredClone(this.shards[shard].state);
    return () => void Object.assign(this.shards[shard], { generation: ++this.#generations, state });
  }

  /** Returns the index as one node sees it. `clock` is the node's, which stands still while the node is paused. */
  of(nodeId, clock = this.#clock) {
    const wait = (of, ms) => new Promise((resolve) => ms === 0 ? resolve() : of.timer(ms, resolve));
    const line = () => {
      let sent = Promise.resolve(), answered = sent;
      return (work) => {
        const arrives = wait(this.#clock, this.delayMs());
        const result = sent = Promise.all([sent, arrives]).then(async () => {
          while (this.trouble.get(nodeId) === "hang") await wait(this.#clock, 50);
          const trouble = this.trouble.get(nodeId), value = trouble === "fail" ? undefined : work();
          return { trouble, value };
        });
        answered = Promise.all([answered, result.then(() => wait(clock, this.delayMs()))]).then(() => {});
        return answered.then(() => result).then(({ trouble, value }) => {
          if (trouble !== undefined) throw new Error("the index does not answer");
          return value;
        });
      };
    };
    const first = line();
    let node;
    return {
      open: (incarnation) =>
        first(() => {
          node = incarnation;
          return this.shards.map((shard, at) => {
            const call = at === 0 ? first : line();
            return {
              run: (steps) => call(() => this.#run(shard, node, steps)),
              sweep: (alive, from) => call(() => this.#sweep(shard.state, alive, from)),
              quit: () =>
                call(() => void (shard.state.nodes.delete(node), at === 0 && this.leases.delete(node))),
            };
          });
        }),
      attend: (count, ageMs) => first(() => this.#attend(node, count, ageMs)),
    };
  }

  #run({ generation, state: { names, nodes, sweeps } }, node, steps) {
    const isStranger = (nodes.get(node) ?? "doomed") === "doomed";
    const isWrite = steps.length === 0 || steps.some(({ kind }) => kind !== "read");
    if (isStranger && isWrite) nodes.set(node, this.#clock.now());
    this.steps += steps.length;
    const found = steps.map(({ kind, name }) => {
      const entries = names.get(name) ?? new Set();
      if (kind === "enter") names.set(name, entries.add(node));
      if (kind === "leave" && entries.delete(node) && entries.size === 0) names.delete(name);
      return [...entries].join();
    });
    return { generation, sweeps, isStranger, nodes: found };
  }

  #attend(node, count, ageMs) {
    this.renewals++;
    const now = this.#clock.now();
    this.leases.set(node, { ...count, at: now - ageMs });
    for (const [each, { at }] of this.leases) if (now - at > NODE_LEASE_MS) this.leases.delete(each);
    return Array.from(
      this.leases,
      ([incarnation, { at, ...rest }]) => ({ incarnation, ageMs: now - at, ...rest }),
    );
  }

  #sweep(state, alive, from) {
    const { names, nodes } = state;
    if (from === undefined) {
      const isOld = (since) => since === "doomed" || this.#clock.now() - since > NODE_LEASE_MS;
      const incarnations = [...nodes.keys()].filter((node) =>
        !alive.includes(node) && isOld(nodes.get(node))
      );
      if (incarnations.some((node) => nodes.get(node) !== "doomed")) state.sweeps++;
      for (const node of incarnations) nodes.set(node, "doomed");
      return incarnations.length === 0 ? undefined : { incarnations, at: "0" };
    }
    for (const node of from.incarnations.filter((each) => nodes.get(each) === "doomed")) {
      for (const [name, entries] of names) if (entries.delete(node) && entries.size === 0) names.delete(name);
      nodes.delete(node);
    }
  }
}
