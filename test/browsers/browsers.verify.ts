/** The SDK in Firefox and WebKitGTK, on a WebSocket and over HTTP. */
import { expect, test } from "bun:test";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { build } from "esbuild";
import { Line } from "../alarms/line.ts";
import { LogNodes, numbers } from "../support/log_nodes.ts";
import { openIn, OTHER_BROWSERS } from "../support/other_browsers.ts";
import { ROOT } from "../support/runtimes.ts";
import { until } from "../support/until.ts";

/** Resolves with the page's address, and with what it has last posted as `seen`. */
async function servePage(held) {
  const entryPoints = [`${ROOT}/test/browsers/page.ts`];
  const { outputFiles } = await build({
    entryPoints,
    bundle: true,
    write: false,
    format: "esm",
    target: "es2022",
  });
  const page = { seen: undefined };
  const server = createServer(async (request, response) => {
    if (request.url === "/seen") {
      page.seen = await json(request).catch(() => page.seen);
      response.end();
    } else if (request.url === "/page.js") {
      response.setHeader("content-type", "text/javascript").end(outputFiles[0].text);
    } else {
      const html = '<!doctype html><meta charset="utf-8"><script type="module" src="/page.js"></script>';
      response.setHeader("content-type", "text/html").end(html);
    }
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  held.defer(() => void server.close().closeAllConnections());
  return Object.assign(page, { url: `http://127.0.0.1:${server.address().port}/` });
}

test.each(OTHER_BROWSERS.flatMap((browser) => [[browser, "WebSocket"], [browser, "HTTP"]]))(
  "a page in %s loses nothing over %s, through a cut and a deploy",
  async (browser, way) => {
    await using held = new AsyncDisposableStack();
    const channels = { "*": { history: { entries: 1_000 } } };
    const all = held.use(await LogNodes.start(3, { channels }, { httpClients: true }));
    const [first, second, { cluster }] = all.nodes;
    let target = first;
    const line = held.use(await Line.open(() => target.listener.port));
    const page = await servePage(held);
    await openIn(browser, `${page.url}?port=${line.port}&way=${way}`, held);
    await until("the subscription", () => page.seen?.recovered.length > 0, 90_000);

    const sent = [];
    const say = async (count) => {
      for (const number of numbers(sent.length, sent.length + count)) {
        sent.push(`${number}: grüße 🚢`);
        await cluster.channel("room").publish(sent.at(-1));
      }
    };
    const echoes = async () =>
      (await cluster.channel("echo").history({ last: 1_000 })).map(({ data }) => data);
    const hasAll = async () =>
      page.seen.texts.length >= sent.length && (await echoes()).length >= sent.length;
    const settle = () => until("all messages and their echoes", hasAll);
    await say(20);
    await settle();

    const file = randomBytes(3_000_000);
    await cluster.routeMessage(page.seen.connectionId, new Uint8Array([0, 1, 255]));
    const { outcome } = await cluster.deliverStream(page.seen.connectionId, new Blob([file]).stream());
    expect(outcome).toBe("acknowledged");

    line.isAway = true;
    line.cut();
    await say(50);
    await until("the page to notice", () => page.seen.disconnects > 0);
    line.isAway = false;
    await settle();

    const { disconnects } = page.seen;
    target = second;
    await Promise.all([first.cluster.shutdown(), say(50)]);
    await say(1);
    await settle();

    expect(await echoes()).toEqual(sent);
    expect(page.seen).toMatchObject({
      texts: sent,
      disconnects,
      bytes: [[0, 1, 255]],
      streams: [createHash("sha256").update(file).digest("base64")],
      errors: [],
    });
    expect(page.seen.recovered.slice(1)).not.toContain(false);
  },
  240_000,
);
