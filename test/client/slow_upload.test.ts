/** Tests a client whose long message is still in transit when its node shuts down. */
import { expect, test } from "bun:test";
import { connect } from "../../src/client/connect.ts";
import type { ConnectionSink } from "../../src/connection/sink.ts";
import { serveNode } from "../support/served_node.ts";
import { SimClock } from "../support/sim_clock.ts";
import { until } from "../support/until.ts";

test("a shutdown waits for a long message that takes 15 seconds, and for the messages behind it", async () => {
  const long = "x".repeat(40_000);
  const inTransit: (() => void)[] = [];
  let hasArrived = false;
  class SlowWebSocket extends WebSocket {
    override send(data: string | Uint8Array<ArrayBuffer>): void {
      if (hasArrived || (data !== long && inTransit.length === 0)) super.send(data);
      else inTransit.push(() => super.send(data));
    }
  }
  const clock = new SimClock(), heard: unknown[] = [];
  await using node = await serveNode({ nodeId: "a", dev: true, raft: false, clock }, {
    onMessage: (_id, data) => void heard.push(data === long ? "long" : data),
  });
  let sink: ConnectionSink | undefined;
  const register = node.cluster.registerConnection.bind(node.cluster);
  node.cluster.registerConnection = (id, details, given) => register(id, details, sink = given);
  await using client = await connect(`${node.url}/ws`, { WebSocket: SlowWebSocket, reconnect: false });
  client.send(long);
  client.send("short");
  await until("the announcement has arrived", () => sink?.isUploading === true);

  let hasStopped = false;
  void node.cluster.shutdown().then(() => hasStopped = true);
  await clock.advance(15_000);
  hasArrived = true;
  for (const arrive of inTransit) arrive();
  await until("the messages have arrived", () => heard.length === 2);
  expect(heard).toEqual(["long", "short"]);
  expect(sink?.isUploading).toBe(false);
  await client.closed;
  await until("the node has stopped", async () => {
    await clock.advance(50);
    return hasStopped;
  });
});
