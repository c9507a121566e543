/** Channels with `latest`, which are published, cleared and erased through any node, and dashboards that show them. */
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../support/until.ts";
import { lineTo, sdkClient, SETTLE_MS } from "../readers.ts";

/** Each has the values of one user, who has the channel's name. */
const NAMES = ["place:1", "place:2", "place:3", "place:4"];
const DASHBOARDS = 4;
const NONE = "none";
/** Longer than a node holds a value back, and than another one waits before it stores what it has shown. */
const QUIET_MS = 2_500;

/** The calls for one channel, which follow each other. */
class Place {
  /** What the channel may end with: the result of the last call that has resolved, and of later ones that have not. */
  allowed = new Set([NONE]);
  /** Those since the last check, for a step that may lose them. */
  recent = new Set([NONE]);
  isBusy = false;

  constructor(name) {
    this.name = name;
  }

  /** Never rejects. */
  async call(result, work) {
    this.isBusy = true;
    this.recent.add(result);
    const isDone = await work().then(() => true, () => false);
    if (isDone) this.allowed.clear();
    this.allowed.add(result);
    this.isBusy = false;
    return isDone;
  }
}

export function latestValues({ site, random, signal, counts }) {
  const places = NAMES.map((name) => new Place(name));
  const dashboards = [];
  const faults = [];
  let lastValue = 0;
  Object.assign(counts, { values: 0, deletions: 0 });

  async function addDashboard() {
    const line = await lineTo(site);
    const client = await sdkClient(line, {}, "/ws?user=dashboard");
    const shown = new Map();
    const highest = new Map();
    signal.addEventListener("abort", () => {
      client.close();
      void line[Symbol.asyncDispose]();
    });
    await Promise.all(NAMES.map((name) =>
      client.subscribe(name, {
        onMessage(text) {
          if (Number(text) <= highest.get(name)) {
            faults.push(`${name} went from ${highest.get(name)} to ${text}`);
          }
          highest.set(name, Number(text));
          shown.set(name, text);
        },
        onDeleted: () => shown.delete(name),
      }).ready
    ));
    dashboards.push({ line, shown });
  }

  async function publish(place) {
    const text = String(++lastValue);
    const { cluster } = site.anyNode();
    if (await place.call(text, () => cluster.channel(place.name).publish(text, { userId: place.name }))) {
      counts.values++;
    }
  }

  async function remove(place) {
    const { cluster } = site.anyNode();
    const work = random() < 0.5
      ? () => cluster.channel(place.name).clearHistory()
      : () => cluster.user(place.name).erase();
    if (await place.call(NONE, work)) counts.deletions++;
  }

  /** The deletion follows values that their nodes still hold back. */
  async function change(place, deletionShare) {
    if (place.isBusy) return;
    await publish(place);
    await publish(place);
    if (random() < deletionShare) await remove(place);
  }

  async function faultsOf(place, allowed) {
    const page = await site.anyNode().cluster.channel(place.name).history().catch(() => undefined);
    if (page === undefined) return [`${place.name} cannot be read`];
    const stored = page[0]?.data ?? NONE;
    const values = dashboards.map(({ shown }) => shown.get(place.name) ?? NONE);
    place.stored = stored;
    return [
      ...allowed.has(stored) ? [] : [`${place.name} is stored as ${stored}, and not as ${[...allowed]}`],
      ...values.every((value) => value === stored)
        ? []
        : [`${place.name} is stored as ${stored}, and shown as ${values}`],
    ];
  }

  return {
    options: { channels: { "place:*": { latest: true } } },

    async start() {
      // A new cluster is ready before it has a leader, and its store has no time until then.
      const hasTime = ({ cluster }) => cluster.node.logs.store.timeOf("") !== undefined;
      await until("the store's time", () => site.nodes.every(hasTime), SETTLE_MS);
      await Promise.all(Array.from({ length: DASHBOARDS }, addDashboard));
    },

    /** One dashboard misses the step. */
    before() {
      dashboards[0].line.isAway = true;
      dashboards[0].line.cut();
    },

    act: () => random() < 0.3 ? change(places[Math.floor(random() * places.length)], 0.15) : undefined,
    burst: () => Promise.all(places.map((place) => change(place, 0.5))),
    whileCutOff: () => Promise.all(places.map((place) => change(place, 0.5))),

    async judge({ name, mayLose }) {
      dashboards[0].line.isAway = false;
      await until("the calls to end", () => places.every(({ isBusy }) => !isBusy), 2 * SETTLE_MS);
      // What no surviving node has shown goes with its node, or with the store.
      const allowedOf = (place) => mayLose || name === "crash" ? place.recent : place.allowed;
      let found;
      const isSettled = async () => {
        found = (await Promise.all(places.map((place) => faultsOf(place, allowedOf(place))))).flat();
        return found.length === 0;
      };
      await sleep(QUIET_MS);
      await until("the values to settle", isSettled, SETTLE_MS).catch(() => {});
      for (const place of places) {
        place.allowed = new Set([place.stored]);
        place.recent = new Set([place.stored]);
      }
      return [...found, ...faults.splice(0)];
    },
  };
}
