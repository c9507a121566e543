/** Readers and databases that are killed or fall silent, and the backlogs that follow. */
import { describe, expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { outbox } from "../../../src/addons/postgres/mod.ts";
import { longTest } from "../../support/long_test.ts";
import { Postgres } from "../../support/postgres.ts";
import { someRedis, startRedis, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { historyOf, numbers, PUBLISH, Site } from "./site.ts";

const TEST_MS_MAX = 120_000;

describe.skipIf(withoutBrokers)("the outbox", () => {
  test("goes on after a restart of the database, which also breaks the application's connections", async () => {
    await using postgres = await Postgres.create();
    await using site = await Site.create(postgres.url);
    const pool = site.newPool(), cluster = await site.reader(undefined, pool);
    // Neither the connection in use nor the idle one has a listener of the application.
    const [inUse, idle] = [await pool.connect(), await pool.connect()];
    idle.release();
    await postgres.stop("fast");
    await until("the warning", () => cluster.warnings.some((text) => text.includes("cannot be read")));
    inUse.release();
    const late = outbox(await site.node(), site.newPool());
    await postgres.start();
    await late.ready;
    await site.publishNumbers("kept:room", 3);
    await site.emptied();
    expect(await historyOf(cluster, "kept:room")).toEqual(numbers(3));
    await until("the warning to end", () => cluster.warnings.length === 0);
  });

  longTest.each(
    [
      ["SIGKILL", "embedded"],
      ["SIGKILL", "engine"],
      ["SIGSTOP", "embedded"],
      ["SIGSTOP", "engine"],
    ] as const,
  )(
    "goes on after %s of a reader with the lock, and a history in %s has each row once",
    async (signal, store) => {
      await using postgres = await Postgres.create();
      await using redis = store === "engine" ? await someRedis() : undefined;
      await using site = await Site.create(postgres.url, redis && { engine: redis.url });
      const [first, second] = [await site.node(), await site.node()];
      const doomed = await site.doomedReader(signal), heard = await site.listen(first, "room");
      await site.pool.query(`SELECT flotilla_publish(channel, n::text)
      FROM generate_series(1, 20) n, unnest(ARRAY['room', 'kept:room']) channel ORDER BY n`);
      await until(
        "the doomed reader's batch",
        async () => (await historyOf(first, "kept:room")).length === 20,
      );
      await site.pool.query(PUBLISH, ["kept:room", "21"]);
      expect(await site.waiting()).toBe(41);

      const pools = [site.newPool(), site.newPool()];
      await Promise.all([site.reader(first, pools[0]), site.reader(second, pools[1])]);
      await site.emptied();
      await until("the repeats", () => heard.length >= 40);
      expect(heard).toEqual([...numbers(20), ...numbers(20)]);
      expect(await historyOf(first, "kept:room")).toEqual(numbers(21));
      if (signal === "SIGKILL") return;

      // The thawed reader is the only one left.
      await Promise.all(pools.map((pool) => pool.end()));
      doomed.signal("SIGCONT");
      await site.pool.query(PUBLISH, ["kept:room", "22"]);
      await site.emptied();
      expect(await historyOf(first, "kept:room")).toEqual(numbers(22));
    },
    TEST_MS_MAX,
  );

  longTest("publishes no stale row when a reader thaws that has lost its lock", async () => {
    await using postgres = await Postgres.create();
    await using site = await Site.create(postgres.url);
    const cluster = await site.node(), pool = site.newPool();
    await site.node();
    const doomed = await site.doomedReader("SIGSTOP", "before publishing");
    const heard = await site.listen(cluster, "room");
    await site.publishNumbers("room", 2);
    const locks = "SELECT FROM pg_locks WHERE locktype = 'advisory'";
    await until("the lock", async () => (await site.pool.query(locks)).rows.length === 1);
    await site.reader(cluster, pool);
    await site.emptied();
    await pool.end();
    doomed.signal("SIGCONT");
    await site.pool.query(PUBLISH, ["room", "3"]);
    await doomed.waitFor(/^heard 3/m);
    expect(doomed.output.match(/^heard .*/gm)).toEqual(["heard 3"]);
    expect(heard.slice(0, 2)).toEqual(numbers(2));
  }, TEST_MS_MAX);

  longTest(
    "warns while the database hangs, lets a node shut down meanwhile, and goes on afterwards",
    async () => {
      await using postgres = await Postgres.create();
      await using site = await Site.create(postgres.url);
      const [staying, leaving] = [await site.reader(), await site.reader(), await site.reader()];
      postgres.freeze();
      try {
        await until("the warning", () => staying!.warnings.some((text) => text.includes("cannot be read")));
        await leaving!.shutdown();
      } finally {
        postgres.thaw();
      }
      await site.publishNumbers("kept:room", 3);
      await site.emptied();
      expect(await historyOf(staying!, "kept:room")).toEqual(numbers(3));
    },
    TEST_MS_MAX,
  );

  longTest("keeps each row of a backlog once and in order while the database crashes", async () => {
    await using postgres = await Postgres.create();
    await using site = await Site.create(postgres.url);
    const cluster = await site.reader(), heard = await site.listen(cluster, "kept:room");
    await site.reader();
    await site.publishNumbers("kept:room", 8_000);
    for (const count of [1, 3_001]) {
      await until("some rows", () => heard.length >= count);
      await postgres.stop("immediate");
      await postgres.start();
    }
    await site.emptied();
    await until("the last row", () => heard.includes("8000"));
    expect(heard).toEqual(numbers(8_000));
  }, TEST_MS_MAX);

  longTest("reads each row of a sudden backlog a few times, and not once for each batch", async () => {
    await using postgres = await Postgres.create();
    await using site = await Site.create(postgres.url);
    const cluster = await site.node(), pool = site.newPool(), count = 30_000;
    let heard = 0;
    cluster.channel("room").on("message", () => heard++);
    await site.pool.query("ALTER TABLE flotilla_outbox SET (autovacuum_enabled = off)");
    await site.publishNumbers("room", count);
    await site.reader(cluster, pool);
    await until("all rows", () => heard === count);
    await pool.end();
    const statistics = async (): Promise<{ deleted: number; read: number }> =>
      (await site.pool.query(
        "SELECT n_tup_del::int AS deleted, (seq_tup_read + idx_tup_fetch)::int AS read FROM pg_stat_user_tables",
      )).rows[0];
    await until("the statistics", async () => (await statistics()).deleted === count);
    expect((await statistics()).read).toBeLessThan(4 * count);
  }, TEST_MS_MAX);

  longTest("leaves the rows in the table while the broker between the nodes is away", async () => {
    await using postgres = await Postgres.create();
    const redis = await startRedis();
    await using held = new AsyncDisposableStack();
    held.use(redis);
    await using site = await Site.create(postgres.url, { engine: redis.url });
    const reader = await site.reader(), heard = await site.listen(reader, "room");
    await site.node();
    await redis[Symbol.asyncDispose]();
    await until("the reader to notice", () => reader.warnings.length > 0);
    await site.publishNumbers("room", 3);
    await sleep(2_000);
    expect(await site.waiting()).toBe(3);
    held.use(await startRedis(Number(new URL(redis.url).port)));
    await until("the rows", () => heard.length >= 3);
    expect(heard).toEqual(numbers(3));
  }, TEST_MS_MAX);
});
