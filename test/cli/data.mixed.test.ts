/** The commands that list, erase, back up and restore. */
import { describe, expect, test } from "bun:test";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { VERSION } from "../../mod.ts";
import { runChild, startChild } from "../support/child.ts";
import { emptyFolder, startOnTerminal } from "../support/getting.ts";
import { LogNodes } from "../support/log_nodes.ts";
import { commandFor, ROOT, RUNTIMES } from "../support/runtimes.ts";
import { until } from "../support/until.ts";

const PATIENCE_MS = 90_000;
const history = { entries: 100 };

async function start(runtime, count = 1, options = {}) {
  const nodes = await LogNodes.start(count, {
    channels: { "*": { history } },
    users: { history },
    ...options,
  });
  const command = (...args) =>
    commandFor(runtime, `${ROOT}/cli/main.ts`, [...args, "--url", nodes.nodes[0].url]);
  const flotilla = (...args) =>
    runChild(...command(...args)).then(({ code, output }) => `${code} ${output.trim()}`);
  const line = (...args) => command(...args).flat().map((word) => `'${word}'`).join(" ");
  return Object.assign(nodes, { cluster: nodes.clusters[0], command, flotilla, line });
}

describe.each(RUNTIMES)("on %s", (runtime) => {
  test("backup and restore move the data into another cluster, through a file or a pipe", async () => {
    await using from = await start(runtime);
    await using to = await start(runtime);
    await using folder = emptyFolder();
    for (let room = 0; room < 20; room++) await from.cluster.channel(`${room}`).publish("x".repeat(900_000));
    await from.cluster.state.set("key", "value");
    const file = folder.write("my backup", "the one before");
    await using terminal = startOnTerminal(from.command("backup", file).flat(), { cwd: ROOT, env: {} });
    await until(
      "a full bar",
      () => /█{30} 18 MB.*Saved.*histories: 20, entries: 20, keys: 1/s.test(terminal.output),
    );
    expect([readdirSync(folder.path), statSync(file).mode & 0o777]).toEqual([["my backup"], 0o600]);
    expect(await to.flotilla("restore", file, "--only", "logs")).toMatch(
      /^0 Restored .*entries: 20, keys: 0/,
    );
    expect(await to.cluster.histories()).toEqual(await from.cluster.histories());
    expect(await to.flotilla("restore", file)).toMatch(/^1 .*this cluster has data.*$/);
    const piped = await runChild("sh", [
      "-c",
      `${from.line("backup", "-")} | ${to.line("restore", "-", "--only=state")}`,
    ]);
    expect([piped.code, await to.cluster.state.keys()]).toEqual([0, ["key"]]);
  }, PATIENCE_MS);

  test("a backup that breaks off fails, and leaves the earlier file as it is", async () => {
    await using node = await start(runtime);
    await using folder = emptyFolder();
    const full = await runChild("sh", ["-c", `${node.line("backup", "-")} > /dev/full`]);
    expect([full.code, full.output]).toEqual([1, "Cannot write the output: the disk is full.\n"]);
    const file = folder.write("good", "good"), whole = await new Response(node.cluster.backup()).bytes();
    node.cluster.backup = () => ReadableStream.from([whole.subarray(0, -9)]);
    expect(await node.flotilla("backup", file)).toMatch(/^1 The backup broke off.*$/);
    const asked = Promise.withResolvers();
    node.cluster.backup = () => (asked.resolve(),
      new ReadableStream({ start: (stream) => stream.enqueue(whole.subarray(0, 9)) }));
    await using stalled = startChild(...node.command("backup", file));
    await asked.promise;
    stalled.signal("SIGINT");
    expect([(await stalled.ended()).code, readdirSync(folder.path), readFileSync(file, "utf8")]).toEqual([1, [
      "good",
    ], "good"]);
  }, PATIENCE_MS);
});

test("backup and restore name what is wrong with a file", async () => {
  await using node = await start("bun");
  await using folder = emptyFolder();
  expect(await node.flotilla("backup", folder.path)).toMatch(/^2 .*name a file.*$/);
  expect(await node.flotilla("backup", `${folder.path}/no/file`)).toMatch(/^2 .*no such file or folder.$/);
  expect(await node.flotilla("restore", folder.path)).toMatch(/^2 .*it is a folder.$/);
  expect(await node.flotilla("restore", folder.write("empty", ""))).toMatch(/^2 .*ends too early.*$/);
  expect(await node.flotilla("restore", folder.write("text", "text ".repeat(9)))).toMatch(
    /^2 .*no backup.*$/,
  );
}, PATIENCE_MS);

test("an operator finds and erases a message, a user and a history", async () => {
  await using node = await start("bun");
  const { cluster, flotilla } = node;
  for (const text of ["password\x1b[2J", "hello"]) await cluster.channel("room/1").publish(text);
  await (await node.client(node.nodes[0])).channel("room/1").publish("of ann");
  await cluster.user("bob").publish("x".repeat(2_000));
  expect(await flotilla("histories", "--largest")).toMatch(
    /^0 KIND.*\nuser +bob +1 +2.0 kB .*\nchannel +room\/1 +3 /,
  );
  const [, offset] = /^(\S+) .*password\\u001b/m.exec(await flotilla("history", "room/1"));
  expect(await flotilla("delete-message", "room/1", offset)).toMatch(/^0 Erased 1 message\./);
  expect(await flotilla("erase-user", "ann")).toMatch(/^2 .*--yes/);
  expect(await flotilla("erase-user", "ann", "--yes")).toMatch(
    /^0 Erased 1 message\..*\nWhat erasing leaves/,
  );
  expect(await flotilla("clear-history", "--user", "bob", "--yes")).toMatch(/^0 Erased 1 message\./);
  expect(await cluster.histories()).toMatchObject([{ name: "room/1", entries: 1 }]);
}, PATIENCE_MS);

test("status shows the version, and remove-node takes a stopped node out of the members", async () => {
  await using folder = emptyFolder();
  await using nodes = await start("bun", 3, { dataDir: folder.path });
  expect(await nodes.flotilla("--version")).toBe(`0 ${VERSION}`);
  expect(await nodes.flotilla("status")).toContain(`  ${VERSION}\n`);
  await nodes.clusters[2].shutdown();
  expect(await nodes.flotilla("remove-node", "c")).toBe("0 c is no longer a member.");
  expect(nodes.cluster.view().raft.members.map(({ nodeId }) => nodeId).sort()).toEqual(["a", "b"]);
  expect(await nodes.flotilla("remove-node", "c")).toMatch(/^1 .*not a member/);
}, PATIENCE_MS);
