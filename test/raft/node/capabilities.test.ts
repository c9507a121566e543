import { describe, expect, test } from "bun:test";
import { codeOf, errorOf } from "../../support/code_of.ts";
import { SimRaft } from "../../support/sim_raft.ts";
import { ReplicatedState } from "../../../src/raft/state/replicated_state.ts";
import { FORMATION, Replica } from "../state/replica.ts";

const NEXT = "raft:next";
const OLD = { capabilities: [], disk: true }, NEW = { capabilities: [NEXT], disk: true };

function refusal(node) {
  try {
    return node.raft.demandCapability(NEXT, "use it");
  } catch (error) {
    return `${error.code}: ${error.message}`;
  }
}

async function restart(sim, node, options) {
  await node.stop(true);
  node.options = { ...node.options, ...options };
  await node.start();
  await sim.clock.advance(5_000);
}

describe("a capability of the replicated state", () => {
  test("a new cluster of new nodes has it from the start", async () => {
    const sim = new SimRaft(1), nodes = await sim.listed(["a", "b", "c"], NEW);
    await sim.clock.runUntil(() => nodes.every(({ clusterId }) => clusterId !== undefined), 10_000);
    expect(nodes.map(refusal)).toEqual([undefined, undefined, undefined]);
    await sim.stop();
  });

  test("in a rolling upgrade, calls name the old nodes until the last one is upgraded", async () => {
    const sim = new SimRaft(2), [a, b, c] = await sim.listed(["a", "b", "c"], OLD);
    await sim.led();
    await restart(sim, a, NEW);
    expect(refusal(a)).toMatch(/^unsupported: cannot use it: .*: b, c\./);
    await restart(sim, b, NEW);
    await sim.settle(a.raft.transferLeadership("a"));
    await sim.clock.advance(2_000);
    expect(refusal(a)).toMatch(/: c\./);
    await restart(sim, c, NEW);
    expect([a, b, c].map(refusal)).toEqual([undefined, undefined, undefined]);
    await sim.stop();
  });

  test("an absent old node delays it for voterReplaceAfterMs, and gets no entries until it is upgraded", async () => {
    const sim = new SimRaft(3), [a, b, c] = await sim.listed(["a", "b", "c"], OLD);
    await sim.led();
    await c.kill();
    for (const node of [a, b]) await restart(sim, node, { ...NEW, voterReplaceAfterMs: 20_000 });
    expect(refusal(a)).toMatch(/: c\./);
    await sim.clock.advance(21_000);
    expect(refusal(a)).toBeUndefined();
    await sim.settle(a.map.set("k", "v"));
    await c.start();
    const d = await sim.node("d", { ...OLD, nodes: ["a"] });
    await sim.clock.advance(10_000);
    expect([c.map.revision, d.clusterId]).toEqual([0, undefined]);
    expect(a.complaints.join()).toContain("upgrade it");
    await restart(sim, c, NEW);
    expect(c.map.revision).toBe(1);
    await sim.stop();
  });

  test("a snapshot keeps the format of earlier releases until one is enabled", () => {
    const replica = new Replica(ReplicatedState.begin(FORMATION));
    expect(replica.state.snapshot()[0]).toBe(1);
    replica.apply({ kind: "enable", capability: NEXT });
    expect(replica.state.snapshot()[0]).toBe(2);
    expect([...replica.restored().state.capabilities]).toEqual([NEXT]);
  });
});

test("a node that meets an unknown command stops applying, says so, and does not start on that log", async () => {
  const sim = new SimRaft(4), [a] = await sim.listed(["a"], { disk: true });
  await sim.settle(a.map.set("k", "v"));
  await a.kill();
  const disk = a.takeDisk();
  a.giveDisk(disk);
  await a.start();
  await sim.led();
  // Turns the next write into a command of a later release.
  const write = disk.write.bind(disk);
  disk.write = (ready) => {
    for (const entry of ready.entries) if (entry.data?.at(-1) === 0x21) entry.data.fill(0).fill(99, 3);
    write(ready);
  };
  expect((await errorOf(sim.settle(a.map.set("k", "!")))).message).toMatch("upgrade this node");
  expect(a.map.revision).toBe(1);
  expect(a.raft.warning).toContain("takes no part");
  await a.stop();
  expect(await codeOf(a.start())).toBe("malformed");
  await sim.stop();
});
