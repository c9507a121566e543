/** Who owns a Redis that nodes of release 0.5.0 have used, or still do. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { removeFolders } from "../../raft/storage/folders.ts";
import "../../support/redis.ts";
import { importRelease } from "../../support/release.ts";
import { until } from "../../support/until.ts";
import { DAY_MS, expectOwner, ONE, OTHER, Site, stop, TEST_MS, textsOf, TWO, WAIT_MS } from "./tenants.ts";

let released;
beforeAll(async () => void (released = await importRelease("0149e3c1")), TEST_MS);
afterAll(removeFolders);

test.each(["engine", "logs.store"])(
  "with %s, the older of two running clusters keeps the data, even if the younger is upgraded first",
  async (option) => {
    await using site = await Site.open(option);
    const old = await site.addOwner(ONE, {}, released);
    await old.cluster.channel("room:1").publish("kept");
    const oldStaging = await site.addOwner(OTHER, {}, released);
    await stop(await site.addStranger(OTHER));
    const upgraded = await site.addOwner(ONE);
    await until("the warning", () => /share their histories/.test(upgraded.cluster.warnings.join()), WAIT_MS);
    await expectOwner(old);
    await Promise.all([old, oldStaging].map(stop));
    expect(await textsOf(upgraded)).toEqual(["kept"]);
  },
  TEST_MS,
);

test("a stopped cluster of release 0.5.0 keeps its data", async () => {
  await using site = await Site.open();
  await stop(await site.addOwner(ONE, {}, released));
  await site.age(DAY_MS);
  await site.addStranger(OTHER);
  await site.addOwner(ONE);
}, TEST_MS);

test("the owner may go back to release 0.5.0, where it leads, and change its secret there", async () => {
  await using site = await Site.open();
  await stop(await site.addOwner(ONE));
  await site.addStranger(OTHER);
  for (const secret of [[ONE, TWO], [TWO, ONE], TWO]) {
    const node = await site.addOwner(secret, {}, released);
    await until("a leader", () => node.cluster.isLeader, WAIT_MS);
    await stop(node);
    await site.age(DAY_MS);
  }
  await site.addOwner(TWO);
  await site.addStranger(ONE);
}, TEST_MS);
