/** One suite for the shared state, wherever it is kept. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { serve } from "../../../../mod.ts";
import { longTest } from "../../../support/long_test.ts";
import {
  asGuideUser,
  guideUser,
  someRedis,
  startRedis,
  startRedisCluster,
  startRedisSentinels,
  withoutBrokers,
} from "../../../support/redis.ts";
import { until } from "../../../support/until.ts";
import { failureOf, SECRET, Site, textOf, WAIT_MS } from "./site.ts";

const MIB = 1_048_576;
/** With the user of the guide, which may not run INFO, and the policy that providers choose. */
const rented = (start) => async () => {
  const redis = await start([...guideUser(), "--maxmemory", "200mb", "--maxmemory-policy", "volatile-lru"]);
  return { ...redis, url: asGuideUser(redis.url) };
};
const PLACES = [
  ["Raft", someRedis, { raft: true, bootstrapExpect: 3 }],
  ["a single rented Redis", rented((args) => startRedis(undefined, args)), {}],
  ["Redis", someRedis, {}],
  ["a rented Redis Cluster", rented(startRedisCluster), {}],
  ["Redis with sentinels", startRedisSentinels, {}],
];

for (const [place, start, options] of PLACES) {
  describe.skipIf(withoutBrokers)(`the shared state in ${place}`, () => {
    const held = new AsyncDisposableStack();
    let site, a, b, c;
    beforeAll(async () => {
      site = held.use(new Site(held.use(await start()).url, options));
      [a, b, c] = await site.ready(3);
    }, 2 * WAIT_MS);
    afterAll(() => held.disposeAsync());

    test("a write is read on all nodes, and at once from the writer's copy", async () => {
      for (const value of [Uint8Array.of(0, 255, 128), new Uint8Array()]) {
        const key = 'k\0"/😀', revision = await a.state.set(key, value);
        expect(await a.state.get(key, { stale: true })).toEqual({ value, revision });
        expect(await b.state.get(key)).toEqual({ value, revision });
        expect([await c.state.delete(key), await c.state.delete(key)]).toEqual([revision + 1, undefined]);
        expect([await a.state.get(key), a.state.revision]).toEqual([undefined, revision + 1]);
      }
      expect(a.state.clusterId).toBe(b.state.clusterId);
    });

    test("keys are listed in the order of JavaScript", async () => {
      const keys = ["o/\uffff", "o/😀", "o/b", "o/B", "o/"];
      await Promise.all(keys.map((key) => a.state.set(key, "")));
      expect(await b.state.keys({ prefix: "o/" })).toEqual(keys.sort());
      expect(await b.state.keys({ prefix: "o/", after: "o/B", limit: 2 })).toEqual(["o/b", "o/😀"]);
    });

    test("compareAndSet loses no increment of competing nodes", async () => {
      await Promise.all([a, b, c].map(async ({ state }) => {
        for (let count = 0; count < 10;) {
          const old = await state.get("n");
          if ((await state.compareAndSet("n", old?.revision ?? 0, `${Number(textOf(old) ?? 0) + 1}`)).done) {
            count++;
          }
        }
      }));
      const stored = await a.state.get("n"), { revision } = stored;
      expect(textOf(stored)).toBe("30");
      expect(await a.state.compareAndSet("n", 0, "")).toEqual({ done: false, revision });
      expect(await a.state.compareAndSet("n", revision, null)).toEqual({
        done: true,
        revision: revision + 1,
      });
    });

    test("watches and events have each change once and in order", async () => {
      const afterRevision = await c.state.set("before", ""), events = [], watched = [];
      const stop = c.on("statechange", (change) => events.push(change));
      const revisions = await Promise.all(
        Array.from({ length: 300 }, (_, at) => [a, b, c][at % 3].state.set("w", `${at}`)),
      );
      await a.state.delete("w");
      for await (const change of c.state.watch({ prefix: "w", afterRevision })) {
        if (watched.push(change) > 300) break;
      }
      stop();
      expect(events).toEqual(watched);
      expect(watched.pop()).toEqual({ key: "w", value: null, revision: afterRevision + 301 });
      expect(revisions.map((revision) => textOf(watched[revision - afterRevision - 1]))).toEqual(
        revisions.map((_, at) => `${at}`),
      );
    });

    test("a lease has one holder until it is released or expires, and tokens rise", async () => {
      const take = ({ state }, ttlMs = 60_000) => state.acquireLease("job", { ttlMs });
      const first = await take(a);
      expect([await take(b), await take(a), await first.renew()]).toEqual([undefined, undefined, true]);
      expect([await first.release(), await first.release()]).toEqual([true, false]);
      const second = await take(b, 100);
      let taken;
      await until("the lease to expire", async () => (taken = await take(c)) !== undefined);
      await using third = taken;
      expect([await second.renew(), await second.release()]).toEqual([false, false]);
      expect(first.token < second.token && second.token < third.token).toBe(true);
    });

    test.each([
      ["too-large: .*key would take 514", (state) => state.set("é".repeat(257), "")],
      ["too-large: .*value would take 1048577", (state) => state.set("k", new Uint8Array(MIB + 1))],
      ["too-large: .*lease name", (state) => state.acquireLease("n".repeat(513), { ttlMs: 100 })],
      [
        "too-large: .*lease holder",
        (state) => state.acquireLease("n", { ttlMs: 100, holder: "h".repeat(257) }),
      ],
      ["malformed: .*holder", (state) => state.acquireLease("n", { ttlMs: 100, holder: "\ud800" })],
      ["malformed: .*ttlMs", (state) => state.acquireLease("n", { ttlMs: 99 })],
      ["malformed: .*a key", (state) => state.set("", "")],
      ["malformed: .*revision", (state) => state.compareAndSet("k", -1, "")],
      ["invalid-option: .*timeoutMs", (state) => state.get("k", { timeoutMs: 0 })],
      ["aborted", (state) => state.set("k", "", { signal: AbortSignal.abort() })],
    ])("a wrong call is refused with %s", async (pattern, call) => {
      expect(await failureOf(call(b.state))).toMatch(new RegExp(`^${pattern}`));
    });

    test("the HTTP API writes under the condition of an ETag", async () => {
      const { url } = held.adopt(
        await serve(b, { port: 0, hostname: "127.0.0.1", apiToken: SECRET, authenticate: () => null }),
        (listener) => listener.close(),
      );
      const put = async (condition) => {
        const headers = { authorization: `Bearer ${SECRET}`, ...condition };
        const response = await fetch(`${url}/api/state/http`, { method: "PUT", body: "x", headers });
        await response.text();
        return response;
      };
      const condition = { "if-match": (await put({ "if-none-match": "*" })).headers.get("etag") };
      expect([(await put(condition)).status, (await put(condition)).status]).toEqual([200, 412]);
    });

    longTest("a full state takes only what does not enlarge it, and a slow watch ends", async () => {
      const watch = a.state.watch(), value = new Uint8Array(MIB);
      for (let at = 0; at < 15; at++) await a.state.set(`big${at}`, value);
      expect(await failureOf(b.state.set("big", value))).toMatch(/^too-large: .*whole state/);
      await b.state.set("big0", value);
      expect(await failureOf(watch.next())).toMatch(/^compacted/);
      for (let at = 0; at < 15; at++) await c.state.delete(`big${at}`);
      await b.state.set("big", value);
    }, 60_000);

    longTest("a node that starts amid writes gets the same map", async () => {
      for (let round = 0; round < 10; round++) {
        await Promise.all(
          Array.from({ length: 1_000 }, (_, at) => a.state.set(`m${round * 1_000 + at}`, "x")),
        );
      }
      let late;
      site.ready(1).then(([node]) => late = node);
      for (let at = 0; late === undefined; at++) {
        await Promise.all([a.state.delete(`m${at}`), b.state.set(`p${at}`, "")]);
      }
      expect(await late.state.keys({ limit: 1e6 })).toEqual(await c.state.keys({ limit: 1e6 }));
      await late.shutdown();
    }, 60_000);

    test("the leadership moves on request, and when the leader stops", async () => {
      await c.transferLeadership(a.nodeId);
      const events = [], { term } = c;
      c.on("leaderchange", (event) => events.push(event));
      await c.transferLeadership(b.nodeId);
      await until("the event", () => events.at(-1)?.leaderId === b.nodeId && b.isLeader && !a.isLeader);
      expect(events.at(-1).term).toBeGreaterThan(term);
      expect(await failureOf(a.transferLeadership("nobody"))).toMatch(/^not-found/);
      const end = b.state.watch({ prefix: "none" }).next();
      await b.shutdown();
      expect([b.isLeader, a.isLeader !== c.isLeader, (await end).done]).toEqual([false, true, true]);
      expect(await failureOf(b.state.set("k", ""))).toMatch(/^not-running/);
      expect(await a.recover()).toMatchObject({ recovered: false });
    }, WAIT_MS);
  });
}
