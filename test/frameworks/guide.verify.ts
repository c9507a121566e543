/** Runs the programs of docs/frameworks.md that have no example, with the packed package and the real frameworks. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { connect } from "../../mod.ts";
import { runChild, startChild } from "../support/child.ts";
import { freePort } from "../support/free_port.ts";
import type { Folder } from "../support/getting.ts";
import { startRedis } from "../support/redis.ts";
import { commandFor, programOf } from "../support/runtimes.ts";
import { userSnippets } from "../support/snippets.ts";
import { textOf } from "../support/source.ts";
import { until } from "../support/until.ts";
import { ENV, folderWithPackage, npm, TARBALL, TIMEOUT_MS } from "./project.ts";

/** Returns the guide's first program that contains `text`. */
function programWith(text: string): string {
  const found = userSnippets().find(({ file, code }) => file === "docs/frameworks.md" && code.includes(text));
  if (found === undefined) throw new Error(`docs/frameworks.md has no program with ${text}`);
  return found.code;
}

const APPLICATION =
  `export const userOf = async (request) => new URL(request.url).searchParams.get("token") ?? undefined;`;

const DEVELOPMENT = { ...ENV, NODE_ENV: "development" };

let project: Folder;
beforeAll(async () => {
  project = await folderWithPackage();
  project.write("package.json", '{ "private": true, "type": "module" }');
  project.write("realtime.js", programWith("// realtime.js"));
  project.write("accounts.js", APPLICATION);
  await npm(
    project.path,
    "install",
    "--no-audit",
    "--no-fund",
    `./${TARBALL}`,
    "elysia@1",
    "hono@4",
    "@hono/node-server@2",
    "redis@6",
    "vite@8",
  );
}, TIMEOUT_MS);
afterAll(() => project[Symbol.asyncDispose]());

const onDeno = (code: string): string => code.replace(/^Bun\.serve.*\n/m, programWith("Deno.serve("));

const SERVERS = [
  ["Hono", "bun", () => programWith('app.route("/"')],
  ["Hono", "deno", () => onDeno(programWith('app.route("/"'))],
  ["Hono", "node", () => programWith("@hono/node-server")],
  ["Elysia", "bun", () => programWith("new Elysia")],
  ["Bun.serve", "bun", () => programWith("routes: {")],
] as const;

test.each(SERVERS)(
  "with %s on %s, a client chats beside the application's routes until SIGTERM",
  async (_name, runtime, program) => {
    const port = await freePort(), url = `http://127.0.0.1:${port}`, heard: unknown[] = [];
    const file = project.write("server.js", program().replace("3000", `${port}`));
    await using server = startChild(...commandFor(runtime, file), { cwd: project.path, env: DEVELOPMENT });
    const textAt = (path: string) => fetch(url + path).then((response) => response.text(), () => "");
    await until(
      "the node is ready",
      async () => (await textAt("/flotilla/readyz")).includes('"ready"'),
    )
      .catch(() => expect(server.output).toBe("no problem"));
    expect(await textAt("/api/hello")).toBe("hello");

    await using client = await connect(`ws://127.0.0.1:${port}/ws`, { token: "ann", reconnect: false });
    const room = client.channel("room:1");
    room.on("message", (data, { userId }) => heard.push([userId, data]));
    await room.subscribe();
    await room.publish("from a page");
    await (await fetch(`${url}/flotilla/api/channels/room:1`, {
      method: "POST",
      body: "from a backend",
      headers: { "content-type": "text/plain" },
    })).text();
    await until("both messages have arrived", () => heard.length === 2);
    expect(heard.flat().filter(Boolean)).toEqual(["ann", "from a page", "from a backend"]);
    server.signal("SIGTERM");
    const { code, output } = await server.ended();
    expect([code, output.includes("flotilla: ") && output]).toEqual([0, false]);
  },
  TIMEOUT_MS,
);

async function statusOf(url: string, init?: RequestInit): Promise<number | undefined> {
  const response = await fetch(url, init).catch(() => undefined);
  await response?.arrayBuffer();
  return response?.status;
}

test.each(SERVERS)("with %s on %s and no NODE_ENV, the API is closed", async (name, runtime, program) => {
  await using redis = await startRedis();
  const port = await freePort(), url = `http://127.0.0.1:${port}/flotilla`;
  const file = project.write("server.js", program().replace("3000", `${port}`));
  const env = { ...ENV, REDIS_URL: redis.url, CLUSTER_SECRET: "a secret that is long enough for a test" };
  await using server = startChild(...commandFor(runtime, file), { cwd: project.path, env });
  await until("the node is ready", async () => await statusOf(`${url}/readyz`) === 200)
    .catch(() => expect(server.output).toBe("no problem"));
  expect(await statusOf(`${url}/api/channels/room:1`, { method: "POST", body: "forged" })).toBe(403);
  const hasRunOn = name === "Hono" && runtime === "node";
  expect([
    await statusOf(`${url}/console`),
    await statusOf(`${url}/metrics`),
    await statusOf(`${url}/logs/room:1`),
  ])
    .toEqual(hasRunOn ? [200, 403, 403] : [404, 404, 404]);
}, 60_000);

test("without NODE_ENV, a node with Redis and no secret does not start", async () => {
  await using redis = await startRedis();
  const env = { ...ENV, REDIS_URL: redis.url };
  const { code, output } = await runChild(programOf("node"), ["realtime.js"], { cwd: project.path, env });
  expect([code, output]).toEqual([1, expect.stringMatching(/FlotillaError.*secret/)]);
}, 60_000);

test.each(["dev", "preview"])("vite %s admits its own page", async (command) => {
  const port = await freePort(), origin = `http://127.0.0.1:${port}`;
  project.write("dist/index.html", "built");
  project.write(
    "vite.config.js",
    programWith("// vite.config.js").replace(/^.*@sveltejs.*\n|sveltekit\(.*?\}\), /gm, ""),
  );
  const args = ["node_modules/vite/bin/vite.js", command, "--host", "127.0.0.1", "--port", `${port}`];
  await using redis = await startRedis();
  const production = {
    REDIS_URL: redis.url,
    CLUSTER_SECRET: crypto.randomUUID(),
    PUBLIC_URL: `ws://127.0.0.1:${port}`,
  };
  const env = command === "dev" ? ENV : { ...ENV, ...production };
  await using server = startChild(programOf("node"), args, { cwd: project.path, env });
  await server.waitFor(/Local:/);
  const socket = new WebSocket(`ws://127.0.0.1:${port}/ws?token=ann`, { headers: { origin } } as never);
  const { type } = await new Promise<Event>((resolve) => socket.onopen = socket.onerror = resolve);
  socket.close();
  expect(type).toBe("open");
}, 60_000);

test.each(["next_chat", "svelte_dashboard", "nuxt_page"])(
  "the example %s chooses dev as the guide does",
  (name) => {
    const choiceIn = (code: string) => code.replace(/ \/\/.*/g, "").match(/const place =[^;]*;/)?.[0];
    expect(textOf(`examples/${name}/realtime.js`)).toContain(
      choiceIn(programWith("// realtime.js")) as string,
    );
  },
);

test("the guide's test of an application passes, and ends by itself", async () => {
  const file = project.write("chat.test.js", programWith("node:test"));
  const { code, output } = await runChild(programOf("node"), ["--test", file], {
    cwd: project.path,
    env: ENV,
  });
  expect([code, output]).toEqual([0, expect.stringContaining("pass 1")]);
}, TIMEOUT_MS);

test("Elysia's own WebSocket routes work beside the node", async () => {
  const port = await freePort(), own = '.ws("/own", { open: (ws) => ws.send("own") })';
  const program = programWith("new Elysia").replace("3000", `${port}`).replace("Elysia()", `Elysia()${own}`);
  const file = project.write("server.js", `${program}console.log("started");`);
  await using server = startChild(...commandFor("bun", file), { cwd: project.path, env: DEVELOPMENT });
  await server.waitFor(/started/);
  const socket = new WebSocket(`ws://127.0.0.1:${port}/own`);
  const { data } = await new Promise<MessageEvent>((resolve) => socket.onmessage = resolve);
  socket.close();
  expect(data).toBe("own");
}, 30_000);

test.each([
  ["next_chat/server.js", 'from "next"'],
  ["svelte_dashboard/vite.config.js", "// vite.config.js"],
  ["svelte_dashboard/server.js", "./build/index.js"],
  ["nuxt_page/nuxt.config.js", "// nuxt.config.js"],
  ["nuxt_page/server.js", "./.output/"],
])("the example %s has each line that the guide shows of it", (file, text) => {
  const lines = textOf(`examples/${file}`).split("\n");
  expect(programWith(text).split("\n").slice(1).filter((line) => !lines.includes(line))).toEqual([]);
});
