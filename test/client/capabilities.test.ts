import { afterEach, expect, test } from "bun:test";
import { connect, silentLogger } from "../../mod.ts";
import { CAPABILITIES, decodeToClient, encodeHello, KIND, REPEAT } from "../../src/protocol/sdk/frames.ts";
import { sdkProtocol } from "../../src/protocol/sdk/protocol.ts";
import { utf8 } from "../../src/lib/bytes.ts";
import { serveNode } from "../support/served_node.ts";

const { length } = CAPABILITIES;
afterEach(() => void CAPABILITIES.splice(length));

test("a node learns which of its capabilities an SDK client has, before the client's first request", async () => {
  CAPABILITIES.push("next");
  await using node = await serveNode({
    nodeId: "a",
    logger: silentLogger,
    users: { history: { entries: 1 } },
  }, { onRequest: () => "" });
  const { cluster } = node, register = cluster.registerConnection.bind(cluster), sinks = [];
  cluster.registerConnection = (id, details, sink) => (sinks.push(sink), register(id, details, sink));
  const client = await connect(`${node.url}/ws`);
  await client.request("");
  client.close();
  expect(sinks.map(({ protocol }) => protocol)).toEqual([
    sdkProtocol(CAPABILITIES.filter((name) => name !== REPEAT)),
  ]);
});

test("the SDK uses no capability that the node has not named, and ignores those that it does not know", () => {
  CAPABILITIES.push("only on the node");
  const ofLaterNode = encodeHello("id", "a", undefined, true, null, true);
  const ofEarlierNode = Uint8Array.of(KIND.hello, ...utf8('{"connectionId":"id","nodeId":"a"}'));
  CAPABILITIES.splice(length, 1, "only in the SDK");
  expect(decodeToClient(ofLaterNode).capabilities).toEqual(CAPABILITIES.slice(0, length));
  expect(decodeToClient(ofEarlierNode).capabilities).toEqual([]);
});
