/** Tests `flotilla/vite` in Vite's own server. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { readdirSync } from "node:fs";
import { createServer as createHttpServer } from "node:http";
import {
  createLogger,
  createServer,
  type InlineConfig,
  preview,
  resolveConfig,
  type ViteDevServer,
} from "vite";
import { connect, createCluster, type NodeModule, type ServableCluster, silentLogger } from "../../mod.ts";
import { flotilla } from "../../src/addons/vite/mod.ts";
import { errorOf } from "../support/code_of.ts";
import { freePort } from "../support/free_port.ts";
import { emptyFolder, type Folder } from "../support/getting.ts";
import { until } from "../support/until.ts";

let folder: Folder, port: number, nodes: ServableCluster[], warnings: string[];
const ends: (() => unknown)[] = [];
beforeEach(async () => {
  folder = emptyFolder();
  port = await freePort();
  nodes = [];
  warnings = [];
});
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end();
  await folder[Symbol.asyncDispose]();
});

function newNode(): NodeModule {
  const channels = { "room:*": { history: { entries: 100 } }, gauge: { latest: true } };
  const cluster = createCluster({
    dev: true,
    dataDir: `${folder.path}/kept`,
    channels,
    logger: silentLogger,
  });
  nodes.push(cluster);
  return { cluster, authenticate: () => ({ userId: "ann" }) };
}

function configOf(load: () => NodeModule, server: InlineConfig["server"] = {}): InlineConfig {
  const note = (line: string): void => void warnings.push(line), address = { host: "127.0.0.1", port };
  return {
    root: folder.path,
    configFile: false,
    customLogger: { ...createLogger("silent"), warn: note, error: note },
    plugins: [flotilla(load)],
    server: { ...address, ...server },
    preview: address,
  };
}

async function viteWith(...args: Parameters<typeof configOf>): Promise<ViteDevServer> {
  const vite = await createServer(configOf(...args));
  ends.push(() => vite.close());
  return vite.httpServer === null ? vite : await vite.listen();
}

async function signedInUser(): Promise<string | null> {
  await using client = await connect(`ws://127.0.0.1:${port}/ws`, { reconnect: false });
  return client.userId;
}

test("the node shares its port with hot reloading", async () => {
  await viteWith(newNode);
  const reloading = new WebSocket(`ws://127.0.0.1:${port}/`, "vite-hmr");
  const greeting = await new Promise<MessageEvent>((resolve) => reloading.onmessage = resolve);
  reloading.close();
  expect([JSON.parse(greeting.data).type, await signedInUser()]).toEqual(["connected", "ann"]);
});

test("each restart replaces the node, and a client gets every message once", async () => {
  const vite = await viteWith(newNode), heard: unknown[] = [];
  await using client = await connect(`ws://127.0.0.1:${port}/ws`);
  client.channel("room:1").on("message", (data) => heard.push(data));
  await client.channel("room:1").subscribe();
  for (const text of ["one", "two"]) {
    await vite.restart();
    await nodes.at(-1)?.channel("room:1").publish(text);
    await until("the client has the message", () => heard.includes(text));
  }
  expect([heard, nodes.map(({ running }) => running)]).toEqual([["one", "two"], [false, false, true]]);
  await vite.close();
  expect([nodes.at(-1)?.running, warnings]).toEqual([false, []]);
});

test("a restart keeps the latest value that was published just before it", async () => {
  const vite = await viteWith(newNode), gauge = () => (nodes.at(-1) as ServableCluster).channel("gauge");
  await gauge().history();
  for (const value of ["1", "2"]) await gauge().publish(value);
  await vite.restart();
  expect((await gauge().history()).at(-1)?.data).toBe("2");
});

test("a node keeps running through a restart that does not run its module again", async () => {
  const module = newNode(), vite = await viteWith(() => module);
  await vite.restart();
  expect([await signedInUser(), warnings]).toEqual(["ann", []]);
  await vite.close();
  expect(module.cluster.running).toBe(false);
});

test("in middleware mode, the node lives as long as the server of hot reloading", async () => {
  const server = createHttpServer().listen(port, "127.0.0.1"), module = newNode();
  ends.push(() => server.close());
  for (const _ of ["the start", "a restart, as Nuxt does it"]) {
    const vite = await viteWith(() => module, { middlewareMode: true, ws: { server } });
    expect(await signedInUser()).toBe("ann");
    await vite.close();
  }
  server.close();
  await until("the node has stopped", () => !module.cluster.running);
});

test("without a server, no node runs, and only a tool without hot reloading gets no warning", async () => {
  await viteWith(newNode, { middlewareMode: true, ws: false });
  expect(warnings).toEqual([]);
  await viteWith(newNode, { middlewareMode: true, ws: { host: "127.0.0.1", port } });
  expect([nodes, warnings]).toEqual([[], [expect.stringContaining("call attach()")]]);
});

test("Vite does not serve the node's files, whatever their folder is named", async () => {
  folder.write("notes.txt", "public");
  await viteWith(newNode);
  await nodes[0]?.channel("room:1").publish("private");
  const files = readdirSync(`${folder.path}/kept`).map((name) => `kept/${name}`);
  expect(files).toContainEqual(expect.stringMatching(/\.db$/));
  for (const file of ["notes.txt", ...files]) {
    for (const path of [`/${file}`, `/${file}?import&raw`, `/@fs${folder.path}/${file}`]) {
      const response = await fetch(`http://127.0.0.1:${port}${path}`);
      await response.arrayBuffer();
      expect([path, response.status]).toEqual([path, file === "notes.txt" ? 200 : 403]);
    }
  }
});

test.each([[{}], [{ deny: ["*.txt"] }]])(
  "with server.fs %j, Vite denies what it would without the plugin",
  async (fs) => {
    const deniedBy = async (config: InlineConfig) => (await resolveConfig(config, "serve")).server.fs.deny;
    const config = configOf(newNode, { fs });
    const without = await deniedBy({ ...config, plugins: [] });
    expect((await deniedBy(config)).slice(0, without.length)).toEqual(without);
  },
);

test("vite preview runs the node, too", async () => {
  folder.write("dist/index.html", "built");
  const vite = await preview(configOf(newNode));
  ends.push(() => vite.close());
  expect(await signedInUser()).toBe("ann");
});

test("the plugin refuses what is no function, and a module without a node", async () => {
  expect(() => flotilla(Promise.resolve() as never)).toThrow("pass a function");
  expect((await errorOf(viteWith(() => ({ node: 1 }) as never))).message).toMatch("under the name cluster");
});
