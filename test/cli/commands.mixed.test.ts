/** The command `flotilla`, as a process, against nodes in this one. Each call runs on the next runtime. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { createServer } from "node:http";
import { FlotillaError } from "../../mod.ts";
import { runChild, startChild } from "../support/child.ts";
import { freePort } from "../support/free_port.ts";
import { emptyFolder } from "../support/getting.ts";
import { LogNodes } from "../support/log_nodes.ts";
import { commandFor, ROOT, RUNTIMES } from "../support/runtimes.ts";
import { until } from "../support/until.ts";

const EVIL = "evil\x1b[2J\u009b\u202e";
const PATIENCE_MS = 60_000;
let nodes, ann, calls = 0;
const heard = [];

function commandOf(...args) {
  const env = { FLOTILLA_URL: `${nodes.nodes[0].url}/ws`, FLOTILLA_API_TOKEN: "token" };
  return [...commandFor(RUNTIMES[calls++ % 3], `${ROOT}/cli/main.ts`, args), { env, timeoutMs: PATIENCE_MS }];
}
const flotilla = (...args) =>
  runChild(...commandOf(...args)).then(({ code, output }) => [code, output.trim()]);

beforeAll(async () => {
  nodes = await LogNodes.start(2, {}, { apiTokens: { token: "all", reader: "read" } });
  ann = await nodes.client(nodes.nodes[1], {}, encodeURIComponent("ann\u202e"));
  ann.on("message", (data) => heard.push(data));
  await ann.channel("room/1").subscribe();
}, PATIENCE_MS);
afterAll(() => nodes[Symbol.asyncDispose]());

test("status fails if a node that counts as up does not answer", async () => {
  await using own = await LogNodes.start(2, {}, { apiTokens: { token: "all" } });
  const [asked] = own.clusters, { requestNodes } = asked;
  asked.requestNodes = async (...words) =>
    (await requestNodes.apply(asked, words)).set("b", new FlotillaError("timeout", "no answer"));
  expect(await flotilla("status", "--url", own.nodes[0].url))
    .toEqual([1, expect.stringMatching(/b +serving.*\nwarning: b: it does not answer$/)]);
}, PATIENCE_MS);

test("status names a balancer once, and each node by its own URL", async () => {
  await using own = await LogNodes.start(2, { publicUrl: "wss://example.org" }, {
    apiTokens: { token: "all" },
  });
  const [a, b] = own.nodes.map(({ url }) => url);
  expect(await flotilla("status", "--url", a)).toEqual([
    0,
    expect.stringMatching(`\\na .* ${a} .*\\nb .* ${b} .*\\nclients reach all nodes at wss://example.org$`),
  ]);
}, PATIENCE_MS);

test("status, top and connections show the cluster to people and to programs", async () => {
  expect(await flotilla("status")).toEqual([
    0,
    expect.stringMatching(/^NODE +STATE.*\na +serving.* 0 .*\nb +serving.* 1 .* ms /),
  ]);
  expect(JSON.parse((await flotilla("top", "--count", "1", "--json"))[1]).nodes[1]).toMatchObject({
    nodeId: "b",
    rates: { messagesIn: 0 },
  });
  expect(await flotilla("connections")).toEqual([
    0,
    expect.stringContaining(`${ann.connectionId}  ann\\u202e  b`),
  ]);
  expect(JSON.parse((await flotilla("connections", "--user", "ann\u202e", "--json"))[1])).toMatchObject([{
    userId: "ann\u202e",
  }]);
}, PATIENCE_MS);

test("send, publish and subscribe carry messages, which stay text in the terminal", async () => {
  expect(await flotilla("send", "--", ann.connectionId, "grüß dich")).toEqual([0, "delivered"]);
  expect(await flotilla("send", "--user", "ann\u202e", "hello")).toEqual([0, "connections reached: 1"]);
  expect(await flotilla("send", "nobody", "hi")).toEqual([1, "not-found"]);
  expect(heard).toEqual(["grüß dich", "hello"]);
  await using subscriber = startChild(...commandOf("subscribe", "room/1", "--count", "1"));
  await subscriber.waitFor(/Listening/, PATIENCE_MS);
  expect(await flotilla("publish", "room/1", EVIL)).toEqual([0, "connections reached: 1"]);
  expect(await subscriber.ended()).toMatchObject({
    code: 0,
    output: expect.stringContaining("\nevil\\u001b[2J\\u009b\\u202e\n"),
  });
}, PATIENCE_MS);

test.each(RUNTIMES)("stream sends a file, on %s", async (runtime) => {
  await using folder = emptyFolder();
  const content = "0123456789".repeat(300_000), file = folder.write("my report.txt", content);
  const got = Promise.withResolvers(),
    stop = ann.on(
      "stream",
      async (stream) => got.resolve([stream.metadata, await stream.text() === content]),
    );
  calls = RUNTIMES.indexOf(runtime);
  expect(await flotilla("stream", file, `--to=${ann.connectionId}`)).toEqual([
    0,
    `${ann.connectionId}: acknowledged`,
  ]);
  expect(await got.promise).toEqual([{ name: "my report.txt" }, true]);
  stop();
}, PATIENCE_MS);

test("log lists, prints and follows logs, and fails with a failed one", async () => {
  const log = nodes.clusters[1].log("jobs/1");
  await log.append("one ");
  expect([await flotilla("log"), await flotilla("log", "jobs/1")]).toEqual([[0, "jobs/1"], [0, "one"]]);
  await using follower = startChild(...commandOf("log", "jobs/1", "--follow"));
  await follower.waitFor(/one/, PATIENCE_MS);
  await log.append("two\n");
  await log.close({ failure: EVIL });
  expect(await follower.ended()).toMatchObject({
    code: 1,
    output: "one two\nThe log has failed: evil\\u001b[2J\\u009b\\u202e\n",
  });
}, PATIENCE_MS);

test("drain empties another node and waits for that, and recover asks first", async () => {
  expect(await flotilla("drain", "b")).toEqual([
    0,
    expect.stringMatching(/b is drained: 1 moved, 0 found no other node/),
  ]);
  await until("the move", () => ann.nodeId === "a");
  expect([await flotilla("drain", "b", "--undo"), nodes.clusters[1].ready]).toEqual([[
    0,
    "b takes clients again.",
  ], true]);
  expect(await flotilla("recover")).toEqual([2, expect.stringContaining("Confirm that with --yes")]);
}, PATIENCE_MS);

test(
  "a wrong token, an absent or older node, and a mistake each give one sentence and their exit code",
  async () => {
    const older = createServer((_, response) =>
      response.writeHead(404).end(
        '{"error":{"reason":"unknown-route","message":"the API has no GET /api/overview"}}',
      )
    );
    await new Promise((resolve) => older.listen(0, "127.0.0.1", resolve));
    const results = [
      await flotilla("status", "--token", "wrong"),
      await flotilla("publish", "room", "hi", "--token", "reader"),
      await flotilla("status", "--url", `127.0.0.1:${await freePort()}`),
      await flotilla("top", "--url", `http://127.0.0.1:${older.address().port}`),
      await flotilla("stream", "/no/such/file", "--to", "ann"),
      await flotilla("top", "--count", "many"),
    ];
    older.close();
    expect(results).toEqual([
      [4, "does not accept this token"],
      [4, "may only read"],
      [3, "No node answers"],
      [1, "older version"],
      [2, "no such file"],
      [2, "whole number"],
    ].map(([code, text]) => [code, expect.stringMatching(new RegExp(`^.*${text}.*$`))]));
  },
  PATIENCE_MS,
);

test("bash completes commands and flags", async () => {
  const [, script] = await flotilla("completion", "bash");
  const complete = (words) =>
    `COMP_WORDS=(flotilla ${words}); COMP_CWORD=${
      words.split(" ").length
    }; _flotilla; echo "\${COMPREPLY[*]}"`;
  const { output } = await runChild("bash", [
    "-c",
    [script, complete("st"), complete("serve --jwk")].join("\n"),
  ]);
  expect(output).toBe("status stream\n--jwks-url\n");
}, PATIENCE_MS);

test("drain fails if a client has found no other node", async () => {
  await using lone = await LogNodes.start(1);
  await lone.client(lone.nodes[0], { reconnect: false });
  expect(await flotilla("drain", "--url", lone.nodes[0].url)).toEqual([
    1,
    expect.stringContaining("0 moved, 1 found no other node"),
  ]);
}, PATIENCE_MS);
