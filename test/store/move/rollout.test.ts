import { afterAll, describe, expect, test } from "bun:test";
import { Buffer } from "node:buffer";
import { cpSync, readdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { expectSample, SAMPLE_OPTIONS } from "../backup/sample.ts";
import { append, read } from "../log/store_suite.ts";
import { emptyFolder, removeFolders } from "../../raft/storage/folders.ts";
import { errorOf } from "../../support/code_of.ts";
import { failureOf, numbers, record } from "../../support/log_nodes.ts";
import { longTest } from "../../support/long_test.ts";
import { askRedis, startRedis, startRedisCluster, withoutBrokers } from "../../support/redis.ts";
import { backupOf, chunksOf } from "../../support/sim_stores.ts";
import { until } from "../../support/until.ts";
import { Site, textsOf, WAIT_MS } from "./site.ts";

afterAll(removeFolders);

const TEST_MS = 90_000;
const headsIn = ({ redis }) => askRedis(redis.url, "KEYS", "*:head:*");

/** Returns a copy of a stored folder, and a Redis with stored keys. */
async function openFixtures(folder, keys) {
  const dataDir = emptyFolder();
  const source = fileURLToPath(new URL(`../../raft/storage/fixtures/${folder}`, import.meta.url));
  cpSync(source, dataDir, { recursive: true });
  const redis = await startRedis();
  const dumps = readFileSync(new URL(`../redis/fixtures/${keys}.json`, import.meta.url), "utf8");
  for (const [key, dump] of Object.entries(JSON.parse(dumps))) {
    await askRedis(redis.url, "RESTORE", key, "0", Buffer.from(dump, "base64"));
  }
  return { dataDir, redis };
}

describe.skipIf(withoutBrokers)("a cluster that moves to Redis", () => {
  test("keeps its chat whole through the rolling restart and the next deploy", async () => {
    await using site = await Site.open(3);
    const checkRooms = await site.fill(200), checkChat = await site.chat();
    const away = await site.all.traveller(site.nodes[0], {}, "eve"),
      seen = record(away.client.channel("chat"));
    await seen.channel.subscribe();
    await until("a message", () => seen.data.length > 0);
    await away.leave();
    await site.restart("ab");
    await site.warned(/when these nodes have it .*: c/);
    expect(await headsIn(site)).toEqual([]);
    await site.restart("c");
    await site.moved();
    await site.restart("abc");
    await checkChat();
    for (const { cluster } of site.nodes) await cluster.shutdown();
    await checkRooms(await site.add("new", { ...site.withRedis, raft: false, dataDir: undefined }));
    away.comeBack(site.nodes[0]);
    const kept = await textsOf(site.any.channel("chat"));
    await until("the missed messages", () => seen.data.at(-1) === kept.at(-1));
    expect(seen.data).toEqual(kept.slice(-seen.data.length));
    expect(seen.recovered.slice(1)).toEqual([true]);
  }, TEST_MS);

  test(
    "takes along all that was written, erased, trimmed and deleted during the copy, and goes on with open logs",
    async () => {
      await using site = await Site.open(1);
      await site.fill(130);
      const { offset } = await site.any.channel("edited").publish("secret");
      await Promise.all(numbers(0, 1_200).map((text) => site.any.channel("long").publish(text)));
      for (const name of ["gone", "again", "closed"]) await site.any.log(name).append("old");
      const trims = await Promise.all(["./early", "./late"].map(async (name) => {
        const { offset } = await append(site.any.node.logs.store, name, ["dropped"]);
        await append(site.any.node.logs.store, name, ["kept"]);
        return { kind: "trim", offset };
      }));
      await site.any.node.logs.store.write("./early", trims[0]);
      await site.any.channel("short:1").publish("old");
      await site.any.user("ann").publish("private");
      const contentOf = async (cluster) => ({
        histories: await cluster.histories({ limit: 1_000 }),
        pages: await Promise.all(
          ["edited", "long", "short:1"].map((name) => cluster.channel(name).history({ last: 2_000 })),
        ),
        logs: await Promise.all((await cluster.logs()).map((name) => cluster.log(name).info())),
        internal: await Promise.all(["./early", "./late"].map(async (name) => {
          const { info, entries, isCompacted } = await read(cluster.node.logs.store, name);
          return [info, entries.map(({ offset }) => offset), isCompacted];
        })),
      });
      const producer = { id: "job", epoch: 0, sequence: 0 };
      let writer, content;
      site.before("generations", 2, async () => {
        const cluster = site.any;
        await cluster.channel("edited").deleteMessage(offset);
        await cluster.user("ann").clearHistory();
        await cluster.channel("long").publish("new");
        for (const text of numbers(0, 5)) await cluster.channel("short:1").publish(text);
        for (const name of ["gone", "again"]) await cluster.log(name).delete();
        await cluster.log("again").append("once", { producer });
        await cluster.log("closed").close();
        await cluster.log("later").stop();
        await cluster.node.logs.store.write("./late", trims[1]);
        await (writer = cluster.log("answer").writable().getWriter()).write("one");
        await until("the first word", async () => (await cluster.log("answer").info())?.entries === 1);
        content = await contentOf(cluster);
      });
      await site.restart("a");
      await site.moved();
      const cluster = site.any;
      expect(await contentOf(cluster)).toEqual(content);
      await cluster.log("again").append("once", { producer });
      expect((await cluster.log("again").info()).entries).toBe(1);
      expect((await failureOf(cluster.log("answer").writable().close())).code).toBe("conflict");
      await writer.write("two").then(() => writer.close());
      expect(await Array.fromAsync(cluster.log("answer").read(), ({ data }) => data)).toEqual(["one", "two"]);
      const { stopped } = cluster.log("later");
      await until("the request to stop", () => stopped.aborted);
    },
    TEST_MS,
  );

  test(
    "lets writes wait in order while the logs are frozen, and serves guests that have no Redis",
    async () => {
      await using site = await Site.open(1);
      await site.fill(1);
      const sent = [], texts = numbers(0, 60);
      const say = async (part) => {
        for (const text of part) {
          sent.push(member.channel("own").publish(text), guest.channel("guest").publish(text));
          await sleep(2);
        }
      };
      const frozen = site.before("setMarker", 1, async () => {
        await until("the guest", () => guest !== undefined);
        await say(texts.slice(0, 30));
        expect(await textsOf(guest.channel("quiet:0"))).toEqual(["old"]);
      });
      let guest = undefined;
      await site.restart("a");
      const member = site.any, heard = [];
      member.channel("guest").on("message", (text) => heard.push(text));
      guest = await site.add("guest", { guest: true, dataDir: undefined });
      await frozen;
      await say(texts.slice(30));
      await Promise.all(sent);
      expect([await textsOf(guest.channel("own")), await textsOf(member.channel("guest"))]).toEqual([
        texts,
        texts,
      ]);
      await until("all messages", () => heard.length >= texts.length);
      expect(heard).toEqual(texts);
      expect((await guest.channel("own").clearHistory()).messages).toBe(texts.length);
    },
    TEST_MS,
  );

  for (
    const [moment, method, nth] of [["during the copy", "extend", 150], ["after the freeze", "setMarker", 1]]
  ) {
    for (const [kind, start] of [["one server", startRedis], ["a Redis Cluster", startRedisCluster]]) {
      longTest(`loses nothing when its leader dies ${moment}, with ${kind}`, async () => {
        await using site = await Site.open(3, { start });
        const checkRooms = await site.fill(300), checkChat = await site.chat();
        const killed = site.before(method, nth, () => site.leader.shutdown({ force: true }));
        await site.restart("abc");
        await killed;
        await site.moved();
        await checkChat();
        await checkRooms();
      }, TEST_MS);
    }

    longTest(`loses nothing when all nodes die ${moment}`, async () => {
      await using site = await Site.open(1);
      const checkRooms = await site.fill(300),
        killed = site.before(method, nth, () => site.leader.shutdown({ force: true }));
      await site.restart("a");
      await killed;
      await site.add("a");
      await site.moved();
      await checkRooms();
    }, TEST_MS);

    longTest(`loses nothing when Redis restarts empty ${moment}`, async () => {
      await using site = await Site.open(2);
      const checkRooms = await site.fill(300), checkChat = await site.chat();
      site.before(method, nth, () => site.redis.server.restart());
      await site.restart("ab");
      await site.moved();
      await checkRooms();
      await checkChat();
    }, TEST_MS);
  }

  test("completes a move that an earlier run has left in its folder and in Redis", async () => {
    const { dataDir, redis } = await openFixtures("format-4-frozen", "move-1");
    const options = { ...SAMPLE_OPTIONS, clusterName: "move-1", dataDir, logs: { store: redis.url } };
    await using site = await Site.open(1, { ...options, start: () => redis });
    await site.moved();
    await expectSample(site.any);
  }, TEST_MS);

  test("stays in Redis if release 0.3 has switched to it, and has left logs in its folder", async () => {
    const { dataDir, redis } = await openFixtures("format-3-switched", "switched-1");
    const options = { clusterName: "switched", dataDir, logs: { store: redis.url } };
    await using site = await Site.open(2, { ...options, start: () => redis });
    for (const { cluster } of site.nodes) {
      const rooms = ["room:both", "room:redis", "room:embedded"].map((name) => cluster.channel(name));
      expect(await Promise.all(rooms.map(textsOf))).toEqual([["in Redis"], ["in Redis"], []]);
    }
  }, TEST_MS);

  longTest("is not set back by a leader that was paused during the copy", async () => {
    await using site = await Site.open(3);
    await site.fill(1);
    const paused = site.before("extend", 1, async () => {
      await site.leader.transferLeadership();
      await site.moved();
      await site.any.channel("quiet:0").publish("new");
    });
    await site.restart("abc");
    await paused;
    await sleep(500);
    expect(await textsOf(site.any.channel("quiet:0"))).toEqual(["old", "new"]);
  }, TEST_MS);

  longTest("moves without disks, under new names, into a Redis without INFO", async () => {
    const start = () =>
      startRedis(undefined, ["--rename-command", "INFO", "", "--rename-command", "CONFIG", ""]);
    await using site = await Site.open(2, { hasDisks: false, start });
    const checkRooms = await site.fill(10), checkChat = await site.chat();
    for (const { cluster } of site.nodes) {
      await site.add(`new-${cluster.nodeId}`).then(() => cluster.shutdown());
    }
    await site.moved();
    await checkChat();
    await checkRooms();
  }, TEST_MS);

  longTest("moves when all nodes start with the option at once", async () => {
    await using site = await Site.open(3);
    const checkRooms = await site.fill(10);
    await Promise.all(site.nodes.map(({ cluster }) => cluster.shutdown({ force: true })));
    for (const nodeId of "dabc") await site.all.add(nodeId, site.withRedis);
    await site.moved();
    for (const { cluster } of site.nodes) await checkRooms(cluster);
  }, TEST_MS);

  longTest(
    "can take the option back until the move, and a node that loses it later uses its peers",
    async () => {
      await using site = await Site.open(3);
      const checkRooms = await site.fill(10), checkChat = await site.chat();
      await site.restart("ab");
      await site.restart("ab", {});
      await site.restart("abc");
      await site.moved();
      await site.restart("a", {});
      await site.warned(/have moved to Redis; give this node/);
      await site.restart("bc");
      await checkChat();
      await checkRooms(site.nodes[0].cluster);
      await site.restart("bc", {});
      expect((await failureOf(site.any.channel("chat").publish("lost"))).message).toMatch(
        /have moved to Redis/,
      );
    },
    TEST_MS,
  );

  longTest(
    "stays embedded and says why while Redis refuses it, or has other logs of the same names",
    async () => {
      await using site = await Site.open(2);
      const trial = await site.add("trial", {
        ...site.withRedis,
        nodes: [],
        raft: false,
        dataDir: undefined,
      });
      await trial.channel("quiet:7").publish("trial");
      await trial.shutdown();
      await askRedis(site.redis.url, "ACL", "SETUSER", "app", "off", ">word", "~*", "&*", "+@all");
      const checkRooms = await site.fill(10), checkChat = await site.chat();
      await site.restart("ab", { logs: { store: site.redis.url.replace("//", "//app:word@") } });
      await site.warned(/WRONGPASS/);
      await askRedis(site.redis.url, "ACL", "SETUSER", "app", "on");
      await site.warned(/cannot move to Redis: Redis already has another log .*quiet:7/);
      await site.restart("a");
      expect(await headsIn(site)).toHaveLength(1);
      await checkRooms();
      await askRedis(site.redis.url, "FLUSHALL");
      await site.moved();
      await checkChat();
      await checkRooms();
    },
    TEST_MS,
  );

  for (const other of ["a guest", "a new member"]) {
    longTest(`moves although ${other} has written to Redis first`, async () => {
      await using site = await Site.open(1);
      const checkRooms = await site.fill(3);
      await site.any.shutdown();
      const early = await site.add("b", { ...site.withRedis, dataDir: undefined, raft: other !== "a guest" });
      await early.channel("early").publish("in Redis");
      if (other === "a guest") await early.shutdown();
      await checkRooms(await site.add("a"));
      await site.moved();
      for (const { cluster } of site.nodes) await checkRooms(cluster);
      expect(await textsOf(site.any.channel("early"))).toEqual(["in Redis"]);
    }, TEST_MS);
  }

  longTest("keeps serving on its only node when the password of Redis is wrong", async () => {
    await using site = await Site.open(1);
    const checkRooms = await site.fill(3);
    await site.restart("a", { logs: { store: site.redis.url.replace("//", "//app:wrong@") } });
    await checkRooms();
    await site.warned(/WRONGPASS/);
  }, TEST_MS);

  longTest("waits for a node that has another database, and names it, also after the move", async () => {
    await using site = await Site.open(2);
    const checkRooms = await site.fill(3), elsewhere = { logs: { store: `${site.redis.url}/1` } };
    await site.restart("b", elsewhere);
    await site.restart("a");
    await site.warned(/another Redis or database for their logs: b/);
    for (const { cluster } of site.nodes) await checkRooms(cluster);
    await site.restart("b");
    await site.moved();
    await checkRooms();
    await site.restart("b", elsewhere);
    await site.warned(/another Redis or database for their logs: a/);
  }, TEST_MS);

  for (const policy of ["noeviction", "volatile-lru"]) {
    longTest(`stays embedded while a Redis with ${policy} is too small`, async () => {
      const start = () => startRedis(undefined, ["--maxmemory", "6mb", "--maxmemory-policy", policy]);
      await using site = await Site.open(1, { start });
      const checkRooms = await site.fill(1_000, "x".repeat(10_000));
      await site.restart("a");
      await site.warned(/cannot move to Redis: .*maxmemory/);
      expect(await headsIn(site)).toEqual([]);
      await checkRooms();
      await askRedis(site.redis.url, "CONFIG", "SET", "maxmemory", "100mb");
      await site.restart("a");
      await site.moved();
      await checkRooms();
    }, TEST_MS);
  }

  longTest("leaves no message in its folder, and a backup leads back", async () => {
    await using site = await Site.open(1);
    const checkRooms = await site.fill(10, "a private text");
    const hasText = () =>
      readdirSync(site.dataDir).some((file) =>
        readFileSync(join(site.dataDir, file)).includes("a private text")
      );
    await site.restart("a");
    expect(hasText()).toBe(true);
    await site.moved();
    await until("the files to be scrubbed", () => !hasText(), 2 * WAIT_MS);
    const file = await backupOf(site.any);
    await site.restart("a", { dataDir: emptyFolder() });
    await site.any.restore(chunksOf(file));
    await checkRooms();
  }, TEST_MS);

  longTest("tells its clients when Redis loses the logs later", async () => {
    await using site = await Site.open(1);
    await site.fill(1);
    await site.restart("a");
    const seen = record((await site.all.client(site.nodes)).channel("empty"));
    await seen.channel.subscribe();
    await site.moved();
    seen.recovered.length = 0;
    await site.redis.server.restart();
    await until("the client to be told", () => seen.recovered.includes(false), WAIT_MS);
  }, TEST_MS);

  longTest("stays in Redis when a folder from before the move is put back", async () => {
    await using site = await Site.open(1);
    const copy = emptyFolder(), checkRooms = await site.fill(3);
    await site.any.shutdown();
    cpSync(site.dataDir, copy, { recursive: true });
    await site.add("a");
    await site.moved();
    await site.any.channel("later").publish("kept");
    await site.restart("a", { ...site.withRedis, dataDir: copy });
    expect(await textsOf(site.any.channel("later"))).toEqual(["kept"]);
    await checkRooms();
  }, TEST_MS);
});

describe.skipIf(withoutBrokers)("a cluster that is on Redis already", () => {
  test(
    "starts without the option only once the note is deleted, returns to Redis with it, and erases in both stores",
    async () => {
      await using site = await Site.open(1);
      await site.restart("a");
      await site.any.channel("room").publish("in Redis");
      const note = `${site.dataDir}/logs-in-redis`;
      expect((await errorOf(site.restart("a", {}))).message).toMatch(
        /has kept its logs in Redis.*delete the file/,
      );
      renameSync(note, `${note}.away`);
      await site.restart("a", {});
      await site.any.channel("room").publish("embedded");
      await site.any.user("ann").publish("private");
      // Release 0.5 has written such logs beside the note.
      renameSync(`${note}.away`, note);
      await site.restart("a");
      expect(await textsOf(site.any.channel("room"))).toEqual(["in Redis"]);
      await site.warned(/embedded logs are not moved/);
      await site.any.user("ann").erase();
      rmSync(note);
      await site.restart("a", {});
      expect([await textsOf(site.any.channel("room")), await textsOf(site.any.user("ann"))]).toEqual([[
        "embedded",
      ], []]);
    },
    TEST_MS,
  );

  longTest("stays there beside a member without the option, and both warn", async () => {
    await using site = await Site.open(1);
    await site.restart("a");
    const checkRooms = await site.fill(3);
    const folder = emptyFolder();
    await site.add("b", { dataDir: folder });
    await site.warned(/different stores/);
    await site.restart("a");
    await checkRooms();
    await site.warned(/different stores/);
    await site.nodes[0].cluster.channel("stray").publish("embedded");
    await site.nodes[0].cluster.channel("quiet:0").publish("embedded");
    await site.restart("b", { dataDir: folder, logs: { store: site.redis.url } });
    await checkRooms();
  }, TEST_MS);

  longTest("serves a guest that has no Redis, also without Raft", async () => {
    await using site = await Site.open(1, { hasDisks: false });
    await site.restart("a", { engine: site.redis.url, transportType: "ws", bootstrapExpect: undefined });
    const member = site.any, guest = await site.add("guest", { guest: true });
    await guest.channel("room").publish("hello");
    expect(await textsOf(member.channel("room"))).toEqual(["hello"]);
    expect(await guest.channel("room").clearHistory()).toMatchObject({ messages: 1, absentMembers: [] });
  }, TEST_MS);

  longTest("needs no leader for its logs", async () => {
    await using site = await Site.open(3);
    // Without a log, the nodes may change to Redis without a move.
    await site.any.log("first").append("entry");
    await site.restart("abc");
    await site.moved();
    const checkRooms = await site.fill(3);
    await Promise.all(site.nodes.map(({ cluster }) => cluster.shutdown({ force: true })));
    await checkRooms(await site.add("a"));
  }, TEST_MS);
});
