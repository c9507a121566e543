/** The SDK on a real socket that stalls while a channel is flooded. */
import { expect, test } from "bun:test";
import { overHttp } from "../../src/client/http/mod.ts";
import { Line } from "../alarms/line.ts";
import { LogNodes, record } from "../support/log_nodes.ts";
import { until } from "../support/until.ts";

const PICTURE = "x".repeat(1_000_000), WAIT_MS = 20_000;

class Blocked extends WebSocket {
  constructor(url, protocols) {
    super(url.replace("/ws", "/blocked"), protocols);
  }
}

test.each([
  ["a WebSocket", {}],
  ["HTTP", { fallback: overHttp, WebSocket: Blocked }],
])(
  "a client over %s stays through a flood, and hears of a gap only in the flooded channels",
  async (_, options) => {
    await using all = await LogNodes.start(1, {}, { httpClients: true, authorize: () => true });
    await using line = await Line.open(() => all.nodes[0].listener.port);
    const [cluster] = all.clusters, client = await all.client(`ws://127.0.0.1:${line.port}`, options);
    const [room, added, quiet] = ["room", "added", "quiet"].map((name) => record(client.channel(name)));
    const heard = [];
    client.on("message", (text) => heard.push(text));
    client.on("disconnect", ({ code }) => heard.push(code));
    await Promise.all([room.channel.subscribe(), quiet.channel.subscribe()]);
    await cluster.channel("added").add(client.connectionId);

    line.stall(true);
    for (let count = 0; count < 30; count++) {
      await cluster.channel("quiet").publish("hello");
      await cluster.user("ann").publish("for you");
      for (const name of ["room", "added"]) await cluster.channel(name).publish(PICTURE);
    }
    await cluster.channel("room").publish("last");
    line.stall(false);
    await until("the last publication", () => room.data.at(-1) === "last", WAIT_MS);

    expect(heard).toEqual(Array(30).fill("for you"));
    expect([quiet.data.length, quiet.recovered]).toEqual([30, [false]]);
    expect([room.recovered.slice(0, 2), added.recovered[0]]).toEqual([[false, false], false]);
    await client.close();
  },
);
