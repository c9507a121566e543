/** Runs the shutdown and the recipe for PM2 of docs/deploying.md, with the packed package and the real PM2. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import { connect } from "../../mod.ts";
import { runChild, startChild } from "../support/child.ts";
import { freePort } from "../support/free_port.ts";
import type { Folder } from "../support/getting.ts";
import { startRedis } from "../support/redis.ts";
import { programOf } from "../support/runtimes.ts";
import { snippetWith } from "../support/snippets.ts";
import { until } from "../support/until.ts";
import { ENV, folderWithPackage, npm, TARBALL, TIMEOUT_MS } from "./project.ts";

const CLIENTS = 6;
const PATIENCE_MS = 120_000;

let project: Folder;
beforeAll(async () => {
  project = await folderWithPackage();
  project.write("package.json", '{ "private": true, "type": "module" }');
  project.write("realtime.js", snippetWith("docs/frameworks.md", "// realtime.js"));
  project.write("accounts.js", 'export const userOf = ({ url }) => new URL(url).searchParams.get("token");');
  const packages = [`./${TARBALL}`, "hono@4", "@hono/node-server@2", "redis@6", "pm2@7"];
  await npm(project.path, "install", "--no-audit", "--no-fund", "--prefer-offline", ...packages);
}, TIMEOUT_MS);
afterAll(() => project[Symbol.asyncDispose]());

test.each(["SIGTERM", "SIGINT"] as const)("the guide's shutdown begins at %s", async (signal) => {
  const program = `import { createCluster } from "flotilla";
const cluster = createCluster({ dev: true });
await cluster.start();
${snippetWith("docs/deploying.md", "cluster.shutdown(").replace("8_000", "0")}
console.log("started");`;
  await using node = startChild(programOf("node"), [project.write("stop.js", program)]);
  await node.waitFor(/started/);
  node.signal(signal);
  expect(await node.ended()).toMatchObject({ code: 0, signal: null });
}, PATIENCE_MS);

test("in pm2 reload, each SDK client moves, and gets each message once and in order", async () => {
  await using held = new AsyncDisposableStack();
  const redis = held.use(await startRedis()), port = await freePort(), url = `ws://127.0.0.1:${port}`;
  const server = snippetWith("docs/frameworks.md", "@hono/node-server").replace("3000", `${port}`);
  project.write("server.js", server);
  const env = {
    ...ENV,
    NODE_ENV: "production",
    REDIS_URL: redis.url,
    CLUSTER_SECRET: crypto.randomUUID(),
    PUBLIC_URL: url,
    PM2_HOME: join(project.path, "pm2"),
    // These keep PM2 from calling its makers.
    PM2_DISCRETE_MODE: "true",
    PM2_DISABLE_VERSION_CHECK: "true",
    PM2_NO_INTERACTION: "true",
  };
  const [start = [], reload = []] = snippetWith("docs/deploying.md", "pm2 start").split("\n").map((line) =>
    `node_modules/pm2/bin/${line}`.replace(/ *#.*/, "").replace("-i max", "-i 2").split(" ")
  );
  const options = { cwd: project.path, env };
  held.use(startChild(programOf("node"), [...start, "--no-daemon"], options));
  await until("both workers are ready", async () => {
    const ask = (): Promise<boolean> =>
      fetch(`http://127.0.0.1:${port}/flotilla/readyz`, { headers: { connection: "close" } })
        .then(async (response) => (await response.text()).includes('"ready"'), () => false);
    // Until PM2 runs, `jlist` would start a daemon of its own.
    if (!await ask()) return false;
    const { output } = await runChild(programOf("node"), [start[0], "jlist"], options);
    return output.match(/"status":"online"/g)?.length === 2 && await ask() && await ask();
  }, PATIENCE_MS);

  const members = [];
  for (let at = 0; at < CLIENTS; at++) {
    const client = held.use(await connect(`${url}/ws`, { token: `user-${at}` }));
    const member = { room: client.channel("room:1"), heard: [] as unknown[], events: [] as string[] };
    member.room.on("message", (text) => void member.heard.push(text));
    client.on("disconnect", () => void member.events.push("disconnect"));
    client.on("reconnect", ({ moved }) => void member.events.push(moved ? "moved" : "reconnect"));
    await member.room.subscribe();
    members.push(member);
  }
  let isReloaded = false;
  const reloading = runChild(programOf("node"), reload, { ...options, timeoutMs: PATIENCE_MS })
    .finally(() => isReloaded = true);
  const sent: string[] = [];
  while (!isReloaded) {
    sent.push(`${sent.length}`);
    await members[sent.length % CLIENTS].room.publish(sent.at(-1));
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  expect(await reloading).toMatchObject({ code: 0 });
  await until("all have each message", () => members.every(({ heard }) => heard.length >= sent.length));
  for (const { heard, events } of members) {
    expect(heard).toEqual(sent);
    expect([...new Set(events)]).toEqual(["moved"]);
  }
}, 3 * PATIENCE_MS);
