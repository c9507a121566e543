/** Runs the code of docs/history.md, and reads its server-sent events over HTTP. */
import { expect, test } from "bun:test";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { fetchRequestHandler } from "@trpc/server/adapters/fetch";
import { listen } from "../../../mod.ts";
import { ZERO_OFFSET } from "../../../src/lib/offset.ts";
import { LogNodes, numbers } from "../../support/log_nodes.ts";
import { ROOT } from "../../support/runtimes.ts";
import { userSnippets } from "../../support/snippets.ts";
import { until } from "../../support/until.ts";
import { publishAll } from "./messages_suite.ts";

const OPTIONS = { channels: { "room:*": { history: { entries: 5 } } } };

/** Imports the guide's program that imports the package `name`. */
async function recipe(name) {
  const { code } = userSnippets().find((each) =>
    each.file === "docs/history.md" && each.code.includes(`"${name}"`)
  );
  const file = `${ROOT}/.cache/recipe-${crypto.randomUUID()}.ts`;
  mkdirSync(`${ROOT}/.cache`, { recursive: true });
  writeFileSync(
    file,
    code.replace('"flotilla"', '"../mod.ts"'),
  );
  return await import(file).finally(() => rmSync(file));
}

/** Serves `handler`, and collects the events of one request to it. `ended` resolves when the answer has ended. */
async function subscribe(handler, path, headers = {}) {
  const listener = await listen({ port: 0, fetch: (request) => handler(request) });
  const response = await fetch(listener.url + path, { headers: { accept: "text/event-stream", ...headers } });
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader(), events = [];
  const collect = async () => {
    for (let rest = "", chunk; !(chunk = await reader.read()).done;) {
      const blocks = (rest + chunk.value).split("\n\n");
      rest = blocks.pop();
      events.push(
        ...blocks.map((block) =>
          Object.fromEntries([...block.matchAll(/^(\w+): ?(.*)$/gm)].map((each) => each.slice(1)))
        ),
      );
    }
  };
  return {
    ended: collect(),
    of: (name) => events.filter(({ event = "message", data }) => event === name && data !== undefined),
    leave: () => reader.cancel(),
    async [Symbol.asyncDispose]() {
      await reader.cancel();
      await listener.close();
    },
  };
}

test("a tRPC subscription resumes across the restart of its node, and reports a gap", async () => {
  await using all = await LogNodes.start(3, OPTIONS);
  const { routerOf } = await recipe("@trpc/server"), room = all.clusters[0].channel("room:1");
  const open = (cluster, input, headers) =>
    subscribe(
      (req) => fetchRequestHandler({ endpoint: "/trpc", req, router: routerOf(cluster) }),
      `/trpc/messages?input=${encodeURIComponent(JSON.stringify({ room: "1", ...input }))}`,
      headers,
    );
  const errorsOf = (stream) => stream.of("serialized-error").map(({ data }) => JSON.parse(data).data.code);
  await using before = await open(all.clusters[2], { lastEventId: ZERO_OFFSET });
  await publishAll(room, numbers(0, 2));
  await until("the first messages", () => before.of("message").length === 2);
  await all.clusters[2].shutdown();
  await before.ended;
  expect([errorsOf(before), before.of("return")]).toEqual([["SERVICE_UNAVAILABLE"], []]);
  await publishAll(room, numbers(2, 4));
  const { cluster } = await all.add("c"), resume = { "last-event-id": before.of("message").at(-1).id };
  await using after = await open(cluster, { lastEventId: ZERO_OFFSET }, resume);
  await room.publish("4");
  await until("the later messages", () => after.of("message").length === 3);
  expect([...before.of("message"), ...after.of("message")].map(({ data }) => JSON.parse(data).text))
    .toEqual(numbers(0, 5));
  await publishAll(room, numbers(5, 20));
  await using late = await open(all.clusters[0], {}, resume);
  const events = () => late.of("message").map(({ data }) => JSON.parse(data));
  await until("all that is kept", () => events().at(-1)?.text === "19");
  expect([events()[0], events().filter(({ gap }) => gap).length, errorsOf(late)]).toEqual([
    { gap: true },
    1,
    [],
  ]);
}, 30_000);

test("a Yoga subscription resumes on another node, and ends with its client or its node", async () => {
  await using all = await LogNodes.start(2, OPTIONS);
  const { yogaOf } = await recipe("graphql-yoga"), [a, b] = all.clusters, room = a.channel("room:1");
  const open = (cluster, after) =>
    subscribe(
      yogaOf(cluster).fetch,
      `/graphql?query=${
        encodeURIComponent(`subscription { messages(room: "1", after: "${after}") { text offset } }`)
      }`,
    );
  const messagesOf = (stream) => stream.of("next").map(({ data }) => JSON.parse(data).data.messages);
  const { store } = a.node.logs, { watch } = store;
  let isWatching = false;
  store.watch = (...args) => {
    const stop = watch(...args);
    isWatching = true;
    return () => (isWatching = false, stop());
  };
  await using first = await open(a, ZERO_OFFSET);
  await room.publish("0");
  await until("the first message", () => messagesOf(first).length === 1);
  expect(isWatching).toBe(true);
  await first.leave();
  await until("the reader to end", () => !isWatching);
  await publishAll(room, ["1", "2"]);
  await using second = await open(b, messagesOf(first)[0].offset);
  await until("the later messages", () => messagesOf(second).length === 2);
  await b.shutdown();
  await second.ended;
  expect([messagesOf(second).map(({ text }) => text), second.of("complete").length]).toEqual([["1", "2"], 1]);
}, 30_000);
