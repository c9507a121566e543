import { expect, test } from "bun:test";
import { presenceStore } from "../../../src/addons/stores/mod.ts";
import { LogNodes } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";

test("a user has the states of all her pages, for those who watch and those who come later", async () => {
  await using all = await LogNodes.start(2, { channels: { room: { presence: true, state: true } } });
  async function open(node, user) {
    const client = await all.client(node, {}, user), store = presenceStore(client, "room");
    store.subscribe(() => {});
    await until("the list", () => store.get().status === "ready");
    const states = () => store.get().users.find(({ userId }) => userId === "ann")?.states;
    return {
      client,
      setState: store.get().setState,
      sees: (...wanted) => until(`${wanted}`, () => `${states()?.toSorted()}` === `${wanted.sort()}`),
    };
  }
  const updates = [];
  all.clusters[1].channel("room").on("update", ({ state, states }) => updates.push([state, states]));
  const early = await open(all.nodes[0], "bob"), one = await open(all.nodes[0], "ann");
  const other = await open(all.nodes[1], "ann");
  await other.setState("away");
  await early.sees(null, "away");
  await one.setState("here");
  await early.sees("here", "away");
  const late = await open(all.nodes[1], "cy");
  await late.sees("here", "away");
  other.client.close();
  await Promise.all([early.sees("here"), late.sees("here")]);
  expect(updates).toEqual([["away", ["away", null]], ["here", ["away", "here"]], ["here", undefined]]);
});
