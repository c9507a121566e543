/** The outbox behind PgBouncer in transaction mode, where `LISTEN` hears nothing and sessions keep no state. */
import { expect, test } from "bun:test";
import { startPgBouncer } from "../../support/pgbouncer.ts";
import { Postgres } from "../../support/postgres.ts";
import { until } from "../../support/until.ts";
import { historyOf, numbers, PUBLISH, Site, SQL } from "./site.ts";

test(
  "behind PgBouncer, the outbox keeps the order, outlasts a frozen reader, and leaves no setting behind",
  async () => {
    await using postgres = await Postgres.create();
    await using pooler = await startPgBouncer(postgres.url);
    await using site = new Site(pooler.url);
    await site.pool.query(SQL);
    const [first, second] = [await site.node(), await site.node()];
    await site.doomedReader("SIGSTOP");
    await site.publishNumbers("kept:room", 5);
    await until("the doomed reader's batch", async () => (await historyOf(first, "kept:room")).length === 5);

    const heard = await site.listen(second, "room");
    await Promise.all([site.reader(first), site.reader(second)]);
    await site.emptied();
    expect(await historyOf(first, "kept:room")).toEqual(numbers(5));
    for (const number of numbers(500)) await site.pool.query(PUBLISH, ["room", number]);
    await site.emptied();
    await until("the last row", () => heard.includes("500"));
    expect(heard).toEqual(numbers(500));

    const settings = await Promise.all(
      numbers(8).map(() =>
        site.pool.query("SELECT name FROM pg_settings WHERE source = 'session' AND name ~ 'timeout|enable'")
      ),
    );
    expect(settings.flatMap(({ rows }) => rows)).toEqual([]);
    expect((await site.pool.query("SELECT FROM pg_locks WHERE locktype = 'advisory'")).rows).toEqual([]);
  },
  120_000,
);
