/** The positions in a page of a history, and of an empty log, around a loss in the store. */
import { expect, test } from "bun:test";
import { failureOf, LogNodes, numbers } from "../../support/log_nodes.ts";

const channels = { room: { history: { entries: 100 } }, short: { history: { entries: 2 } } };
const dataOf = (page) => page.map(({ data }) => data);

async function start() {
  const nodes = await LogNodes.start(1, { channels });
  const [cluster] = nodes.clusters;
  return {
    cluster,
    client: await nodes.client(nodes.nodes[0]),
    publish: (name, texts) => Promise.all(texts.map((text) => cluster.channel(name).publish(text))),
    [Symbol.asyncDispose]: () => nodes[Symbol.asyncDispose](),
  };
}

test.each(["cluster", "client"])("history() of a %s goes on after a position, page by page", async (who) => {
  await using site = await start();
  const room = site[who].channel("room");
  expect(await room.history({ limit: 5 })).toEqual([]);
  const published = await site.publish("room", numbers(0, 6));
  await site.cluster.channel("room").deleteMessage(published[2].offset);
  const pages = [];
  for (let page = await room.history({ limit: 2 }); page.length > 0;) {
    pages.push(dataOf(page));
    page = await room.history({ after: page.at(-1).position, limit: 2 });
  }
  expect([pages[0], pages.flat()]).toEqual([["0", "1"], ["0", "1", "3", "4", "5"]]);
  expect((await failureOf(room.history({ after: published[0].offset, last: 1 }))).code).toBe(
    "invalid-option",
  );
});

test.each(["cluster", "client"])(
  "history() of a %s says where to go on after dropped messages",
  async (who) => {
    await using site = await start();
    const [{ offset }] = await site.publish("short", numbers(0, 5));
    const { code, firstOffset } = await failureOf(site[who].channel("short").history({ after: offset }));
    expect([code, dataOf(await site[who].channel("short").history({ after: firstOffset }))]).toEqual([
      "compacted",
      ["3", "4"],
    ]);
  },
);

test.each(["cluster", "client"])(
  "a page that a %s reads after a loss has positions without a gap",
  async (who) => {
    await using lost = await start();
    await using site = await start();
    await lost.publish("room", numbers(0, 3));
    const earlier = await lost[who].channel("room").history();
    await site.cluster.restore(lost.cluster.backup());
    const room = site[who].channel("room");
    const page = await room.history();
    expect((await failureOf(room.history({ after: earlier[2].position }))).code).toBe("compacted");
    await site.publish("room", ["3"]);
    for (const [at, { position }] of page.entries()) {
      expect(dataOf(await room.history({ after: position }))).toEqual(numbers(at + 1, 4));
    }
    const subscriber = site.client.channel("room");
    const told = new Promise((resolve) => subscriber.on("subscribed", resolve));
    await subscriber.subscribe({ after: page[2].position });
    expect(await told).toEqual({ recovered: true });
  },
);

test("a reader at position 0 of a log is told of a later loss, and not of an earlier one", async () => {
  await using lost = await start();
  await using site = await start();
  await lost.cluster.log("log").create();
  const { lastOffset } = await lost.cluster.log("log").info();
  await site.cluster.restore(lost.cluster.backup());
  const log = site.cluster.log("log");
  const read = (after) => Array.fromAsync(log.read({ after, live: false }));
  const fresh = await log.info();
  await log.append("0");
  expect((await failureOf(read(lastOffset))).code).toBe("compacted");
  for (const after of [fresh.firstOffset, fresh.lastOffset, (await log.info()).firstOffset]) {
    expect(dataOf(await read(after))).toEqual(["0"]);
  }
});
