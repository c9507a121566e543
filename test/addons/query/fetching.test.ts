/** When a live query is fetched, and what it shows. */
import { describe, expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { InfiniteQueryObserver } from "@tanstack/query-core";
import { until } from "../../support/until.ts";
import { start } from "./page.ts";

describe.each(["plain:1", "kept:1"])("in the channel %s", (name) => {
  test("a message makes the query fetch once", async () => {
    await using page = await start();
    const query = page.mount(name);
    await page.settled();
    const { reads } = page.db;
    await page.db.write(name);
    await query.shows(1);
    await page.settled();
    expect(page.db.reads).toBe(reads + 1);
  });

  test("a change between the first read and the subscription is shown", async () => {
    const allowed = Promise.withResolvers();
    await using page = await start({ authorize: () => allowed.promise });
    const query = page.mount(name);
    await query.shows(0);
    await page.db.write(name);
    allowed.resolve(true);
    await query.shows(1);
  });

  test("a change during the first fetch is shown", async () => {
    await using page = await start();
    const release = page.db.hold(), query = page.mount(name);
    await page.client.channel(name).subscribe();
    await page.db.write(name);
    await page.arrived();
    release();
    await query.shows(1);
  });

  test("a burst causes one fetch under way and one after it", async () => {
    await using page = await start();
    const query = page.mount(name);
    await page.settled();
    const { reads } = page.db, release = page.db.hold();
    for (let count = 0; count < 30; count++) await page.db.write(name).then(() => sleep(1));
    await page.arrived();
    expect(page.db.reads).toBe(reads + 1);
    release();
    await query.shows(30);
    await page.settled();
    expect(page.db.reads).toBe(reads + 2);
  });

  test.each([1, 300])("%d changes while the page is away are shown", async (count) => {
    await using page = await start();
    const query = page.mount(name);
    await page.settled();
    await page.leave();
    await Promise.all(Array.from({ length: count }, () => page.db.write(name)));
    page.comeBack();
    await query.shows(count);
  });

  test("a query that mounts again shows what has changed meanwhile, in spite of its staleTime", async () => {
    await using page = await start();
    const first = page.mount(name);
    await page.settled();
    first.unmount();
    await page.arrived();
    await page.db.write(name);
    await page.mount(name).shows(1);
  });
});

test("a reconnect that has recovered causes no fetch", async () => {
  await using page = await start();
  const query = page.mount("kept:1");
  await page.db.write("kept:1");
  await query.shows(1);
  await page.settled();
  const { reads } = page.db;
  await page.leave();
  page.comeBack();
  await page.settled();
  expect(page.db.reads).toBe(reads);
});

test("a change is shown whose message was deleted while the page was away", async () => {
  await using page = await start();
  const query = page.mount("kept:1");
  await page.settled();
  await page.leave();
  await page.cluster.channel("kept:1").deleteMessage((await page.db.write("kept:1")).offset);
  page.comeBack();
  await query.shows(1);
});

test("a fetch that the application has cancelled is made up for, but not at once", async () => {
  await using page = await start();
  const query = page.mount("a");
  await page.settled();
  const release = page.db.hold();
  await page.db.write("a");
  await until("the fetch", () => page.queryClient.isFetching() === 1);
  await page.queryClient.cancelQueries();
  page.queryClient.setQueryData(["a"], "optimistic");
  release();
  await sleep(100);
  expect(query.shown.at(-1)).toBe("optimistic");
  await query.shows(1);
});

test("a failed fetch is repeated, although TanStack Query has given up", async () => {
  await using page = await start();
  const query = page.mount("a", { retry: 1, retryDelay: 1 });
  await page.settled();
  page.db.failures = 3;
  await page.db.write("a");
  await query.shows(1);
});

test("an error that the option retry refuses stays until the next message", async () => {
  await using page = await start();
  const query = page.mount("a", { retry: (_, error) => !error.message.includes("away") });
  await page.settled();
  page.db.failures = 1;
  await page.db.write("a");
  await sleep(1_700);
  expect(query.observer.getCurrentResult()).toMatchObject({ status: "error", data: 0 });
  await page.db.write("a");
  await query.shows(2);
});

test("a listener that writes to the cache after each fetch causes no further fetches", async () => {
  await using page = await start();
  const query = page.mount("a");
  let wasFetching = true;
  query.observer.subscribe(({ isFetching, data }) => {
    const hasEnded = wasFetching && !isFetching;
    wasFetching = isFetching;
    if (hasEnded) page.queryClient.setQueryData(["a"], data);
  });
  await page.settled();
  const { reads } = page.db;
  await sleep(1_200);
  expect(page.db.reads).toBe(reads);
});

describe("an infinite query", () => {
  const mount = (page) =>
    page.mount("a", {
      initialPageParam: 0,
      getNextPageParam: (_, pages) => pages.length,
      select: ({ pages }) => pages,
    }, InfiniteQueryObserver);

  test("gets its next page, and then all pages anew, if a message comes meanwhile", async () => {
    await using page = await start();
    const query = mount(page);
    await page.settled();
    const release = page.db.hold();
    void query.observer.fetchNextPage();
    await page.db.write("a");
    await page.arrived();
    release();
    await query.shows([1, 1]);
  });

  test("gets all pages anew if fetchNextPage() has cancelled that", async () => {
    await using page = await start();
    const query = mount(page);
    await page.settled();
    const release = page.db.hold();
    await page.db.write("a");
    await until("the fetch", () => page.queryClient.isFetching() === 1);
    void query.observer.fetchNextPage();
    release();
    await query.shows([1, 1]);
  });
});

describe("meta.update", () => {
  const metaWith = (update) => ({ meta: { channels: ["a"], update } });
  const NEWEST = metaWith((_, message) => Number(message.data));

  test("shows each change at once, and one fetch follows after a quiet second", async () => {
    await using page = await start();
    const query = page.mount("a", NEWEST);
    await page.settled();
    const { reads } = page.db;
    for (const value of [1, 2, 3, 4, 5, 6]) {
      await page.db.write("a");
      await query.shows(value);
      await sleep(200);
    }
    expect(page.db.reads).toBe(reads);
    page.db.values.a = 100;
    await query.shows(100);
    await page.settled();
    expect(page.db.reads).toBe(reads + 1);
  });

  test("gets the data, and the message with its channel", async () => {
    await using page = await start();
    const calls = [];
    page.mount("a", metaWith((...args) => void calls.push(args)));
    await page.settled();
    await page.db.write("a");
    await page.arrived();
    expect(calls).toMatchObject([[0, { channel: "a", data: "1", userId: null }]]);
  });

  test("keeps its change when a fetch ends that began before the message", async () => {
    await using page = await start();
    const query = page.mount("a", { ...NEWEST, notifyOnChangeProps: "all" });
    await page.settled();
    const release = page.db.hold(), fetched = query.observer.refetch();
    await page.db.write("a");
    await query.shows(1);
    release();
    await fetched;
    expect(query.observer.getCurrentResult().data).toBe(1);
    page.db.values.a = 100;
    await query.shows(100);
  });

  test("does not hold back the fetch after a reconnect, although messages keep coming", async () => {
    await using page = await start();
    const query = page.mount("a", metaWith((data) => data));
    await page.settled();
    await page.leave();
    await page.db.write("a");
    page.comeBack();
    await until("the fetch", async () => {
      await page.cluster.channel("a").publish("noise");
      return query.shown.at(-1) === 1;
    });
  });

  test.each([
    ["returns undefined", () => undefined, []],
    ["throws", () => JSON.parse("{"), [{ text: expect.stringContaining("meta.update"), channel: "a" }]],
  ])("leaves the change to a fetch at once if it %s", async (_, update, errors) => {
    await using page = await start();
    const query = page.mount("a", metaWith(update));
    await page.settled();
    await page.db.write("a");
    await page.settled();
    expect(query.shown.at(-1)).toBe(1);
    expect(page.errors).toMatchObject(errors);
  });
});
