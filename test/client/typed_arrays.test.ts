/** Wherever an application gets bytes, it can view them as any typed array without a copy. */
import { expect, test } from "bun:test";
import { createCluster, serve } from "../../mod.ts";
import { Actor, actors } from "../../src/addons/actors/mod.ts";
import { LogNodes } from "../support/log_nodes.ts";
import { until } from "../support/until.ts";

const CHANNELS = { kept: { history: { entries: 10 } }, gauge: { latest: true } };
const NAMES = ["room", "kept", "gauge"];

test.each([2, 1_000])("%d numbers can be viewed as a Float64Array on every path", async (count) => {
  const numbers = Float64Array.from({ length: count }, (_, at) => at + 0.5);
  const bytes = new Uint8Array(1 + numbers.byteLength).subarray(1);
  bytes.set(new Uint8Array(numbers.buffer));
  const expected = new Set(), heard = new Set(), unreadable = new Set();
  /** Returns a listener that must be called, and that returns the bytes. */
  const hear = (where) => {
    expected.add(where);
    return (data) => {
      const view = data.byteOffset % 8 === 0 &&
        new Float64Array(data.buffer, data.byteOffset, data.length / 8);
      if (String(view) !== String(numbers)) unreadable.add(where);
      heard.add(where);
      return bytes;
    };
  };
  class Echo extends Actor {
    onMessage(connection, data) {
      connection.send(hear("an actor's onMessage")(data));
    }

    onRequest(data) {
      return hear("an actor's onRequest")(data);
    }
  }
  let echoes;
  const release = {
    createCluster: (options) => createCluster({ allowInMemory: true, ...options }),
    serve: (cluster, options) =>
      serve(cluster, { ...options, protocols: [echoes = actors(cluster, { echo: Echo })] }),
  };
  const [onMessage, onRequest, onPublish] = ["onMessage", "onRequest", "onPublish"].map(hear);
  await using all = await LogNodes.start(2, { channels: CHANNELS, logs: { clients: true } }, {
    authorize: () => true,
    onMessage: (_id, data) => void onMessage(data),
    onRequest: (_id, data) => onRequest(data),
    onPublish: ({ data }) => onPublish(data),
  }, release);
  const [near] = all.nodes, client = await all.client(near), { connectionId } = client;

  client.on("message", hear("the client's message"));
  client.onRequest(hear("the client's onRequest"));
  const chunk = hear("a stream's chunk");
  client.on("stream", async ({ readable }) => chunk((await readable.getReader().read()).value));
  client.send(bytes);
  await client.send(bytes, { acknowledge: true });
  hear("the reply to the client")(await client.request(bytes));
  for (const name of NAMES) {
    await client.subscribe(name, { onMessage: hear(`a subscriber of ${name}`) }).ready;
    for (const cluster of all.clusters) {
      cluster.channel(name).on("message", hear(`${name} on ${cluster.nodeId}`));
    }
  }
  for (const cluster of all.clusters) cluster.onNodeRequest("echo", hear(`a request on ${cluster.nodeId}`));
  for (const cluster of all.clusters) {
    await cluster.deliver([connectionId], bytes);
    await cluster.deliver([connectionId], bytes, { acknowledge: true });
    await cluster.user("ann").publish(bytes);
    await cluster.routeStream(connectionId, [bytes]);
    await cluster.log("log").append(bytes);
    for (const name of NAMES) await cluster.channel(name).publish(bytes);
    hear("the client's reply")(await cluster.request(connectionId, bytes));
    for (const nodeId of ["a", "b"]) hear("a node's reply")(await cluster.requestNode(nodeId, "echo", bytes));
    for (const { data } of await cluster.channel("kept").history()) hear("a server's history")(data);
    for await (const { data } of cluster.log("log").read({ live: false })) hear("a server's log")(data);
  }
  for (const name of NAMES) await client.channel(name).publish(bytes);
  for (const { data } of await client.channel("kept").history()) hear("the client's history")(data);
  for (const { data } of await client.log("log").last(5)) hear("a log's last entries")(data);
  for await (const { data } of client.log("log").read({ live: false })) hear("the client's log")(data);

  const player = await all.client(`${near.url}/parties/echo/1?`);
  player.on("message", hear("a message of an actor"));
  player.send(bytes);
  hear("an actor's reply")(await echoes.get("echo", "1").request(bytes));

  await until("bytes on every path", () => heard.size === expected.size);
  expect([...unreadable]).toEqual([]);
}, 20_000);
