/** What probes and evidence must not do. sequences.test.ts shows what they achieve. */
import { expect, test } from "bun:test";
import { sleep } from "../../src/lib/clock.ts";
import { HOSTS, SimHosts, USERS } from "./sim_hosts.ts";

function disconnectsOf(client) {
  const closes = [];
  client.on("disconnect", (close) => closes.push(close));
  return closes;
}

test("a client that waits for a slow handler makes no probe", async () => {
  await using sim = await SimHosts.start(1);
  sim.onRequest = () => sleep(sim.clock, 9_000).then(() => "done");
  const client = await sim.client();
  expect([await sim.settle(client.request("")), sim.counts.probes]).toEqual(["done", 0]);
});

test("a client stays with a silent node that the others still see, and its probes sign nobody in", async () => {
  await using sim = await SimHosts.start(1);
  const client = await sim.client(), closes = disconnectsOf(client);
  sim.network.drop(client.nodeId, USERS);
  const reply = client.request("", { timeoutMs: 30_000 });
  await sim.clock.advance(20_000);
  await sim.heal();
  await sim.settle(reply);
  expect([closes, sim.counts.authenticated, sim.nodes.a.view().connections.total]).toEqual([[], 1, 1]);
  expect(sim.counts.probes).toBeGreaterThan(0);
  expect(sim.counts.probes).toBeLessThan(8);
});

test("a client that only listens leaves a dead host after heartbeatTimeoutMs", async () => {
  await using sim = await SimHosts.start(1);
  const client = await sim.client({ heartbeatTimeoutMs: 20_000 }), closes = disconnectsOf(client);
  await sim.powerOff(client.nodeId);
  await sim.clock.advance(25_000);
  expect([closes.length, sim.counts.probes]).toEqual([1, 0]);
});

test("a client cannot make a node unready with forged, foreign or old evidence", async () => {
  await using sim = await SimHosts.start(1);
  await using strangers = await SimHosts.start(2, { secret: "the secret of another cluster" });
  await Promise.all([sim, strangers].map(({ clock }) => clock.advance(15_000)));
  const [own, peer, stranger] = [sim.nodes.a, sim.nodes.b, strangers.nodes.a].map(({ node }) =>
    node.cutOff.evidence
  );
  const challenge = own.challenge(10_000), evidence = await peer.give(challenge);
  expect(await own.verify(evidence)).toBe(sim.clock.now());
  for (const wrong of [challenge, `${challenge}.${"0".repeat(32)}`, await stranger.give(challenge), ""]) {
    expect(await own.verify(wrong)).toBeUndefined();
  }
  expect(await peer.give(own.challenge(60_000))).toBe("");
  await sim.clock.advance(2_000);
  expect(await own.verify(evidence)).toBeUndefined();
});

test("a node that is cut off tells of the others, refuses a recovery, and is ready again without evidence", async () => {
  await using sim = await SimHosts.start(1);
  const client = await sim.client(), host = client.nodeId, node = sim.nodes[host];
  sim.isolate(host);
  await sim.clock.runUntil(() => !node.ready, 25_000);
  expect(await sim.settle(node.channel("live").publish("hello"))).toEqual({ connections: 0, unknown: 1 });
  await sim.clock.runUntil(() => client.connected && client.nodeId !== host);
  expect([...await sim.settle(node.deliver([client.connectionId], "hello"))]).toEqual([[
    client.connectionId,
    "node-lost",
  ]]);
  expect(await sim.settle(node.recover().catch(({ code }) => code))).toBe("conflict");
  await sim.clock.runUntil(() => node.ready, 12_000);
});

test("a node that only a peer without detours reaches counts as unknown, until it has left", async () => {
  await using sim = await SimHosts.start(1, { lacks: "detours" });
  const [a, b] = HOSTS.filter((host) => host !== sim.nodes.a.leaderId);
  const outcomes = async () => [
    (await sim.settle(sim.nodes[a].channel("live").publish("hello"))).unknown,
    (await sim.settle(sim.nodes[a].deliver(["phone"], "hello"))).get("phone"),
  ];
  sim.cut([a], [b]);
  await sim.clock.advance(10_000);
  expect(await outcomes()).toEqual([1, "node-lost"]);
  await sim.settle(sim.nodes[b].shutdown());
  await sim.clock.advance(100);
  expect(await outcomes()).toEqual([0, "not-found"]);
});

test("a node that drains gives no evidence, because clients could not go there", async () => {
  await using sim = await SimHosts.start(1);
  await sim.settle(sim.nodes.b.drain());
  await sim.clock.advance(15_000);
  const [own, draining, serving] = HOSTS.map((host) => sim.nodes[host].node.cutOff.evidence);
  const challenge = own.challenge(10_000);
  expect([await draining.give(challenge), await serving.give(challenge)]).toEqual([
    "",
    expect.stringContaining(challenge),
  ]);
});

test("a witness never takes itself to be cut off", async () => {
  await using sim = await SimHosts.start(1, { witness: "c", bootstrapExpect: 2 });
  await sim.clock.advance(20_000);
  expect(HOSTS.flatMap((host) => sim.nodes[host].warnings)).toEqual([]);
});
