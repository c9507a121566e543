/**
 * Tests rooms with real nodes on three runtimes. The nodes are killed, paused, partitioned and restarted
 * while clients publish. With `engine`, its Redis Cluster has faults at the same time. The environment variable
 * ROOMS_SECONDS sets the duration of each test.
 */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { expect, test } from "bun:test";
import { randomBelow, seededRandom } from "../../../src/lib/random.ts";
import { sleep, systemClock } from "../../../src/lib/clock.ts";
import { startBrokers, WAYS, type WaySettings } from "../../support/broker_ways.ts";
import { type Child, startChild } from "../../support/child.ts";
import { freePort } from "../../support/free_port.ts";
import { firstSeed, report } from "../../support/measure.ts";
import { startPatientRedisCluster } from "../../support/redis.ts";
import { commandFor, ROOT, type Runtime, RUNTIMES } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";
import { Listener, type Publication, Publishers } from "./audience.ts";
import { disturbRedis, type RedisFault } from "./redis_faults.ts";
import type { RoomNodeJob } from "./room_node.ts";
import { Visitors } from "./visitors.ts";

const SECONDS = Number(process.env["ROOMS_SECONDS"] ?? 30);
const SHARED_ROOMS = ["room:1", "room:2", "plain"];
/** At first, only one node has subscribers of such a room. */
const ownRoom = (runtime: Runtime): string => `room:${runtime}`;
const ROOMS = [...SHARED_ROOMS, ...RUNTIMES.map(ownRoom)];
const LISTENERS_PER_ROOM = 4;
const PUBLICATIONS_PER_TURN = 2;
const TURN_MS = 20;
const VISIT_EVERY_MS = 250;
/**
 * How long a node is partitioned from its peers. A short partition only makes them suspect that the node has
 * failed. A long one makes them declare it down.
 */
const CUT_MS = { short: 3_000, long: 7_000 };
const FAULT_PAUSE_MS = 4_000;
/** How long a message may take to arrive on a busy machine. */
const ARRIVAL_MS = 5_000;

class RoomNode {
  readonly runtime: Runtime;
  readonly port: number;
  /** The start and end time of each run of the process. */
  readonly runs: { readonly from: number; to: number }[] = [];
  readonly #job: Omit<RoomNodeJob, "cutMs">;
  #child: Child | undefined;

  constructor(runtime: Runtime, job: Omit<RoomNodeJob, "cutMs">) {
    this.runtime = runtime;
    this.port = job.port;
    this.#job = job;
  }

  get url(): string {
    return `ws://127.0.0.1:${this.port}/ws`;
  }

  get log(): string {
    return readFileSync(this.#job.log, { encoding: "utf8", flag: "a+" });
  }

  async start(): Promise<void> {
    const [command, args] = commandFor(this.runtime, `${ROOT}/test/processes/rooms/room_node.ts`);
    const cutMs = this.runs.length % 2 === 0 ? CUT_MS.short : CUT_MS.long;
    const env = { FLOTILLA_ROOM_NODE: JSON.stringify({ ...this.#job, cutMs }) };
    this.runs.push({ from: Date.now(), to: Infinity });
    this.#child = startChild(command, args, { env });
    await this.#child.waitFor(/^ready$/m);
  }

  async end(signal: "SIGKILL" | "SIGTERM"): Promise<void> {
    const run = this.runs.at(-1);
    if (run !== undefined) run.to = Date.now();
    this.#child?.signal(signal);
    await this.#child?.ended(60_000);
  }

  pause(isPaused: boolean): void {
    this.#child?.signal(isPaused ? "SIGSTOP" : "SIGCONT");
  }

  cut(): void {
    process.kill(this.#child?.pid as number, "SIGUSR2");
  }

  /** Returns the intervals during which this node was connected to the node `other`. */
  sight(other: string): { from: number; to: number }[] {
    const times: { from: number; to: number }[] = [];
    const events = this.log.split("\n").map((line) => line.split(" "));
    for (const [time, event, nodeId] of events) {
      if (nodeId !== other) continue;
      const latest = times.at(-1);
      if (event === "up") times.push({ from: Number(time), to: Infinity });
      else if (latest !== undefined) latest.to = Number(time);
    }
    // A killed process cannot log its disconnections, so clamp each interval to the time the process exited.
    for (const time of times) {
      const run = this.runs.find(({ from, to }) => from <= time.from && time.from <= to);
      time.to = Math.min(time.to, run?.to ?? Infinity);
    }
    return times;
  }
}

function covers(times: readonly { from: number; to: number }[], { from, to }: Publication): boolean {
  return times.some((time) => time.from < from && time.to > to);
}

async function disturb(nodes: readonly RoomNode[], below: (limit: number) => number): Promise<void> {
  const node = nodes[below(nodes.length)] as RoomNode;
  const fault = below(5);
  if (fault <= 1) {
    await node.end(fault === 0 ? "SIGKILL" : "SIGTERM");
    await node.start();
  } else if (fault === 2) {
    node.pause(true);
    await sleep(systemClock, below(8_000));
    node.pause(false);
  } else if (fault === 3) node.cut();
  await sleep(systemClock, below(FAULT_PAUSE_MS));
}

/** Returns a node's view of the rooms and their members. */
async function knowledge({ port }: RoomNode): Promise<string> {
  const ask = async (path: string): Promise<unknown> =>
    await (await fetch(`http://127.0.0.1:${port}/api/channels${path}`)).json();
  const members = ROOMS.map(async (room) => {
    const answer = await ask(`/${encodeURIComponent(room)}`) as {
      members: { connectionId: string; nodeId: string }[];
    };
    return answer.members.map(({ connectionId, nodeId }) => `${connectionId}@${nodeId}`).sort();
  });
  return JSON.stringify([await ask(""), await Promise.all(members)]);
}

interface Engine {
  readonly url: string;
  /** Causes faults until the time `end` or later, and resolves with figures. */
  disturb(end: number): Promise<Record<string, number>>;
}

async function hold(transport: WaySettings, seed: number, engine?: Engine): Promise<Record<string, number>> {
  const folder = mkdtempSync(join(tmpdir(), "flotilla-rooms-"));
  const random = seededRandom(seed);
  const ports = await Promise.all(RUNTIMES.map(() => freePort()));
  const addresses = transport.transportType === undefined
    ? ports.map((port) => `ws://127.0.0.1:${port}`)
    : [];
  const nodes = RUNTIMES.map((runtime, index) =>
    new RoomNode(runtime, {
      nodeId: runtime,
      port: ports[index] as number,
      nodes: addresses,
      log: join(folder, runtime),
      transport,
      engine: engine?.url,
    })
  );
  const listeners: Listener[] = [];
  const publishers = new Publishers();
  const visitors = new Visitors(publishers, ARRIVAL_MS);
  const anyNode = (): RoomNode => nodes[randomBelow(random, nodes.length)] as RoomNode;
  using traffic = new DisposableStack();
  try {
    await Promise.all(nodes.map((node) => node.start()));
    const areReady = async (): Promise<boolean> => {
      const answers = nodes.map(async ({ port }) => (await fetch(`http://127.0.0.1:${port}/readyz`)).ok);
      return (await Promise.all(answers)).every(Boolean);
    };
    await until("three ready nodes", areReady);
    const starts: Promise<void>[] = [];
    for (const { runtime, url } of nodes) {
      await publishers.start(runtime, url);
      for (const room of [...SHARED_ROOMS, ownRoom(runtime)]) {
        for (let index = 0; index < LISTENERS_PER_ROOM; index++) {
          const listener = new Listener(room);
          listeners.push(listener);
          starts.push(listener.start(url));
        }
      }
    }
    await Promise.all(starts);
    const turns = setInterval(() => {
      for (let count = 0; count < PUBLICATIONS_PER_TURN; count++) {
        const [node, room] = [randomBelow(random, nodes.length), randomBelow(random, ROOMS.length)];
        publishers.publish(nodes[node]?.runtime ?? "", ROOMS[room] ?? "");
      }
    }, TURN_MS);
    traffic.adopt(turns, clearInterval);
    traffic.adopt(
      setInterval(() => visitors.add(anyNode().url, anyNode().runtime), VISIT_EVERY_MS),
      clearInterval,
    );
    const end = Date.now() + SECONDS * 1_000;
    let isRedisDisturbed = engine !== undefined;
    const redisFaults = engine?.disturb(end);
    void Promise.allSettled([redisFaults]).then(() => isRedisDisturbed = false);
    while (Date.now() < end || isRedisDisturbed) await disturb(nodes, (limit) => randomBelow(random, limit));
    traffic.dispose();
    const faults = await redisFaults;
    await visitors.ended();
    const agree = async (): Promise<boolean> =>
      new Set(await Promise.all(nodes.map((node) => knowledge(node)))).size === 1;
    await until("all nodes to know the same members", agree, 60_000);
    await sleep(systemClock, ARRIVAL_MS);
    const figures = check(nodes, [...listeners, ...visitors.listeners], publishers);
    const heardByVisitors = visitors.listeners.reduce((sum, { received }) => sum + received.size, 0);
    expect(heardByVisitors).toBeGreaterThan(0);
    return { ...figures, visitors: visitors.listeners.length, heardByVisitors, ...faults };
  } catch (thrown) {
    // The timing of a run cannot be repeated, so the logs are the only evidence.
    const logs = nodes.map(({ runtime, log }) => `The log of node ${runtime}:\n${log}`);
    throw new Error([String(thrown), ...logs].join("\n"), { cause: thrown });
  } finally {
    traffic.dispose();
    await publishers.stop();
    await Promise.all([...listeners, ...visitors.listeners].map((listener) => listener.stop()));
    await Promise.all(nodes.map((node) => node.end("SIGKILL")));
    rmSync(folder, { recursive: true });
  }
}

function check(
  nodes: readonly RoomNode[],
  listeners: readonly Listener[],
  { publications, failed }: Publishers,
): Record<string, number> {
  const problems = listeners.flatMap((listener) => listener.problems);
  const sights = new Map<string, { from: number; to: number }[]>(
    nodes.flatMap((one) =>
      nodes.map((other) => [`${one.runtime} ${other.runtime}`, one.sight(other.runtime)] as const)
    ),
  );
  let expected = 0;
  for (const publication of publications) {
    const { number, node, room, from, to, connections, unknown } = publication;
    const inRoom = listeners.filter((listener) => listener.room === room);
    const reached = inRoom.filter(({ received }) => received.has(number)).length;
    // The reported number of receivers (`connections`) may include clients that disconnected while the
    // message was in flight.
    const lost = inRoom.reduce((sum, each) => sum + each.lostDuring(from - ARRIVAL_MS, to + ARRIVAL_MS), 0);
    if (connections > reached + lost) {
      problems.push(
        `${number}: ${connections} reported, ${reached} + ${lost} reached`,
      );
    }
    if (node === undefined || unknown > 0) continue;
    for (const listener of inRoom) {
      const at = listener.nodeDuring(from, to + ARRIVAL_MS);
      if (at === undefined) continue;
      const isUp = at === node ||
        (covers(sights.get(`${node} ${at}`) ?? [], publication) &&
          covers(sights.get(`${at} ${node}`) ?? [], publication));
      if (!isUp) continue;
      expected++;
      if (!listener.received.has(number)) {
        problems.push(`${number} of ${node} in ${room} at ${from}: missed at ${at}`);
      }
    }
  }
  expect({ count: problems.length, first: problems.slice(0, 20) }).toEqual({ count: 0, first: [] });
  expect(expected).toBeGreaterThan(publications.length);
  return { publications: publications.length, failed, expected };
}

test.each(["ws", "redis by TCP", "rabbitmq by TCP"])(
  "over %s, no subscriber that stays connected misses, repeats or reorders a publication",
  async (name) => {
    const way = WAYS.find((each) => each.name === name);
    await using brokers = way === undefined ? undefined : await startBrokers();
    const transport = way === undefined || brokers === undefined ? {} : way.settings(brokers.urls);
    const seed = firstSeed(1);
    report(`rooms over ${name}`, { seed, seconds: SECONDS, ...await hold(transport, seed) });
  },
  (SECONDS + 240) * 1_000,
);

const ENGINE_WAYS: Record<string, readonly RedisFault[]> = {
  "direct links": ["reshard", "flush", "kill"],
  "links over Redis": ["reshard"],
};

test.each(Object.keys(ENGINE_WAYS))(
  "with engine and %s, no subscriber that stays connected misses, repeats or reorders a publication",
  async (name) => {
    await using group = await startPatientRedisCluster();
    const { url } = group, seed = firstSeed(1);
    const transport: WaySettings = name === "direct links"
      ? {}
      : { transportType: "redis", redisConnectionString: url };
    const engine: Engine = { url, disturb: (end) => disturbRedis(group, ENGINE_WAYS[name] ?? [], end) };
    report(`rooms with engine and ${name}`, {
      seed,
      seconds: SECONDS,
      ...await hold(transport, seed, engine),
    });
  },
  (SECONDS + 480) * 1_000,
);
