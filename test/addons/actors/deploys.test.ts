/** Jobs and callers in a rollout. Virtual time lets the deadlines be those of real nodes. */
import { describe, expect, test } from "bun:test";
import { z } from "zod";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { ActorNode } from "../../../src/addons/actors/node.ts";
import { defineEvents } from "../../../src/addons/events/mod.ts";
import { sleep } from "../../../src/lib/clock.ts";
import { Site } from "../../operations/site.ts";

/** An agent's job takes as many ms as it is told. Version 2 has a further field and a further call. */
function agentOf(site, { clock, cluster: { nodeId } }, version) {
  const to = version === 2 && { to: z.string().optional() };
  const serverCalls = {
    work: { input: z.tuple([z.string(), z.number()]) },
    say: { input: z.object({ message: z.object({ text: z.string(), ...to }) }), output: z.unknown() },
    ...version === 2 && { mute: {} },
  };
  return class Agent extends Actor {
    static version = version;
    static events = defineEvents({ serverCalls });
    serverCalls = {
      work: ([name, ms]) => this.setAlarm(this.now(), { name, data: ms }),
      say: ({ message }) => ({ nodeId, ...message }),
      mute: () => {},
    };
    async onAlarm({ name, data: ms, signal }) {
      site.log.push(`${name} begins on ${nodeId}`);
      signal.onabort = () => site.log.push(`${name} gets ${signal.reason.code}`);
      for (let left = ms; left > 0; left -= 500) await sleep(clock, 500).then(() => signal.throwIfAborted());
      site.log.push(`${name} ends`);
    }
  };
}

class Rollout extends Site {
  log = [];

  static async start(...versions) {
    const site = new Rollout(1);
    site.options = { bootstrapExpect: versions.length, heartbeatMs: 300, electionTimeoutMs: 900 };
    for (const [at, version] of versions.entries()) {
      const { run } = await site.machine("abc"[at], site.newFolder()).start();
      const kinds = new Map([["agent", agentOf(site, run, version)]]);
      run.node = new ActorNode(run.cluster, kinds, 30_000, { userBytesPerHour: 1e9 });
    }
    const isFit = ({ cluster }) => cluster.ready && cluster.node.leases.own !== undefined;
    await site.until("the cluster is whole", () => site.isWhole && site.machines.every(isFit));
    return site;
  }

  call(at, name, ...call) {
    const reply = this.machines[at].run.node.finder.get("agent", name).call(...call);
    return this.settle(reply.catch(({ code }) => code));
  }

  say(at, name, more) {
    return this.call(at, name, "say", { message: { text: "hi", ...more } });
  }
}

describe("a job", () => {
  test.each(["shutdown", "drain"])("may finish in a %s, and its actor serves meanwhile", async (leave) => {
    await using site = await Rollout.start(1, 1, 1);
    await site.call(0, "1", "work", ["answer", 10_000]);
    await site.say(0, "idle");
    await site.clock.advance(1_000);
    const left = site.machines[0].cluster[leave]();
    await site.clock.advance(3_000);
    await site.call(1, "1", "work", ["later", 20_000]);
    expect([(await site.say(1, "1")).nodeId, (await site.say(1, "idle")).nodeId === "a"]).toEqual([
      "a",
      false,
    ]);
    await site.settle(left);
    await site.until("the other job begins again", () => site.log.length === 5);
    expect(site.log).toEqual([
      "answer begins on a",
      "later begins on a",
      "answer ends",
      "later gets node-lost",
      expect.stringMatching(/later begins on [bc]/),
    ]);
  });

  test("is interrupted twelve seconds before the deadline, and goes on elsewhere", async () => {
    await using site = await Rollout.start(1, 1, 1);
    await site.call(0, "1", "work", ["answer", 40_000]);
    await site.clock.advance(500);
    const left = site.machines[0].cluster.shutdown();
    await site.clock.advance(17_500);
    expect(site.log).toEqual(["answer begins on a"]);
    await site.clock.advance(4_000);
    await site.settle(left);
    expect(site.log.slice(1)).toEqual(["answer gets node-lost", expect.stringMatching(/begins on [bc]/)]);
  });

  test("may finish on the only node", async () => {
    await using site = await Rollout.start(1);
    await site.call(0, "1", "work", ["answer", 10_000]);
    await site.clock.advance(500);
    await site.settle(site.machines[0].cluster.shutdown());
    expect(site.log).toEqual(["answer begins on a", "answer ends"]);
  });

  test("keeps its actor from being rebalanced", async () => {
    await using site = await Rollout.start(1, 1, 1);
    for (let at = 0; at < 15; at++) await site.call(0, `${at}`, "work", ["answer", 15_000]);
    await site.clock.advance(20_000);
    expect(new Set(site.log)).toEqual(new Set(["answer begins on a", "answer ends"]));
  });
});

describe("while a later class is ready", () => {
  test("an actor changes to it for a call of that node, an unknown call or an unknown field, and not otherwise", async () => {
    await using site = await Rollout.start(1, 1, 2);
    for (const name of ["node", "call", "field", "stays"]) await site.say(0, name);
    expect(await site.say(2, "node")).toEqual({ nodeId: "c", text: "hi" });
    expect([await site.call(1, "call", "mute"), (await site.say(1, "call")).nodeId]).toEqual([
      undefined,
      "c",
    ]);
    expect(await site.say(1, "field", { to: "bob" })).toEqual({ nodeId: "c", text: "hi", to: "bob" });
    expect([(await site.say(1, "stays")).nodeId, await site.call(1, "call", "none")]).toEqual([
      "a",
      "unsupported",
    ]);
  });

  test("such a call is refused until a job has ended", async () => {
    await using site = await Rollout.start(1, 1, 2);
    await site.call(0, "1", "work", ["answer", 5_000]);
    await site.clock.advance(500);
    expect([await site.say(2, "1", { to: "bob" }), (await site.say(1, "1")).nodeId]).toEqual([
      "unavailable",
      "a",
    ]);
    await site.clock.advance(6_000);
    expect([(await site.say(2, "1", { to: "bob" })).to, site.log]).toEqual(["bob", [
      "answer begins on a",
      "answer ends",
    ]]);
  });
});

test("a later node that takes no actors has its call refused, if the earlier class would drop a field", async () => {
  await using site = await Rollout.start(1, 1, 2);
  await site.say(0, "1");
  await site.settle(site.machines[2].cluster.drain());
  expect([await site.say(2, "1", { to: "bob" }), (await site.say(2, "1")).nodeId]).toEqual([
    "unavailable",
    "a",
  ]);
});
