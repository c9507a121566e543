/** Measures a game on one node and on Colyseus, which take turns. */
import { existsSync, readFileSync } from "node:fs";
import { ROOT } from "../../test/support/runtimes.ts";
import { markdownTable, medianOf, medianRatio } from "../support/numbers.ts";
import { busyClockOf } from "../support/programs.ts";
import { startOn } from "../support/start.ts";
import { untilReady } from "../support/worker.ts";
import { SCENES, THINGS, TICKS_PER_ROUND, TICKS_PER_SECOND } from "./game_rules.ts";

const FOLDER = `${ROOT}/bench/actors`;
const SERVERS = { flotilla: "game_node.ts", colyseus: "colyseus/server.js" } as const;
const WARM_UP_ROUNDS = 2;

type Contender = keyof typeof SERVERS;

export interface GameRound {
  readonly contender: Contender;
  readonly scene: number;
  /** The processor time of the server for one tick of one room. */
  readonly cpuUs: number;
  /** The share of the ticks that the players have seen. */
  readonly seen: number;
}

/** Undefined if it is not installed. */
export function colyseusVersion(): string | undefined {
  const file = `${FOLDER}/colyseus/node_modules/@colyseus/core/package.json`;
  return existsSync(file) ? JSON.parse(readFileSync(file, "utf8")).version : undefined;
}

/** Returns the function that plays the next round of a scene. */
async function start(
  held: AsyncDisposableStack,
  contender: Contender,
  profiles: string | undefined,
): Promise<(scene: number) => Promise<GameRound>> {
  const profile = profiles === undefined ? undefined : { folder: profiles, name: `game-${contender}` };
  const file = `${FOLDER}/${SERVERS[contender]}`;
  const server = held.use(await startOn({ runtime: "node", file, args: [], profile, collectsAlone: true }));
  await untilReady([server]);
  const args = [contender, server.ready as string];
  const crowd = held.use(await startOn({ runtime: "node", file: `${FOLDER}/game_clients.ts`, args }));
  const busyUs = busyClockOf([server.pid]);
  const ticks = SCENES.map(() => 0);
  return async (scene) => {
    const tick = ticks[scene] = (ticks[scene] ?? 0) + TICKS_PER_ROUND;
    const before = busyUs();
    await server.ask("play", scene);
    const seen = await crowd.ask("seenUntil", { scene, tick }) as number;
    return {
      contender,
      scene,
      seen,
      cpuUs: (busyUs() - before) / TICKS_PER_ROUND / (SCENES[scene]?.rooms ?? 0),
    };
  };
}

export async function gameRounds(count: number, profiles: string | undefined): Promise<GameRound[]> {
  await using held = new AsyncDisposableStack();
  const contenders = [await start(held, "flotilla", profiles), await start(held, "colyseus", profiles)];
  const rounds: GameRound[] = [];
  for (let number = -WARM_UP_ROUNDS; number < count; number++) {
    for (const scene of SCENES.keys()) {
      for (const play of number % 2 === 0 ? contenders : contenders.toReversed()) {
        const round = await play(scene);
        if (number >= 0) rounds.push(round);
      }
    }
  }
  return rounds;
}

export function describeGame(rounds: readonly GameRound[]): string {
  const rows = SCENES.map(({ rooms, players, positions }, at) => {
    const both = Object.keys(SERVERS).map((name) =>
      rounds.filter(({ contender, scene }) => contender === name && scene === at)
    );
    const [own = [], peer = []] = both;
    const timeOf = ({ cpuUs }: GameRound): number => cpuUs;
    return [
      positions,
      `${rooms}`,
      `${players}`,
      ...both.map((each) => medianOf(each, timeOf).toFixed(0)),
      medianRatio(own, peer, timeOf).toFixed(2),
      ...both.map((each) => (100 * each.reduce((sum, { seen }) => sum + seen, 0) / each.length).toFixed(1)),
    ];
  });
  const head = [
    "positions",
    "rooms",
    "players",
    "servers µs",
    "Colyseus",
    "× time",
    "ticks seen %",
    "Colyseus",
  ];
  return `## A game

Each room has ${THINGS} things with five fields. A timer changes the two coordinates of each, ${TICKS_PER_SECOND} times a second. The actor
keeps them in a field, shows all players the same view, and calls \`refresh()\`; its players read the format of the hooks.
Colyseus has them in a schema, and calls \`broadcastPatch()\`. It sends most fractions with 32 bits, and JSON has all their digits.
Each server is one process of Node that stores nothing of the game. The players only watch, and check the positions after each round.

*servers µs* is the processor time for one tick of one room, with the collection of garbage and without the threads that compile.
The servers take turns. The table shows the median of ${
    rounds.length / SCENES.length / 2
  } rounds of ${TICKS_PER_ROUND} ticks; ratios compare rounds that ran one after the other.

${markdownTable(head, rows, 1)}`;
}
