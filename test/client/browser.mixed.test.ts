/** Nodes and web pages in a real browser. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { type Cluster, createCluster, flotillaRoutes, listen, type Listener, serve } from "../../mod.ts";
import { Hono, type HonoApp } from "../../src/lib/runtime/packages/hono.ts";
import type { ServerBindings } from "../../src/server/sockets/contract.ts";
import { openBrowser, type TestBrowser, withoutBrowser } from "../support/browser.ts";
import { freePort } from "../support/free_port.ts";
import { serveNode } from "../support/served_node.ts";
import { until } from "../support/until.ts";

const START_MS_MAX = 60_000;
const PATIENCE_MS = 30_000;

/**
 * A page that lists the events of its socket, one per line, for example `text hello`, `bytes 0 1 255`, `open`
 * or `closed 1006`.
 */
const pageFor = (port: number): string =>
  `<!doctype html>
<meta charset="utf-8"><link rel="icon" href="data:,"><title>Flotilla</title><ul></ul>
<script type="module">
  const show = (text) => document.querySelector("ul").append(
    Object.assign(document.createElement("li"), { textContent: text }),
  );
  const socket = new WebSocket("ws://127.0.0.1:${port}/ws?id=page");
  socket.binaryType = "arraybuffer";
  socket.onopen = () => (show("open"), socket.send("grüße from the page"));
  socket.onmessage = ({ data }) =>
    show(typeof data === "string" ? "text " + data : "bytes " + new Uint8Array(data).join(" "));
  socket.onclose = ({ code }) => show("closed " + code);
</script>`;

/** Serves `/page`, which connects to the node on `nodePort`. `more` adds further routes. */
async function servePage(port: number, nodePort: number, more?: HonoApp<ServerBindings>): Promise<Listener> {
  const app = new Hono<ServerBindings>().get("/page", (c) => c.html(pageFor(nodePort)));
  return await listen({ port, fetch: (more === undefined ? app : app.route("/", more)).fetch });
}

describe.skipIf(withoutBrowser)("a page in a browser", () => {
  let browser: TestBrowser;
  let near: Cluster;
  let far: Cluster;
  let port: number;
  const heard: unknown[] = [];
  /** Functions that stop what the tests have started. They are called in reverse order. */
  const ends: (() => PromiseLike<void>)[] = [];

  beforeAll(async () => {
    browser = await openBrowser();
    ends.push(() => browser[Symbol.asyncDispose]());
    port = await freePort();
    const farPort = await freePort();
    const here = createCluster({ nodeId: "near", nodePort: port, dev: true });
    const nodes = [`ws://127.0.0.1:${port}`];
    const there = createCluster({ nodeId: "far", nodePort: farPort, nodes, dev: true });
    const routes = flotillaRoutes(here, { onMessage: (id, data) => void heard.push([id, data]) });
    for (const listener of [await servePage(port, port, routes), await serve(there, { port: farPort })]) {
      ends.push(() => listener.close());
    }
    [near, far] = [here, there];
    for (const cluster of [near, far]) {
      ends.push(async () => void await cluster.shutdown());
      await cluster.start();
    }
  }, START_MS_MAX);

  afterAll(async () => {
    for (const end of ends.reverse()) await end();
  }, START_MS_MAX);

  test("a web page receives messages from another node, and sends messages to its own node", async () => {
    const { page, complaints } = await browser.open(`http://127.0.0.1:${port}/page`);
    await until("its own node has received the message", () => heard.length === 1);
    expect(heard).toEqual([["page", "grüße from the page"]]);
    await until("the far node knows where it is", () => far.getConnectionNodeId("page") === "near");
    expect(await far.routeMessage("page", "hello, 🚢")).toBe(true);
    expect(await far.routeMessage("page", new Uint8Array([0, 1, 255]))).toBe(true);
    await page.getByText("bytes").waitFor();
    expect(await page.getByRole("listitem").allTextContents()).toEqual([
      "open",
      "text hello, 🚢",
      "bytes 0 1 255",
    ]);
    expect(complaints).toEqual([]);
    await page.context().close();
    await until(
      "the nodes know that the page has disconnected",
      () => far.getConnectionNodeId("page") === undefined,
    );
  }, PATIENCE_MS);

  test("a web page from another origin cannot connect to a node", async () => {
    // With `dev`, a node admits all pages of this machine.
    const options = { nodeId: "strict", secret: "a secret of 32 characters or more", raft: false };
    await using node = await serveNode(options, { authenticate: () => ({}) });
    const stranger = await servePage(0, node.listener.port);
    ends.push(() => stranger.close());
    const { page } = await browser.open(`${stranger.url}/page`);
    await page.getByText("closed").waitFor();
    expect(await page.getByRole("listitem").allTextContents()).toEqual(["closed 1006"]);
    expect(node.cluster.stats().rejected.origin).toBe(1);
    await page.context().close();
  }, PATIENCE_MS);
});
