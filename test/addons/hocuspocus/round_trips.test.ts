import { expect, test } from "bun:test";
import * as Y from "yjs";
import { roundTripsOf } from "../../support/distant_store.ts";
import { built } from "./hooks.ts";
import { startVirtual } from "./virtual_site.ts";
import { sleep } from "./virtual_time.ts";

test("a page waits for few round trips to the store", async () => {
  await using site = await startVirtual(1);
  const [a] = site.nodes;
  const open = async (name) => {
    const page = site.page(a, name);
    const trips = await roundTripsOf(a.cluster, page.synced);
    await sleep(5_000);
    page.leave();
    await site.unloaded();
    return trips;
  };
  site.database.set("plan", Y.encodeStateAsUpdate(built("Hi")));
  const trips = { empty: await open("empty"), onlyInRow: await open("plan"), closed: await open("plan") };
  expect(trips).toEqual({ empty: 3, onlyInRow: 4, closed: 2 });
});
