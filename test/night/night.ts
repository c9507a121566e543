/** One night on one store: the traffic runs twice, and what the cluster holds is measured after each time. */
import { readFileSync } from "node:fs";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { seededRandom } from "../../src/lib/random.ts";
import { PASSING_PRODUCER_MS } from "../../src/store/log/store.ts";
import { Fleet } from "../addons/hocuspocus/fleet.ts";
import { Postgres } from "../support/postgres.ts";
import { askRedis } from "../support/redis.ts";
import { ROOT } from "../support/runtimes.ts";
import { until } from "../support/until.ts";
import { WAIT_MS } from "./judge.ts";
import { trace, VISITS_PER_SECOND, World } from "./world.ts";

/** The node on `steadyRuntime` keeps the older version of an actor. */
const applicationFor = (steadyRuntime, postgresUrl) => ({
  file: "test/night/node.ts",
  env: { NODE_OPTIONS: "--expose-gc", DENO_V8_FLAGS: "--expose-gc" },
  settingsOf: (_, { runtime }) => ({ version: runtime === steadyRuntime ? 1 : 2, postgresUrl }),
});
/** Warming up takes a share of the visits, and enough of them to create each room and actor. */
const WARM_UP_SHARE = 0.15, WARM_UP_VISITS_MIN = 2_000;
/** Longer than all that a node keeps for clients that may come back. The heap of Bun takes 100 s to settle. */
const REST_MS = 120_000;
/** How much more of each the cluster may hold after the night than after warming up. */
const GROWTH_MAX = {
  heapBytes: 4_000_000,
  timers: 10,
  handles: 5,
  ledgerBytes: 0,
  connections: 0,
  keys: 20,
  fields: 700,
};

/** For so many users who seem to be online, a fault quotes their events and their connections. */
const EVIDENCE_MAX = 3;

const sum = (numbers) => numbers.reduce((sum, each) => sum + each, 0);

/** Lists each key with the number of its fields or members. The entries of logs have limits of their own. */
const LIST_KEYS = `
  local sizeOf, list = { hash = "HLEN", set = "SCARD", zset = "ZCARD", list = "LLEN" }, {}
  for at, key in ipairs(redis.call("KEYS", "*")) do
    local command = sizeOf[redis.call("TYPE", key).ok]
    list[at] = { key, command and redis.call(command, key) or 0 }
  end
  return list`;

/**
 * Four things are only cleared by later use, so they stay after a rest: the replies of the last minute, the names of
 * the logs that expired last in each bucket, and the producers and the outbox's ids of the last minutes.
 */
async function measure({ fleet, steady }) {
  const { error, ledger, ...held } = await fleet.ask(steady, "held"), kinds = {};
  if (error !== undefined) throw new Error(error);
  const list = fleet.redis ? await askRedis(fleet.redis.url, "EVAL", LIST_KEYS, "0") : [];
  for (const [key, fields] of list) {
    const kind = kinds[key.replaceAll(/^.*\}:|[-\d].*/g, "")] ??= [0, 0];
    kind[0]++, kind[1] += fields;
  }
  trace("held", JSON.stringify({ held, ledger, kinds }));
  const fieldsOf = (pattern) => sum(list.map(([key, fields]) => pattern.test(key) ? fields : 0));
  return {
    ...held,
    ledgerBytes: sum(Object.values({ ...ledger, replies: 0 })),
    keys: list.filter(([key]) => !/\}:(names|expiries)$/.test(key)).length,
    fields: fieldsOf(/./) - fieldsOf(/:(producers|recency|once:1):\/channels/),
    producers: fieldsOf(/:producers:\/channels/),
  };
}

async function takeSnapshot({ fleet, steady }, name) {
  const folder = process.env["NIGHT_SNAPSHOTS"];
  if (folder !== undefined) await fleet.ask(steady, "snapshot", { path: `${folder}/${name}.heapsnapshot` });
}

/** Says what the consumer, the documents and the actors lack. */
async function faultsInDatabase({ fleet, steady, rooms, said, edits, counters }) {
  const faults = [], messages = new Set(), online = new Set(), rows = new Map();
  const lines = readFileSync(fleet.pathOf("events"), "utf8").split("\n");
  for (const line of lines) {
    const [type, subject] = line.split(" ");
    if (type === "message") messages.add(subject);
    if (type === "online") online.add(subject);
    if (type === "offline") online.delete(subject);
    if (type === "gap") faults.push("the consumer got a false alarm");
  }
  const spoken = (room) =>
    Array.from({ length: room.kept }, (_, at) => room.doubtful.has(at + 1) ? [] : room.textOf(at + 1)).flat();
  const kept = [...said.keys(), ...rooms.flatMap(spoken)];
  faults.push(...kept.filter((text) => !messages.has(text)).map((text) => `the consumer lacks ${text}`));
  for (const [at, userId] of [...online].entries()) {
    const evidence = at < EVIDENCE_MAX && {
      events: lines.filter((line) => line.includes(` ${userId} `)).slice(-6),
      ...await fleet.ask(steady, "connectionsOf", { userId }),
    };
    faults.push(
      `the consumer takes ${userId} to be online${evidence ? `: ${JSON.stringify(evidence)}` : ""}`,
    );
  }
  for (const { documentName, text } of edits) {
    if (!rows.has(documentName)) rows.set(documentName, fleet.readRow(documentName));
    if (!rows.get(documentName).includes(text)) faults.push(`the database lacks ${text} in ${documentName}`);
  }
  for (const { name, sent, acknowledged } of counters) {
    const { count, rangAt, error } = await fleet.ask(steady, "counter", { name });
    if (count >= acknowledged && count <= sent && rangAt === count) continue;
    faults.push(
      `actor ${name} has ${error ?? count}, rang at ${rangAt}, and acknowledged ${acknowledged} of ${sent}`,
    );
  }
  return faults;
}

/** The node on `runtime` is never stopped. Resolves with the figures, and with all that was wrong. */
export async function runNight(store, runtime, seed, seconds) {
  await using held = new AsyncDisposableStack();
  const postgres = held.use(await Postgres.create());
  const pool = held.adopt(new pg.Pool({ connectionString: postgres.url }), (pool) => pool.end());
  await pool.query(readFileSync(`${ROOT}/sql/outbox.sql`, "utf8"));
  const fleet = await Fleet.start(store, held, 0, applicationFor(runtime, postgres.url));
  const source = seededRandom(seed);
  const steady = fleet.nodes.find((node) => node.runtime === runtime);
  const world = await World.open(fleet, steady, pool, () => source.float(), held);
  const visits = seconds * VISITS_PER_SECOND;

  await world.run(Math.max(visits * WARM_UP_SHARE, WARM_UP_VISITS_MIN));
  await sleep(Math.min(REST_MS, seconds * 200));
  const warm = await measure(world);
  await takeSnapshot(world, `${store}-warm`);
  await world.run(visits * (1 - WARM_UP_SHARE), { hasFailover: store === "engine" });

  // A history forgets a producer after one or two such periods. Failed publications may have left one, too.
  const since = performance.now() - 2 * PASSING_PRODUCER_MS - 10_000;
  const producersMax = [...world.said.values(), ...world.erasedTimes].filter((time) => time > since).length +
    world.counts.failedCalls;

  let faults, after;
  await until("the database", async () => (faults = await faultsInDatabase(world)).length === 0, WAIT_MS)
    .catch(() => {});
  await sleep(Math.min(REST_MS, seconds * 200));
  // With `engine`, each process has a new nodeId. A killed one might only be cut off, so it is called for an hour.
  const allowed = { ...GROWTH_MAX, timers: GROWTH_MAX.timers + (fleet.redis ? world.counts.kill : 0) };
  const grown = () => Object.keys(allowed).filter((name) => after[name] > warm[name] + allowed[name]);
  for (let tries = 0; after = await measure(world), grown().length > 0 && tries < 8; tries++) {
    await sleep(10_000);
  }
  await takeSnapshot(world, `${store}-after`);

  faults = [
    ...grown().map((name) => `${name} went from ${warm[name]} to ${after[name]}`),
    ...after.producers > producersMax ? [`Redis has ${after.producers} producers, not ${producersMax}`] : [],
    ...fleet.crashes.map((runtime) => `the node on ${runtime} has crashed`),
    ...Object.keys(world.successes).filter((name) => world.successes[name] === 0).map((name) =>
      `had no ${name}`
    ),
    ...world.faults,
    ...faults,
  ];
  if (faults.length > 0) trace(fleet.output);
  const changes = Object.keys(after).map((name) => [name, `${warm[name]} to ${after[name]}`]);
  return {
    figures: {
      ...world.counts,
      ...world.successes,
      edits: world.edits.length,
      ...Object.fromEntries(changes),
    },
    faults,
  };
}
