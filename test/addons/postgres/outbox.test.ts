/** The outbox with a real PostgreSQL. faults.mixed.test.ts has the readers and databases that fail. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import pg from "pg";
import { createCluster, FlotillaError, silentLogger } from "../../../mod.ts";
import { outbox } from "../../../src/addons/postgres/mod.ts";
import { errorOf } from "../../support/code_of.ts";
import { Postgres } from "../../support/postgres.ts";
import { someRedis, withoutBrokers } from "../../support/redis.ts";
import { share } from "../../support/scale.ts";
import { until } from "../../support/until.ts";
import { historyOf, numbers, PUBLISH, Site, SQL } from "./site.ts";

test.each([
  ["a URL", "postgres://ann:hush@127.0.0.1/app", /must be a pool, as from new pg.Pool.*\*\*\*@/],
  ["a client", new pg.Client(), /must be a pool/],
  ["nothing", undefined, /must be a pool.*not undefined/],
  ["a pool of one connection", new pg.Pool({ max: 1 }), /max: 1.*raise max/],
])("outbox() refuses %s as its pool", async (_, pool, message) => {
  const cluster = createCluster({ dev: true, logger: silentLogger });
  const error = await errorOf(Promise.try(() => outbox(cluster, pool as never)));
  expect(error).toMatchObject({ code: "invalid-option", message: expect.stringMatching(message) });
  expect(() => outbox(pool as never, cluster as never)).toThrow(/the result of createCluster/);
});

describe.skipIf(withoutBrokers)("the outbox", () => {
  let postgres: Postgres;
  beforeAll(async () => void (postgres = await Postgres.create()), 60_000);
  afterAll(() => postgres[Symbol.asyncDispose](), 60_000);

  test("publishes a row that commits late, and none that is rolled back", async () => {
    await using site = await Site.create(postgres.url);
    const heard = await site.listen(await site.reader(), "room");
    const endLate = await site.begin("room", "late"), endUndone = await site.begin("room", "undone");
    await site.pool.query(PUBLISH, ["room", "early"]);
    await until("the row behind two open transactions", () => heard.length === 1);
    await endUndone("ROLLBACK");
    await endLate("COMMIT");
    await site.pool.query(PUBLISH, ["room", "last"]);
    await until("the last row", () => heard.includes("last"));
    expect(heard).toEqual(["early", "late", "last"]);
  });

  test.each(share(["embedded", "engine"], 0, 2))(
    "keeps the order of each writer's transactions, with three readers and the store %s",
    async (store) => {
      await using redis = store === "engine" ? await someRedis() : undefined;
      await using site = await Site.create(postgres.url, redis && { engine: redis.url });
      const [first, second] = [await site.reader(), await site.reader(), await site.reader()];
      const lists = [await site.listen(first!, "room"), await site.listen(second!, "kept:room")];
      const writers = ["a", "b", "c"];
      await Promise.all(writers.map(async (writer) => {
        for (const number of numbers(30)) {
          const both = "SELECT flotilla_publish('room', $1), flotilla_publish('kept:room', $1)";
          await site.pool.query(both, [writer + number]);
        }
      }));
      await site.emptied();
      await until("all rows", () => lists.every(({ length }) => length >= 90));
      for (const heard of lists) {
        for (const writer of writers) {
          expect(heard.filter((data) => String(data).startsWith(writer)))
            .toEqual(numbers(30).map((number) => writer + number));
        }
      }
    },
  );

  test("leaves the last row of a channel with `latest` as its value", async () => {
    await using site = await Site.create(postgres.url);
    const [first] = [await site.reader(), await site.reader()];
    for (const number of numbers(20)) await site.pool.query(PUBLISH, ["latest:score", number]);
    await site.emptied();
    const heard = await site.listen(first!, "latest:score");
    await until("the last value", () => heard.at(-1) === "20");
  });

  test("publishes a backlog of several batches in order, after the node has started", async () => {
    await using site = await Site.create(postgres.url);
    await site.publishNumbers("kept:room", 1_200);
    await site.pool.query(
      "SELECT flotilla_publish('kept:large', repeat(n::text, 600000)) FROM generate_series(1, 3) n",
    );
    const channels = { "kept:*": { history: { entries: 10_000, bytes: 10_000_000 } } };
    await using cluster = createCluster({ dev: true, logger: silentLogger, channels });
    await site.reader(cluster);
    expect(await site.waiting()).toBe(1_203);
    await cluster.start();
    await site.emptied();
    expect(await historyOf(cluster, "kept:room")).toEqual(numbers(1_200));
    expect((await historyOf(cluster, "kept:large")).map((data) => String(data)[0])).toEqual(numbers(3));
  });

  test.each(["embedded", "engine"])(
    "keeps the order of a history whose store %s refuses one row for a while",
    async (store) => {
      await using redis = store === "engine" ? await someRedis() : undefined;
      await using site = await Site.create(postgres.url, redis && { engine: redis.url });
      const cluster = await site.node(), logs = cluster.node.logs.store, write = logs.write.bind(logs);
      let isRefusing = true;
      logs.write = (name, change) =>
        isRefusing && change.kind === "append" && name.endsWith("kept:room") &&
          change.entries[0]?.at(-1) === "3".charCodeAt(0)
          ? Promise.reject(new FlotillaError("backpressure", "the test refuses this"))
          : write(name, change);
      await site.publishNumbers("kept:room", 5);
      await site.reader(cluster);
      await until(
        "the warning",
        () => cluster.warnings.some((text) => text.includes("outbox cannot publish")),
      );
      isRefusing = false;
      await site.emptied();
      expect(await historyOf(cluster, "kept:room")).toEqual(numbers(5));
      await until("the warning to end", () => cluster.warnings.length === 0);
    },
  );

  test("sets aside the rows that can never be published, and tells /healthz of each node", async () => {
    await using site = await Site.create(postgres.url, { messageBytesMax: 100_000 });
    const cluster = await site.reader();
    await site.reader();
    await site.pool.query(`SELECT flotilla_publish('kept:room', '1'), flotilla_publish('', 'no channel'),
      flotilla_publish('kept:room', repeat('x', 100001)), flotilla_publish('kept:room', '2'),
      flotilla_publish(repeat('c', 5000), 'long channel'), flotilla_publish('kept:room', '3')`);
    await site.emptied();
    expect(await historyOf(cluster, "kept:room")).toEqual(numbers(3));
    const { rows } = await site.pool.query("SELECT failure FROM flotilla_outbox ORDER BY id");
    expect(rows.map(({ failure }) => failure)).toEqual([
      expect.stringContaining("its name must be 1 to 255 bytes"),
      expect.stringContaining("it has 100001 bytes, and messageBytesMax is 100000"),
      expect.stringContaining("its name must be 1 to 255 bytes"),
    ]);
    const warned = () =>
      Promise.all(
        site.nodes.map(async ({ listener }) =>
          (await (await fetch(`${listener.url}/healthz`)).text()).includes("can never be published")
        ),
      );
    await until("both nodes to warn", async () => !(await warned()).includes(false));

    await site.pool.query(`
      UPDATE flotilla_outbox SET channel = 'kept:room', failure = NULL WHERE channel = '';
      DELETE FROM flotilla_outbox WHERE failure IS NOT NULL`);
    await site.emptied();
    expect(await historyOf(cluster, "kept:room")).toEqual([...numbers(3), "no channel"]);
    await until("the warnings to end", async () => !(await warned()).includes(true));
  });

  test("takes text, JSON, ids and rows, also from a trigger with another search_path, and refuses NULL", async () => {
    await using site = await Site.create(postgres.url);
    const heard = await site.listen(await site.reader(), "room");
    const { rows: [{ schema }] } = await site.pool.query("SELECT current_schema() AS schema");
    await site.pool.query(`${SQL}
      CREATE TABLE tickets (id int);
      CREATE FUNCTION tell() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog AS $$
        BEGIN PERFORM ${schema}.flotilla_publish('room', to_jsonb(NEW)); RETURN NULL; END $$;
      CREATE TRIGGER tell AFTER INSERT ON tickets FOR EACH ROW EXECUTE FUNCTION tell();
      INSERT INTO tickets VALUES (7);
      SELECT flotilla_publish('room', to_json(8));
      SELECT flotilla_publish('room', id), flotilla_publish('room', tickets), flotilla_publish('room', 'a') FROM tickets`);
    for (const data of [{ id: 9 }, "it's 🚢", ""]) await site.pool.query(PUBLISH, ["room", data]);
    await until("all rows", () => heard.length === 8);
    expect(heard).toEqual(['{"id": 7}', "8", "7", '{"id": 7}', "a", '{"id":9}', "it's 🚢", ""]);
    const refusal = await site.pool.query(PUBLISH, [null, "hi"]).catch(String);
    expect(refusal).toContain("cannot publish: channel is NULL");
  });

  test("works with a pool that parses numbers in its own way and begins serializable transactions", async () => {
    await using site = await Site.create(postgres.url);
    const types = { getTypeParser: (oid: number) => oid === pg.types.builtins.TEXT ? String : Number };
    const connectionString = `${site.url}%20-cdefault_transaction_isolation%3Dserializable`;
    await site.pool.query("ALTER TABLE flotilla_outbox ALTER id RESTART 9007199254740993");
    await site.publishNumbers("kept:room", 3);
    const cluster = await site.reader(undefined, site.newPool({ connectionString, types } as pg.PoolConfig));
    await site.emptied();
    expect(await historyOf(cluster, "kept:room")).toEqual(numbers(3));
  });

  test("keeps two clusters apart, and lets one cluster read two outboxes with the same ids", async () => {
    await using one = await Site.create(postgres.url);
    await using other = await Site.create(postgres.url);
    await using third = await Site.create(postgres.url);
    const [first, second] = [await one.reader(), await other.reader()];
    await third.reader(first, one.newPool({ connectionString: third.url }));
    for (const [site, data] of [[one, "one"], [other, "other"], [third, "third"]] as const) {
      await site.pool.query(PUBLISH, ["kept:room", data]);
      await site.emptied();
    }
    expect(await historyOf(first, "kept:room")).toEqual(["one", "third"]);
    expect(await historyOf(second, "kept:room")).toEqual(["other"]);
  });

  test("names the file of a missing table, and begins once the migration has run", async () => {
    await using site = await Site.create(postgres.url);
    await site.pool.query("DROP TABLE flotilla_outbox");
    const cluster = await site.node();
    expect(await errorOf(outbox(cluster, site.newPool()).ready))
      .toMatchObject({ code: "not-found", message: expect.stringContaining("flotilla/sql/outbox.sql") });
    expect(cluster.warnings).toEqual([expect.stringContaining("the outbox cannot be read")]);
    await site.pool.query(`${SQL} SELECT flotilla_publish('kept:room', 'hi')`);
    await site.emptied();
    expect(await historyOf(cluster, "kept:room")).toEqual(["hi"]);
    await until("the warning to end", () => cluster.warnings.length === 0);
  });

  test("publishes nothing with a role that could not delete the rows", async () => {
    await using site = await Site.create(postgres.url);
    const { rows: [{ schema }] } = await site.pool.query("SELECT current_schema() AS schema");
    await site.pool.query(`CREATE ROLE reader LOGIN; GRANT USAGE ON SCHEMA ${schema} TO reader;
      GRANT SELECT ON flotilla_outbox TO reader; SELECT flotilla_publish('kept:room', 'hi')`);
    const cluster = await site.node();
    const pool = site.newPool({ connectionString: site.url.replace("test@", "reader@") });
    expect(await errorOf(outbox(cluster, pool).ready))
      .toMatchObject({ code: "unauthorized", message: expect.stringContaining("SELECT, UPDATE and DELETE") });
    expect(await historyOf(cluster, "kept:room")).toEqual([]);
    await site.pool.query("GRANT UPDATE, DELETE ON flotilla_outbox TO reader");
    await site.emptied();
  });

  test("repeats no row when readers shut down during a backlog, and gives their connections back", async () => {
    await using site = await Site.create(postgres.url);
    const staying = await site.node(), leaving = await site.node(), pool = site.newPool();
    await site.node();
    const heard = await site.listen(staying, "room");
    await site.publishNumbers("room", 2_500);
    await site.reader(leaving, pool);
    await until("the first row", () => heard.length > 0);
    await leaving.shutdown();
    expect(pool.totalCount).toBe(0);
    await site.reader(staying);
    await until("the last row", () => heard.includes("2500"));
    expect(heard).toEqual(numbers(2_500));
  });

  test("lets the application end its pool before the node", async () => {
    await using site = await Site.create(postgres.url);
    const pool = site.newPool(), cluster = await site.reader(undefined, pool);
    await pool.end();
    expect(cluster.warnings).toEqual([]);
    expect(await errorOf(outbox(cluster, pool).ready)).toMatchObject({ code: "not-running" });
  });
});
