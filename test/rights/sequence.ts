/**
 * One seeded sequence. In each round, a new user loses her rights during a fault. Once the nodes reach each other
 * again, she must neither read nor write. Once she is let back in, no late order may throw her out, or anybody else.
 * In a round without a fault, the order must also have its place among the publications around it.
 */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { seededRandom } from "../../src/lib/random.ts";
import { Line } from "../alarms/line.ts";
import { startStore } from "../alarms/stores.ts";
import { until } from "../support/until.ts";
import { connectAll } from "./clients.ts";
import { PEER_TIMEOUT_MS, Site, WAIT_MS } from "./site.ts";
import { LOG, OPEN, ROOMS } from "./topics.ts";

/** How long a client is watched for a message that the others have got, and how long an order may take. */
const QUIET_MS = 150, ORDER_MS = 8_000;
/** If an order and the publications behind it take longer, a node was too slow for them to be in order. */
const PROMPT_MS = 450;
const CALM_ROUNDS = 4;

/**
 * Runs the `rounds`, or else one for each fault and a few without. A round is `{ fault, action, isLong, isEarly }` or
 * `{ action, awaits }`, and the seed chooses what it lacks. With `isEarly`, she is let back in during the fault. Rejects with the first violation.
 */
export async function runSequence(storeName, seed, rounds) {
  const source = seededRandom(seed), random = () => source.float();
  const pick = (items) => items[Math.floor(random() * items.length)];
  const shuffled = (items) =>
    items.map((item) => [random(), item]).sort(([a], [b]) => a - b).map(([, it]) => it);
  await using held = new AsyncDisposableStack();
  // Each y-websocket listens for the end of the process.
  held.adopt(process.getMaxListeners(), (before) => process.setMaxListeners(before));
  process.setMaxListeners(0);
  const store = await startStore(storeName, held, random);
  const line = storeName === "server" && held.use(await Line.open(() => Number(new URL(store.url).port)));
  const site = held.use(new Site()), taken = [];
  await site.start(line ? `redis://127.0.0.1:${line.port}` : store.url, random);
  let probes = 0, ordered = 0;

  const cut = (...pairs) => {
    site.set({ cuts: pairs.map((pair) => pair.map(({ nodeId }) => nodeId)) });
    return () => site.set({ cuts: [] });
  };
  const drain = (hers) => {
    const drained = site.ask(hers, "POST", `/api/nodes/${hers.nodeId}/drain`);
    return async () => {
      await drained;
      await until("the drain", async () => {
        return (await site.ask(hers, "GET", "/api/cluster")).connections.local === 0;
      }, WAIT_MS);
      await site.insist(hers, "DELETE", `/api/nodes/${hers.nodeId}/drain`);
    };
  };
  /** Each begins a fault, and returns what ends it. The backend calls `caller`. */
  const faults = {
    cutOff: ({ hers, caller, third }) => cut([hers, caller], [hers, third]),
    oneLinkCut: ({ hers, caller }) => cut([hers, caller]),
    paused({ hers }) {
      hers.child.signal("SIGSTOP");
      return () => hers.child.signal("SIGCONT");
    },
    /** No process that has heard the order from the backend is left when her node returns. */
    pausedInDeploy({ hers, caller, third }) {
      hers.child.signal("SIGSTOP");
      return async () => {
        for (const node of [caller, third]) await site.replace(node), await sleep(1_000);
        hers.child.signal("SIGCONT");
      };
    },
    moving: ({ hers }) => drain(hers),
    movingPastCut({ hers, caller }) {
      const ends = [cut([hers, caller]), drain(hers)];
      return async () => (ends[0](), await ends[1]());
    },
    ...line && {
      redisAway() {
        line.isAway = true, line.cut();
        return () => line.isAway = false;
      },
    },
    ...store.sudden.suddenFailover && {
      failover() {
        const done = store.sudden.suddenFailover(() => {});
        return () => done;
      },
    },
  };

  const closeUser = async (
    { caller, user },
  ) => [await site.ask(caller, "DELETE", `/api/users/${user}?code=4001`)];
  const connected = (clients) => clients.filter(({ isInRooms }) => isInRooms);
  const only = (clients, isKept) =>
    clients.map((client) => ({ ...client, topics: client.topics.filter(isKept) }));
  /**
   * Each takes a user's rights away, and resolves with the answers. `hits` returns the clients that must be out. With
   * `sparesOpen`, they stay in the channel of another workspace.
   */
  const actions = {
    ban: { list: "banned", hits: (clients) => clients, order: closeUser },
    erase: { list: "banned", hits: (clients) => clients, order: closeUser },
    closeEach: {
      list: "banned",
      hits: connected,
      order: ({ caller }, clients) =>
        Promise.all(clients.map(({ id }) => site.ask(caller, "DELETE", `/api/connections/${id}?code=4001`))),
    },
    reauthorize: {
      list: "refused",
      sparesOpen: true,
      hits: (clients) => clients,
      order: async ({ caller, user }) => [await site.ask(caller, "POST", `/api/users/${user}/reauthorize`)],
    },
    remove: {
      list: "removed",
      sparesOpen: true,
      hits: connected,
      order: ({ caller }, clients) =>
        Promise.all(
          clients.flatMap(({ id }) =>
            ROOMS.map((room) => site.ask(caller, "DELETE", `/api/channels/${room}/members/${id}`))
          ),
        ),
    },
  };

  /** Publishes in all topics, and lets everybody write. Resolves with what is wrong. */
  async function probe(node, inside, outside) {
    const text = (topic) => `${topic}-${probes}`,
      lacks = ({ topics, got }) => topics.some((it) => !got.has(text(it)));
    probes++;
    await until(
      "all topics",
      async () => (await site.backend(node, "say", { label: probes })).status < 300,
      WAIT_MS,
    );
    await until("the messages", () => !inside.some(lacks), 1_000).catch(() => {});
    await sleep(QUIET_MS);
    const writes = ({ id, publish, edit }) => {
      const text = `${probes} by ${id}`, isKept = async () => (await site.backend(node, "has", { text })).has;
      edit?.(text);
      return (edit ? until("the edit", isKept, 500) : publish?.(text))?.then(() => true, () => false);
    };
    const wrong = await Promise.all([
      ...inside.map(async (client) =>
        (lacks(client) || await writes(client) === false) && `${client.id} is out`
      ),
      ...outside.map(({ id, topics, got }) => topics.some((topic) => got.has(text(topic))) && `${id} reads`),
      ...outside.map(async (client) => await writes(client) && `${client.id} writes`),
    ]);
    return wrong.filter(Boolean);
  }

  /** Channels without history, and clients that reconnect, take a moment after a fault. */
  async function expectSoon(when, node, inside, outside) {
    let wrong;
    for (const endsAt = performance.now() + ORDER_MS; wrong?.length !== 0;) {
      if (performance.now() > endsAt && wrong !== undefined) fail(`${when}: ${wrong.join(", ")}`);
      wrong = await probe(node, inside, outside);
    }
  }

  function fail(why) {
    throw new Error(`${storeName}, seed ${seed}, after ${JSON.stringify(taken)}:\n${why}`);
  }

  /** Returns the clients that must go on reading, and those that must be out. */
  function sides({ sparesOpen }, clients) {
    if (!sparesOpen) return [[], clients];
    const readers = clients.filter(({ topics }) => topics.includes(OPEN)).map(({ id, got }) => ({
      id,
      got,
      topics: [OPEN],
    }));
    return [readers, only(clients, (topic) => topic !== OPEN)];
  }

  /** Her messages wait for a slow `onPublish`, and the backend publishes right before and after its order. */
  async function calmRound(given, bystanders) {
    const { action = pick(Object.keys(actions)), awaits = random() < 0.3 } = given;
    taken.push(`calm ${action}${awaits ? " awaited" : ""}`);
    if (process.env.RIGHTS_TRACE) console.log(new Date().toISOString(), taken.at(-1));
    using own = new DisposableStack();
    const user = `eve${taken.length}`, label = taken.length, caller = pick(site.nodes);
    const clients = actions[action].hits(await connectAll(pick(site.nodes), `${user}.old`, own));
    const [spared, outside] = sides(actions[action], clients);
    await expectSoon("before the order", caller, [...bystanders, ...clients], []);
    const spams = () => [...bystanders[0].got].filter((text) => text.startsWith(`spam ${user}`)).length;
    for (const { id, spam } of clients) for (let at = 0; at < 50; at++) spam?.(`spam ${id} ${at}`);
    await until("her first messages", () => spams() >= 3, WAIT_MS);

    site.set({ [actions[action].list]: [user] });
    const ids = clients.map(({ id }) => id);
    const answer = await site.backend(caller, "amid", { action, label, awaits, user, ids });
    if (answer.status !== 200) fail(`the order has failed: ${answer.error}`);
    await expectSoon("after the order", caller, [...bystanders, ...spared], outside);
    const spammed = spams();
    await sleep(QUIET_MS);
    if (spams() > spammed || spammed > 120) fail(`her waiting messages are still published: ${spams()}`);
    site.set({ [actions[action].list]: [] });
    if (answer.tookMs > PROMPT_MS) return;
    ordered++;
    const wrong = outside.flatMap(({ id, topics, got }) =>
      topics.flatMap((topic) => [
        got.has(`${topic}-after-${label}`) ? `${id} reads the later message in ${topic}` : [],
        ROOMS.includes(topic) && !got.has(`${topic}-before-${label}`)
          ? `${id} lacks the earlier one in ${topic}`
          : [],
      ]).flat()
    );
    if (wrong.length > 0) fail(wrong.join(", "));
  }

  async function round(given, bystanders) {
    const { fault, action = pick(Object.keys(actions)), isLong = random() < 0.5, isEarly = random() < 0.5 } =
      given;
    taken.push(`${fault} ${action}${isLong ? " long" : ""}${isEarly ? " early" : ""}`);
    if (process.env.RIGHTS_TRACE) console.log(new Date().toISOString(), taken.at(-1));
    using own = new DisposableStack();
    const [hers, caller, third] = shuffled(site.nodes), user = `eve${taken.length}`;
    const scene = { hers, caller, third, user }, { list, hits, order } = actions[action];
    const all = await connectAll(hers, `${user}.old`, own);
    const before = hits(all), isMoving = fault.startsWith("moving");
    // No other node would take these, so they would hold up a drain until its deadline.
    for (const client of all) if (!before.includes(client)) client.close();

    const end = faults[fault](scene);
    await sleep(isLong && !isMoving ? 1.5 * PEER_TIMEOUT_MS : 30 + random() * 200);
    const listed = await site.ask(caller, "GET", `/api/users/${user}`);
    if (listed.unknown === 0 && !isMoving && listed.connections.length < connected(before).length) {
      fail(`an incomplete list does not say so: ${JSON.stringify(listed)}`);
    }
    site.set({ [list]: [user] });
    const answers = await order(scene, before);
    const isUnreachable = ["cutOff", "paused", "pausedInDeploy", "redisAway"].includes(fault);
    if (answers.some(({ status, unknown }) => status >= 500 || (isUnreachable && !(unknown > 0)))) {
      fail(`an answer hides that her node was not reached: ${JSON.stringify(answers)}`);
    }
    // While she is moved, her old clients may sign in anew.
    let after = [];
    if (isEarly && !isMoving) {
      await sleep(100);
      site.set({ [list]: [] });
      after = connectAll(hers, `${user}.new`, own, false);
      await Promise.race([after, sleep(500)]);
    }
    await end();
    await site.met();
    after = await after;
    const [spared, hit] = sides(actions[action], before);
    // With her rights back, a reader of a log reconnects by itself, a removed client may publish, and none is refused.
    const stillHit = action === "reauthorize" ? [] : connected(hit)
      .map((client) => action === "remove" ? { ...client, publish: undefined } : client);
    const outside = after.length === 0 ? hit : stillHit;
    await expectSoon("after the fault", pick(site.nodes), [...bystanders, ...after, ...spared], outside);
    if (action === "erase") await site.insist(caller, "POST", `/api/users/${user}/erase`);

    site.set({ [list]: [] });
    after.push(...await connectAll(pick(site.nodes), `${user}.later`, own));
    // Each node gets the order once more, and she is moved.
    const other = pick(site.nodes);
    await (random() < 0.5 ? site.replace(other) : drain(other)());
    await site.met();
    await expectSoon("after her return", pick(site.nodes), [...bystanders, ...after], []);
  }

  await site.insist(site.nodes[0], "PUT", `/logs/${LOG}`);
  await site.insist(site.nodes[0], "POST", `/logs/${LOG}`, "first");
  const bystanders = await connectAll(site.nodes[0], "ann.only", held);
  const calm = Array.from({ length: CALM_ROUNDS }, () => ({}));
  for (const each of rounds ?? shuffled([...Object.keys(faults).map((fault) => ({ fault })), ...calm])) {
    await (each.fault === undefined ? calmRound : round)(each, bystanders);
  }
  return { rounds: taken.length, probes, ordered };
}
