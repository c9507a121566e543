/** Which channels live queries are subscribed to, and for how long. */
import { expect, test } from "bun:test";
import { liveQueries } from "../../../src/addons/query/mod.ts";
import { until } from "../../support/until.ts";
import { start } from "./page.ts";

test("queries share a channel, which is left with the last of them", async () => {
  await using page = await start();
  const one = page.mount("a");
  await page.settled();
  const { reads } = page.db, two = page.mount("a", { queryKey: ["two"] });
  await page.settled();
  expect(page.db.reads).toBe(reads + 1);
  await page.db.write("a");
  await Promise.all([one.shows(1), two.shows(1)]);
  one.unmount();
  await page.db.write("a");
  await two.shows(2);
  two.unmount();
  await page.arrived();
  expect(await page.subscribers("a")).toBe(0);
});

test("cached data are fetched again also if another query has kept their channel subscribed", async () => {
  await using page = await start();
  page.mount("a", { queryKey: ["other"] });
  const first = page.mount("a");
  await page.settled();
  first.unmount();
  await page.db.write("a");
  await page.settled();
  await page.mount("a").shows(1);
});

test("a query follows a change of its channels", async () => {
  await using page = await start();
  const options = { queryFn: () => page.db.read("b") }, query = page.mount("a", options);
  await page.settled();
  await page.db.write("b");
  query.observer.setOptions(page.optionsOf("a", { ...options, meta: { channels: ["b", "c"] } }));
  await query.shows(1);
  await page.settled();
  expect(await Promise.all(["a", "b", "c"].map(page.subscribers))).toEqual([0, 1, 1]);
});

test("a query stays live when another caller of its key has no meta", async () => {
  await using page = await start();
  const query = page.mount("a");
  page.mount("a", { meta: undefined });
  await page.queryClient.prefetchQuery(page.optionsOf("a", { meta: undefined, staleTime: 0 }));
  await page.settled();
  await page.db.write("a");
  await query.shows(1);
});

test("a disabled query is neither subscribed nor fetched, and catches up when it is enabled", async () => {
  await using page = await start();
  const query = page.mount("a");
  await page.settled();
  query.observer.setOptions(page.optionsOf("a", { enabled: false }));
  await page.arrived();
  const { reads } = page.db;
  expect((await page.db.write("a")).connections).toBe(0);
  await page.settled();
  expect(page.db.reads).toBe(reads);
  query.observer.setOptions(page.optionsOf("a"));
  await query.shows(1);
});

test("queries that were mounted before the call become live, and none is after its end", async () => {
  await using page = await start();
  page.stop();
  const query = page.mount("a");
  await query.shows(0);
  await page.db.write("a");
  const stop = liveQueries(page.client, page.queryClient);
  await query.shows(1);
  stop();
  await page.arrived();
  expect(await page.subscribers("a")).toBe(0);
});

test("the application and a query can each leave a channel that the other uses", async () => {
  await using page = await start();
  const channel = page.client.channel("a"), got = [], query = page.mount("a");
  channel.on("message", (data) => got.push(data));
  await channel.subscribe();
  await channel.unsubscribe();
  await page.settled();
  await page.db.write("a");
  await query.shows(1);
  await channel.subscribe();
  query.unmount();
  await page.arrived();
  await page.db.write("a");
  await until("the application's message", () => got.includes("2"));
});

test("a refused channel is reported once, and subscribed when a later connection may", async () => {
  let isAllowed = false;
  await using page = await start({ authorize: ({ name }) => name !== "secret" || isAllowed });
  const query = page.mount("secret", { meta: { channels: ["secret", "open"] } });
  await until("the report", () => page.errors.length > 0);
  page.db.values.secret = 5;
  await page.db.write("open");
  await query.shows(5);
  for (isAllowed of [false, true]) {
    await page.leave();
    page.comeBack();
    await page.settled();
  }
  await page.db.write("secret");
  await query.shows(6);
  expect(page.errors).toMatchObject([{ channel: "secret", code: "unauthorized" }]);
});

test("a query becomes live after authorize has failed for a while", async () => {
  let failures = 1;
  await using page = await start({
    authorize: ({ name }) => name !== "a" || failures-- <= 0 || JSON.parse(""),
  });
  const query = page.mount("a");
  await until("the report", () => page.errors.length > 0);
  await page.settled();
  await page.db.write("a");
  await query.shows(1);
});

test.each([
  [
    "channels that are no array",
    { channels: "a" },
    'meta.channels must be an array of names, such as ["tickets"], not "a"',
  ],
  ["one channel", { channel: "a" }, 'it has meta.channel; write meta: { channels: ["a"] }'],
  ["a name that is no text", { channels: ["a", 7] }, "meta.channels[1] must be a channel's name, not 7"],
  [
    "an update that is no function",
    { channels: ["a"], update: true },
    "meta.update must be a function (data, message) => data, not true",
  ],
])("a meta with %s is reported once, and its query still loads", async (_, meta, mistake) => {
  await using page = await start();
  await page.mount("a", { meta }).shows(0);
  expect(page.errors).toEqual([
    { text: `a query is not live: ${mistake}`, query: '["a"]', code: "invalid-option" },
  ]);
});

test("when the server ends the client, that is reported, and the next mount fetches", async () => {
  await using page = await start();
  const query = page.mount("a");
  await page.settled();
  await page.cluster.user("ann").close(4001, "signed out");
  await page.client.closed;
  await page.db.write("a");
  query.unmount();
  await page.mount("a").shows(1);
  expect(page.errors).toMatchObject([{
    text: expect.stringContaining("no longer live"),
    reason: "signed out",
  }]);
});

test("arguments of another kind are refused", async () => {
  await using page = await start();
  const { client, queryClient } = page;
  expect(() => liveQueries(Promise.resolve(client), queryClient)).toThrow(
    /first argument must be .* await connect\(\), or null, not an instance of Promise/,
  );
  expect(() => liveQueries(queryClient, client)).toThrow(expect.objectContaining({ code: "invalid-option" }));
});
