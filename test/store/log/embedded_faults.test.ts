import { afterAll, expect, test } from "bun:test";
import { cpSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { fileURLToPath } from "node:url";
import { expectSample, SAMPLE_OPTIONS } from "../backup/sample.ts";
import { emptyFolder, removeFolders } from "../../raft/storage/folders.ts";
import { failureOf, LogNodes, numbers, record } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";
import { collect } from "./logs_suite.ts";

afterAll(removeFolders);

const CHANNELS = { "room:*": { history: { entries: 100 } } };

/** Its story is in the README of the fixtures. */
function copyOfFixture(sql = "", format = 3) {
  const dataDir = emptyFolder();
  cpSync(fileURLToPath(new URL(`../../raft/storage/fixtures/format-${format}`, import.meta.url)), dataDir, {
    recursive: true,
  });
  const db = new DatabaseSync(join(dataDir, "raft-a.db"));
  db.exec(sql);
  db.close();
  return dataDir;
}

test("a dataDir of format 3 opens with all logs, producers and histories, and again after a restart", async () => {
  const dataDir = copyOfFixture();
  for (let run = 0; run < 2; run++) {
    await using all = await LogNodes.start(1, { dataDir, channels: CHANNELS });
    const [cluster] = all.clusters;
    for (const part of ["shelf", "raft"]) {
      const log = (name) => cluster.log(`${part}/${name}`), producer = { id: "p", epoch: 2, sequence: 0 };
      await log("open").append(Uint8Array.of(0, 255), { producer });
      expect(await collect(log("open").read({ live: false }))).toEqual([
        "grüß dich 🌊",
        Uint8Array.of(0, 255),
      ]);
      expect(await collect(log("closed").read())).toEqual(["1", "2"]);
      expect(await log("closed").info()).toMatchObject({
        contentType: "application/json",
        retain: { entries: 2 },
      });
      expect(await log("failed").info()).toMatchObject({ state: "failed", failure: "it broke" });
      expect(await cluster.channel(`room:${part}`).history()).toMatchObject([{
        data: "hello",
        userId: "ann",
      }]);
    }
    expect((await cluster.logs()).length).toBe(6);
  }
});

test("a dataDir of format 4 opens with what was restored and erased, and again after a restart", async () => {
  const dataDir = copyOfFixture("", 4);
  for (let run = 0; run < 2; run++) {
    await using all = await LogNodes.start(1, { dataDir, ...SAMPLE_OPTIONS });
    await expectSample(all.clusters[0]);
    expect(await all.clusters[0].channel("room:raft").history()).toMatchObject([{ data: "stays" }]);
  }
});

test("a dataDir of format 5 opens with trimmed logs, also after a restart, and a new node copies them", async () => {
  const dataDir = copyOfFixture("", 5);
  for (let run = 0; run < 2; run++) {
    await using all = await LogNodes.start(1, { dataDir });
    if (run > 0) await all.add("b", { dataDir: emptyFolder(), bootstrapExpect: undefined });
    for (const cluster of all.clusters) {
      for (const part of ["shelf", "raft"]) {
        expect(await collect(cluster.log(`${part}/trimmed`).read({ live: false }))).toEqual(["2", "3"]);
        expect(await cluster.log(`${part}/emptied`).info()).toMatchObject({ entries: 0, bytes: 0 });
      }
    }
  }
});

test("the first write gives a dataDir of format 4 the format 5, and a trim outlasts a restart", async () => {
  const dataDir = copyOfFixture("", 4), formats = [];
  for (const trims of [false, true, false]) {
    {
      await using all = await LogNodes.start(1, { dataDir });
      const log = all.clusters[0].log("trimmed"), { offset } = await log.append("x");
      if (trims) await log.trim(offset);
      expect((await log.info()).entries).toBe(trims ? 0 : 1);
    }
    const db = new DatabaseSync(join(dataDir, "raft-a.db"));
    formats.push(db.prepare("PRAGMA user_version").get().user_version);
    db.close();
  }
  expect(formats).toEqual([5, 5, 5]);
});

test("a damaged entry is reported to its reader, while other logs and plain channels go on", async () => {
  const dataDir = copyOfFixture(
    "UPDATE shelf_block SET bytes = CAST(replace(bytes, 'dich', 'mich') AS BLOB) WHERE instr(bytes, CAST('dich' AS BLOB))",
  );
  await using all = await LogNodes.start(1, { dataDir });
  const [cluster] = all.clusters, error = await failureOf(collect(cluster.log("shelf/open").read()));
  expect([error.code, error.message]).toEqual(["storage-failed", expect.stringContaining("damaged")]);
  expect(await collect(cluster.log("shelf/closed").read())).toEqual(["1", "2"]);
  expect(await cluster.channel("plain").publish("x")).toEqual({ connections: 0, unknown: 0 });
});

test.each([
  ["a head is damaged", "UPDATE shelf_record SET bytes = x'0102030405' WHERE key = 1"],
  ["its entries are missing", "DELETE FROM shelf_block"],
])("a node does not start if %s, and says what to do", async (_, sql) => {
  const error = await failureOf(LogNodes.start(1, { dataDir: copyOfFixture(sql) }));
  expect([error.code, error.message]).toEqual([
    "malformed",
    expect.stringContaining("copies them from a peer"),
  ]);
});

test(
  "without a majority, appends are refused, and returning clients and plain channels are still served",
  async () => {
    await using all = await LogNodes.start(3, { channels: CHANNELS, proposalTimeoutMs: 2_500 });
    const [a, ...others] = all.clusters, { client, leave, comeBack } = await all.traveller(all.nodes[0]);
    const room = record(client.channel("room:1")), plain = record(client.channel("plain"));
    await room.channel.subscribe();
    await leave();
    await a.channel("room:1").publish("kept");
    await Promise.all(others.map((cluster) => cluster.shutdown({ force: true })));
    await until("the leader to be gone", () => a.leaderId === null);
    expect((await failureOf(a.channel("room:1").publish("refused"))).code).toBe("no-leader");
    comeBack();
    const { code, message } = await failureOf(room.channel.history());
    expect([code, message.includes("voters")]).toEqual(["no-leader", false]);
    await plain.channel.subscribe();
    await a.channel("plain").publish("live");
    await until("both messages", () => room.recovered.length === 2 && plain.data.length === 1);
    expect([room.data, room.recovered]).toEqual([["kept"], [false, true]]);
  },
  20_000,
);

test.each([["had messages", 1], ["was still empty", 0]])(
  "a client that left when the channel %s is told if all nodes have lost their memory since",
  async (_, before) => {
    await using all = await LogNodes.start(1, { channels: CHANNELS });
    const { client, leave, comeBack } = await all.traveller(all.nodes[0]),
      seen = record(client.channel("room:1"));
    await seen.channel.subscribe();
    if (before > 0) await seen.channel.publish("0");
    await until("the first messages", () => seen.data.length === before);
    await leave();
    await all.clusters[0].channel("room:1").publish("lost");
    await all.clusters[0].shutdown();
    const node = await all.add("a");
    for (const text of numbers(before, 3)) await node.cluster.channel("room:1").publish(text);
    comeBack(node);
    await until("the client to subscribe again", () => seen.recovered.length === 2);
    expect([seen.data, seen.recovered]).toEqual([numbers(0, 3), [false, false]]);
  },
);

test("after a recovery, earlier subscribers are told once that publications may be lost", async () => {
  await using all = await LogNodes.start(2, { channels: CHANNELS });
  const [a, b] = all.clusters, seen = record((await all.client(all.nodes[0])).channel("room:1"));
  await seen.channel.subscribe();
  await a.channel("room:1").publish("0");
  await b.shutdown({ force: true });
  await a.recover();
  await until("the client to be told", () => seen.recovered.length > 1);
  const later = record((await all.client(all.nodes[0])).channel("room:1"));
  await later.channel.subscribe();
  await a.channel("room:1").publish("1");
  await until("the next message", () => seen.data.length === 2 && later.data.length === 1);
  expect([seen.data, seen.recovered, later.recovered]).toEqual([["0", "1"], [false, false], [false]]);
}, 20_000);

test(
  "a node that joins late gets logs of many pieces, and keeps them when the first one has left",
  async () => {
    await using all = await LogNodes.start(1);
    const [a] = all.clusters, texts = numbers(0, 40).map((text) => text.padEnd(200_000));
    await Promise.all(texts.map((text) => a.log("long").append(text)));
    await Promise.all(numbers(0, 5_000).map((name) => a.log(`small/${name}`).append(name)));
    const { cluster: b } = await all.add("b", { dataDir: emptyFolder(), bootstrapExpect: undefined });
    await until("the new node to be ready", () => b.ready);
    await a.shutdown();
    expect(await collect(b.log("long").read({ live: false }))).toEqual(texts);
    expect([
      (await b.logs({ prefix: "small/", limit: 10_000 })).length,
      (await b.log("small/4999").last(1))[0].data,
    ]).toEqual([5_000, "4999"]);
  },
  20_000,
);

test(
  "a shutdown keeps the appends before it, and does not wait for an application that goes on appending",
  async () => {
    await using all = await LogNodes.start(3);
    const [a, b] = all.clusters,
      before = Promise.all(numbers(0, 20).map(() => a.log("before").append("x".repeat(200_000))));
    const writers = numbers(0, 8).map(async () => {
      for (;;) {
        await Promise.all(numbers(0, 3).map(() => a.log("busy").append("x".repeat(100_000)))).then(() =>
          a.log("busy").delete()
        );
      }
    }).map(failureOf);
    await a.shutdown({ deadlineMs: 600_000 });
    await Promise.all([before, ...writers]);
    expect((await b.log("before").info()).entries).toBe(20);
  },
  15_000,
);
