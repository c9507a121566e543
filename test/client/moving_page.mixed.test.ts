/** Tests how the SDK behaves in a real browser when its node shuts down or the browser goes offline. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createCluster, listen, type Listener, type ServableCluster, serve } from "../../mod.ts";
import { Hono } from "../../src/lib/runtime/packages/hono.ts";
import type { ServerBindings } from "../../src/server/sockets/contract.ts";
import { type BrowserPage, openBrowser, type TestBrowser, withoutBrowser } from "../support/browser.ts";
import { runChild, startChild } from "../support/child.ts";
import { commandFor, programOf, ROOT, RUNTIMES } from "../support/runtimes.ts";
import { share } from "../support/scale.ts";
import { until } from "../support/until.ts";

const PATIENCE_MS = 60_000;
const STREAM_BYTES = 300_001;

/** A page that connects to the URL in its query parameter `to`, and records events in `happened`. */
const PAGE = `<!doctype html>
<meta charset="utf-8"><link rel="icon" href="data:,"><title>Flotilla</title>
<script type="module">
  import { connect } from "/client.js";
  window.happened = [];
  const note = (text) => void happened.push(text);
  const client = window.client = await connect(new URLSearchParams(location.search).get("to"));
  client.on("message", (data) => note("message " + data));
  client.on("stream", async (stream) => note("stream of " + (await stream.bytes()).length));
  client.on("disconnect", ({ code }) => note("disconnect " + code));
  client.on("reconnect", ({ connectionId, nodeId }) => note("reconnect " + connectionId + " at " + nodeId));
  client.on("close", ({ code }) => note("close " + code));
  note("connect " + client.connectionId + " at " + client.nodeId);
</script>`;

/** Returns the events that the page has stored. */
async function happenedIn({ page }: BrowserPage): Promise<string[]> {
  return await page.evaluate<string[]>("window.happened ?? []");
}

describe.skipIf(withoutBrowser)("a page with the SDK", () => {
  let browser: TestBrowser;
  let far: ServableCluster;
  let farListener: Listener;
  let site: Listener;
  let heard: string[] = [];
  const folder = mkdtempSync(join(tmpdir(), "flotilla-page-"));

  beforeAll(async () => {
    browser = await openBrowser();
    const bundle = join(folder, "client.js");
    await runChild(programOf("bun"), [join(ROOT, "scripts/client_bundle.mjs"), bundle]);
    const app = new Hono<ServerBindings>()
      .get("/page", (c) => c.html(PAGE))
      .get("/client.js", (c) => c.body(readFileSync(bundle), 200, { "content-type": "text/javascript" }));
    site = await listen({ port: 0, fetch: app.fetch });
    far = createCluster({ nodeId: "far", raft: false, dev: true });
    farListener = await serve(far, {
      port: 0,
      origins: [site.url],
      onMessage: (_, data) => void heard.push(String(data)),
    });
    await far.start();
  }, PATIENCE_MS);
  beforeEach(() => {
    heard = [];
  });
  afterAll(async () => {
    await browser[Symbol.asyncDispose]();
    await far.shutdown({ force: true });
    await Promise.all([farListener.close(), site.close()]);
    rmSync(folder, { recursive: true });
  });

  async function open(nodePort: number, id: string, host = "127.0.0.1"): Promise<BrowserPage> {
    const to = encodeURIComponent(`ws://${host}:${nodePort}/ws?id=${id}`);
    const opened = await browser.open(`${site.url}/page?to=${to}`);
    await opened.page.waitForFunction("window.happened?.length === 1");
    return opened;
  }

  /** Sends a message and a stream to the page, and a message from the page to its node. */
  async function talk(opened: BrowserPage, id: string, nodeId: string): Promise<void> {
    await until("the far node knows where it is", () => far.getConnectionNodeId(id) === nodeId);
    expect(await far.deliver([id], "hello")).toEqual(new Map([[id, "delivered"]]));
    const bytes = new Blob([new Uint8Array(STREAM_BYTES)]).stream();
    expect(await far.deliverStream(id, bytes)).toMatchObject({
      outcome: "acknowledged",
      bytes: STREAM_BYTES,
    });
    await until("both have come", async () => {
      const latest = (await happenedIn(opened)).slice(-2);
      return latest.join() === `message hello,stream of ${STREAM_BYTES}`;
    });
  }

  describe.each([...share(RUNTIMES, 2, 3)])("with a node on %s", (runtime) => {
    test(
      "a page with the SDK moves to another node when its node shuts down, and loses none of its messages",
      async () => {
        const id = `page-${runtime}`;
        const farUrl = farListener.url.replace("http", "ws");
        await using near = startChild(...commandFor(runtime, `${ROOT}/test/client/page_node.ts`, [farUrl]));
        const [, port] = await near.waitFor(/^ready (\d+)$/m);
        const opened = await open(Number(port), id);
        await talk(opened, id, "near");
        await opened.page.evaluate("(n = 0, window.saying = setInterval(() => client.send('' + n++), 2), 0)");
        await near.waitFor(/^heard 20$/m);
        near.signal("SIGTERM");
        await near.waitFor(/^moved 1$/m);
        expect((await near.ended()).code).toBe(0);
        const said = await opened.page.evaluate<number>("(clearInterval(saying), n)");
        const heardAll = (): string[] => [
          ...[...near.output.matchAll(/^heard (\d+)$/mg)].map(([, number]) => number as string),
          ...heard,
        ];
        await until("all has been heard", () => heardAll().length >= said);
        expect(heardAll()).toEqual(Array.from({ length: said }, (_, number) => String(number)));
        await talk(opened, id, "far");
        expect(await happenedIn(opened)).toEqual([
          `connect ${id} at near`,
          "message hello",
          `stream of ${STREAM_BYTES}`,
          `reconnect ${id} at far`,
          "message hello",
          `stream of ${STREAM_BYTES}`,
        ]);
        expect(opened.complaints).toEqual([]);
        await opened.page.context().close();
      },
      PATIENCE_MS,
    );
  });

  test(
    "a page with the SDK keeps messages while it is offline, and sends them when it is online again",
    async () => {
      // The page reaches this machine as `elsewhere.test`, because connections to localhost stay open when
      // the browser is offline.
      const opened = await open(farListener.port, "traveller", "elsewhere.test");
      await talk(opened, "traveller", "far");
      await opened.page.context().setOffline(true);
      await opened.page.waitForFunction("!client.connected");
      await until("its node has noticed", () => far.getConnectionNodeId("traveller") === undefined);
      await opened.page.evaluate("(client.send('one'), client.send('two'), 0)");
      expect(heard).toEqual([]);
      await opened.page.context().setOffline(false);
      await until("it is heard", () => heard.length === 2);
      expect(heard).toEqual(["one", "two"]);
      await talk(opened, "traveller", "far");
      const [, , , lost, back] = await happenedIn(opened);
      expect(lost).toMatch(/^disconnect /);
      expect(back).toBe("reconnect traveller at far");
      expect(opened.complaints).toEqual([]);
      await opened.page.context().close();
    },
    PATIENCE_MS,
  );
});
