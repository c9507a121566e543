/** Measures the contenders of one scenario. */
import { ROOT } from "../../test/support/runtimes.ts";
import { startOn, startTogether } from "../support/start.ts";
import type { Worker } from "../support/worker.ts";
import type { Contender } from "./contenders.ts";
import type { ClientsOrder, Received, Scenario, Servers } from "./contract.ts";

const FILE = `${ROOT}/bench/chat/clients.ts`;
/** How long the clients chat before each measurement, since an idle runtime shrinks its heap. */
const RUN_UP_MS = 1_500;
const FILLING_MS_MAX = 180_000;
const ANSWER_MS_MAX = 60_000;
/** More clients than this would need more descriptors than a process usually gets. */
const PROCESS_CLIENTS_MAX = 10_000;

export interface Plan {
  /**
   * How long the clients chat before the first round, including the time in which histories fill. On two busy cores, the
   * JIT compilers need about ten seconds.
   */
  readonly warmUpMs: number;
  readonly rounds: number;
  readonly ms: number;
  /** A folder for CPU profiles of Flotilla's nodes. */
  readonly profiles?: string | undefined;
}

export interface Round {
  /** How many messages all clients together received per second. */
  readonly deliveriesPerSecond: number;
  /** The processor time of all servers, including Redis, per delivery in microseconds. */
  readonly cpuUs: number;
  /** Redis's part of `cpuUs`, from 0 to 1. */
  readonly redisShare: number;
  /** The time from a publication to its arrivals. */
  readonly latencyMs: Received["latencyMs"];
}

/**
 * Lets contenders take turns. Each keeps its servers and clients for all rounds, and is idle in those of the others. Returns
 * the rounds of each. Those with the same index are comparable. Rejects if a delivery is missing.
 */
export async function race(
  contenders: readonly (readonly [name: string, Contender])[],
  scenario: Scenario,
  plan: Plan,
): Promise<Record<string, Round[]>> {
  await using held = new AsyncDisposableStack();
  const rounds: Record<string, Round[]> = {}, chats = new Map<string, Chat>();
  for (const [name, contender] of contenders) {
    const chat = await Chat.start(held, contender, scenario, plan.profiles).catch(failureOf(name));
    const warmAt = performance.now() + plan.warmUpMs;
    if (scenario.isApp === true) await chat.fillHistories().catch(failureOf(name));
    await chat.round(Math.max(warmAt - performance.now(), 0)).catch(failureOf(name));
    chats.set(name, chat);
  }
  for (let number = 0; number < plan.rounds; number++) {
    for (const [name, chat] of chats) {
      const round = await chat.round(plan.ms).catch(failureOf(name));
      (rounds[name] ??= []).push(round);
      console.log(`${name}: ${Math.round(round.deliveriesPerSecond)} deliveries/s`);
    }
  }
  return rounds;
}

/** Like `race()`, but each contender has the machine to itself. A pause would let its heap shrink, and so cause stalls. */
export async function oneByOne(
  contenders: readonly (readonly [name: string, Contender])[],
  scenario: Scenario,
  plan: Plan,
): Promise<Record<string, Round[]>> {
  const rounds: Record<string, Round[]> = {};
  for (const contender of contenders) Object.assign(rounds, await race([contender], scenario, plan));
  return rounds;
}

function failureOf(name: string): (cause: unknown) => never {
  return (cause) => {
    throw new Error(`${name} has failed`, { cause });
  };
}

/** The servers of one contender, and their connected clients. */
export class Chat {
  readonly servers: Servers;
  readonly #clients: readonly Worker[];

  private constructor(servers: Servers, clients: readonly Worker[]) {
    this.servers = servers;
    this.#clients = clients;
  }

  static async start(
    held: AsyncDisposableStack,
    contender: Contender,
    scenario: Scenario,
    profiles?: string,
  ): Promise<Chat> {
    const protocol = scenario.sdk === true ? contender.sdkProtocol ?? contender.protocol : contender.protocol;
    return await Chat.connect(held, await contender.start(held, scenario, profiles), protocol, scenario);
  }

  static async connect(
    held: AsyncDisposableStack,
    servers: Servers,
    protocol: ClientsOrder["protocol"],
    whole: Scenario,
  ): Promise<Chat> {
    const parts = Math.ceil(whole.clients / PROCESS_CLIENTS_MAX);
    const scenario: Scenario = {
      ...whole,
      clients: whole.clients / parts,
      rooms: whole.rooms / parts,
      window: whole.window / parts,
      ...whole.perSecond === undefined ? {} : { perSecond: whole.perSecond / parts },
    };
    const starts = Array.from({ length: parts }, (_, part) => {
      const order: ClientsOrder = {
        protocol,
        ports: servers.ports,
        scenario,
        first: part * scenario.clients,
      };
      return startOn({ runtime: "bun", file: FILE, args: [JSON.stringify(order)] });
    });
    return new Chat(servers, await startTogether(held, starts));
  }

  async fillHistories(): Promise<void> {
    await this.#ask("fillHistories", FILLING_MS_MAX, FILLING_MS_MAX);
  }

  async round(ms: number): Promise<Round> {
    await this.#ask("begin", RUN_UP_MS);
    const before = await sample(this.servers);
    const received = await this.#ask("measure", ms, ms + ANSWER_MS_MAX) as [Received, ...Received[]];
    const after = await sample(this.servers);
    await this.#ask("finish");
    const deliveriesPerSecond = received.reduce((sum, each) => sum + each.deliveries * 1_000 / each.ms, 0);
    // Busy processes answer late, so the servers' period is longer than the clients'. Rates are comparable.
    const cores = (after.cpuMs - before.cpuMs) / (after.at - before.at);
    return {
      deliveriesPerSecond,
      cpuUs: cores * 1e6 / deliveriesPerSecond,
      redisShare: (after.redisMs - before.redisMs) / (after.cpuMs - before.cpuMs),
      latencyMs: received[0].latencyMs,
    };
  }

  #ask(command: string, argument?: number, timeoutMs?: number): Promise<unknown[]> {
    return Promise.all(this.#clients.map((worker) => worker.ask(command, argument, timeoutMs)));
  }
}

/** `cpuMs` includes `redisMs`. */
export async function sample(
  { cpuClocks, redisClock }: Servers,
): Promise<{ cpuMs: number; redisMs: number; at: number }> {
  const times = await Promise.all(cpuClocks.map((read) => read())), redisMs = redisClock?.() ?? 0;
  return { cpuMs: times.reduce((sum, ms) => sum + ms, redisMs), redisMs, at: performance.now() };
}
