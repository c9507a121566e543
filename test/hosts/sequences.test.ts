/** Draws the faults of a network that fails by halves from a seed, while users chat and workers share a lease. */
import { expect, test } from "bun:test";
import process from "node:process";
import { every } from "../../src/lib/clock.ts";
import { randomBelow, seededRandom } from "../../src/lib/random.ts";
import { LeaseWorkers } from "../raft/lease_workers.ts";
import { firstSeed } from "../support/measure.ts";
import { scale } from "../support/scale.ts";
import { HOSTS, SimHosts } from "./sim_hosts.ts";

const SEEDS = Number(process.env.FLOTILLA_SEEDS ?? scale(4, 500));
const STEPS = 2;
const SEND_MS = 700;

/** One user for each node. Each writes into a history, and hears what the nodes publish without one. */
class Chat {
  confirmed = [];
  #sent = 0;

  static async start(sim) {
    const chat = Object.assign(new Chat(), { sim, users: [], live: [] });
    for (const _ of HOSTS) {
      const client = await sim.client(), user = { client, servedAt: 0, heardAt: new Map(), kept: [] };
      await sim.settle(
        client.subscribe("live", { onMessage: (text) => user.heardAt.set(text, sim.clock.now()) }).ready,
      );
      await sim.settle(client.subscribe("kept", { onMessage: (text) => user.kept.push(text) }).ready);
      chat.users.push(user);
    }
    chat.timer = every(sim.clock, SEND_MS, () => chat.#send());
    return chat;
  }

  #send() {
    const { clock, nodes } = this.sim;
    for (const user of this.users) {
      const text = `kept ${this.#sent++}`, sentAt = clock.now();
      user.client.channel("kept").publish(text).then(() => {
        this.confirmed.push(text);
        user.servedAt = Math.max(user.servedAt, sentAt);
      }, () => {});
    }
    for (const node of Object.values(nodes).filter(({ running }) => running)) {
      const text = `live ${this.#sent++}`;
      this.live.push({ text, sentAt: clock.now() });
      node.channel("live").publish(text).catch(() => {});
    }
  }

  /** Resolves when each user has had a publication confirmed that she has made from now on. */
  async served(limitMs) {
    const since = this.sim.clock.now();
    await this.sim.clock.runUntil(() => this.users.every(({ servedAt }) => servedAt > since), limitMs);
  }

  /** The longest time that a message without history from `since` to `until` took to reach any user. */
  longestDelayMs(since, until) {
    const sent = this.live.filter(({ sentAt }) => sentAt >= since && sentAt <= until);
    return Math.max(
      ...this.users.flatMap(({ heardAt }) =>
        sent.map(({ text, sentAt }) => (heardAt.get(text) ?? Infinity) - sentAt)
      ),
    );
  }
}

/** A way is left between all nodes, so nobody is missed, and no message is lost. */
async function expectDetour(sim, chat, pair, harm) {
  const since = sim.clock.now(), { length } = sim.downs;
  harm();
  await sim.clock.advance(15_000);
  for (const host of pair) expect(sim.nodes[host].warnings).toEqual([expect.stringContaining("detour")]);
  await sim.heal();
  await sim.clock.runUntil(() => sim.isWell, 30_000);
  const until = sim.clock.now();
  await sim.clock.advance(1_000);
  expect(sim.downs.slice(length)).toEqual([]);
  expect(chat.longestDelayMs(since, until)).toBeLessThan(5_000);
}

const FAULTS = {
  "a cut pair": (sim, chat, [a, b]) => expectDetour(sim, chat, [a, b], () => sim.cut([a], [b])),
  "a cut in one direction": (sim, chat, [a, b]) =>
    expectDetour(sim, chat, [a, b], () => sim.network.drop(a, b)),
  async "a node that only the broker reaches"(sim, chat, [a, b, c]) {
    if (sim.hasBroker) await expectDetour(sim, chat, [a, b, c], () => sim.cut([a], [b, c]));
    else await FAULTS["a node that is cut off"](sim, chat, [a, b, c]);
  },
  async "a node that is cut off"(sim, chat, [a, b, c]) {
    const hasUsers = chat.users.some(({ client }) => client.nodeId === a);
    sim.isolate(a);
    await chat.served(25_000);
    if (!hasUsers) return;
    expect([a, b, c].map((host) => sim.nodes[host].ready)).toEqual([false, true, true]);
    expect(sim.nodes[a].warnings.join()).not.toContain("recover");
  },
  async "a power loss"(sim, chat, [a]) {
    await sim.powerOff(a);
    await chat.served(15_000);
  },
  async "an outage of the whole store"(sim, _chat, hosts) {
    for (const host of hosts) sim.isolate(host);
    const isAnyUnready = () => hosts.some((host) => !sim.nodes[host].ready),
      endsAt = sim.clock.now() + 20_000;
    await sim.clock.runUntil(() => isAnyUnready() || sim.clock.now() >= endsAt);
    await sim.heal();
    await sim.clock.runUntil(() => isAnyUnready() || sim.isWell);
    expect(isAnyUnready()).toBe(false);
  },
};

async function run(seed) {
  const random = seededRandom(seed), names = Object.keys(FAULTS);
  await using sim = await SimHosts.start(seed, { hasBroker: random.float() < 0.5 });
  const chat = await Chat.start(sim), workers = new LeaseWorkers(random, 4_000), working = new Set();
  for (let step = 0; step < STEPS; step++) {
    for (const [host, node] of Object.entries(sim.nodes).filter(([, each]) => !working.has(each))) {
      working.add(node);
      void workers.work(node, sim.clocks[host]);
    }
    await sim.clock.advance(1_000 + randomBelow(random, 3_000));
    // The first fault goes by the seed's number, so that a few seeds cover all kinds.
    const name = names[step === 0 ? seed % names.length : randomBelow(random, names.length)];
    const hosts = HOSTS.map((host) => [random.float(), host]).sort(([a], [b]) => a - b).map(([, host]) =>
      host
    );
    try {
      await FAULTS[name](sim, chat, hosts);
      await sim.heal();
      await sim.clock.runUntil(() => sim.isWell, 60_000);
      await chat.served(15_000);
    } catch (cause) {
      throw new Error(`seed ${seed}, step ${step}: ${name} of ${hosts}: ${cause.message}`, { cause });
    }
  }
  chat.timer.cancel();
  await sim.clock.advance(2_000);
  const history = await sim.settle(sim.nodes.a.channel("kept").history({ last: 10_000 }));
  const kept = history.map(({ data }) => data);
  expect({ seed, lost: chat.confirmed.filter((text) => !kept.includes(text)), faults: workers.faults })
    .toEqual({ seed, lost: [], faults: [] });
  expect(new Set(kept).size).toBe(kept.length);
  for (const user of chat.users) expect(user.kept).toEqual(kept);
}

test("users are served while a way to a working node exists, and nothing confirmed is lost", async () => {
  const first = firstSeed(1);
  for (let seed = first; seed < first + SEEDS; seed++) await run(seed);
}, 60_000 + SEEDS * 20_000);
