/** Bundles the worker of docs/brokers.md from the npm package, with nothing left out, and runs it in workerd. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdirSync, symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import { connect, createCluster, serve } from "../../mod.ts";
import { runChild } from "../support/child.ts";
import { emptyFolder, type Folder, packedTarball } from "../support/getting.ts";
import { ROOT } from "../support/runtimes.ts";
import { snippetWith } from "../support/snippets.ts";
import { until } from "../support/until.ts";
import { startWorker } from "../support/workerd.ts";

const TIMEOUT_MS = 170_000;
const SECRET = "only the nodes and the worker know";

describe.each([
  ["no other package", []],
  ["the packages of Redis and RabbitMQ", [
    "redis",
    "@redis/client",
    "@upstash/redis",
    "@cloudamqp/amqp-client",
  ]],
])("a worker in a project with %s", (_what: string, packages: string[]) => {
  let project: Folder;
  beforeAll(async () => {
    project = emptyFolder();
    project.write("package.json", '{ "private": true, "type": "module" }');
    const args = ["install", "--no-audit", "--no-fund", "--prefer-offline", await packedTarball()];
    expect(await runChild("npm", args, { cwd: project.path, timeoutMs: TIMEOUT_MS })).toMatchObject({
      code: 0,
    });
    for (const name of packages) {
      const link = join(project.path, "node_modules", name);
      mkdirSync(dirname(link), { recursive: true });
      symlinkSync(join(ROOT, "node_modules", name), link);
    }
  }, TIMEOUT_MS);
  afterAll(() => project[Symbol.asyncDispose]());

  test("the guide's worker reaches a client of a node, and leaves the cluster in good order", async () => {
    await using held = new AsyncDisposableStack();
    const cluster = createCluster({ secret: SECRET }), heard: unknown[] = [], left: string[] = [];
    const listener = await serve(cluster, { port: 0, authenticate: () => ({ userId: "alice" }) });
    held.defer(() => cluster.shutdown({ force: true }).then(() => listener.close()));
    await cluster.start();
    cluster.on("nodedown", ({ reason }) => void left.push(reason));
    const url = listener.url.replace("http", "ws");
    held.use(await connect(`${url}/ws`)).on("message", (text) => void heard.push(text));

    const file = project.write("worker.js", snippetWith("docs/brokers.md", "// worker.js"));
    const env = { NODE_URL: url, CLUSTER_SECRET: SECRET };
    const worker = held.use(await startWorker(file, undefined, { env, external: [] }));
    expect(await (await fetch(worker.url)).json()).toEqual({ connections: 1, unknown: 0 });
    await until("alice has the message, and the guest has left", () => heard.length > 0 && left.length > 0);
    expect([heard, left]).toEqual([["Your report is ready."], ["left"]]);
  }, TIMEOUT_MS);

  test("a worker with engine is told that it cannot reach Redis over TCP", async () => {
    const program = `import { createCluster } from "flotilla";
export default {
  async fetch() {
    const guest = createCluster({ guest: true, engine: "redis://127.0.0.1:1", secret: "${SECRET}" });
    return new Response(await guest.start().catch(({ code, message }) => code + ": " + message));
  },
};`;
    await using worker = await startWorker(project.write("engine.js", program), undefined, { external: [] });
    expect(await (await fetch(worker.url)).text()).toMatch(/^unsupported: .*bundle for a worker/);
  }, TIMEOUT_MS);
});
