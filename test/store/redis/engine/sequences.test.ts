/** What happens over time to a cluster with the engine: losses, outages, guests, and moves of the state. */
import { describe, expect, test } from "bun:test";
import { Buffer } from "node:buffer";
import { setTimeout as sleep } from "node:timers/promises";
import { createCluster } from "../../../../mod.ts";
import { emptyFolder } from "../../../support/getting.ts";
import { longTest } from "../../../support/long_test.ts";
import {
  asGuideUser,
  askRedis,
  guideUser,
  someRedis,
  startRedis,
  withoutBrokers,
} from "../../../support/redis.ts";
import { textOf as fileText } from "../../../support/source.ts";
import { TcpProxy } from "../../../support/tcp_proxy.ts";
import { until } from "../../../support/until.ts";
import { failureOf, QUICK, Site, textOf, WAIT_MS } from "./site.ts";

const TEST_MS = 60_000;
const tokenOf = async ({ state }) => (await state.acquireLease(crypto.randomUUID(), { ttlMs: 100 })).token;
const backupOf = (node) => new Response(node.backup()).bytes();
const historyOf = async (node) => (await node.channel("room:1").history({ last: 9 })).map(({ data }) => data);
const healed = (...nodes) =>
  until(
    "no warnings",
    () => nodes.every((node) => node.warnings.length === 0 && node.leaderId !== null),
    WAIT_MS,
  );

/** Returns a function that tells how many of the nodes have led at once. */
function countLeaders(nodes) {
  let most = 1;
  for (const node of nodes) {
    node.on("leaderchange", () => most = Math.max(most, nodes.filter(({ isLeader }) => isLeader).length));
  }
  return () => most;
}

describe.skipIf(withoutBrokers)("the engine", () => {
  test("an emptied Redis is reported, and neither a second leader nor an old number appears", async () => {
    await using redis = await startRedis();
    await using site = new Site(redis.url, QUICK);
    const [a, b] = await site.ready(2), most = countLeaders([a, b]), events = [];
    const revision = await b.state.set("k", "v"),
      lease = await b.state.acquireLease("job", { ttlMs: 60_000 });
    const watch = failureOf(b.state.watch().next()), { clusterId } = b.state;
    b.on("statechange", ({ key, value }) => events.push([key, value]));
    await askRedis(redis.url, "FLUSHALL");
    expect([await b.state.get("k"), await lease.renew(), events]).toEqual([undefined, false, [["k", null]]]);
    expect(await watch).toMatch(/^compacted/);
    expect(b.state.clusterId).not.toBe(clusterId);
    expect(await a.state.set("k", "w")).toBeGreaterThan(revision);
    expect(site.log.join()).toContain("Redis has lost the shared state");
    await until("a leader", () => b.term > lease.token);
    expect(most()).toBe(1);

    const token = await tokenOf(a);
    await Promise.all([a.shutdown(), b.shutdown()]);
    await askRedis(redis.url, "FLUSHALL");
    expect(await tokenOf(await site.start())).toBeGreaterThan(token);
  }, TEST_MS);

  test("a Redis that restarts from a snapshot takes the map back, and the numbers ahead", async () => {
    await using folder = emptyFolder();
    await using redis = await startRedis(undefined, ["--dir", folder.path]);
    await using site = new Site(redis.url);
    const { state } = await site.start(), watch = state.watch();
    await state.set("k", "saved");
    await askRedis(redis.url, "SAVE");
    const lost = await state.set("k", "lost"), token = await tokenOf({ state });
    expect([textOf((await watch.next()).value), textOf((await watch.next()).value)]).toEqual([
      "saved",
      "lost",
    ]);
    await redis.server.restart();
    expect(await failureOf(watch.next())).toMatch(/^compacted/);
    expect(textOf(await state.get("k", { stale: true }))).toBe("saved");
    expect(await state.set("k", "new")).toBeGreaterThan(lost + 1);
    expect(await tokenOf({ state })).toBeGreaterThan(token + 1);
    expect(site.log.join()).toContain("Redis may have lost the latest changes");
  }, TEST_MS);

  longTest("a leader that is cut off gives up first, and a crashed node is forgotten", async () => {
    await using redis = await startRedis();
    await using site = new Site(redis.url, QUICK);
    const proxy = await TcpProxy.start(Number(new URL(redis.url).port));
    const [a] = await site.ready(1, { engine: `redis://127.0.0.1:${proxy.port}` }), [b] = await site.ready(1);
    // A node is ready before its store has answered for the first time.
    await b.logs();
    await until("no warning", () => b.warnings.length === 0, WAIT_MS);
    const most = countLeaders([a, b]), events = [];
    a.on("leaderchange", ({ leaderId }) => events.push(leaderId));
    await proxy[Symbol.asyncDispose]();
    await until("another leader", () => b.isLeader && b.view().nodes.length === 1, WAIT_MS);
    expect([most(), events, b.warnings]).toEqual([1, [null], []]);
  }, TEST_MS);

  longTest.each([
    ["silent", ({ server }) => server.pause(), ({ server }) => server.resume()],
    [
      "refusing",
      ({ url }) => askRedis(url, "ACL", "SETUSER", "default", "-@scripting"),
      ({ url }) => askRedis(url, "ACL", "SETUSER", "default", "+@all"),
    ],
  ])(
    "while Redis is %s, nodes stay ready and say why calls fail, and go on afterwards",
    async (_what, harm, mend) => {
      await using redis = await startRedis();
      await using site = new Site(redis.url);
      const [a, b] = await site.ready(2);
      await a.state.set("k", "v");
      await harm(redis);
      const late = await site.start(), watch = late.state.watch();
      for (const failure of await Promise.all([a.state.set("other", ""), b.state.get("k")].map(failureOf))) {
        expect(failure).toMatch(/^(timeout|unavailable|unsupported): .*Redis/);
      }
      await until(
        "warnings",
        () => site.nodes.every((node) => /state in Redis/.test(node.warnings.join()) && !node.isLeader),
        WAIT_MS,
      );
      expect(await failureOf(a.state.set("k", "never", { timeoutMs: 50 }))).toMatch(/^unavailable: .*Redis/);
      expect([a.ready, b.ready, late.ready, textOf(await a.state.get("k", { stale: true }))]).toEqual([
        true,
        true,
        false,
        "v",
      ]);
      const patient = late.state.set("patient", "", { timeoutMs: WAIT_MS });
      await mend(redis);
      await healed(a, b, late);
      expect((await watch.next()).value.revision).toBe(await patient);
      expect([late.ready, textOf(await b.state.get("k"))]).toEqual([true, "v"]);
      expect(site.log.join()).not.toMatch(/jump ahead|redisConnectionString|logs\.store/);
    },
    TEST_MS,
  );

  longTest("a wrong password keeps a node unready, and the remedy names the engine", async () => {
    await using redis = await startRedis(undefined, ["--requirepass", "right"]);
    await using site = new Site(redis.url.replace("//", "//:hush@"));
    const node = await site.start(), failure = await failureOf(node.state.get("k"));
    expect([node.ready, failure]).toEqual([false, expect.stringMatching(/^unavailable: .*engine/)]);
    expect([failure, ...site.log, ...node.warnings].join()).not.toMatch(
      /hush|redisConnectionString|logs\.store/,
    );
  }, TEST_MS);

  longTest("without INFO, nodes and guests that come and go end no watch", async () => {
    await using redis = await startRedis(undefined, guideUser());
    await using site = new Site(asGuideUser(redis.url));
    const [{ state }] = await site.ready(1), watch = state.watch();
    for (const guest of [true, false]) {
      const other = await site.start({ guest }), revision = await other.state.set("k", "v");
      await other.shutdown();
      expect((await watch.next()).value.revision).toBe(revision);
    }
    await redis.server.restart();
    expect(await failureOf(watch.next())).toMatch(/^compacted/);
  }, TEST_MS);

  longTest("a node warns if it shares its Redis with a leader on another transport", async () => {
    await using redis = await someRedis();
    await using site = new Site(redis.url, QUICK);
    const [leader] = await site.ready(1, { transportType: "ws" }), [node] = await site.ready(1);
    await until("the warning", () => node.warnings.join().includes("transportType"), WAIT_MS);
    await leader.shutdown();
    await healed(node);
  }, TEST_MS);

  longTest("a full Redis keeps its leader, and takes leases and deletions", async () => {
    await using redis = await startRedis();
    await using site = new Site(redis.url, QUICK);
    const [a, b] = await site.ready(2), { term } = a;
    await a.state.set("k", "v");
    await askRedis(redis.url, "CONFIG", "SET", "maxmemory", "1");
    expect(await failureOf(b.state.set("more", ""))).toMatch(/^store-full: .*Redis/);
    await sleep(2 * QUICK.peerTimeoutMs);
    expect([a.isLeader, a.term]).toEqual([true, term]);
    expect(await tokenOf(b)).toBeGreaterThan(term);
    await b.state.delete("k");
    const [c] = await site.ready(1);
    await askRedis(redis.url, "CONFIG", "SET", "maxmemory", "0");
    await b.state.set("more", "");
    expect(await c.state.keys()).toEqual(["more"]);
  }, TEST_MS);

  test(
    "a write just before the start, as the adapter for Socket.IO makes one, holds up no later call",
    async () => {
      await using redis = await someRedis();
      await using node = createCluster(new Site(redis.url).options);
      const early = failureOf(node.log("early").append("entry"));
      await node.start();
      await node.channel("room:1").publish("kept");
      expect([await early, await historyOf(node)]).toEqual([expect.stringMatching(/^(none|not-running)/), [
        "kept",
      ]]);
    },
    TEST_MS,
  );

  test("a guest uses the data while no node runs, reaches the nodes that come, and never leads", async () => {
    await using redis = await someRedis();
    await using site = new Site(redis.url);
    const early = await site.start({ guest: true }), got = [];
    await early.channel("room:1").publish("kept");
    await early.log("audit").append("entry");
    await early.state.set("k", "v");
    expect([early.leaderId, site.log]).toEqual([null, [
      expect.stringContaining("no node of the cluster runs"),
    ]]);
    const [node] = await site.ready(1);
    expect([node.isLeader, await historyOf(node), textOf(await node.state.get("k"))]).toEqual([
      true,
      ["kept"],
      "v",
    ]);
    expect(await node.log("audit").last(1)).toMatchObject([{ data: "entry" }]);
    node.channel("news").on("message", (text) => got.push(text));
    await sleep(50);
    const late = await site.start({ guest: true });
    for (const guest of [early, late]) await guest.channel("news").publish("hello");
    await until("both messages", () => got.length === 2);
    expect(await tokenOf(late)).toBeGreaterThan(node.term);
    expect(await failureOf(node.transferLeadership(late.nodeId))).toMatch(/^not-found/);
    await node.shutdown();
    await until("no leader", () => late.leaderId === null);
  }, TEST_MS);

  longTest("the state moves from Raft to Redis, beside logs that are there already", async () => {
    await using redis = await someRedis();
    await using site = new Site(redis.url);
    const old = await site.ready(3, { raft: true, bootstrapExpect: 3 });
    await old[0].channel("room:1").publish("kept");
    await old[0].state.set("k", "v");
    const fresh = [await site.start(), await site.start()],
      [node] = fresh,
      guest = await site.start({ guest: true });
    for (const each of [...fresh, guest]) {
      expect(await failureOf(each.state.set("early", "", { timeoutMs: 200 }))).toMatch(
        /^unavailable: .*set raft to true/,
      );
    }
    expect([...old, ...fresh].map(({ ready }) => ready)).toEqual([true, true, true, false, false]);
    expect([node.leaderId, node.warnings.join()]).toEqual([null, expect.stringContaining("--raft")]);
    expect(await node.restore(old[1].backup(), { only: "state" })).toMatchObject({ keys: 1 });
    const token = await tokenOf(old[0]);
    await Promise.all(old.map((each) => each.shutdown()));
    await healed(...fresh);
    expect([node.ready, textOf(await guest.state.get("k")), await historyOf(node)]).toEqual([true, "v", [
      "kept",
    ]]);
    expect(await tokenOf(node)).toBeGreaterThan(token);
  }, TEST_MS);

  longTest.each(["Raft", "another Redis"])(
    "a newcomer with the state in %s is the only node that is not ready",
    async (place) => {
      await using redis = await startRedis();
      await using site = new Site(redis.url);
      const [first] = await site.ready(1);
      const wrong = await site.start(
        place === "Raft" ? { raft: true } : { engine: `${redis.url}/1`, redisConnectionString: redis.url },
      );
      await until("the remedy", () => wrong.warnings.join().includes("--engine"));
      const [second] = await site.ready(1);
      await sleep(1_000);
      expect([first.ready, wrong.ready, second.ready]).toEqual([true, false, true]);
      await wrong.shutdown();
      await healed(first, second);
    },
    TEST_MS,
  );

  longTest(
    "a backup goes from the nodes to Redis and back, and an interrupted restore can be repeated",
    async () => {
      await using redis = await someRedis();
      await using sites = new AsyncDisposableStack();
      const open = async (engine) => (await sites.use(new Site(engine)).ready(1))[0];
      let node = await open(undefined);
      await node.state.set("k", "v");
      await node.channel("room:1").publish("kept");
      for (const engine of [redis.url, undefined]) {
        const backup = await backupOf(node), token = await tokenOf(node), stop = new AbortController();
        node = await open(engine);
        const stalled = new ReadableStream({
          start: (controller) => controller.enqueue(backup.slice(0, -3)),
        });
        const first = failureOf(node.restore(stalled, { only: "state", signal: stop.signal }));
        await until("the hold", () => node.warnings.join().includes("being restored"));
        stop.abort();
        expect([await first, await failureOf(node.state.set("k", ""))].join()).toMatch(
          /^aborted.*,unavailable/,
        );
        await node.restore(new Response(backup).body);
        expect([textOf(await node.state.get("k")), await historyOf(node)]).toEqual(["v", ["kept"]]);
        expect(await tokenOf(node)).toBeGreaterThan(token);
        expect(await failureOf(node.restore(new Response(backup).body, { only: "state" }))).toMatch(
          /^conflict/,
        );
      }
    },
    TEST_MS,
  );

  test("the state of format 1 opens, and that of a later format is left alone", async () => {
    await using redis = await startRedis();
    await using site = new Site(redis.url, { clusterName: "flotilla" });
    const { key, fields, revision, token } = JSON.parse(
      fileText("test/store/redis/engine/fixtures/state_1.json"),
    );
    for (const [field, hex] of Object.entries(fields)) {
      await askRedis(redis.url, "HSET", key, field, Buffer.from(hex, "hex"));
    }
    const { state } = await site.start();
    expect(await state.keys()).toEqual(["motd"]);
    expect(await state.get("motd")).toEqual({ value: new TextEncoder().encode("hello"), revision });
    expect(await state.acquireLease("job", { ttlMs: 100, holder: "cron" })).toMatchObject({ token });
    await askRedis(
      redis.url,
      "EVAL",
      "redis.call('HSET', KEYS[1], 'head', cmsgpack.pack({ format = 2 }))",
      "1",
      key,
    );
    expect(await failureOf(state.set("k", ""))).toContain("upgrade this node");
  }, TEST_MS);
});
