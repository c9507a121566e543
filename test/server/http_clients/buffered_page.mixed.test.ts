/** Chromium chats through a proxy that refuses WebSockets and holds each response back until it ends. */
import { describe, expect, test } from "bun:test";
import { buildSync } from "esbuild";
import { listen } from "../../../mod.ts";
import { openBrowser, withoutBrowser } from "../../support/browser.ts";
import { type Child, startChild } from "../../support/child.ts";
import { commandFor, ROOT, type Runtime, RUNTIMES } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";
import { startBalancer } from "./balancer.ts";

const WAIT_MS = 60_000;

/** Says numbers in a room with history and in one without, and notes all that it hears. */
const SCRIPT = `
  import { connect } from "./src/client/mod.ts";
  import { overHttp } from "./src/client/http/mod.ts";
  const query = new URLSearchParams(location.search), notes = { heard: {}, alarms: [], moves: 0, said: 0 };
  const first = () => window.notes ? {} : { at: query.get("at") };
  const client = await connect(query.get("to"), { token: query.get("user"), query: first, fallback: overHttp });
  client.on("reconnect", ({ moved }) => moved ? notes.moves++ : notes.alarms.push("reconnect"));
  for (const name of ["room:1", "live"]) {
    const room = client.channel(name);
    room.on("message", (data, { userId }) => (notes.heard[userId + " in " + name] ??= []).push(Number(data)));
    await room.subscribe();
    room.on("subscribed", ({ recovered }) => recovered || notes.alarms.push("a gap in " + name));
  }
  window.chat = async () => {
    for (; !window.isOver; notes.said++) {
      const say = (name) => client.channel(name).publish("" + notes.said, { timeoutMs: ${WAIT_MS} });
      await Promise.all(["room:1", "live"].map(say));
      await new Promise((resolve) => setTimeout(resolve, 30));
    }
  };
  window.notes = notes;`;

interface Notes {
  readonly heard: Record<string, number[]>;
  readonly alarms: string[];
  readonly moves: number;
  readonly said: number;
}

describe.skipIf(withoutBrowser)("pages behind a proxy that buffers", () => {
  test("chat through a rolling restart, and get each message once although polls are lost", async () => {
    await using stack = new AsyncDisposableStack();
    const stdin = { contents: SCRIPT, resolveDir: ROOT };
    const script = buildSync({ stdin, bundle: true, format: "esm", write: false }).outputFiles[0]?.text;
    const html = `<!doctype html><meta charset="utf-8"><script type="module">${script}</script>`;
    const site = await listen({
      port: 0,
      fetch: () => new Response(html, { headers: { "content-type": "text/html" } }),
    });
    stack.defer(() => site.close());
    const proxy = stack.use(await startBalancer([])), nodes: { child: Child; port: number }[] = [];
    let polls = 0;
    proxy.buffers = "the response";
    proxy.passes = (bytes) => ++polls % 11 === 0 ? -1 : bytes;
    const start = async (runtime: Runtime, nodeId: string): Promise<void> => {
      const args = [nodeId, `ws://${proxy.host}`, ...nodes.map(({ port }) => `ws://127.0.0.1:${port}`)];
      const command = commandFor(runtime, `${ROOT}/test/server/http_clients/node_child.ts`, args);
      const child = stack.use(startChild(...command, { env: { PAGE_ORIGIN: site.url } }));
      const port = Number((await child.waitFor(/listening at (\d+)\./))[1]);
      await child.waitFor(/voters: /);
      nodes.push({ child, port });
      proxy.ports.push(port);
    };
    for (const runtime of RUNTIMES) await start(runtime, runtime);
    await nodes[0]?.child.waitFor(/voters: bun,deno,node\./);

    const browser = stack.use(await openBrowser()), users = ["ann", "bob", "eve"];
    const pages = await Promise.all(users.map(async (user, at) => {
      const query = new URLSearchParams({ user, to: `ws://${proxy.host}/ws`, at: `${nodes[at]?.port}` });
      const { page } = await browser.open(`${site.url}/?${query}`);
      await page.waitForFunction("window.notes");
      return page;
    }));
    const notes = (): Promise<Notes[]> => Promise.all(pages.map((page) => page.evaluate<Notes>("notes")));
    const chatOn = async (): Promise<void> => {
      const before = await notes();
      const hasGoneOn = ({ said }: Notes, at: number): boolean => said >= (before[at] as Notes).said + 10;
      await until("ten more messages of each", async () => (await notes()).every(hasGoneOn), WAIT_MS);
    };
    for (const page of pages) await page.evaluate("void (window.chatted = chat())");
    await chatOn();
    for (const runtime of RUNTIMES) {
      await start(runtime, `next-${runtime}`);
      const { child, port } = nodes.shift() as (typeof nodes)[number];
      // Polls still go there, so some meet a node that is stopping.
      proxy.leaving = port;
      child.signal("SIGTERM");
      await child.ended();
      proxy.ports = proxy.ports.filter((each) => each !== port);
      await chatOn();
    }
    await Promise.all(pages.map((page) => page.evaluate("(window.isOver = true, chatted)")));

    const said = (await notes()).flatMap(({ said }, at) =>
      ["room:1", "live"].map((name) => [`${users[at]} in ${name}`, [...Array(said).keys()]] as const)
    );
    const hasAll = ({ heard }: Notes): boolean =>
      said.every(([key, all]) => heard[key]?.at(-1) === all.at(-1));
    await until("the last messages", async () => (await notes()).every(hasAll), WAIT_MS);
    for (const { heard, alarms, moves } of await notes()) {
      expect([alarms, moves > 0]).toEqual([[], true]);
      expect(heard).toEqual(Object.fromEntries(said));
    }
  }, 170_000);
});
