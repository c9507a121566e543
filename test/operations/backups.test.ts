import { expect, test } from "bun:test";
import { backupOf, chunksOf } from "../support/sim_stores.ts";
import { Site } from "./site.ts";

test("rooms that have lived through many restarts are restored whole, and without a commit for each restart of each", async () => {
  await using before = new Site();
  await using after = new Site(1_000);
  const [old] = await before.formWithDisks("old"), [fresh] = await after.formWithDisks("new");
  const inAll = ({ cluster }, call) =>
    Promise.all(Array.from({ length: 50 }, (_, at) => call(cluster.channel(`r${at}`))));
  for (let restart = 0; restart < 8; restart++) {
    await before.settle(inAll(old, (room) => room.publish(`m${restart}`)));
    await before.stop(old);
    await before.form(old);
  }
  await after.settle(fresh.cluster.restore(chunksOf(await before.settle(backupOf(old.cluster)))));
  const read = async (room) => (await room.history()).map(({ position: _, ...message }) => message);
  expect(await after.settle(inAll(fresh, read))).toEqual(await before.settle(inAll(old, read)));
  expect(fresh.cluster.view().commitIndex).toBeLessThan(50);
});
