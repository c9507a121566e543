/** Tests clients whose messages are in transit for a long time. */
import { expect, test } from "bun:test";
import { connect } from "../../src/client/connect.ts";
import type { ConnectionSink } from "../../src/delivery/connection/sink.ts";
import { KIND } from "../../src/protocol/sdk/frames.ts";
import { serveNode } from "../support/served_node.ts";
import { SimClock } from "../support/sim_clock.ts";
import { until } from "../support/until.ts";

/** Connects a client to a node with a simulated clock. The client's messages travel only when `pass()` is called. */
async function slowClient() {
  const inTransit: (() => void)[] = [];
  let isSlow = true;
  class SlowWebSocket extends WebSocket {
    override send(data: string | Uint8Array<ArrayBuffer>): void {
      if (isSlow && data[0] !== KIND.capabilities) inTransit.push(() => super.send(data));
      else super.send(data);
    }
  }
  const clock = new SimClock(), heard: unknown[] = [];
  const node = await serveNode({ nodeId: "a", dev: true, raft: false, clock }, {
    onMessage: (_id, data) => void heard.push(data.length > 100 ? "long" : data),
  });
  let sink: ConnectionSink | undefined;
  const register = node.cluster.registerConnection.bind(node.cluster);
  node.cluster.registerConnection = (id, details, given) => register(id, details, sink = given);
  const client = await connect(`${node.url}/ws`, { WebSocket: SlowWebSocket, reconnect: false });
  /** Lets the next `count` messages travel. Without `count`, all messages travel from now on. */
  function pass(count = Infinity): void {
    isSlow = count !== Infinity;
    for (const arrive of inTransit.splice(0, count)) arrive();
  }
  return {
    clock,
    cluster: node.cluster,
    client,
    heard,
    inTransit,
    pass,
    untilUploading: (is: boolean) => until(`isUploading is ${is}`, () => sink?.isUploading === is),
    async [Symbol.asyncDispose]() {
      pass();
      client.close();
      let hasStopped = false;
      void node[Symbol.asyncDispose]().then(() => hasStopped = true);
      await until("the node has stopped", async () => {
        await clock.advance(50);
        return hasStopped;
      });
    },
  };
}

test.each([
  ["one byte", "x".repeat(40_000)],
  ["three bytes", "漢".repeat(11_000)],
])(
  "a shutdown waits 15 seconds for a long message with %s per character, and for the messages behind it",
  async (_bytes, long) => {
    await using slow = await slowClient();
    slow.client.send(long);
    slow.client.send("short");
    slow.pass(1);
    await slow.untilUploading(true);
    void slow.cluster.shutdown();
    await slow.clock.advance(15_000);
    slow.pass();
    await until("the messages have arrived", () => slow.heard.length === 2);
    expect(slow.heard).toEqual(["long", "short"]);
    await slow.untilUploading(false);
    await slow.client.closed;
  },
);

test("after a long reply has arrived, a shutdown waits five more seconds for the message behind it", async () => {
  await using slow = await slowClient();
  slow.client.onRequest(() => "x".repeat(40_000));
  slow.cluster.request(slow.client.connectionId, "", { timeoutMs: 100 }).catch(() => {});
  await until("the client has replied", () => slow.inTransit.length === 2);
  slow.client.send("short");
  slow.pass(1);
  await slow.untilUploading(true);
  await slow.clock.advance(100);
  void slow.cluster.shutdown();
  await slow.clock.advance(9_000);
  slow.pass(1);
  await slow.untilUploading(false);
  await slow.clock.advance(4_000);
  slow.pass();
  await slow.client.closed;
  expect(slow.heard).toEqual(["short"]);
});
