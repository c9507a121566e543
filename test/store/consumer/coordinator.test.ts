/** The coordinator and the roster of one node, on a slow store with as many shards as Redis has. */
import { expect, test } from "bun:test";
import { CONSUMER, COORDINATOR } from "../../../src/store/leases/notes.ts";
import { Roster } from "../../../src/store/leases/roster.ts";
import { Coordinator } from "../../../src/store/consumer/coordinator.ts";
import { sleep } from "../../../src/lib/clock.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { seededRandom } from "../../../src/lib/random.ts";
import { SimClock } from "../../support/sim_clock.ts";

const SHARDS = 256;
const TIMEOUT_MS = 5_000;
const TERMS = JSON.stringify({ kinds: "o", bytesMax: 1_000 });

/** Answers one call after the other, as one connection to Redis does. Its last shard has a presence record of a dead node. */
class SlowStore {
  holders = ["dead:1000"];
  #notes = new Map([[`${CONSUMER}archive`, JSON.stringify({ terms: TERMS, id: "1" })]]);
  #queue = Promise.resolve();

  constructor(clock, callMs) {
    this.turn = () => this.#queue = this.#queue.then(() => sleep(clock, callMs));
  }

  watch = () => () => {};

  async write(_name, { kind, notes = [] }) {
    await this.turn();
    if (kind === "sweep") this.holders = [];
    for (const { key, expected, value } of notes) {
      if ((this.#notes.get(key) ?? "") === expected) this.#notes.set(key, value);
    }
    return { outcome: "done" };
  }

  async leaseTable() {
    await this.turn();
    return { shards: SHARDS, notes: Array.from(this.#notes, ([key, value]) => ({ key, value })) };
  }

  async census({ shard, withHolders }) {
    await this.turn();
    return {
      generation: 1,
      backlogs: [{ consumer: "archive", terms: TERMS, events: 0, bytes: 0, oldestAt: 0, dropped: 0 }],
      holders: withHolders && shard === SHARDS - 1 ? this.holders : [],
    };
  }
}

test.each([1, 10, 30])(
  "the coordinator withdraws a dead node's presence records if each call takes %d ms",
  async (callMs) => {
    const clock = new SimClock(), store = new SlowStore(clock, callMs);
    const context = { store, views: store, clock, random: seededRandom(1), logger: silentLogger };
    const node = { ...context, time: clock, memoryShare: () => 0 };
    let coordinator;
    const roster = new Roster(context, {
      heartbeat: () => ({ nodeId: "a", holders: [], runs: [] }),
      leases: () => [COORDINATOR],
      changes: () => [],
      hasJoined: () => true,
      changed() {
        coordinator = roster.holds(COORDINATOR) ? coordinator ?? new Coordinator(node, roster) : undefined;
        coordinator?.work();
      },
      removed() {},
    }, TIMEOUT_MS);
    roster.start();
    await clock.advance(30_000);
    roster.stop();
    expect(store.holders).toEqual([]);
  },
);
