/** Tests message size limits on real nodes. */
import { afterEach, expect, test } from "bun:test";
import type { ServeOptions } from "../../mod.ts";
import { encodeMessage, SUBPROTOCOL } from "../../src/protocol/sdk/frames.ts";
import { type ServedNode, serveNode } from "../support/served_node.ts";
import { until } from "../support/until.ts";

const MESSAGE_BYTES_MAX = 2_000;
const ends: (() => PromiseLike<void>)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end();
});

async function startNode(
  nodeId: string,
  nodes: readonly string[],
  { messageBytesMax = MESSAGE_BYTES_MAX, ...options }: Partial<ServeOptions> & { messageBytesMax?: number } =
    {},
): Promise<ServedNode> {
  const node = await serveNode({
    nodeId,
    nodes: [...nodes],
    raft: false,
    dev: true,
    secret: "only the nodes know",
    messageBytesMax,
  }, options);
  ends.push(() => node[Symbol.asyncDispose]());
  return node;
}

test.each([
  ["binary", (length: number) => encodeMessage(new Uint8Array(length))],
  ["text", (length: number) => "x".repeat(length)],
])(
  "%s messages in the SDK's protocol have the same size limit as those from plain clients",
  async (_, frameOf) => {
    const lengths: number[] = [];
    const { url } = await startNode("a", [], { onMessage: (_, data) => lengths.push(data.length) });
    const socket = new WebSocket(`${url}/ws`, SUBPROTOCOL);
    const closed = new Promise<CloseEvent>((resolve) => socket.onclose = resolve);
    await new Promise((resolve) => socket.onmessage = resolve);
    socket.send(frameOf(MESSAGE_BYTES_MAX));
    await until("it has arrived", () => lengths.length === 1);
    socket.send(frameOf(MESSAGE_BYTES_MAX + 1));
    expect((await closed).code).toBe(1009);
    expect(lengths).toEqual([MESSAGE_BYTES_MAX]);
  },
);

test("packets between nodes may exceed the size limit for client messages", async () => {
  const a = await startNode("a", []);
  const b = await startNode("b", [a.url]);
  const sink = { bufferedBytes: 0, onDrain: undefined, send: () => true, close() {} };
  a.cluster.registerConnection("alice", {}, sink);
  await until("b knows alice", () => b.cluster.getConnectionNodeId("alice") === "a");
  // Messages sent in the same event loop turn are batched, which produces large packets.
  const calls = Array.from({ length: 50 }, () => b.cluster.routeText("alice", "x".repeat(MESSAGE_BYTES_MAX)));
  expect(new Set(await Promise.all(calls))).toEqual(new Set([true]));
  expect(b.cluster.stats().links).toMatchObject({ sessionsResumed: 0, sessionsEnded: 0 });
});

test.each([
  ["several long messages and a short one", [300_000, 300_000, 300_000, 300_000, 10]],
  ["a message that just fills its queue and a short one", [1_048_576, 10]],
])("a client that reads fast receives %s, even if all were sent in one turn", async (_, lengths) => {
  const { cluster, url } = await startNode("a", [], { messageBytesMax: 2 * 1_048_576 });
  const socket = new WebSocket(`${url}/ws?id=alice`);
  ends.push(async () => socket.close());
  await until("it is connected", () => cluster.getConnectionNodeId("alice") === "a");
  const calls = lengths.map((length) => cluster.deliver(["alice"], new Uint8Array(length)));
  const outcomes = (await Promise.all(calls)).map((each) => each.get("alice") as string);
  expect(outcomes).toEqual(lengths.map(() => "delivered"));
  expect(cluster.stats().rejected["slow-consumer"]).toBe(0);
});
