import { expect, test } from "bun:test";
import { PageSource } from "../../server/http_clients/page_source.ts";
import { LogNodes } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";

test("when a lost node returns, a reader and an EventSource hear of a gap only in a channel that keeps nothing", async () => {
  const channels = { "room:*": { history: { entries: 10 } }, gauge: { latest: true } };
  await using site = await LogNodes.start(1, { channels }, { httpClients: true });
  const [a] = site.nodes, proxy = await site.proxy(a);
  const b = await site.add("b", { raft: false, nodes: [`ws://127.0.0.1:${proxy.port}`] });
  await until("b to be connected", () => a.cluster.view().nodes.length === 2);
  using safe = new PageSource(`${a.listener.url}/events?user=ann&channel=room:1&channel=gauge`);
  using exposed = new PageSource(`${a.listener.url}/events?user=bob&channel=room:1&channel=news`);
  const subscriptions = () => safe.dataOf("subscribed").length + exposed.dataOf("subscribed").length;
  await until("all subscriptions", () => subscriptions() === 4);
  const [kept, live] = ["room:1", "news"].map((name) => a.cluster.channel(name).messages({ gaps: true }));
  // Without the proxy, b cannot say that it leaves.
  await Promise.all([proxy[Symbol.asyncDispose](), b.listener.close()]);
  await b.cluster.shutdown({ force: true });
  await site.add("b", { raft: false });
  await until("the gap", () => exposed.dataOf("gap").length > 0);
  await a.cluster.broadcast("later");
  await until("the later message", () => safe.dataOf("message").length > 0);
  expect(safe.dataOf("gap")).toEqual([]);
  await a.cluster.channel("room:1").publish("kept");
  expect([(await kept.next()).value.data, (await live.next()).value.gap]).toEqual(["kept", true]);
});
