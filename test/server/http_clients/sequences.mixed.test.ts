/** Clients of all kinds use three nodes, one on each runtime, through a balancer that refuses WebSockets. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { Centrifuge } from "centrifuge";
import { Centrifuge as ProtobufCentrifuge } from "centrifuge/build/protobuf";
import { overHttp } from "../../../src/client/http/mod.ts";
import { connect, type ConnectOptions, type FlotillaClient } from "../../../src/client/mod.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { type Child, startChild } from "../../support/child.ts";
import { commandFor, ROOT, type Runtime, RUNTIMES } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";
import { type Balancer, startBalancer } from "./balancer.ts";
import { PageSource } from "./page_source.ts";

const WAIT_MS = 30_000;
const nodes = new Map<string, { readonly child: Child; readonly port: number }>();
const children: Child[] = [];
let balancer: Balancer;

async function startNode(runtime: Runtime, nodeId: string = runtime): Promise<void> {
  const others = [...nodes.values()].map(({ port }) => `ws://127.0.0.1:${port}`);
  const child = startChild(
    ...commandFor(runtime, `${ROOT}/test/server/http_clients/node_child.ts`, [
      nodeId,
      `ws://${balancer.host}`,
      ...others,
    ]),
  );
  children.push(child);
  nodes.set(nodeId, { child, port: Number((await child.waitFor(/listening at (\d+)\./))[1]) });
}

function portOf(nodeId: string): number {
  return nodes.get(nodeId)?.port ?? 0;
}

function takeOut(nodeId: string): Child {
  const { child, port } = nodes.get(nodeId)!;
  balancer.ports = balancer.ports.filter((each) => each !== port);
  nodes.delete(nodeId);
  return child;
}

function sdkAt(nodeId: string, options: ConnectOptions): Promise<FlotillaClient> {
  const common = { fallback: overHttp, reconnectDelayMs: 20, logger: silentLogger };
  return connect(`ws://${balancer.host}/ws?at=${portOf(nodeId)}`, { ...common, ...options });
}

type Kind = "http_stream" | "sse" | "protobuf";

function centrifugeAt(nodeId: string, kind: Kind, token: string): Centrifuge & Disposable {
  const transport = kind === "sse" ? kind : "http_stream",
    Class = kind === "protobuf" ? ProtobufCentrifuge : Centrifuge;
  const endpoint = `http://${balancer.host}/connection/${transport}?at=${portOf(nodeId)}`;
  const client = new Class([{ transport, endpoint }], {
    token,
    emulationEndpoint: `http://${balancer.host}/emulation?not=${portOf(nodeId)}`,
    eventsource: PageSource,
    // The SDK does not catch the failure of a POST.
    fetch: (url: string, init: RequestInit) =>
      fetch(url, init).catch(() => new Response(null, { status: 502 })),
    minReconnectDelay: 20,
    maxReconnectDelay: 200,
    timeout: 1_000,
  }) as Centrifuge;
  client.on("error", () => {}).connect();
  return Object.assign(client, { [Symbol.dispose]: () => client.disconnect() });
}

async function follow(client: Centrifuge, channel: string): Promise<unknown[]> {
  const got: unknown[] = [], subscription = client.newSubscription(channel, { maxResubscribeDelay: 200 });
  subscription.on("error", () => {}).on("publication", ({ data }) => {
    got.push(data instanceof Uint8Array ? JSON.parse(new TextDecoder().decode(data)) : data);
  }).subscribe();
  await subscription.ready(WAIT_MS);
  return got;
}

const KINDS: readonly Kind[] = ["http_stream", "sse", "protobuf"];
const upTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at);

describe("clients without WebSockets in a cluster", () => {
  beforeAll(async () => {
    balancer = await startBalancer([]);
    await startNode("bun");
    await Promise.all([startNode("deno"), startNode("node")]);
    await Promise.all([...nodes.values()].map(({ child }) => child.waitFor(/voters: bun,deno,node\./)));
    balancer.ports = RUNTIMES.map(portOf);
  }, 60_000);

  afterAll(async () => {
    balancer?.[Symbol.dispose]();
    await Promise.all(children.map((child) => child.kill()));
  });

  test.each([...RUNTIMES])(
    "the SDK's messages reach %s once and in order, although answers are lost",
    async (runtime) => {
      await using client = await sdkAt(runtime, { token: "ann" });
      const got: unknown[] = [], long = "ü".repeat(450_000);
      client.on("message", (data) => got.push(data));
      client.on("disconnect", (close) => got.push(close));
      balancer.losesEvery = 3;
      const sent = [...upTo(200).map(String), long, Uint8Array.of(0, 255), "", "last"];
      for (const [at, data] of sent.entries()) {
        client.send(data);
        if (at % 20 === 0) expect(await client.request(`request ${at}`)).toBe(`request ${at}`);
      }
      await until("all echoes", () => got.includes("last"), WAIT_MS);
      balancer.losesEvery = Infinity;
      expect(client.nodeId).toBe(runtime);
      expect(got).toEqual(sent);
    },
    60_000,
  );

  test.each([...RUNTIMES])("Centrifugo's SDK calls, publishes and is refused on %s", async (runtime) => {
    const value = { text: `two\nlines ${"😀ü".repeat(30_000)}` };
    for (const kind of KINDS) {
      using client = centrifugeAt(runtime, kind, "ann");
      const channel = `room:${runtime}-${kind}`, got = await follow(client, channel);
      const data = kind === "protobuf" ? new TextEncoder().encode(JSON.stringify(value)) : value;
      await client.publish(channel, data);
      await until("the publication", () => got.length > 0, WAIT_MS);
      expect(got).toEqual([value]);
      expect((await client.rpc("echo", data)).data.length).toBe((data as Uint8Array).length);
      using refused = centrifugeAt(runtime, kind, "wrong");
      expect(await new Promise((resolve) => refused.on("disconnected", ({ code }) => resolve(code)))).toBe(
        3500,
      );
    }
  }, 60_000);

  test("the SDK renews its token, while an EventSource ends with its own", async () => {
    await using client = await sdkAt("deno", { token: () => `ann@${Date.now() + 3_000}` });
    const events: string[] = [];
    for (const name of ["renew", "disconnect"] as const) client.on(name, () => events.push(name));
    using page = new PageSource(
      `http://${balancer.host}/events?channel=room:x&token=ann@${Date.now() + 3_000}`,
    );
    await until("the end", () => page.finalStatus !== undefined && events.length >= 2, WAIT_MS);
    expect([page.finalStatus, ...events.slice(0, 2)]).toEqual([401, "renew", "renew"]);
    expect(page.dataOf("close")).toEqual(['{"code":4001,"reason":"expired","final":false}']);
  }, 60_000);

  test("all clients get each message once and in order through a deploy and a kill", async () => {
    await using stack = new AsyncDisposableStack();
    const readers: Record<string, () => unknown[]> = {}, pages: PageSource[] = [], moves: unknown[] = [];
    const query = "channel=room:a&channel=room:b&format=json";
    const messagesOf = (page: PageSource, channel?: string): unknown[] =>
      page.dataOf("message").map((each) => JSON.parse(each)).filter((each) => each.channel === channel)
        .map(({ data }) => Number(data));
    for (const runtime of RUNTIMES) {
      const client = stack.use(await sdkAt(runtime, { token: "ann" })), got: number[] = [];
      client.channel("room:a").on("message", (data) => got.push(Number(data)));
      if (runtime === "deno") client.on("reconnect", ({ moved }) => moves.push(moved));
      await client.channel("room:a").subscribe();
      readers[`the SDK from ${runtime}`] = () => got;
      for (const kind of KINDS) {
        const got = await follow(stack.use(centrifugeAt(runtime, kind, "ann")), "room:a");
        readers[`${kind} from ${runtime}`] = () => got;
      }
      const page = stack.use(
        new PageSource(`http://${balancer.host}/events?${query}&token=eve&at=${portOf(runtime)}`),
      );
      pages.push(page);
      await until("three subscriptions", () => page.dataOf("subscribed").length === 3, WAIT_MS);
      for (const channel of ["room:a", "room:b", undefined]) {
        readers[`${channel ?? "the inbox"} from ${runtime}`] = () => messagesOf(page, channel);
      }
    }
    // The writer stays on the one node that survives, so that the test knows what was published.
    const writer = stack.use(await connect(`ws://127.0.0.1:${portOf("node")}/ws`, { token: "writer" }));
    let count = 0;
    const writeUntil = async (work: Promise<unknown>): Promise<void> => {
      let isDone = false;
      const done = work.finally(() => isDone = true);
      for (let more = 5; more > 0; more -= isDone ? 1 : 0, count++) {
        for (const name of ["room:a", "room:b"]) {
          await writer.channel(name).publish(`${count}`, { timeoutMs: WAIT_MS });
        }
        await writer.request(`tell eve ${count}`, { timeoutMs: WAIT_MS });
        await new Promise((resolve) => setTimeout(resolve, 15));
      }
      await done;
    };
    await writeUntil(Promise.resolve());
    await writeUntil((async () => {
      await startNode("deno", "next");
      balancer.ports.push(portOf("next"));
      const leaving = takeOut("deno");
      leaving.signal("SIGTERM");
      await leaving.ended();
      await nodes.get("next")?.child.waitFor(/voters: .*next/);
    })());
    await writeUntil(takeOut("bun").kill());
    for (const [name, read] of Object.entries(readers)) {
      await until(`all messages of ${name}`, () => read().at(-1) === count - 1, WAIT_MS);
      expect([name, read()]).toEqual([name, upTo(count)]);
    }
    expect(pages.flatMap((page) => page.dataOf("gap"))).toEqual([]);
    expect(moves[0]).toBe(true);

    const id = pages[0]?.lastEventId;
    await writeUntil(Promise.resolve());
    const other = stack.use(
      new PageSource(`http://${balancer.host}/events?${query}&token=bob&lastEventId=${id}`),
    );
    await until("the missed messages", () => messagesOf(other, "room:b").length === 5, WAIT_MS);
    await until("three subscriptions", () => other.dataOf("subscribed").length === 3, WAIT_MS);
    await writer.request("tell bob -1");
    await until("the second user's inbox", () => messagesOf(other).length > 0, WAIT_MS);
    expect(messagesOf(other)).toEqual([-1]);
  }, 120_000);
});
