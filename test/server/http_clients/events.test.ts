import { describe, expect, test } from "bun:test";
import { get, type IncomingMessage } from "node:http";
import { type ServedNode, serveNode } from "../../support/served_node.ts";
import { until } from "../../support/until.ts";
import { QUICK_CLUSTER, ROUTES } from "./app.ts";
import { PageSource } from "./page_source.ts";

const node = (): Promise<ServedNode> => serveNode({ ...QUICK_CLUSTER, nodeId: "a" }, ROUTES);

async function pageOf({ listener }: ServedNode, query: string): Promise<PageSource> {
  const page = new PageSource(`${listener.url}/events?token=ann&${query}`),
    count = query.split("channel=").length;
  await until("all subscriptions", () => page.dataOf("subscribed").length === count);
  return page;
}

describe("/events", () => {
  test.each(["news", "room:1"])("passes on any text and bytes of %s as data", async (channel) => {
    await using a = await node();
    using page = await pageOf(a, `channel=${channel}`);
    using exact = await pageOf(a, `channel=${channel}&format=json`);
    const texts = ["  spaces ", "", "a\n\nevent: close\nid: x!\ndata: b\n", "\rid: y\r\n:😀\0", "\ufeffmark"];
    for (const data of [...texts, Uint8Array.of(0, 255)]) await a.cluster.channel(channel).publish(data);
    await until("the last message", () => page.dataOf("bytes").length + exact.dataOf("message").length === 7);
    expect(page.dataOf("message")).toEqual(texts.map((text) => text.replace(/\r\n?/g, "\n")));
    expect([page.dataOf("bytes"), page.dataOf("close")]).toEqual([["AP8="], []]);
    expect(exact.dataOf("message").map((each) => JSON.parse(each))).toMatchObject(
      [...texts.map((data) => ({ channel, data })), { channel, base64: "AP8=" }],
    );
  });

  test("is an ordinary connection for presence, messages, streams and removals", async () => {
    await using a = await node();
    using page = await pageOf(a, "channel=room:1");
    const [{ connectionId = "", userId = "" } = {}] = await a.cluster.channel("room:1").members();
    await a.cluster.routeText(connectionId, "direct");
    await a.cluster.broadcast("to all");
    await a.cluster.routeStream(connectionId, new Blob(["\n\nid: x"]).stream());
    await a.cluster.channel("room:1").remove(connectionId);
    await until("the removal", () => page.dataOf("unsubscribed").length > 0);
    expect([userId, ...page.dataOf("message"), ...page.dataOf("bytes")]).toEqual([
      "ann",
      "direct",
      "to all",
      btoa("\n\nid: x"),
    ]);
  });

  test("resumes after each single event, in all its histories", async () => {
    await using a = await node();
    const query = "channel=room:1&channel=room:2",
      start = await pageOf(a, query),
      all = ["a1", "a2", "b1", "b2", "c1"];
    start.close();
    for (const text of all) {
      await (text === "c1" ? a.cluster.user("ann") : a.cluster.channel(text < "b" ? "room:1" : "room:2"))
        .publish(text);
    }
    using page = new PageSource(
      `${a.listener.url}/events?token=ann&${query}&lastEventId=${start.lastEventId}`,
    );
    const ids: string[] = [];
    page.onmessage = () => ids.push(page.lastEventId);
    await until("all messages", () => ids.length === all.length);
    for (const [at, id] of ids.entries()) {
      using later = await pageOf(a, `${query}&lastEventId=${id}`);
      await until("the rest", () => later.dataOf("message").length >= all.length - at - 1);
      expect([...page.dataOf("message").slice(0, at + 1), ...later.dataOf("message")].sort()).toEqual(all);
      expect(later.dataOf("subscribed").every((each) => JSON.parse(each).recovered)).toBe(true);
    }
  });

  test("tells of a gap, and goes on with what the history still has", async () => {
    await using a = await node();
    const first = await pageOf(a, "channel=short:1");
    first.close();
    for (let count = 0; count < 100; count++) await a.cluster.channel("short:1").publish(`${count}`);
    const kept = (await a.cluster.channel("short:1").history()).map(({ data }) => data);
    using page = await pageOf(a, `channel=short:1&lastEventId=${first.lastEventId}`);
    await until("the last message", () => page.dataOf("message").includes("99"));
    expect([page.dataOf("gap"), page.dataOf("message")]).toEqual([['{"channel":"short:1"}'], kept]);
    using lost = await pageOf(a, "channel=short:1&lastEventId=nonsense");
    expect(lost.dataOf("gap").sort()).toEqual(['{"channel":"short:1"}', '{"inbox":true}']);
  });

  test.each(["room:1", "short:1"])("lets a slow reader of %s catch up, and hides no gap", async (channel) => {
    await using a = await node();
    const url = `${a.listener.url}/events?token=ann&channel=${channel}`;
    const response = await new Promise<IncomingMessage>((resolve) => get(url, resolve).on("error", () => {}));
    let text = "";
    response.on("error", () => {}).setEncoding("utf8").on(
      "data",
      (chunk: string) => text += chunk.replace(/x+/g, ""),
    );
    await until("the subscription", () => text.includes(`{"channel":"${channel}"`));
    response.pause();
    for (let count = 0; count < 60; count++) {
      await a.cluster.channel(channel).publish(`${count}`.padEnd(200_000, "x"));
    }
    response.resume();
    await until("the last message", () => text.includes("data: 59\n"));
    response.destroy();
    const seen = text.match(/(?<=^data: )\d+$|(?<=^event: )gap$/gm) ?? [];
    for (const [at, each] of seen.entries()) {
      if (each !== "gap" && seen[at - 1] !== "gap") expect(Number(each)).toBe(Number(seen[at - 1] ?? -1) + 1);
    }
    expect(seen.slice(-3)).toEqual(["57", "58", "59"]);
    if (channel === "room:1") expect(seen.length).toBe(60);
  });

  test("ends for good only after a refusal", async () => {
    await using a = await node();
    const base = `${a.listener.url}/events`;
    using stranger = new PageSource(`${base}?token=wrong`);
    using curious = new PageSource(`${base}?token=bob&channel=secret`);
    using greedy = new PageSource(
      `${base}?token=bob${Array.from({ length: 65 }, (_, at) => `&channel=room:${at}`).join("")}`,
    );
    using page = await pageOf(a, "channel=room:1");
    await a.cluster.drain();
    await until("a second attempt", () => page.dataOf("close").length >= 2);
    await a.cluster.channel("room:1").publish("meanwhile");
    a.cluster.undrain();
    await until("the missed message", () => page.dataOf("message").length > 0);
    await a.cluster.user("ann").close(4001, "banned");
    const pages = [stranger, curious, greedy, page];
    await until("the end", () => pages.every(({ finalStatus }) => finalStatus !== undefined));
    expect(pages.map(({ finalStatus }) => finalStatus)).toEqual([401, 204, 204, 204]);
    expect(page.dataOf("close").at(-1)).toBe('{"code":4001,"reason":"banned","final":true}');
    using again = await pageOf(a, `channel=room:1&lastEventId=${page.lastEventId}`);
    expect(again.dataOf("subscribed")).toContain('{"channel":"room:1","recovered":true}');
  });
});
