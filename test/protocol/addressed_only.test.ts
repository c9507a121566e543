import { expect, test } from "bun:test";
import { chatServer } from "../../src/addons/ai/mod.ts";
import { LogNodes } from "../support/log_nodes.ts";
import { until } from "../support/until.ts";

test("after its first frame of useChat, a socket gets only the messages to its own connection", async () => {
  const options = { users: { history: { entries: 9 } }, channels: { kept: { history: { entries: 9 } } } };
  await using nodes = await LogNodes.start(2, options, {
    ...chatServer({ respond: () => new ReadableStream() }),
    authenticate: () => ({ connectionId: "chat", userId: "ann" }),
  });
  const socket = new WebSocket(`${nodes.nodes[0].url}/ws?channel=kept&channel=news`), got = [];
  socket.onmessage = ({ data }) => got.push(data);
  const other = nodes.clusters[1];
  await until("the connection", async () => (await other.channel("news").members()).length === 1);
  await other.broadcast("before");
  await until("the broadcast", () => got.length === 1);

  socket.send(JSON.stringify({ type: "resume", requestId: "1", id: "none" }));
  await until("the answer", () => got.length === 2);
  const heard = [];
  nodes.clusters[0].channel("kept").on("message", (text) => heard.push(text));
  await other.broadcast("to all");
  await other.user("ann").publish("kept for her");
  await other.user("ann").publish("passing", { ephemeral: true });
  await other.channel("news").publish("news");
  await other.channel("kept").publish("kept");
  await until("the kept message is on the socket's node", () => heard.length === 1);
  await other.routeMessage("chat", "to this socket");
  await until("the message", () => got.includes("to this socket"));
  expect([got[0], ...got.slice(2)]).toEqual(["before", "to this socket"]);
  socket.close();
});
