/** Publications on real sockets, which hold them for a moment and write them together. */
import { expect, test } from "bun:test";
import { createCluster, serve, type ServeOptions, silentLogger } from "../../mod.ts";
import { errorOf } from "../support/code_of.ts";
import { serveNode } from "../support/served_node.ts";
import { until } from "../support/until.ts";
import { OPCODE, RawClient } from "./raw_client.ts";

const textsOf = ({ frames }: RawClient) =>
  frames.filter(({ opcode }) => opcode !== OPCODE.close).map(({ payload }) =>
    new TextDecoder().decode(payload)
  );

async function roomOf(count: number, options: Partial<ServeOptions> = {}) {
  const node = await serveNode({ nodeId: "a", dev: true, logger: silentLogger }, options);
  const clients: RawClient[] = [], room = node.cluster.channel("room");
  for (let number = 0; number < count; number++) {
    clients.push(await RawClient.connect(node.listener.port, `/ws?id=c${number}`));
    await until(
      "the client is connected",
      () => node.cluster.getConnectionNodeId(`c${number}`) !== undefined,
    );
    await room.add(`c${number}`);
  }
  return {
    cluster: node.cluster,
    room,
    clients,
    async [Symbol.asyncDispose]() {
      for (const client of clients) client.destroy();
      await node[Symbol.asyncDispose]();
    },
  };
}

test("publications of any length, direct messages and a close arrive in the order of the calls", async () => {
  await using chat = await roomOf(40, { limits: { writeDelayMs: 1_000 } });
  const published: string[] = [], all: string[] = [];
  for (let number = 0; number < 300; number++) {
    const text = `${number} é`.padEnd(number % 100 === 50 ? 20_000 : number, "x");
    expect(await chat.room.publish(number % 3 === 0 ? new TextEncoder().encode(text) : text))
      .toEqual({ connections: 40, unknown: 0 });
    published.push(text);
    all.push(text);
    if (number % 7 === 0) await new Promise((resolve) => setTimeout(resolve, 0));
    if (number % 40 !== 0) continue;
    void chat.cluster.routeText("c0", `direct ${number}`);
    all.push(`direct ${number}`);
  }
  await chat.cluster.closeConnection("c0", 4_100, "bye");
  const [first, ...others] = chat.clients as [RawClient, ...RawClient[]];
  await until(
    "all has arrived",
    () => first.closeFrame() !== undefined && others.every((c) => c.frames.length === 300),
  );
  expect(textsOf(first)).toEqual(all);
  for (const client of others) expect(textsOf(client)).toEqual(published);
});

test("publications that the kernel does not take count as queued until the client reads again", async () => {
  await using chat = await roomOf(1);
  const [client] = chat.clients as [RawClient];
  client.pause();
  let published = 0;
  // Three messages a turn stay below what a socket holds, so each of them takes the short way.
  while (chat.cluster.stats().queuedBytes === 0 && published < 6_000) {
    for (let count = 0; count < 3; count++) void chat.room.publish(`${published++}`.padEnd(16_000));
    await new Promise((resolve) => setTimeout(resolve, 0));
  }
  expect(chat.cluster.stats().queuedBytes).toBeGreaterThan(0);
  client.resume();
  await until("all has arrived", () => client.frames.length === published);
  expect(textsOf(client).map(Number)).toEqual(Array.from({ length: published }, (_, number) => number));
  await until("the memory is free", () => chat.cluster.stats().queuedBytes === 0);
}, 30_000);

test(
  "a client that stops reading short publications is closed as slow, and the others get them all",
  async () => {
    await using chat = await roomOf(2);
    const [slow, fast] = chat.clients as [RawClient, RawClient];
    slow.pause();
    let published = 0;
    for (let reached = 2; reached === 2 && published < 20_000; published++) {
      reached = (await chat.room.publish("x".repeat(8_000))).connections;
      if (published % 4 === 0) await new Promise((resolve) => setTimeout(resolve, 0));
    }
    expect(published).toBeLessThan(20_000);
    slow.resume();
    await until(
      "both have read to the end",
      () => fast.frames.length === published && slow.closeFrame() !== undefined,
    );
    expect(slow.closeFrame()?.code).toBe(4008);
  },
  30_000,
);

test("limits.writeDelayMs must be a whole number from 0 to 1000", async () => {
  for (const writeDelayMs of [-1, 1_001, 0.5, "5", false]) {
    const options = { port: 0, limits: { writeDelayMs } } as ServeOptions;
    expect((await errorOf(serve(createCluster({ nodeId: "a", dev: true }), options))).message).toMatch(
      /writeDelayMs.*0 to 1000/,
    );
  }
});
