/**
 * The whole way from a commit to a page, with the programs of examples/recipes, while replicas and the database come and
 * go. FLOTILLA_SEEDS=FIRST-LAST runs other seeds.
 */
import { expect, test } from "bun:test";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { randomBelow, seededRandom } from "../../../src/lib/random.ts";
import { longTest } from "../../support/long_test.ts";
import { withoutBrokers } from "../../support/redis.ts";
import { scale } from "../../support/scale.ts";
import { until } from "../../support/until.ts";
import { KINDS, queryPage, subscriber } from "./pages.ts";
import { Site, TICKETS } from "./site.ts";

/** `quiet` gets its first message during the last fault. `short` keeps three messages. */
const ROOMS = ["busy", "quiet", "short"];
const LIMIT_MS = 600_000;

async function run(store, seed) {
  await using site = new Site();
  await site.start(store);
  const random = seededRandom(seed), below = (limit) => randomBelow(random, limit);
  const pick = (items) => items[below(items.length)];
  const networks = await Promise.all([0, 1, 2].map(() => site.network(pick)));
  const pages = networks.map((network) => queryPage(site, network, () => pick([0, 0, 50, 700])));
  for (const page of pages) [0, 1].forEach(page.toggle);
  const subscribers = await Promise.all(
    KINDS.flatMap((kind) => ROOMS.map((room) => subscriber(site, pick(networks), kind, room))),
  );

  let count = 0;
  async function transact(room, lateMs, end) {
    const client = await site.pool.connect();
    try {
      await client.query("BEGIN");
      await client.query("UPDATE tickets SET version = version + 1 WHERE id = $1", [pick(TICKETS)]);
      const say = "INSERT INTO said VALUES ($1, $2) RETURNING flotilla_publish('room:' || room, text)";
      await client.query(say, [room, `${count++}`]);
      await sleep(lateMs);
      await client.query(end);
    } finally {
      client.release(true);
    }
  }

  const faults = {
    deploy: async () => expect(await site.replace(pick(site.replicas), "SIGTERM")).toBe(0),
    kill: () => site.replace(pick(site.replicas), "SIGKILL"),
    async database() {
      await site.postgres.stop(pick(["fast", "immediate"]));
      await sleep(below(1_500));
      await site.postgres.start();
    },
    async offline() {
      const { setOnline } = pick(networks);
      setOnline(false);
      await sleep(500 + below(2_500));
      setOnline(true);
    },
  };
  const schedule = Object.keys(faults).map((name) => [random.float(), name]).sort().map(([, name]) => name);
  for (const name of schedule) {
    let isOver = false;
    const transactions = [], fault = faults[name]().finally(() => isOver = true);
    // Some runs end quietly, so that no later message hides a missed one.
    const quietAt = performance.now() + pick([1_000, Infinity]);
    const rooms = name === schedule.at(-1) ? ROOMS : ["busy", "short"];
    while (!isOver && performance.now() < quietAt) {
      if (below(8) === 0) pick(pages).toggle(pick([0, ...TICKETS]));
      const transaction = transact(pick(rooms), pick([0, 0, 0, 300]), below(5) === 0 ? "ROLLBACK" : "COMMIT");
      // The database says in the end which have committed.
      transactions.push(transaction.catch(() => {}));
      await sleep(below(200));
    }
    await Promise.all([fault, ...transactions]);
  }

  const { rows: tickets } = await site.pool.query("SELECT id, version FROM tickets ORDER BY id");
  const { rows: said } = await site.pool.query("SELECT room, text FROM said");
  const textsOf = (room) => said.filter((row) => row.room === room).map(({ text }) => text);
  const stale = () =>
    pages.flatMap((page) => page.shown()).filter(([id, rows]) =>
      !isDeepStrictEqual(rows, tickets.filter((ticket) => id === 0 || ticket.id === id))
    );
  await until("the pages to be current", () => stale().length === 0, 90_000).catch(() => {});
  expect({ schedule, tickets, stale: stale() }).toEqual({ schedule, tickets, stale: [] });

  for (const room of ROOMS) await site.pool.query("SELECT flotilla_publish($1, 'end')", [`room:${room}`]);
  const deaf = () => subscribers.filter(({ got }) => got.at(-1) !== "end");
  await until("the last messages", () => deaf().length === 0, 90_000).catch(() => {});
  expect(deaf()).toEqual([]);
  for (const { kind, room, got } of subscribers) {
    const texts = got.slice(0, -1).filter((text) => room !== "short" || text !== "gap");
    const wanted = got.includes("gap") ? textsOf(room).filter((text) => texts.includes(text)) : textsOf(room);
    expect([kind, room, texts.toSorted()]).toEqual([kind, room, wanted.sort()]);
    if (room !== "short") expect(got).toEqual(subscribers.find((other) => other.room === room).got);
  }
  expect(said.length).toBeGreaterThan(0);
}

const [first = 2, last = scale(2, 12)] = process.env["FLOTILLA_SEEDS"]?.split("-").map(Number) ?? [];
const seeds = Array.from({ length: last - first + 1 }, (_, at) => first + at);
const TITLE = "pages end with what the database has, and subscribers get each message once or a gap";

test.skipIf(withoutBrokers)(`${TITLE}: engine, seed 1`, () => run("engine", 1), LIMIT_MS);
longTest.each(seeds)(`${TITLE}: dataDir, seed %d`, (seed) => run("dataDir", seed), LIMIT_MS);
if (!withoutBrokers) {
  longTest.each(seeds)(`${TITLE}: engine, seed %d`, (seed) => run("engine", seed), LIMIT_MS);
}
