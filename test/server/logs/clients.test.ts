/** The protocol's own client with its default settings, and readers of Server-Sent Events. */
import { describe, expect, test } from "bun:test";
import { DurableStream, IdempotentProducer, stream } from "@durable-streams/client";
import { silentLogger } from "../../../mod.ts";
import { failureOf, numbers } from "../../support/log_nodes.ts";
import { serveNode } from "../../support/served_node.ts";
import { until } from "../../support/until.ts";

const headers = { authorization: "Bearer admin" };

async function start(contentType = "text/plain", logs = {}) {
  const node = await serveNode({ nodeId: "a", logger: silentLogger, logs }, { apiToken: "admin" });
  const url = `${node.listener.url}/logs/answer`, errors = [];
  const handle = await DurableStream.create({ url, headers, contentType });
  const producer = (options) =>
    new IdempotentProducer(handle, "worker", { onError: (error) => errors.push(error), ...options });
  const read = (options) => stream({ url, headers, ...options });
  return { ...node, url, handle, errors, producer, read, log: node.cluster.log("answer") };
}

describe("@durable-streams/client", () => {
  test("reads a long answer whole, with and without live", async () => {
    await using node = await start();
    const words = numbers(0, 3_000).map((number) => `the word number ${number}, of many. `);
    await ReadableStream.from(words).pipeTo(node.log.writable());
    for (const options of [{}, { live: false }, { live: "sse" }]) {
      expect(await (await node.read(options)).text()).toBe(words.join(""));
    }
  });

  test.each([true, "sse"])("follows a log to its end with live: %s", async (live) => {
    await using node = await start("application/json");
    await node.handle.append('{"n":0}');
    const items = [];
    (await node.read({ live })).subscribeJson((batch) => void items.push(...batch.items));
    await until("the first message", () => items.length === 1);
    await Promise.all(['{"n":1}', "[2]"].map((text) => node.handle.append(text)));
    await node.handle.close({ body: '"end"' });
    await until("the last message", () => items.includes("end"));
    expect(items).toEqual([{ n: 0 }, { n: 1 }, [2], "end"]);
  });

  test("a producer's full batches of text are stored, and stay text", async () => {
    await using node = await start();
    const producer = node.producer(), lines = numbers(0, 1_500).map((number) => number + "€".repeat(333));
    for (const line of lines) producer.append(line);
    await producer.flush();
    expect(node.errors).toEqual([]);
    await producer.close();
    expect(await (await node.read({ live: false })).text() === lines.join("")).toBe(true);
    const entries = await Array.fromAsync(node.log.read());
    expect(entries.every(({ data }) => typeof data === "string")).toBe(true);
  });

  test("a producer's full batches of small JSON messages are stored", async () => {
    await using node = await start("application/json");
    const producer = node.producer(),
      messages = numbers(0, 30_000).map((id) => ({ id, type: "text-delta", delta: "a" }));
    for (const message of messages) producer.append(JSON.stringify(message));
    await producer.flush();
    expect(node.errors).toEqual([]);
    expect(JSON.stringify(await (await node.read()).json()) === JSON.stringify(messages)).toBe(true);
  }, 20_000);

  test("a producer cannot store a message above logs.appendBytesMax", async () => {
    await using node = await start("application/json", { appendBytesMax: 100 });
    const producer = node.producer();
    producer.append(JSON.stringify("x".repeat(120)));
    await producer.flush();
    expect(node.errors.map(({ status }) => status)).toEqual([413]);
  });

  test("a restarted producer loses nothing if its second batch overtakes its first", async () => {
    await using node = await start();
    const before = node.producer(),
      overtaken = Promise.withResolvers(),
      { store } = node.cluster.node.logs;
    before.append("a");
    await before.flush();
    const { write } = store;
    store.write = (name, each) => write.call(store, name, each).finally(overtaken.resolve);
    const producer = node.producer({
      epoch: 1,
      async fetch(url, init) {
        if (init.headers["Producer-Seq"] === "0") await overtaken.promise;
        return await fetch(url, init);
      },
    });
    await Promise.all(["b", "c"].map((text) => (producer.append(text), producer.flush())));
    expect([node.errors, await (await node.read()).text()]).toEqual([[], "abc"]);
  });

  test("a producer whose log was closed gets an error, and does not ask again and again", async () => {
    await using node = await start();
    let requests = 0;
    const producer = node.producer({
      fetch: (url, init) => ++requests > 5 ? Promise.reject(new Error("too often")) : fetch(url, init),
    });
    producer.append("a");
    await producer.flush();
    await node.log.close();
    producer.append("b");
    await producer.flush();
    expect([requests, node.errors.length]).toEqual([2, 1]);
  });

  test("a source is piped into a log", async () => {
    await using node = await start("application/octet-stream");
    await ReadableStream.from([Uint8Array.of(0, 255), Uint8Array.of(128)]).pipeTo(node.handle.writable());
    expect([...await (await node.read()).body()]).toEqual([0, 255, 128]);
    expect((await failureOf(node.handle.append("more"))).status).toBe(409);
  });
});

describe("Server-Sent Events", () => {
  async function eventsAt(url, more) {
    const response = await fetch(`${url}?offset=-1&live=sse`, { headers: { ...headers, ...more } });
    return (await response.text()).split("\n\n").filter((event) => event.startsWith("event: data"))
      .map((event) => [/^id: ?(.*)/m.exec(event)?.[1], /^data:(.*)/m.exec(event)[1]]);
  }

  test("each entry has its offset as the id, and Last-Event-ID resumes after it", async () => {
    await using node = await start();
    for (const line of ["one", "two", "three"]) await node.log.append(line);
    await node.log.close();
    const events = (await node.log.last(3)).map(({ offset, data }) => [offset, data]);
    expect(await eventsAt(node.url)).toEqual(events);
    expect(await eventsAt(node.url, { "last-event-id": events[0][0] })).toEqual(events.slice(1));
    const refusal = await fetch(`${node.url}?offset=-1&live=sse`, {
      headers: { ...headers, "last-event-id": "7" },
    });
    expect([refusal.status, await refusal.text()]).toEqual([400, expect.stringContaining("Last-Event-ID")]);
  });

  test("a character that two entries share arrives whole", async () => {
    await using node = await start();
    for (const bytes of [[0xe2, 0x82], [0xac]]) await node.log.append(Uint8Array.from(bytes));
    await node.log.close();
    expect((await eventsAt(node.url)).map(([, data]) => data)).toEqual(["€"]);
  });
});
