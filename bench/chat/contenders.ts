/** Starts the two servers of each contender. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "../../test/support/free_port.ts";
import { startRedis } from "../../test/support/redis.ts";
import { ROOT, type Runtime } from "../../test/support/runtimes.ts";
import { ServerProcess } from "../../test/support/server_process.ts";
import { startOn } from "../support/start.ts";
import { HOST, type Protocol, type ServerOrder } from "./contract.ts";

const FILE = `${ROOT}/bench/chat/server.ts`;
const NATS_START_MS_MAX = 10_000;
/** The unit of the times in /proc/PID/stat. */
const TICK_MS = 10;

export interface Servers {
  /** The ports to which clients connect. */
  readonly ports: readonly number[];
  /** For each process, including Redis, a function that returns its processor time in milliseconds. */
  readonly cpuClocks: readonly (() => number | Promise<number>)[];
}

export interface Contender {
  readonly protocol: Protocol;
  /** A program that must be on the PATH. */
  readonly needs?: string;
  /** Starts the servers. They end when `held` is disposed. */
  start(held: AsyncDisposableStack): Promise<Servers>;
}

export type ContenderName = `flotilla-${Runtime}` | "socket.io" | "bun+redis" | "nats";

export const CONTENDERS: Readonly<Record<ContenderName, Contender>> = {
  "flotilla-bun": flotillaOn("bun"),
  "flotilla-deno": flotillaOn("deno"),
  "flotilla-node": flotillaOn("node"),
  "socket.io": withRedis("socket.io", "node", "socket.io"),
  "bun+redis": withRedis("bun+redis", "bun", "plain"),
  nats: { protocol: "nats", needs: "nats-server", start: startNats },
};

/** Returns the version of a program, or undefined if it is not installed. */
export function versionOf(program: string): string | undefined {
  const { error, stdout } = spawnSync(program, ["--version"], { encoding: "utf8" });
  return error === undefined ? /\d+(\.\d+)+/.exec(stdout)?.[0] ?? "unknown" : undefined;
}

function flotillaOn(runtime: Runtime): Contender {
  return {
    protocol: "plain",
    async start(held) {
      const ports = [await freePort(), await freePort()];
      const urls = ports.map((port) => `ws://${HOST}:${port}`);
      return await startWorkers(held, runtime, ports.map((port) => ({ kind: "flotilla", port, urls })));
    },
  };
}

function withRedis(kind: ServerOrder["kind"], runtime: Runtime, protocol: Protocol): Contender {
  return {
    protocol,
    needs: "redis-server",
    async start(held) {
      const redis = held.use(await startRedis());
      const order: ServerOrder = { kind, port: 0, urls: [redis.url] };
      const { ports, cpuClocks } = await startWorkers(held, runtime, [order, order]);
      return { ports, cpuClocks: [...cpuClocks, () => cpuMsOf(redis.server)] };
    },
  };
}

async function startWorkers(
  held: AsyncDisposableStack,
  runtime: Runtime,
  orders: readonly ServerOrder[],
): Promise<Servers> {
  const workers = await startTogether(
    held,
    orders.map((order) => startOn({ runtime, file: FILE, args: [JSON.stringify(order)] })),
  );
  return {
    ports: workers.map(({ ready }) => ready as number),
    cpuClocks: workers.map((worker) => () => worker.ask("cpuMs") as Promise<number>),
  };
}

async function startNats(held: AsyncDisposableStack): Promise<Servers> {
  const folder = mkdtempSync(join(tmpdir(), "flotilla-nats-"));
  held.defer(() => rmSync(folder, { recursive: true, force: true }));
  const ports = [await freePort(), await freePort()];
  const routePorts = [await freePort(), await freePort()];
  const starts = ports.map(async (port, index) => {
    const file = join(folder, `${index}.conf`);
    const lines = [
      `listen: "${HOST}:${await freePort()}"`,
      `server_name: server${index}`,
      'ping_interval: "10m"',
      `websocket { listen: "${HOST}:${port}", no_tls: true }`,
      `cluster { name: chat, listen: "${HOST}:${routePorts[index]}"`,
      `  routes: ["nats://${HOST}:${routePorts[1 - index]}"] }`,
    ];
    writeFileSync(file, `${lines.join("\n")}\n`);
    const program = { program: "nats-server", args: ["-c", file], startMsMax: NATS_START_MS_MAX };
    return await ServerProcess.start({ ...program, readyText: "Server is ready" });
  });
  const servers = await startTogether(held, starts);
  return { ports, cpuClocks: servers.map((server) => () => cpuMsOf(server)) };
}

/** Waits for servers that start at the same time. If one of them fails, `held` still gets the others. */
async function startTogether<Server extends AsyncDisposable>(
  held: AsyncDisposableStack,
  starts: readonly Promise<Server>[],
): Promise<Server[]> {
  await Promise.allSettled(starts.map(async (start) => held.use(await start)));
  return await Promise.all(starts);
}

/** Returns the processor time of a server in milliseconds, or NaN on a system without /proc. */
function cpuMsOf({ pid }: ServerProcess): number {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
    const [userTicks, systemTicks] = stat.slice(stat.lastIndexOf(") ") + 2).split(" ").slice(11);
    return (Number(userTicks) + Number(systemTicks)) * TICK_MS;
  } catch {
    return NaN;
  }
}
