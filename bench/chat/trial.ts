/** Runs one round of one contender, with new servers and new clients. */
import { ROOT } from "../../test/support/runtimes.ts";
import { startOn } from "../support/start.ts";
import type { Contender, Servers } from "./contenders.ts";
import type { ClientsOrder, Received, Scenario } from "./contract.ts";

const FILE = `${ROOT}/bench/chat/clients.ts`;

export interface Plan {
  /** How long the clients chat before the measurement, so that the JIT compilers warm up. */
  readonly warmUpMs: number;
  readonly ms: number;
  /** A folder for CPU profiles of Flotilla's nodes. */
  readonly profiles?: string | undefined;
}

export interface Round {
  /** How many messages all clients together received per second. */
  readonly deliveriesPerSecond: number;
  /** The processor time of all servers, including Redis, per delivery in microseconds. */
  readonly cpuUs: number;
  /** The time from a publication to its arrivals. */
  readonly latencyMs: Received["latencyMs"];
}

/** Rejects if a delivery is missing. */
export async function runRound(contender: Contender, scenario: Scenario, plan: Plan): Promise<Round> {
  await using held = new AsyncDisposableStack();
  const servers = await contender.start(held, plan.profiles);
  const order: ClientsOrder = { protocol: contender.protocol, ports: servers.ports, scenario };
  const clients = held.use(await startOn({ runtime: "bun", file: FILE, args: [JSON.stringify(order)] }));
  await clients.ask("begin", plan.warmUpMs);
  const before = await sample(servers);
  const { deliveries, ms, latencyMs } = await clients.ask("measure", plan.ms) as Received;
  const after = await sample(servers);
  await clients.ask("finish");
  const deliveriesPerSecond = deliveries * 1_000 / ms;
  // Busy processes answer late, so the servers' period is longer than the clients'. Rates are comparable.
  const cores = (after.cpuMs - before.cpuMs) / (after.at - before.at);
  return { deliveriesPerSecond, cpuUs: cores * 1e6 / deliveriesPerSecond, latencyMs };
}

async function sample({ cpuClocks }: Servers): Promise<{ cpuMs: number; at: number }> {
  const times = await Promise.all(cpuClocks.map((read) => read()));
  return { cpuMs: times.reduce((sum, ms) => sum + ms, 0), at: performance.now() };
}
