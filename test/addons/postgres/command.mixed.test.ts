/** `flotilla serve --outbox`. */
import { describe, expect, test } from "bun:test";
import { checkSettings } from "../../../cli/node_check.ts";
import { connect } from "../../../mod.ts";
import { runChild, startChild } from "../../support/child.ts";
import { CLEAN_ENV, portOf } from "../../support/node_process.ts";
import { Postgres } from "../../support/postgres.ts";
import { withoutBrokers } from "../../support/redis.ts";
import { commandFor, ROOT, RUNTIMES } from "../../support/runtimes.ts";
import { share } from "../../support/scale.ts";
import { until } from "../../support/until.ts";
import { PUBLISH, Site, SQL } from "./site.ts";

test("--outbox refuses what is no URL of PostgreSQL, without showing it", () => {
  const check = () => checkSettings({ dev: true, outbox: "host=db password=hush" });
  expect(check).toThrow(/^outbox.url \(--outbox\) must be a URL like postgres:\/\/[^ ]*$/);
});

describe.skipIf(withoutBrokers)("flotilla serve --outbox", () => {
  test.each(share(RUNTIMES, 0, RUNTIMES.length))(
    "names the missing migration, and publishes after it, on %s",
    async (runtime) => {
      await using postgres = await Postgres.create();
      await using site = new Site(postgres.url);
      const flags = ["serve", "--dev", "--port", "0", "--outbox", postgres.url];
      const command = [...commandFor(runtime, `${ROOT}/cli/main.ts`, flags), { env: CLEAN_ENV }] as const;
      expect(await runChild(...command))
        .toMatchObject({ code: 1, output: expect.stringContaining("flotilla/sql/outbox.sql") });

      await site.pool.query(SQL);
      await using node = startChild(...command);
      await using client = await connect(`ws://127.0.0.1:${await portOf(node)}/ws`);
      const heard: unknown[] = [];
      client.channel("room").on("message", (data) => heard.push(data));
      await client.channel("room").subscribe();
      await site.pool.query(PUBLISH, ["room", "hi"]);
      await until("the row", () => heard.length > 0);
      expect(heard).toEqual(["hi"]);
      await client.close();
      node.signal("SIGTERM");
      expect(await node.ended()).toMatchObject({ code: 0 });
    },
  );
});
