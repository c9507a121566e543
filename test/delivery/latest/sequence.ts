/**
 * One seeded sequence in channels with `latest`. Several nodes publish while clients stall, leave and return, and nodes
 * are replaced. No client goes back, and after each step, all have the newest value.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { Centrifuge } from "centrifuge";
import { connect, silentLogger } from "../../../mod.ts";
import { centrifuge } from "../../../src/addons/centrifuge/mod.ts";
import { overHttp } from "../../../src/client/http/mod.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { seededRandom } from "../../../src/lib/random.ts";
import { Line } from "../../alarms/line.ts";
import { PageSource } from "../../server/http_clients/page_source.ts";
import { LogNodes } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";

const NAMES = ["gauge:1", "gauge:2", "gauge:3"], WAIT_MS = 30_000;
const QUICK = { reconnectDelayMs: 20, reconnectDelayMsMax: 200, logger: silentLogger };

function Blocked() {
  throw new Error("this network blocks WebSockets");
}

/** Each connects through `port`, and returns what closes it. */
const sdk = (options, open = connect) => async (port, got) => {
  // A node that leaves names another one, but the client must stay on its line.
  class OverLine extends WebSocket {
    constructor(url, protocols) {
      super(Object.assign(new URL(url), { port }).href, protocols);
    }
  }
  const client = await open(`ws://127.0.0.1:${port}/ws`, { ...QUICK, WebSocket: OverLine, ...options });
  await Promise.all(
    NAMES.map((name) => client.subscribe(name, { onMessage: (text) => got(name, text) }).ready),
  );
  return () => client.close();
};
const KINDS = {
  sdk: sdk(),
  fallback: sdk({ fallback: overHttp, WebSocket: Blocked }),
  centrifugo(port, got) {
    const options = { websocket: WebSocket, minReconnectDelay: 20, maxReconnectDelay: 200 };
    const client = new Centrifuge(`ws://127.0.0.1:${port}/connection/websocket`, options).on(
      "error",
      () => {},
    );
    for (const name of NAMES) {
      client.newSubscription(name).on("publication", ({ data }) => got(name, data)).subscribe();
    }
    client.connect();
    return () => client.disconnect();
  },
  eventSource(port, got) {
    const source = new PageSource(
      `http://127.0.0.1:${port}/events?format=json&channel=${NAMES.join("&channel=")}`,
    );
    source.events.push = ({ type, data }) =>
      type === "message" && got(JSON.parse(data).channel, JSON.parse(data).data);
    return () => source.close();
  },
};

/** `engine` is the URL of a Redis, if any. With `release`, one node and one SDK are of that release. */
export async function runSequence(seed, { engine, release, steps: count = 8 }) {
  const source = seededRandom(seed), random = () => source.float();
  const pick = (items) => items[Math.floor(random() * items.length)];
  await using held = new AsyncDisposableStack();
  const options = {
    channels: { "gauge:*": { latest: true } },
    ...engine && { engine, nodes: undefined, bootstrapExpect: undefined },
  };
  const all = held.use(await LogNodes.start(3, options, { httpClients: true, protocols: [centrifuge()] }));
  const skewed = () => {
    const skewMs = (random() - 0.5) * 10_000;
    return { clock: { ...systemClock, wallTime: () => Date.now() + Math.round(skewMs) } };
  };
  let nodes = [...all.nodes, await all.add("skewed", skewed())], published = 0, starts = 0;
  const older = await all.add("older", { channels: {} }, release), taken = [], faults = [], readers = [];
  await until("the nodes", () => all.clusters.every(({ ready }) => ready), WAIT_MS);

  /** By channel, the values that may be the newest. There are several after a race. */
  const newest = new Map();
  /** For each pair of values, the order in which the first reader has got them. */
  const orders = new Set();
  async function addReader(kind, start = KINDS[kind]) {
    const line = held.use(await Line.open(() => Number(new URL(pick(nodes).url).port)));
    const reader = { kind, line, values: new Map() };
    const got = (name, text) => {
      const value = text.split(" ")[0], before = reader.values.get(name);
      reader.values.set(name, value);
      // Only today's SDK remembers versions across connections.
      if (
        before === undefined || value === "older" || before === "older" || !["sdk", "fallback"].includes(kind)
      ) return;
      const turnOf = (each) => Number.parseInt(each.slice(1));
      if (turnOf(value) < turnOf(before) || value === before || orders.has(`${value} ${before}`)) {
        faults.push(`${kind} went from ${before} to ${value} in ${name}`);
      }
      orders.add(`${before} ${value}`);
    };
    held.defer(await start(line.port, got));
    readers.push(reader);
  }

  /** All of `publishers` publish at once. A turn begins well after the one before. */
  async function turn(publishers, name = pick(NAMES), bytes = 0) {
    const values = publishers.map((_, at) => `v${published + 1}.${at}`);
    published++;
    await Promise.all(
      publishers.map(({ cluster }, at) => cluster.channel(name).publish(`${values[at]} `.padEnd(bytes))),
    );
    newest.set(name, values);
  }
  async function traffic(turns, bytes) {
    for (let done = 0; done < turns; done++) {
      await turn(random() < 0.2 ? nodes : [pick(nodes)], undefined, bytes);
      await sleep(25);
    }
  }
  async function replace(force) {
    const node = pick(nodes.slice(engine ? 0 : 3));
    nodes = nodes.filter((each) => each !== node);
    await turn([node], NAMES[0]), await turn([node], NAMES[0]), await sleep(25);
    await node.cluster.shutdown({ force, deadlineMs: 3_000 });
    await node[Symbol.asyncDispose]();
    const next = await all.add(`new${++starts}`, skewed());
    await until("the new node", () => next.cluster.ready, WAIT_MS);
    nodes.push(next);
  }
  const some = () => readers.filter(() => random() < 0.5).map(({ line }) => line);
  const steps = {
    async stall() {
      const lines = some();
      for (const line of lines) line.stall(true);
      await traffic(30, 20_000);
      for (const line of lines) line.stall(false);
    },
    async leaveAndReturn() {
      const lines = some();
      for (const line of lines) line.isAway = true, line.cut();
      await traffic(10);
      for (const line of lines) line.isAway = false;
    },
    /** The last value is not stored yet when the client arrives. */
    async newcomer() {
      const node = pick(nodes);
      for (let count = 0; count < 50; count++) await turn([node], NAMES[1]);
      await addReader(pick(Object.keys(KINDS)));
    },
    deploy: () => replace(false),
    crash: () => replace(true),
    /** Its publications are delivered, but neither kept nor ordered. */
    async olderNode() {
      await until("the older node's message", async () => {
        await older.cluster.channel(NAMES[2]).publish("older");
        return readers.every(({ values }) => values.get(NAMES[2]) === "older");
      }, WAIT_MS);
      await turn([pick(nodes)], NAMES[2]);
    },
  };

  for (const name of NAMES) await turn([pick(nodes)], name);
  await Promise.all([...Object.keys(KINDS), "sdk"].map((kind) => addReader(kind)));
  if (release) await addReader("older SDK", sdk({}, release.connect));
  const names = Object.keys(steps).sort(() => random() - 0.5);
  while (taken.length < count) {
    taken.push(names[taken.length] ?? pick(names));
    await traffic(5);
    await steps[taken.at(-1)]();
    const behind = () =>
      NAMES.flatMap((name) =>
        readers.filter(({ values }) =>
          !newest.get(name).includes(values.get(name)) || values.get(name) !== readers[0].values.get(name)
        ).map(({ kind, values }) => `${kind} has ${values.get(name)} in ${name}, not ${newest.get(name)}`)
      );
    await until("the newest values", () => behind().length === 0, WAIT_MS).catch(() => {});
    faults.push(...behind());
    if (faults.length > 0) throw new Error(`seed ${seed}, after ${taken}:\n${faults.join("\n")}`);
  }
  return { published, steps: taken };
}
