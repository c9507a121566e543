/** examples/postgres with a real PostgreSQL: the steps of its README, and the cases that faults seldom produce. */
import { expect, test } from "bun:test";
import { archive } from "../../../../examples/postgres/archive.ts";
import { runChild, startChild } from "../../../support/child.ts";
import { freePort } from "../../../support/free_port.ts";
import { emptyFolder } from "../../../support/getting.ts";
import { Postgres } from "../../../support/postgres.ts";
import { commandFor, ROOT } from "../../../support/runtimes.ts";
import { until } from "../../../support/until.ts";
import { SECRET, WAIT_MS } from "./fleet.ts";
import { Tables } from "./tables.ts";

const eventOf = (type, fields) => ({
  id: crypto.randomUUID(),
  type,
  time: Date.now(),
  channel: null,
  userId: null,
  offset: null,
  data: null,
  ...fields,
});

test(
  "the archive ignores late and concurrent repeats, clears one room, takes NUL in names, and records a gap",
  async () => {
    await using postgres = await Postgres.create();
    await using tables = await Tables.create(postgres.url);
    const message = (channel, offset) => eventOf("message", { channel, offset, userId: "ann", data: "hi" });
    const first = [
      eventOf("online", { userId: "ann" }),
      message("room:1", "1"),
      message("room:1", "2"),
      message("room:2", "1"),
      message("room:\0", "1"),
    ];
    const second = [
      eventOf("deleted", { channel: "room:1", offset: "1" }),
      eventOf("deleted", { channel: "room:2" }),
      eventOf("offline", { userId: "ann" }),
      eventOf("gap", { dropped: 7 }),
    ];
    await Promise.all([archive(tables.pool, first), archive(tables.pool, first)]);
    for (const events of [[...first, ...second, ...second], first]) await archive(tables.pool, events);
    expect(await tables.read()).toMatchObject({
      messages: [{ room: "room:1", offset: "2" }, { room: "room:\uFFFD", offset: "1" }],
      online: [],
      changes: [{ isOnline: true }, { isOnline: false }],
      gaps: 1,
    });
  },
  WAIT_MS,
);

test(
  "one node starts while PostgreSQL is down, and then publishes an announcement and saves the chat",
  async () => {
    await using folder = emptyFolder();
    await using postgres = await Postgres.create();
    await using tables = await Tables.create(postgres.url);
    const env = { DATABASE_URL: postgres.url, SECRET, JWT_SECRET: SECRET, PORT: `${await freePort()}` };
    const options = {
      cwd: folder.path,
      env: { ...env, ENGINE: undefined, NODES: undefined, DATA_DIR: undefined },
    };
    const command = (
      file,
      ...args
    ) => [...commandFor("node", `${ROOT}/examples/postgres/${file}`, args), options];
    expect(await runChild(...command("announce.ts", "doors open"))).toMatchObject({ code: 0 });

    await postgres.stop("fast");
    await using node = startChild(...command("node.ts"));
    await node.waitFor(/^ready/m);
    await node.waitFor(/the rows of the outbox wait/);
    await postgres.start();
    await until(
      "the announcement",
      async () => (await tables.rows("TABLE flotilla_outbox")).length === 0,
      WAIT_MS,
    );
    expect(await runChild(...command("say.ts", "ann", "hello")))
      .toMatchObject({ code: 0, output: "server: doors open\nann: hello\n" });
    await until("ann to go offline", async () => (await tables.read()).changes.length === 2, WAIT_MS);
    expect((await tables.read()).messages.map(({ data }) => data)).toEqual(["doors open", "hello"]);
    node.signal("SIGTERM");
    expect(await node.ended()).toMatchObject({ code: 0 });
  },
  2 * WAIT_MS,
);
