/** The steps of a run: the clients connect, chat, lose a node, and return. */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../test/support/until.ts";
import { cpuMsOfAll } from "../support/worker.ts";
import { ROOM_SIZE, STEP_MS_MAX, type Tally } from "./contract.ts";
import { type Footprint, footprintOf, type Node, redisCpuMs, type Site, startSite } from "./site.ts";

export const WAVES = 10;
/** How long the chat runs before the kill, and after the last client has returned. */
const CHAT_MS = 5_000;
/** Each look at the clients that are away takes processor time from them. */
const LOOK_MS = 100;

export interface Plan {
  readonly clients: number;
  readonly nodes: number;
  readonly holdSeconds: number;
  /** A folder for the CPU profile of the first node. */
  readonly profiles: string | undefined;
}

/** The clients connect in waves of equal size. */
export interface Wave {
  /** Including those of earlier waves. */
  readonly clients: number;
  readonly seconds: number;
  /** The processor time for each connect. */
  readonly nodesMs: number;
  readonly redisMs: number;
}

export interface Outcome extends Tally {
  readonly waves: readonly Wave[];
  /** Until every client has got one publication in its room. */
  readonly roundSeconds: number;
  /** How many clients the killed node had. */
  readonly lost: number;
  readonly returnSeconds: number;
  readonly footprints: Readonly<Record<string, Footprint>>;
}

/** Rejects if a client misses an acknowledged message, or gets one twice or out of order. */
export async function runTrial({ clients, nodes: count, holdSeconds, profiles }: Plan): Promise<Outcome> {
  await using held = new AsyncDisposableStack();
  const site = await startSite(held, count, clients, profiles), { nodes, redis } = site;
  held.defer(() => printWarnings(nodes));
  const survivors = nodes.slice(0, -1), victim = nodes.at(-1) as Node;
  const footprints: Record<string, Footprint> = { "without clients": await footprintOf(nodes, redis) };
  const waves: Wave[] = [];
  while (waves.length < WAVES) waves.push(await connectWave(site, waves.length, clients / WAVES));
  const roundSeconds = await secondsOf(() => publishInAll(site));
  console.log(`every client has got a publication after ${roundSeconds.toFixed(1)} s`);
  footprints["before the kill"] = await footprintOf(nodes, redis);

  await askCrowds(site, "startChat");
  if (holdSeconds > 0) {
    const { host, port, apiToken } = nodes[0] as Node;
    console.log(`for ${holdSeconds} s, open http://${host}:${port}/console with the token ${apiToken}`);
  }
  await sleep(CHAT_MS + 1_000 * holdSeconds);
  await askCrowds(site, "expectLoss", victim.nodeId);
  const away = async (): Promise<number> => sum(await askCrowds<number>(site, "away")), lost = await away();
  process.kill(victim.pid, "SIGKILL");
  const returnSeconds = await secondsOf(() =>
    until(`the return of ${lost} clients`, async () => await sleep(LOOK_MS).then(away) === 0, STEP_MS_MAX)
  );
  console.log(`${lost} clients of ${victim.nodeId} have returned after ${returnSeconds.toFixed(1)} s`);
  await sleep(CHAT_MS);
  await askCrowds(site, "stopChat");
  // The chat may not have reached every room since the kill.
  await publishInAll(site);
  footprints["at the end"] = await footprintOf(survivors, redis);

  return { ...await tallyOf(site), waves, roundSeconds, lost, returnSeconds, footprints };
}

async function connectWave({ nodes, redis, crowds }: Site, index: number, clients: number): Promise<Wave> {
  const length = clients / ROOM_SIZE, rooms = Array.from({ length }, (_, at) => index * length + at);
  const nodesBefore = await cpuMsOfAll(nodes), redisBefore = redisCpuMs(redis);
  const seconds = await secondsOf(() =>
    Promise.all(
      crowds.map((crowd, at) =>
        crowd.ask("connect", rooms.filter((room) => room % crowds.length === at), STEP_MS_MAX)
      ),
    )
  );
  console.log(
    `${(index + 1) * clients} clients are connected, the last ${clients} in ${seconds.toFixed(1)} s`,
  );
  return {
    clients: (index + 1) * clients,
    seconds,
    nodesMs: (await cpuMsOfAll(nodes) - nodesBefore) / clients,
    redisMs: (redisCpuMs(redis) - redisBefore) / clients,
  };
}

/** Publishes in each room, and checks all that the clients have received so far. */
async function publishInAll(site: Site): Promise<void> {
  await askCrowds(site, "publishInAll");
  await askCrowds(site, "check");
}

async function tallyOf(site: Site): Promise<Tally> {
  const tallies = (await askCrowds<Tally[]>(site, "tallies")).flat();
  return {
    acknowledged: sum(tallies.map(({ acknowledged }) => acknowledged)),
    failures: tallies.flatMap(({ failures }) => failures),
    caughtUp: sum(tallies.map(({ caughtUp }) => caughtUp)),
    disconnects: tallies.flatMap(({ disconnects }) => disconnects),
  };
}

async function printWarnings(nodes: readonly Node[]): Promise<void> {
  // A node that was killed does not answer.
  const logs = await Promise.all(nodes.map((node) => node.ask("warnings").catch(() => [])));
  for (const warning of new Set(logs.flat())) console.log(`a node has logged: ${warning}`);
}

function askCrowds<Answer>({ crowds }: Site, command: string, argument?: unknown): Promise<Answer[]> {
  return Promise.all(crowds.map((crowd) => crowd.ask(command, argument, STEP_MS_MAX) as Promise<Answer>));
}

async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const began = performance.now();
  await work();
  return (performance.now() - began) / 1_000;
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0);
}
