/** The restrictions of hosted services, imitated on `redis-server`: see docs/redis.md. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { systemClock } from "../../../src/lib/clock.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import type { BrokerTls } from "../../../src/lib/net/broker_tls.ts";
import { RedisRecords } from "../../../src/raft/witness/redis_records.ts";
import { LogNodes, record } from "../../support/log_nodes.ts";
import {
  asGuideUser,
  askRedis,
  guideUser,
  onlyTls,
  startRedis,
  startRedisCluster,
  startRedisSentinels,
  withoutBrokers,
} from "../../support/redis.ts";
import { freePort } from "../../support/free_port.ts";
import { emptyFolder } from "../../support/getting.ts";
import { Site } from "./engine/site.ts";
import { until } from "../../support/until.ts";
import { storeSuite } from "../log/store_suite.ts";
import { survivesFailover } from "./failover.ts";
import { openRedisStores } from "./stores.ts";

const PATIENCE_MS = 60_000;
const VOLATILE = ["--maxmemory", "500mb", "--maxmemory-policy", "volatile-lru"];
const without = (...commands: string[]) => commands.flatMap((command) => ["--rename-command", command, ""]);

/** Starts a server behind a relay that garbles `words` in both directions, so that they name nothing. */
async function garbling(held: AsyncDisposableStack, words: RegExp): Promise<string> {
  const { port } = new URL(held.use(await startRedis()).url);
  const pass = (from: net.Socket, to: net.Socket) => {
    // A word may have begun in an earlier chunk, so only its last letter is changed.
    let before = "";
    from.on("error", () => {}).on("close", () => to.destroy()).setNoDelay().on("data", (data) => {
      const text = before + data.toString("latin1");
      to.write(text.replace(words, (word) => `${word.slice(0, -1)}x`).slice(before.length), "latin1");
      before = text.slice(-20);
    });
  };
  const relay = net.createServer((near) => {
    const far = net.connect(Number(port), "127.0.0.1");
    pass(near, far);
    pass(far, near);
  });
  await new Promise<void>((resolve) => relay.listen(0, "127.0.0.1", resolve));
  held.defer(() => void relay.close());
  return `redis://127.0.0.1:${(relay.address() as net.AddressInfo).port}`;
}

/** Uses Redis as the engine of two nodes, and as a witness. */
async function expectAllToWork(url: string, redisTls?: BrokerTls): Promise<void> {
  const channels = { kept: { history: { ageMs: 60_000 } } };
  await using all = await LogNodes.start(2, {
    engine: url,
    redisTls,
    channels,
    nodes: undefined,
    bootstrapExpect: undefined,
  });
  const [a, b] = all.clusters, client = await all.client(all.nodes[1]);
  for (const name of ["plain", "kept"]) {
    const seen = record(client.channel(name));
    await seen.channel.subscribe();
    for (const text of ["1", "2"]) await a.channel(name).publish(text);
    await until(`the messages in ${name}`, () => seen.data.join() === "1,2");
  }
  expect([(await b.histories()).length, a.warnings, b.warnings]).toEqual([1, [], []]);
  const records = new RedisRecords({
    url,
    redisTls,
    clusterName: "c",
    clock: systemClock,
    logger: silentLogger,
  });
  try {
    await until("the witness", () => records.create("id", 1, "1 0 0 0 0").catch(() => false));
    expect(await records.swap("id", 1, "1 0 0 0 0", "2 0 0 0 0")).toBe("2 0 0 0 0");
  } finally {
    records.close();
  }
}

describe.skipIf(withoutBrokers)("a rented Redis", () => {
  describe.each<[string, (held: AsyncDisposableStack) => Promise<string>]>([
    [
      "with the guide's user",
      async (held) =>
        asGuideUser(
          held.use(await startRedis(undefined, [...guideUser({ hasInfo: true }), ...VOLATILE])).url,
        ),
    ],
    [
      "with the guide's user, but without INFO",
      async (held) => asGuideUser(held.use(await startRedis(undefined, [...guideUser(), ...VOLATILE])).url),
    ],
    [
      "with volatile-lru, and without CONFIG",
      async (held) => held.use(await startRedis(undefined, [...without("CONFIG"), ...VOLATILE])).url,
    ],
    [
      "without INFO, CONFIG, KEYS and CLIENT",
      async (held) => held.use(await startRedis(undefined, without("INFO", "CONFIG", "KEYS", "CLIENT"))).url,
    ],
    [
      "without ids in INFO, and without acl_check_cmd",
      (held) => garbling(held, /run_id|master_replid|acl_check_cmd/g),
    ],
  ])("%s", (_, start) => {
    const held = new AsyncDisposableStack();
    let url: string;
    beforeAll(async () => void (url = await start(held)));
    afterAll(() => held.disposeAsync());
    storeSuite("keeps logs", (bytesMax = Infinity) => openRedisStores(url, { bytesMax }));
    test("serves as engine and witness", () => expectAllToWork(url), PATIENCE_MS);
  });

  test("is never out of service in the first seconds of a healthy node", async () => {
    await using redis = await startRedis();
    const options = { engine: redis.url, nodes: undefined, bootstrapExpect: undefined };
    await using all = await LogNodes.start(2, options);
    const seen = new Set();
    const end = performance.now() + 3_500;
    while (performance.now() < end) {
      for (const cluster of all.clusters) cluster.warnings.forEach((warning) => seen.add(warning));
      await new Promise(setImmediate);
    }
    expect([...seen]).toEqual([]);
  }, PATIENCE_MS);

  test("that evicts under traffic tells each client who misses a message", async () => {
    const small = ["--maxmemory", "6mb", "--maxmemory-policy", "volatile-random"];
    await using redis = await startRedis(undefined, [...guideUser(), ...small]);
    const channels = { "*": { history: { ageMs: 600_000 } } };
    await using all = await LogNodes.start(1, { logs: { store: asGuideUser(redis.url) }, channels });
    const { client, leave, comeBack } = await all.traveller(all.nodes[0]);
    const rooms = Array.from({ length: 40 }, (_, at) => record(client.channel(`${at}`)));
    for (const { channel } of rooms) await channel.subscribe();
    for (let round = 0; round < 12; round++) {
      const before = rooms.map(({ recovered }) => recovered.length), text = `${round} `.padEnd(30_000);
      if (round % 2 === 0) await leave();
      for (const at of rooms.keys()) await all.clusters[0].channel(`${at}`).publish(text);
      if (round % 2 === 0) comeBack();
      await until(
        "each room to have the message, or to be told",
        () =>
          rooms.every(({ data, recovered }, at) =>
            data.includes(text) || recovered.includes(false, before[at])
          ),
      );
    }
    for (const { offsets } of rooms) expect(offsets).toEqual([...new Set(offsets)].sort());
    expect(rooms.some(({ data }) => data.length < 12)).toBe(true);
  }, PATIENCE_MS);

  test("as a Cluster that lists its shard by an IP address, and has a certificate for its name, takes writes", async () => {
    await using folder = emptyFolder();
    const { args, caFile } = onlyTls(folder.path);
    await using redis = await startRedis(undefined, [
      ...args,
      ...["--bind", "127.0.0.1", "127.0.0.2", "--cluster-announce-ip", "127.0.0.2", "--dir", folder.path],
      ...["--cluster-enabled", "yes", "--cluster-port", `${await freePort()}`],
    ]);
    await askRedis(redis.url, "CLUSTER", "ADDSLOTSRANGE", "0", "16383");
    await until(
      "the cluster",
      async () => /cluster_state:ok/.test(await askRedis(redis.url, "CLUSTER", "INFO")),
    );
    await using site = new Site(redis.url.replace("127.0.0.1", "localhost"), { redisTls: { caFile } });
    const [node] = await site.ready(1);
    await node.channel("room:1").publish("kept");
    expect([(await node.channel("room:1").history()).map(({ data }) => data), site.log]).toEqual([
      ["kept"],
      [],
    ]);
  });

  test.each(["Cluster", "Sentinel"])(
    "with %s, only TLS and the guide's user serves all, and tells what a failover has lost",
    async (kind) => {
      await using held = new AsyncDisposableStack();
      const folder = mkdtempSync(join(tmpdir(), "redis-"));
      held.defer(() => rmSync(folder, { recursive: true }));
      const { args, caFile } = onlyTls(folder), more = [...guideUser(), ...VOLATILE];
      const group = held.use(
        await (kind === "Cluster" ? startRedisCluster([...more, ...args]) : startRedisSentinels(more, args)),
      );
      await expectAllToWork(asGuideUser(group.url), { caFile });
      await survivesFailover(group, { url: asGuideUser(group.url), redisTls: { caFile } });
    },
    PATIENCE_MS,
  );
});
