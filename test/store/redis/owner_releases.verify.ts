/** Who owns a Redis that nodes of release 0.5.0 have used. */
import { afterAll, beforeAll, test } from "bun:test";
import { removeFolders } from "../../raft/storage/folders.ts";
import "../../support/redis.ts";
import { importRelease } from "../../support/release.ts";
import { until } from "../../support/until.ts";
import { DAY_MS, ONE, OTHER, Site, stop, TEST_MS, TWO, WAIT_MS } from "./tenants.ts";

let released;
beforeAll(async () => void (released = await importRelease("0149e3c1")), TEST_MS);
afterAll(removeFolders);

test("a stopped cluster of release 0.5.0 keeps its data", async () => {
  await using site = await Site.open();
  await stop(await site.addOwner(ONE, {}, released));
  await site.age(DAY_MS);
  await site.addStranger(OTHER);
  await site.addOwner(ONE);
}, TEST_MS);

test(
  "a cluster that has changed its secret in release 0.5.0 keeps its data, and its old secret does not",
  async () => {
    await using site = await Site.open();
    for (const secret of [ONE, [ONE, TWO], [TWO, ONE], TWO]) {
      const node = await site.addOwner(secret, {}, released);
      await until("a leader", () => node.cluster.isLeader, WAIT_MS);
      await stop(node);
      await site.age(DAY_MS);
    }
    await site.addOwner(TWO);
    await site.addStranger(ONE);
  },
  TEST_MS,
);
