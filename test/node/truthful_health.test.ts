import { describe, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { createCluster, silentLogger } from "../../mod.ts";
import { emptyFolder, removeFolders } from "../raft/storage/folders.ts";
import { CERTIFICATE, PRIVATE_KEY } from "../support/certificates.ts";
import { freePort } from "../support/free_port.ts";
import { serveNode } from "../support/served_node.ts";
import { SimCluster } from "../support/sim_cluster.ts";
import { until } from "../support/until.ts";

const secret = "only the nodes know", logger = silentLogger;

function logTo(lines) {
  const add = (message, fields) => lines.push(`${message} ${JSON.stringify(fields)}`);
  return { ...silentLogger, warn: add, error: add };
}

async function get(node, path, init) {
  const response = await fetch(node.listener.url + path, init);
  return `${response.status} ${await response.text()}`;
}

describe("a starting node", () => {
  test.each([["secret", "the secret of another cluster"], ["clusterName", "another"]])(
    "is not ready while the nodes that answer have another %s, and is once one admits it",
    async (option, value) => {
      const port = await freePort(), wrong = { secret, logger, [option]: value };
      await using running = await serveNode({ nodeId: "a", secret, logger });
      const nodes = [running.url, `ws://127.0.0.1:${port}`];
      await using node = await serveNode({ ...wrong, nodeId: "b", nodes });
      await until("it is refused", async () => (await get(node, "/readyz")).includes(option));
      expect(await get(node, "/readyz")).toMatch(/^503/);
      expect(await get(running, "/readyz")).toMatch(/^200/);
      await using _friend = await serveNode({ ...wrong, nodeId: "c", nodes: [node.url] }, { port });
      await until("it is ready", async () => await get(node, "/readyz") === '200 {"status":"ready"}');
    },
  );

  test("is not ready while it does not trust the certificate of the node that answers", async () => {
    const folder = emptyFolder(), tls = { certFile: join(folder, "cert"), keyFile: join(folder, "key") };
    writeFileSync(tls.certFile, CERTIFICATE);
    writeFileSync(tls.keyFile, PRIVATE_KEY);
    await using running = await serveNode({ nodeId: "a", secret, logger }, { tls });
    await using node = await serveNode({ nodeId: "b", secret, logger, nodes: [running.url] });
    await until("it is refused", async () => /^503.*certificate/.test(await get(node, "/readyz")));
    removeFolders();
  });

  test("is ready if it is merely the first", async () => {
    await using node = await serveNode({
      nodeId: "a",
      secret,
      logger,
      nodes: [`ws://127.0.0.1:${await freePort()}`],
    });
    await until("it is ready", async () => await get(node, "/readyz") === '200 {"status":"ready"}');
  });

  test.each([[0, "false"], [60_000, "true"]])(
    "that is refused after %d ms has ready: %s",
    async (afterMs, ready) => {
      const sim = new SimCluster(1), transport = sim.hub.transport("a");
      const cluster = createCluster({
        nodeId: "a",
        secret,
        logger,
        clock: sim.clock.view(),
        transportType: transport,
      });
      await sim.settle(cluster.start());
      await sim.clock.advance(afterMs);
      transport.refusal = "wrong password";
      await sim.clock.advance(120_000);
      expect([String(cluster.ready), cluster.warnings]).toEqual([ready, ["wrong password"]]);
      await sim.settle(cluster.shutdown());
    },
  );
});

test("the view lists a node that has crashed as down, and omits nodes and guests that have left", async () => {
  const sim = new SimCluster(2), a = await sim.node("a"), crashing = await sim.node("crashing");
  const leaving = [await sim.node("leaving"), await sim.node("guest", { guest: true })];
  await sim.whole();
  crashing.clock.pause();
  for (const { cluster } of leaving) await sim.settle(cluster.shutdown());
  await sim.clock.advance(6_000);
  expect(a.cluster.view().nodes.map(({ nodeId, status }) => `${nodeId} ${status}`)).toEqual([
    "a up",
    "crashing down",
  ]);
  crashing.clock.resume();
  await sim.stop();
});

test("a node does not warn that it cannot reach a node that has left", async () => {
  const lines = [], unused = `ws://127.0.0.1:${await freePort()}`;
  const leaving = await serveNode({ nodeId: "a", secret, logger }, { port: await freePort() });
  await using node = await serveNode({ nodeId: "b", secret, logger: logTo(lines), nodes: [leaving.url] });
  await until("they meet", () => node.cluster.view().nodes.length === 2);
  await leaving[Symbol.asyncDispose]();
  // Two warnings of another node, one after the other, show that the time for a warning has passed.
  for (const count of [1, 2]) {
    const others = [];
    await using _other = await serveNode({
      nodeId: `c${count}`,
      secret,
      logger: logTo(others),
      nodes: [unused],
    });
    await until("another node warns", () => others.join().includes("cannot reach"));
  }
  expect(lines.join()).not.toContain("cannot reach");
}, 30_000);

test("/healthz tells of a lost majority, and POST /api/recover mends it", async () => {
  const options = { secret, logger, bootstrapExpect: 2 };
  await using a = await serveNode({ ...options, nodeId: "a" }, { apiTokens: { all: "all", send: "send" } });
  const b = await serveNode({ ...options, nodeId: "b", nodes: [a.url] });
  await a.cluster.state.set("k", "v");
  await b[Symbol.asyncDispose]();
  await until(
    "it warns",
    async () => /^200.*majority.*\/api\/recover/.test(await get(a, "/healthz")),
  );
  const recover = (token) =>
    get(a, "/api/recover", { method: "POST", headers: { authorization: `Bearer ${token}` } });
  expect(await recover("send")).toMatch(/^403/);
  expect(await recover("all")).toMatch(/^200 {"recovered":true,"revision":\d+}$/);
  expect(await a.cluster.state.set("k", "w")).toBeGreaterThan(1);
  await until("the warning is gone", async () => await get(a, "/healthz") === '200 {"status":"ok"}');
}, 30_000);

describe("options that are probably mistakes", () => {
  test("whitespace around the secret causes a warning that does not show the secret", () => {
    const lines = [];
    createCluster({ nodeId: "a", secret: `${secret}\n`, logger: logTo(lines) });
    expect(lines).toEqual([expect.stringMatching(/whitespace.*"secret"/)]);
    expect(lines[0]).not.toContain(secret);
  });

  test("nodes whose `channels` differ connect, and warn; defaults that are spelt out make no difference", async () => {
    const sim = new SimCluster(3), lines = [];
    await sim.node("a", { channels: { "room:*": { presence: true } }, logger: logTo(lines) });
    await sim.node("same", { channels: { "room:*": { leaveDelayMs: 5_000, presence: true } } });
    await sim.node("other", {});
    await sim.whole();
    await sim.clock.advance(100);
    expect(lines).toEqual([expect.stringMatching(/differs.*"channels".*room:\*.*"peer":"other"/)]);
    await sim.stop();
  });
});
