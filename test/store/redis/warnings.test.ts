/** What callers and operators are told while Redis cannot be used, or is shared by mistake. */
import { describe, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "../../support/free_port.ts";
import { failureOf, LogNodes, record } from "../../support/log_nodes.ts";
import { asGuideUser, askRedis, guideUser, startRedis, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { flotillaRoutes } from "../../../mod.ts";
import { Site } from "./engine/site.ts";

const PATIENCE_MS = 20_000;
const ROOMS = { "*": { history: { entries: 100 } } };

describe.skipIf(withoutBrokers)("a node on a Redis without INFO", () => {
  test("names each fault while it is idle, keeps its client, and goes on afterwards", async () => {
    await using held = new AsyncDisposableStack();
    const folder = mkdtempSync(join(tmpdir(), "redis-")), nowhere = await freePort();
    held.defer(() => rmSync(folder, { recursive: true }));
    const redis = held.use(await startRedis(undefined, ["--dir", folder, ...guideUser()]));
    // A folder in the place of its file keeps Redis from saving.
    mkdirSync(join(folder, "dump.rdb"));
    const all = held.use(
      await LogNodes.start(1, {
        engine: asGuideUser(redis.url),
        bootstrapExpect: undefined,
        channels: ROOMS,
      }),
    );
    const [{ cluster, listener }] = all.nodes, client = await all.client(all.nodes[0], { reconnect: false });
    const seen = record(client.channel("room")), room = cluster.channel("room");
    await seen.channel.subscribe();
    const health = async () => await (await fetch(`${listener.url}/healthz`)).text();
    const run = (...lines: string[]) => async () => {
      for (const line of lines) await askRedis(redis.url, ...line.split(",").map((word) => word.trim()));
    };
    const faults = [
      ["maxmemory", "store-full", run("CONFIG, SET, maxmemory, 1"), run("CONFIG, SET, maxmemory, 0")],
      [
        "WRONGPASS.*password in engine",
        "unavailable",
        run("ACL, SETUSER, app, off", "CLIENT, KILL, USER, app"),
        run("ACL, SETUSER, app, on"),
      ],
      [
        "NOPERM.*allow",
        "unsupported",
        run("ACL, SETUSER, app, resetkeys"),
        run("ACL, SETUSER, app, ~flotilla:*"),
      ],
      ["replica.*master", "unavailable", run(`REPLICAOF, 127.0.0.1, ${nowhere}`), run("REPLICAOF, NO, ONE")],
      ["MISCONF.*disk", "unavailable", run("CONFIG, SET, save, 900 1", "BGSAVE"), run("CONFIG, SET, save, ")],
      ["check that Redis runs", "unavailable", () => redis.server.pause(), () => redis.server.resume()],
    ] as const;
    for (const [words, code, begin, end] of faults) {
      await begin();
      await until(`a warning with ${words}`, async () => new RegExp(words).test(await health()), PATIENCE_MS);
      const error = await failureOf(room.publish("refused"));
      expect([error.code, error.message]).toEqual([
        code,
        expect.stringMatching(new RegExp(`Redis.*${words}`)),
      ]);
      expect(await health()).not.toContain("127.0.0.1");
      await end();
      await until(`the end of ${words}`, () => cluster.warnings.length === 0, PATIENCE_MS);
      await room.publish(words);
      await until("the message", () => seen.data.includes(words), PATIENCE_MS);
    }
    expect(seen.data).toEqual(faults.map(([words]) => words));
  }, 150_000);

  test("loses no history to a flood in other rooms, and warns when Redis evicts any", async () => {
    const limits = ["--maxmemory", "30mb", "--maxmemory-policy", "volatile-lru"];
    await using redis = await startRedis(undefined, [...limits, ...guideUser()]);
    const channels = { "*": { history: { bytes: 1_000_000, ageMs: 86_400_000 } } };
    await using all = await LogNodes.start(1, { logs: { store: asGuideUser(redis.url) }, channels });
    const [cluster] = all.clusters, large = "x".repeat(900_000);
    for (let count = 0; count < 100; count++) await cluster.channel(`quiet:${count}`).publish("hello");
    for (let count = 0; count < 100; count++) await cluster.channel(`loud:${count % 3}`).publish(large);
    expect(await askRedis(redis.url, "INFO", "stats")).toContain("evicted_keys:0\r");
    for (let count = 3; count < 50; count++) await cluster.channel(`loud:${count}`).publish(large);
    await until("the warning", () => /evicted/.test(cluster.warnings.join()), PATIENCE_MS);
  }, 60_000);
});

describe.skipIf(withoutBrokers)("a Redis with neither appendonly nor a replica", () => {
  test("gets one warning in the log, and a note for operators until it saves", async () => {
    await using held = new AsyncDisposableStack();
    const folder = mkdtempSync(join(tmpdir(), "redis-"));
    held.defer(() => rmSync(folder, { recursive: true }));
    const redis = held.use(await startRedis(undefined, ["--dir", folder]));
    const site = held.use(new Site(redis.url, { allowInMemory: false }));
    const [node] = await site.ready(1);
    const routes = flotillaRoutes(node, { authenticate: () => null, apiToken: "token" });
    const notes = async () => {
      const response = await routes.request("/api/overview", { headers: { authorization: "Bearer token" } });
      return (await response.json()).nodes[0].report.notes;
    };
    await until("the warning", () => site.log.length > 0);
    expect([await notes(), node.warnings]).toEqual([[expect.stringMatching(/turn on appendonly/)], []]);
    await askRedis(redis.url, "CONFIG", "SET", "appendonly", "yes");
    await until("the end of the note", async () => (await notes()).length === 0);
    expect(site.log).toEqual([expect.stringMatching(/neither appendonly nor a replica/)]);
  });
});
