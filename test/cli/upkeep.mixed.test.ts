/** The commands for actors and documents, and the notice of a crash. */
import { Hocuspocus } from "@hocuspocus/server";
import { expect, test } from "bun:test";
import process from "node:process";
import { Actor, actors } from "../../src/addons/actors/mod.ts";
import { documents } from "../../src/addons/hocuspocus/mod.ts";
import { runChild, startChild } from "../support/child.ts";
import { freePort } from "../support/free_port.ts";
import { LogNodes } from "../support/log_nodes.ts";
import { someRedis, withoutBrokers } from "../support/redis.ts";
import { commandFor, ROOT } from "../support/runtimes.ts";
import { until } from "../support/until.ts";

const PATIENCE_MS = 90_000;
/** Its last character would make a terminal reverse the rest of the line. */
const NAME = "a/b?c\u202e";
const PRINTED = "a/b?c\\u202e";

function command(...args) {
  return commandFor("bun", `${ROOT}/cli/main.ts`, args);
}

function commandsAt(url) {
  return async (...args) => {
    const { code, output } = await runChild(...command(...args, "--url", url));
    return `${code} ${output.trim()}`;
  };
}

test("the command lists, prints, repairs and erases an actor", async () => {
  class Game extends Actor {
    onRequest() {
      this.storage.set("round", "\x9b1");
    }
  }
  await using all = await LogNodes.start(1);
  const flotilla = commandsAt(all.nodes[0].url);
  expect(await flotilla("actors")).toMatch(/^1 .*has called actors\(\)/);
  const game = actors(all.clusters[0], { game: Game }).get("game", NAME);
  await game.request("");
  expect(await flotilla("actors", "game/")).toContain(`\ngame/${PRINTED}  a `);
  expect(await flotilla("actor", `game/${NAME}`)).toContain('"round": "\\u009b1"');
  expect(await flotilla("repair-actor", `game/${NAME}`, '{"round":2}')).toMatch(/^2 .*round/);
  expect(await flotilla("repair-actor", `game/${NAME}`, '{"set":{"round":2}}')).toBe(
    `0 Repaired game/${PRINTED}.`,
  );
  expect(await flotilla("erase-actor", `game/${NAME}`)).toMatch(/^2 .*--yes/);
  expect(await game.storage()).toEqual({ round: 2 });
  expect(await flotilla("erase-actor", `game/${NAME}`, "--yes")).toMatch(/^0 Erased/);
  expect(await game.storage()).toBeUndefined();
}, PATIENCE_MS);

test("the command lists, prints and erases documents", async () => {
  await using all = await LogNodes.start(1);
  const flotilla = commandsAt(all.nodes[0].url);
  const papers = documents(all.clusters[0], new Hocuspocus());
  for (const name of [NAME, ".."]) await papers.edit(name, (doc) => doc.getText("text").insert(0, name));
  expect(await flotilla("documents", "a/")).toContain(`\n${PRINTED}  `);
  expect(await flotilla("document", NAME)).toBe(`0 {\n  "text": "${PRINTED}"\n}`);
  expect(await flotilla("erase-document", "..", "--yes")).toMatch(/^0 Erased .*database/);
  expect((await papers.list()).documents.map(({ name }) => name)).toEqual([NAME]);
}, PATIENCE_MS);

test.skipIf(withoutBrokers)(
  "with engine, status and the metrics tell of a crash until the node returns",
  async () => {
    await using redis = await someRedis();
    await using held = new AsyncDisposableStack();
    const start = async (id) => {
      const port = await freePort();
      const flags = ["--dev", "--engine", redis.url, "--cluster-name", `crash-${process.pid}`];
      const child = startChild(...command("serve", "--id", id, "--port", `${port}`, ...flags));
      held.defer(() => child.kill());
      await child.waitFor(/listening/, 60_000);
      return { child, url: `http://127.0.0.1:${port}` };
    };
    const { url } = await start("a");
    const flotilla = commandsAt(url);
    const ask = async (path) => await (await fetch(`${url}/${path}`)).text();
    const hasNodes = (count) =>
      until(
        `${count} nodes`,
        async () => JSON.parse(await ask("api/cluster")).nodes.length === count,
      );
    const { child } = await start("b");
    await hasNodes(2);
    await until(
      "the two to know each other",
      async () => (await flotilla("status")).startsWith("0 "),
    );
    await child.kill();
    await hasNodes(1);
    expect(await flotilla("status")).toMatch(/^1 .*\nwarning: b: It crashed/s);
    expect(await ask("metrics")).toContain('flotilla_peers{status="down"} 1');
    // Behind a balancer, a node that has never met b may answer.
    const replacement = await start("c");
    await hasNodes(2);
    await until(
      "c to tell of the crash",
      async () => /b: It crashed/.test(await commandsAt(replacement.url)("status")),
    );
    await start("b");
    await hasNodes(3);
    expect(await flotilla("status")).not.toContain("crashed");
    expect(await ask("metrics")).toContain('flotilla_peers{status="down"} 0');
  },
  PATIENCE_MS,
);
