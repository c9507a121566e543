/** Installs the package in the slow ways: from a git URL, and beside the tools of CommonJS projects. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { cpSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { runChild, startChild } from "../support/child.ts";
import { freePort } from "../support/free_port.ts";
import { emptyFolder, freshClone, programImporting, shareNodeModules } from "../support/getting.ts";
import { commandFor, programOf, ROOT, RUNTIMES } from "../support/runtimes.ts";
import { readmeSnippet } from "../support/snippets.ts";
import { textOf } from "../support/source.ts";
import { until } from "../support/until.ts";

const TIMEOUT_MS = 600_000;
const NPM = ["install", "--no-audit", "--no-fund", "--prefer-offline"];

async function succeed(project, command, args) {
  const { code, output } = await runChild(command, args, { cwd: project.path, timeoutMs: TIMEOUT_MS });
  expect(code === 0 ? "" : output).toBe("");
  return output;
}

function newProject() {
  const project = emptyFolder();
  project.write("package.json", '{ "private": true }');
  return project;
}

/** Runs the first chat of the README with one server on each of `runtimes`. */
async function expectChat(project, runtimes) {
  const first = await freePort(), heard = [], sockets = [];
  const program = project.write("server.mjs", readmeSnippet("js", 0).replaceAll("8080", `${first}`));
  await using started = new AsyncDisposableStack();
  for (const runtime of runtimes) {
    const port = sockets.length === 0 ? first : await freePort();
    const command = commandFor(runtime, program, [`${port}`]);
    await started.use(startChild(...command, { cwd: project.path })).waitFor(/Open /);
    await until("the port is open", async () => {
      const socket = new WebSocket(`ws://127.0.0.1:${port}/ws`);
      socket.onmessage = ({ data }) => heard.push(`${data} to ${port}`);
      await Promise.race([once(socket, "open"), once(socket, "close")]).catch(() => {});
      return socket.readyState === WebSocket.OPEN && sockets.push(socket) > 0;
    });
    started.defer(() => sockets.forEach((socket) => socket.close()));
  }
  await until("each client hears each client", () => {
    sockets.forEach((socket, index) => socket.send(`from ${index}`));
    return new Set(heard).size === runtimes.length ** 2;
  });
}

describe("installed from a git URL", () => {
  let repository, url;
  beforeAll(() => {
    repository = freshClone();
    const identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"];
    for (const args of [["init"], ["add", "-A", "--force"], [...identity, "commit", "-m", "test"]]) {
      execFileSync("git", args, { cwd: repository.path, stdio: "ignore" });
    }
    url = `git+file://${repository.path}`;
  });
  afterAll(() => repository[Symbol.asyncDispose]());

  test("after npm install, the first chat of the README runs on all runtimes", async () => {
    await using project = newProject();
    await succeed(project, "npm", [...NPM, url]);
    await expectChat(project, RUNTIMES);
  }, TIMEOUT_MS);

  test("after bun add, the first chat of the README runs on Bun", async () => {
    await using project = newProject();
    await succeed(project, programOf("bun"), ["add", url]);
    await expectChat(project, ["bun", "bun"]);
  }, TIMEOUT_MS);
});

describe("installed from the tarball into a CommonJS project", () => {
  let project;
  const tool = (path, ...args) => succeed(project, programOf("node"), [join("node_modules", path), ...args]);
  beforeAll(async () => {
    project = newProject();
    await using repository = freshClone();
    shareNodeModules(repository);
    const packed = await succeed(repository, "npm", ["pack", "--silent", "--pack-destination", project.path]);
    const tools = ["jest@30", "jest-environment-jsdom@30", "typescript@5", "socket.io@4", "hono@5"];
    await succeed(project, "npm", [...NPM, `./${packed.trim().split("\n").at(-1)}`, ...tools]);
  }, TIMEOUT_MS);
  afterAll(() => project[Symbol.asyncDispose]());

  test("the first chat of the README runs on all runtimes", () => expectChat(project, RUNTIMES), TIMEOUT_MS);

  test.each(["commonjs", "node16", "nodenext"])(
    "TypeScript 5 finds all types with module %s",
    async (module) => {
      const source = `import { createCluster } from "flotilla";
import { connect } from "flotilla/client";
import { ClusterManager } from "flotilla/parts";
import { createAdapter } from "flotilla/socket.io";
import { MemoryHub } from "flotilla/testing";
import { createTransport } from "flotilla/transports";
const cluster: ClusterManager = createCluster({ nodeId: "a" });
void [cluster, connect, createAdapter(createCluster({ nodeId: "b" })), MemoryHub, createTransport];
`;
      const flags = ["--strict", "--noEmit", "--skipLibCheck", "--target", "es2022", "--module", module];
      const types = ["--typeRoots", join(ROOT, "node_modules/@types"), "--types", "node"];
      await tool("typescript/lib/tsc.js", ...flags, ...types, project.write("main.ts", source));
    },
    TIMEOUT_MS,
  );

  test("Jest runs nodes, the SDK and the Socket.IO adapter at its default settings", async () => {
    const [, ...twoNodes] = programImporting("flotilla").split("\n");
    project.write(
      "server.test.js",
      `const { createCluster, serve } = require("flotilla");
const { connect } = require("flotilla/client");
test("two nodes", async () => {\n${twoNodes.join("\n")}\n}, 30_000);
test("the SDK, streams and the disk", async () => {
  const cluster = createCluster({ nodeId: "a", dev: true, dataDir: "data" });
  const adapter = require("flotilla/socket.io").createAdapter(cluster);
  const listener = await serve(cluster, { port: 0, onRequest: (_id, data) => data });
  await cluster.start();
  expect(await new (require("socket.io").Server)({ adapter }).of("/").adapter.serverCount()).toBe(1);
  const client = await connect("ws://127.0.0.1:" + listener.port + "/ws");
  expect([...await client.request(Buffer.of(1, 2))]).toEqual([1, 2]);
  const text = new Promise((resolve) => client.on("stream", (stream) => resolve(stream.text())));
  await cluster.routeStream(client.connectionId, new Blob(["streamed"]).stream());
  expect(await text).toBe("streamed");
  await cluster.state.set("key", "value");
  expect(Buffer.from((await cluster.state.get("key")).value).toString()).toBe("value");
  client.close();
  await cluster.shutdown();
  await listener.close();
}, 30_000);
`,
    );
    project.write(
      "page.test.js",
      `/** @jest-environment jsdom */
test("the SDK loads", () => expect(typeof require("flotilla/client").connect).toBe("function"));
`,
    );
    const output = await tool("jest/bin/jest.js", "--runInBand");
    expect(output).toContain("routed true hello");
    expect(output).not.toContain("flotilla:");
  }, TIMEOUT_MS);
});

test(
  "the steps of the Dockerfile install the command from the checkout, with the clients of the brokers",
  async () => {
    await using clone = freshClone();
    await using image = emptyFolder();
    const dockerfile = textOf("examples/deploy/Dockerfile").replaceAll("\\\n", "");
    const [build, install] = [...dockerfile.matchAll(/^RUN (npm .*)/gm)].map(([, line]) => line);
    const sent = [...textOf(".dockerignore").matchAll(/^!(.*)/gm)].map(([, name]) => name);
    for (const name of sent) cpSync(join(clone.path, name), join(image.path, name), { recursive: true });
    await succeed(image, "sh", ["-c", build]);
    await using prefix = emptyFolder();
    const tarball = readdirSync(image.path).find((name) => name.endsWith(".tgz"));
    cpSync(join(image.path, tarball), join(prefix.path, "flotilla.tgz"));
    await succeed(prefix, "env", [
      `npm_config_prefix=${prefix.path}`,
      "sh",
      "-c",
      install.replaceAll("/tmp/", `${prefix.path}/`),
    ]);
    const nobody = `127.0.0.1:${await freePort()}`;
    for (const redis of [`redis://${nobody}`, `http://:token@${nobody}`]) {
      const flags = [
        "--dev",
        "--port=0",
        "--transport=hybrid",
        `--redis=${redis}`,
        `--rabbitmq=amqp://${nobody}`,
      ];
      await using node = startChild(join(prefix.path, "bin/flotilla"), ["serve", ...flags], {
        cwd: prefix.path,
      });
      await node.waitFor(/listening on/);
      await node.waitFor(/cannot connect to the broker/);
    }
  },
  TIMEOUT_MS,
);
