/** Starts Redis servers for tests and benchmarks: on loopback, on free ports, without storing data on disk. */
import process from "node:process";
import { freePort } from "./free_port.ts";
import { ServerProcess } from "./server_process.ts";

const START_MS_MAX = 10_000;

/** True in `npm test -- --without-brokers`. Tests that need a broker must then be skipped. */
export const withoutBrokers: boolean = process.env["FLOTILLA_WITHOUT_BROKERS"] === "1";

/** A Redis server that belongs to a single test. The test may stop the server or inject faults. */
export interface Redis extends AsyncDisposable {
  readonly url: string;
  /** The server's process. Restarting it loses all data. */
  readonly server: ServerProcess;
}

/** Starts a server on `port`, by default a free port. Rejects if `redis-server` is not installed. */
export async function startRedis(port?: number): Promise<Redis> {
  const usedPort = port ?? await freePort();
  const args = ["--bind", "127.0.0.1", "--port", `${usedPort}`, "--save", "", "--appendonly", "no"];
  // Without this option, a replica would write the master's snapshot to disk.
  args.push("--repl-diskless-load", "swapdb");
  const server = await ServerProcess.start({
    program: "redis-server",
    args,
    readyText: "Ready to accept connections",
    startMsMax: START_MS_MAX,
  });
  return {
    url: `redis://127.0.0.1:${usedPort}`,
    server,
    [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
  };
}

/**
 * A broker that other clusters may use at the same time. Tests must not restart or pause it, and must use
 * unique cluster names.
 */
export interface SomeBroker extends AsyncDisposable {
  readonly url: string;
}

/** Returns the server at REDIS_URL if that is set, and otherwise starts one. */
export async function someRedis(): Promise<SomeBroker> {
  return namedBroker("REDIS_URL") ?? await startRedis();
}

/**
 * Returns the broker whose URL is in the environment variable `variable`, or undefined if the variable is
 * unset. Disposing the broker does not stop it.
 */
export function namedBroker(variable: string): SomeBroker | undefined {
  const url = process.env[variable] ?? "";
  return url === "" ? undefined : { url, [Symbol.asyncDispose]: () => Promise.resolve() };
}
