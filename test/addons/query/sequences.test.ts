/** Whatever a page and its database do, each mounted query ends with what the database has. */
import { expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { InfiniteQueryObserver, QueryObserver } from "@tanstack/query-core";
import { randomBelow, seededRandom } from "../../../src/lib/random.ts";
import { scale } from "../../support/scale.ts";
import { until } from "../../support/until.ts";
import { start } from "./page.ts";

const NAMES = ["plain:1", "plain:2", "kept:1", "kept:2"];
/** Rounds are short, because a later message would hide a mistake. */
const STEPS = 12;
const ROUNDS = 15;

/** Each has the sum of the numbers of its channels. */
const QUERIES = [
  ...NAMES.map((name) => ({ channels: [name] })),
  { channels: ["plain:1", "kept:1"] },
  { channels: ["plain:2"], update: (_, { data }) => Number(data) },
  // This update is wrong whenever a fetch has had the change already.
  { channels: ["kept:1", "kept:2"], update: (sum) => sum + 1 },
  { channels: ["plain:1", "kept:2"], isInfinite: true },
];
const FINITE = QUERIES.length - 1;

async function run(seed) {
  await using page = await start();
  const { db, queryClient } = page, random = seededRandom(seed), below = (end) => randomBelow(random, end);
  const any = (list) => list[below(list.length)], mounted = [];
  const sumOf = (at) => QUERIES[at].channels.reduce((sum, name) => sum + (db.values[name] ?? 0), 0);
  let isAway = false, isCalm = false;

  const optionsOf = (at, enabled = true) => ({
    queryKey: [at],
    meta: QUERIES[at],
    enabled,
    retry: true,
    retryDelay: 5,
    initialPageParam: 0,
    getNextPageParam: (_, pages) => pages.length < 3 ? pages.length : undefined,
    async queryFn(context) {
      const sum = sumOf(at);
      await sleep(below(30));
      if (at % 2 === 0) context.signal.throwIfAborted();
      if (!isCalm && below(10) === 0) throw new Error("the database is away");
      return sum;
    },
  });
  const mount = () => {
    const at = below(QUERIES.length);
    const observer = new (QUERIES[at].isInfinite ? InfiniteQueryObserver : QueryObserver)(
      queryClient,
      optionsOf(at),
    );
    mounted.push({ at, observer, unmount: observer.subscribe(() => {}) });
  };
  const travel = () => (isAway = !isAway, isAway ? page.leave() : page.comeBack());
  const write = () => db.write(any(NAMES));
  const steps = [
    ...[write, write, write, write, mount, mount, travel],
    () => Promise.all(Array.from({ length: 30 }, write)),
    () => mounted.splice(below(mounted.length || 1), 1)[0]?.unmount(),
    (one) => one?.observer.setOptions(optionsOf(one.at, !one.observer.options.enabled)),
    (one) => one?.at < FINITE && one.observer.setOptions(optionsOf(one.at = below(FINITE))),
    (one) => void one?.observer.refetch(),
    (one) => void one?.observer.fetchNextPage?.(),
    (one) => one && queryClient.cancelQueries({ queryKey: [one.at] }),
    () => {
      const at = below(FINITE);
      void queryClient.prefetchQuery({ ...optionsOf(at), meta: undefined, staleTime: 0 });
    },
  ];

  const wrong = () =>
    mounted.filter(({ observer }) => observer.options.enabled)
      .map(({ at, observer }) => ({ at, data: observer.getCurrentResult().data, sum: sumOf(at) }))
      .filter(({ data, sum }) => (data?.pages ?? [data]).some((each) => each !== sum));

  for (let round = 0; round < ROUNDS; round++) {
    isCalm = false;
    for (let step = 0; step < STEPS; step++) {
      await any(steps)(mounted[below(mounted.length || 1)]);
      if (below(2) === 0) await sleep(below(10));
    }
    isCalm = true;
    if (isAway) travel();
    const isRight = async () => (await page.settled(), wrong().length === 0);
    await until("the page to be right", isRight, 10_000).catch(() => {});
    expect({ round, wrong: wrong() }).toEqual({ round, wrong: [] });
  }
  expect(page.errors).toEqual([]);
  for (const { unmount } of mounted) unmount();
  await page.arrived();
  expect(await Promise.all(["plain:1", "plain:2"].map(page.subscribers))).toEqual([0, 0]);
}

const SEEDS = Array.from({ length: scale(2, 30) }, (_, at) => at + 1);

test.each(SEEDS)("in the random sequence %d, the page ends with what the database has", run);
