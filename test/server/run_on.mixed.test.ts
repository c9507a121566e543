/** Tests `runOn()` in a process of its own, on each runtime. */
import { expect, test } from "bun:test";
import { existsSync } from "node:fs";
import { connect } from "../../mod.ts";
import { startChild } from "../support/child.ts";
import { freePort } from "../support/free_port.ts";
import { emptyFolder } from "../support/getting.ts";
import { commandFor, RUNTIMES } from "../support/runtimes.ts";
import { until } from "../support/until.ts";

test.each(RUNTIMES)(
  "on %s, a request that outlasts SIGTERM still publishes before the process exits",
  async (runtime) => {
    const port = await freePort(), heard: unknown[] = [];
    await using child = startChild(...commandFor(runtime, "test/server/run_on_child.ts", [`${port}`]));
    await child.waitFor(/started/);
    await using client = await connect(`ws://127.0.0.1:${port}/ws`, { reconnect: false });
    client.on("message", (data) => heard.push(data));
    const answer = fetch(`http://127.0.0.1:${port}/`, { headers: { connection: "close" } });
    await child.waitFor(/requested/);
    child.signal("SIGTERM");
    expect(await (await answer).text()).toBe("published");
    await until("the client has the message", () => heard.length > 0);
    expect([heard, (await child.ended()).code]).toEqual([["late"], 0]);
  },
);

test("the process exits with 1 if its node cannot go on, so that its manager sees that", async () => {
  await using folder = emptyFolder();
  const run = async (nodeId) =>
    startChild(
      ...commandFor("bun", "test/server/run_on_child.ts", [`${await freePort()}`, nodeId, folder.path]),
    );
  await using first = await run("old");
  await until("the folder has a cluster", () => existsSync(`${folder.path}/flotilla.index`));
  first.signal("SIGTERM");
  await first.ended();
  await using second = await run("new");
  expect(await second.ended()).toMatchObject({ code: 1, output: expect.stringContaining("raft-old.db") });
});
