/** Measures one store. All kinds of messages go to the same node, and take turns. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { startRedis } from "../../test/support/redis.ts";
import { ROOT } from "../../test/support/runtimes.ts";
import { startWorker } from "../../test/support/workerd.ts";
import { cpuMsOf } from "../support/programs.ts";
import { startOn } from "../support/start.ts";
import { cpuMsOfAll, untilReady, type Worker } from "../support/worker.ts";
import {
  CROWDS,
  type Kind,
  KINDS,
  type NodeOrder,
  type RoundOrder,
  type Sent,
  type Store,
} from "./contract.ts";

const FOLDER = `${ROOT}/bench/actors`;
export const ROUND_MS = 300;
const WARM_UP_ROUNDS = 4;

export interface Round extends Sent {
  readonly kind: Kind;
  readonly clients: number;
  /** The processor time of the node and Redis, or of workerd, for a message. */
  readonly cpuUs: number;
}

export interface Trial {
  readonly store: Store;
  readonly rounds: readonly Round[];
  /** The heap of an idle actor. */
  readonly idleBytes: number;
}

/** `usedMs` returns the processor time of the node and Redis. */
async function start(
  held: AsyncDisposableStack,
  store: Store,
  profiles?: string,
): Promise<{ node: Worker; usedMs(): Promise<number> }> {
  const redis = store === "engine" ? held.use(await startRedis()) : undefined;
  const dataDir = mkdtempSync(join(tmpdir(), "flotilla-bench-actors-"));
  held.defer(() => rmSync(dataDir, { recursive: true, force: true }));
  const args = [JSON.stringify({ store, redisUrl: redis?.url, dataDir } satisfies NodeOrder)];
  const profile = profiles === undefined ? undefined : { folder: profiles, name: store };
  const node = held.use(await startOn({ runtime: "node", file: `${FOLDER}/node.ts`, args, profile }));
  await untilReady([node]);
  const usedMs = async (): Promise<number> =>
    await cpuMsOfAll([node]) + (redis === undefined ? 0 : cpuMsOf(redis.server));
  return { node, usedMs };
}

/** Takes a new node, since what earlier messages have left in the heap could expire meanwhile. */
async function idleBytesOn(store: Store): Promise<number> {
  await using held = new AsyncDisposableStack();
  const { node } = await start(held, store);
  return await node.ask("startIdle") as number;
}

export async function trial(store: Store, count: number, profiles: string | undefined): Promise<Trial> {
  const idleBytes = await idleBytesOn(store);
  await using held = new AsyncDisposableStack();
  const { node, usedMs } = await start(held, store, profiles);
  const workerd = held.use(await startWorker(`${FOLDER}/durable_object.js`, undefined, { isOnDisk: true }));
  const crowd = held.use(
    await startOn({
      runtime: "bun",
      file: `${FOLDER}/clients.ts`,
      args: [node.ready as string, workerd.url],
    }),
  );
  const rounds: Round[] = [];
  for (let number = -WARM_UP_ROUNDS; number < count; number++) {
    for (const clients of CROWDS) {
      // A round may have to collect the garbage of the one before it, so the order alternates.
      for (const kind of number % 2 === 0 ? KINDS : KINDS.toReversed()) {
        const serversMs = kind === "workerd" ? () => cpuMsOf(workerd) : usedMs;
        const before = await serversMs();
        const sent = await crowd.ask("round", { kind, clients, ms: ROUND_MS } satisfies RoundOrder) as Sent;
        const cpuUs = 1_000 * (await serversMs() - before) / sent.messages;
        if (number >= 0) rounds.push({ kind, clients, ...sent, cpuUs });
      }
    }
  }
  return { store, rounds, idleBytes };
}
