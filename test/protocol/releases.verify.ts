/** Tokens, ephemeral messages and states, together with the nodes and the SDK of release 0.3. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { connect } from "../../mod.ts";
import { removeFolders } from "../raft/storage/folders.ts";
import { failureOf, LogNodes } from "../support/log_nodes.ts";
import { importRelease } from "../support/release.ts";
import { until } from "../support/until.ts";

let release;
beforeAll(async () => void (release = await importRelease("d91c66d4")), 60_000);
afterAll(removeFolders);

const room = { presence: true, history: { entries: 9 } };
const today = { channels: { room: { ...room, ephemeral: true, state: true } } };
const TOKENS = {
  authenticate({ url }) {
    const userId = new URL(url).searchParams.get("token");
    return userId === null ? null : { userId, expiresAt: Date.now() + 1_000 };
  },
};

test("a token signs in on a node of 0.3, is renewed there, and moves to a newer node", async () => {
  await using nodes = await LogNodes.start(2, { channels: { room } }, TOKENS, release);
  const got = [], moves = [];
  let tokens = 0;
  await using ann = await connect(`${nodes.nodes[0].url}/ws`, { token: () => (tokens++, "ann") });
  ann.on("reconnect", ({ moved }) => moves.push(moved));
  await ann.subscribe("room", { onMessage: (data, { userId }) => got.push(`${userId} ${data}`) }).ready;
  await until("renewals", () => tokens >= 4);
  const newer = await nodes.add("c", today);
  await until("the node is ready", () => newer.cluster.ready);
  for (const { cluster } of nodes.nodes.slice(0, 2).reverse()) await cluster.drain();
  await ann.channel("room").publish("hi");
  await until("the message", () => got.length === 1);
  expect([got, moves, ann.nodeId, ann.userId]).toEqual([["ann hi"], [true], "c", "ann"]);
}, 60_000);

test(
  "beside a node of 0.3, ephemeral messages arrive everywhere, and states wait until it is gone",
  async () => {
    await using nodes = await LogNodes.start(1, { channels: { room } }, TOKENS, release);
    const [older] = nodes.nodes, newer = await nodes.add("b", today), got = [];
    await nodes.add("c", today);
    await until("the nodes are ready", () => nodes.clusters.every(({ ready }) => ready));
    await using ann = await connect(`${newer.url}/ws`, { token: () => "ann" });
    await using bob = await connect(`${older.url}/ws`, { token: () => "bob" });
    await using eve = await release.connect(`${newer.url}/ws`, { query: () => ({ token: "eve" }) });
    for (const client of [ann, bob, eve]) {
      await client.subscribe("room", { onMessage: (data) => got.push(data), onJoin() {} }).ready;
    }
    await ann.channel("room").publish("typing", { ephemeral: true });
    await until("all have it", () => got.length === 3);
    const refused = [
      bob.channel("room").publish("typing", { ephemeral: true }),
      ann.channel("room").setState(1),
    ];
    expect((await Promise.all(refused.map(failureOf))).map(({ code }) => code)).toEqual([
      "unsupported",
      "unsupported",
    ]);

    await older.cluster.shutdown();
    await until("a state is taken", () => ann.channel("room").setState("away").then(() => true, () => false));
    await ann.channel("room").publish("kept");
    await until("all have it", () => got.length === 6);
    const members = await bob.channel("room").members();
    expect(members.find(({ userId }) => userId === "ann").state).toBe("away");
    expect([(await eve.channel("room").members()).length, (await ann.channel("room").history()).length])
      .toEqual([3, 1]);
  },
  60_000,
);
