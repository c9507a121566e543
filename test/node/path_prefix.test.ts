/** Nodes behind a proxy that serves them under a path prefix. */
import { expect, test } from "bun:test";
import { once } from "node:events";
import { silentLogger as logger } from "../../mod.ts";
import { serveNode } from "../support/served_node.ts";
import { until } from "../support/until.ts";

test.each([
  ["wss://example.com/chat", "/ws"],
  ["wss://example.com/chat/", "/ws"],
  ["wss://example.com/chat/ws", "/ws"],
  ["wss://example.com/chat", "/chat/ws"],
  ["wss://example.com", "/chat/ws"],
])("with the publicUrl %s and the path %s, a redirect has the prefix once", async (publicUrl, path) => {
  await using a = await serveNode({ nodeId: "a", dev: true, logger }, { path });
  await using _b = await serveNode({ nodeId: "b", dev: true, logger, nodes: [a.url], publicUrl }, { path });
  await until("a knows the URL of b", () => a.cluster.view().nodes[1]?.publicUrl === publicUrl);
  const socket = new WebSocket(`${a.url}${path}?id=alice`);
  const closed = new Promise((resolve) => socket.onclose = resolve);
  await once(socket, "open");
  await a.cluster.drain({ force: true });
  expect(JSON.parse((await closed).reason)).toEqual({ redirect: "wss://example.com/chat/ws?id=alice" });
});
