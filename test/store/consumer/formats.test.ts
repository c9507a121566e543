/** What each release has stored for consumers opens whole: see the README of each folder of fixtures. */
import { describe, expect, test } from "bun:test";
import { Buffer } from "node:buffer";
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { askRedis, startRedis, withoutBrokers } from "../../support/redis.ts";
import { LEASE_TABLE } from "../../../src/store/log/backlogs.ts";
import { ALL_EVENTS, EmbeddedSite, RedisSite } from "./sites.ts";

const pathOf = (path) => fileURLToPath(new URL(path, import.meta.url));

/** The node was killed while the consumer "archive" was failing, and ann was connected and in `room:1`. */
async function expectSample(site) {
  const backend = await site.consume({ events: ALL_EVENTS });
  await backend.heard(9);
  const linesOf = (channel) => backend.lines.filter((_, at) => backend.events[at].channel === channel);
  expect(linesOf("room:1")).toEqual([
    "occupied room:1",
    "join room:1 ann",
    "message room:1 kept",
    "deleted room:1",
    "leave room:1 ann",
    "vacated room:1",
  ]);
  await site.until("all events", () => backend.events.filter(({ type }) => type !== "gap").length === 9);
  expect([linesOf("live"), linesOf(null).filter((line) => line !== "gap")])
    .toEqual([["message live passed"], ["online ann", "offline ann"]]);
  return backend.events.find(({ data }) => data === "kept");
}

describe("consumers that release 0.4 has stored", () => {
  test("go on in a dataDir, which also remembers the ids of messages", async () => {
    await using site = await EmbeddedSite.open(0, 1_000);
    const machine = site.machine();
    machine.putBack(pathOf("../../raft/storage/fixtures/format-4-consumers"));
    await site.start(machine);
    const { offset } = await expectSample(site);
    expect((await site.settle(site.any.channel("room:1").publish("kept", { messageId: "7" }))).offset).toBe(
      offset,
    );
  });

  test.skipIf(withoutBrokers)("go on in Redis", async () => {
    await using redis = await startRedis();
    const dumps = JSON.parse(readFileSync(pathOf("../redis/fixtures/consumers-1.json"), "utf8"));
    for (const [key, dump] of Object.entries(dumps)) {
      await askRedis(redis.url, "RESTORE", key, "0", Buffer.from(dump, "base64"));
    }
    await using site = await RedisSite.open(1, 1, { clusterName: "consumers-1" }, redis);
    await expectSample(site);
  }, 60_000);
});

test("a failure and an order that release 0.5 has noted take effect", async () => {
  await using site = await EmbeddedSite.open(1);
  const first = await site.consume({ events: ["message"] }, "archive", true);
  await site.settle(first.consumers[0].stop());
  await site.settle(site.any.channel("room:1").publish("poison"));
  const { store, archive } = site.any.node.logs;
  const query = { shard: 0, consumer: "archive", after: "", limit: 1, bytesMax: 1_000 };
  const [{ id }] = (await site.settle(archive.backlogs.pending(query))).events;
  const stored = JSON.parse(readFileSync(pathOf("fixtures/notes-1.json"), "utf8").replaceAll("EVENT", id));
  const notes = Object.entries(stored).map(([key, value]) => ({
    key,
    expected: "",
    value: JSON.stringify(value),
  }));
  await site.settle(store.write(LEASE_TABLE, { kind: "post", notes }));
  expect(await site.settle(site.any.consumers())).toMatchObject([{
    failure: "refused",
    failingEvent: { id, bytes: 6 },
  }]);
  const second = await site.consume({ events: ["message"] });
  await second.heard(1);
  expect(second.events).toMatchObject([{ type: "gap", skipped: { id } }]);
});

test("a node that release 0.6 has noted as vanished is a gap", async () => {
  await using site = await EmbeddedSite.open(1);
  const backend = await site.consume({ events: ["message"] });
  const stored = JSON.parse(readFileSync(pathOf("fixtures/notes-2.json"), "utf8"));
  const notes = Object.entries(stored).map(([key, value]) => ({ key, expected: "", value: `${value}` }));
  await site.settle(site.any.node.logs.store.write(LEASE_TABLE, { kind: "post", notes }));
  await backend.heard(1);
  expect(backend.events).toMatchObject([{ type: "gap", id: "gap_5f0c1d2e3a4b5c6d7e8f", dropped: null }]);
});
