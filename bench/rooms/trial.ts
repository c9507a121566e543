/** Starts the three servers and the clients of one contender, and measures them in rounds. */
import { ROOT, type Runtime } from "../../test/support/runtimes.ts";
import { startOn } from "../support/start.ts";
import type { Worker } from "../support/worker.ts";
import type { Contender } from "./contenders.ts";
import type {
  ClientsOrder,
  Full,
  FullOrder,
  Latency,
  PacedOrder,
  ServerOrder,
  ServerReady,
} from "./process.ts";

const FILE = `${ROOT}/bench/rooms/process.ts`;
const SERVERS = 3;

export interface Plan {
  readonly clients: number;
  readonly payloadBytes: number;
  /** The burst sizes to measure, in publications per turn of the event loop. */
  readonly perTurn: readonly number[];
  /** The maximum number of bursts in flight to the clients. A burst is `perTurn` publications. */
  readonly window: number;
  readonly ms: number;
  readonly pacedTurns: number;
  readonly pacedIntervalMs: number;
}

export interface Round {
  /** How many messages all clients together received per second. */
  readonly deliveriesPerSecond: number;
  /** CPU time per delivery in microseconds. `servers` is the sum over all servers. */
  readonly cpuUs: { readonly servers: number; readonly clients: number };
  /** The latency while messages are published at a steady pace. */
  readonly latencyMs: Latency;
}

export interface TrialOptions {
  readonly contender: Contender;
  readonly runtime: Runtime;
  readonly plan: Plan;
  readonly redisUrl: string;
  readonly profileIn: string | undefined;
}

export class Trial implements AsyncDisposable {
  readonly #plan: Plan;
  readonly #servers: readonly Worker[];
  readonly #clients: Worker;
  readonly #stack: AsyncDisposableStack;

  private constructor(plan: Plan, servers: readonly Worker[], clients: Worker, stack: AsyncDisposableStack) {
    this.#plan = plan;
    this.#servers = servers;
    this.#clients = clients;
    this.#stack = stack;
  }

  static async start({ contender, runtime, plan, redisUrl, profileIn }: TrialOptions): Promise<Trial> {
    await using started = new AsyncDisposableStack();
    const { payloadBytes, clients } = plan;
    const servers: Worker[] = [];
    const ready: ServerReady[] = [];
    for (let number = 1; number <= SERVERS; number++) {
      const name = `server-${number}`;
      const order: ServerOrder = { name, firstUrl: ready[0]?.peerUrl ?? "", redisUrl, payloadBytes };
      const profile = profileIn === undefined
        ? undefined
        : { folder: profileIn, name: `rooms-${runtime}-${contender}-${number}` };
      const args = [contender, JSON.stringify(order)];
      const server = started.use(await startOn({ runtime, file: FILE, args, profile }));
      servers.push(server);
      ready.push(server.ready as ServerReady);
    }
    const order: ClientsOrder = {
      clientUrls: ready.map(({ clientUrl }) => clientUrl),
      controlPort: ready[0]?.controlPort ?? 0,
      clients,
      payloadBytes,
    };
    const worker = await startOn({ runtime: "bun", file: FILE, args: ["clients", JSON.stringify(order)] });
    return new Trial(plan, servers, started.use(worker), started.move());
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#stack.disposeAsync();
  }

  async round(perTurn: number): Promise<Round> {
    const { window, ms, pacedTurns, pacedIntervalMs } = this.#plan;
    const before = await this.#cpu();
    const full = await this.#clients.ask("full", { perTurn, window, ms } satisfies FullOrder) as Full;
    const after = await this.#cpu();
    const paced: PacedOrder = { perTurn, turns: pacedTurns, intervalMs: pacedIntervalMs };
    const latencyMs = await this.#clients.ask("paced", paced) as Latency;
    const us = (beforeMs: number, afterMs: number): number => (afterMs - beforeMs) * 1_000 / full.deliveries;
    return {
      deliveriesPerSecond: full.deliveries * 1_000 / full.ms,
      cpuUs: {
        servers: us(before.servers, after.servers),
        clients: us(before.clients, after.clients),
      },
      latencyMs,
    };
  }

  async #cpu(): Promise<{ servers: number; clients: number }> {
    const servers = await Promise.all(this.#servers.map((server) => server.ask("cpuMs"))) as number[];
    return {
      servers: servers.reduce((sum, ms) => sum + ms, 0),
      clients: await this.#clients.ask("cpuMs") as number,
    };
  }
}
