/** Starts the two servers of each contender. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "../../test/support/free_port.ts";
import { startRedis } from "../../test/support/redis.ts";
import { programOf, ROOT, type Runtime } from "../../test/support/runtimes.ts";
import { ServerProcess } from "../../test/support/server_process.ts";
import { cpuMsOf, versionOf } from "../support/programs.ts";
import { startOn, startTogether } from "../support/start.ts";
import type { Worker } from "../support/worker.ts";
import { centrifugeVersion, startCentrifugo } from "./centrifugo.ts";
import { HOST, type Protocol, type Scenario, type ServerOrder, type Servers } from "./contract.ts";

const FILE = `${ROOT}/bench/chat/server.ts`;
/** `FILE` as JavaScript. It is as far below the root as `FILE`, so that its paths to `dist` hold. */
const BUILT_FILE = `${ROOT}/node_modules/.cache/flotilla-chat-server.mjs`;
const NATS_START_MS_MAX = 10_000;

export interface Nodes extends Servers {
  readonly workers: readonly Worker[];
}

export interface Contender {
  readonly protocol: Protocol;
  /** What its clients speak in a scenario with `sdk`. Default: `protocol`. */
  readonly sdkProtocol?: Protocol;
  /** What must be installed. */
  readonly needs?: { readonly name: string; version(): string | undefined };
  /** Starts the servers. They end when `held` is disposed. Flotilla writes CPU profiles to the folder `profiles`. */
  start(held: AsyncDisposableStack, scenario: Scenario, profiles?: string): Promise<Servers>;
}

export type ContenderName =
  | `flotilla-${Runtime}${"" | "+redis"}`
  | "socket.io"
  | "bun+redis"
  | "nats"
  | "centrifugo";
export type Contenders = Readonly<Partial<Record<ContenderName, Contender>>>;

/** Those of the scenarios with `isApp`. */
export const APP_CONTENDERS: Contenders = {
  "flotilla-bun": appOn("bun", "embedded"),
  "flotilla-deno": appOn("deno", "embedded"),
  "flotilla-node": appOn("node", "embedded"),
  "flotilla-bun+redis": appOn("bun", "redis"),
  "flotilla-deno+redis": appOn("deno", "redis"),
  "flotilla-node+redis": appOn("node", "redis"),
  "socket.io": withRedis("socket.io-app", "node", "socket.io-app"),
  centrifugo: {
    protocol: "centrifuge-2021",
    needs: { name: "centrifuge", version: centrifugeVersion },
    start: startCentrifugo,
  },
};

export const CONTENDERS: Contenders = {
  "flotilla-bun": flotillaOn("bun"),
  "flotilla-deno": flotillaOn("deno"),
  "flotilla-node": flotillaOn("node"),
  "socket.io": withRedis("socket.io", "node", "socket.io"),
  "bun+redis": withRedis("bun+redis", "bun", "plain"),
  nats: { protocol: "nats", needs: program("nats-server"), start: startNats },
};

function program(name: string): NonNullable<Contender["needs"]> {
  return { name, version: () => versionOf(name) };
}

function flotillaOn(runtime: Runtime): Contender {
  return { ...nodesOn(runtime), protocol: "plain", sdkProtocol: "sdk" };
}

function appOn(runtime: Runtime, history: "embedded" | "redis"): Contender {
  return { ...nodesOn(runtime, history), protocol: "sdk-app" };
}

function nodesOn(runtime: Runtime, history?: "embedded" | "redis"): Pick<Contender, "needs" | "start"> {
  const kind = history === undefined ? "flotilla" : "flotilla-app";
  return {
    ...history === "redis" ? { needs: program("redis-server") } : {},
    async start(held, _scenario, profiles) {
      const redis = history === "redis" ? held.use(await startRedis()) : undefined;
      const store = redis?.url ?? history;
      const { ports, cpuClocks } = await startNodes(held, runtime, 2, { kind, store, profiles });
      return { ports, cpuClocks, ...redis === undefined ? {} : { redisClock: () => cpuMsOf(redis.server) } };
    },
  };
}

/** Builds what nodes with `isBuilt` run. A single `.ts` file would make Node keep its type stripper in memory. */
export function buildNodes(): void {
  execFileSync(programOf("node"), ["scripts/build.mjs"], { cwd: ROOT, stdio: "inherit" });
  const options = ["--target=node", "--packages=external", "--external=*/mod.ts", `--outfile=${BUILT_FILE}`];
  execFileSync(programOf("bun"), ["build", FILE, ...options], { cwd: ROOT });
}

export async function startNodes(
  held: AsyncDisposableStack,
  runtime: Runtime,
  count: number,
  { profiles, ...options }: Partial<ServerOrder> & {
    readonly profiles?: string | undefined;
  },
): Promise<Nodes> {
  const ports: number[] = [];
  while (ports.length < count) ports.push(await freePort());
  const urls = ports.map((port) => `ws://${HOST}:${port}`);
  const orders = ports.map((port): ServerOrder => ({ kind: "flotilla", port, urls, ...options }));
  return await startWorkers(held, runtime, orders, profiles);
}

function withRedis(kind: ServerOrder["kind"], runtime: Runtime, protocol: Protocol): Contender {
  return {
    protocol,
    needs: program("redis-server"),
    async start(held, { rooms }) {
      const redis = held.use(await startRedis());
      const order: ServerOrder = { kind, port: 0, urls: [redis.url], rooms };
      const { ports, cpuClocks } = await startWorkers(held, runtime, [order, order]);
      return { ports, cpuClocks, redisClock: () => cpuMsOf(redis.server) };
    },
  };
}

async function startWorkers(
  held: AsyncDisposableStack,
  runtime: Runtime,
  orders: readonly ServerOrder[],
  folder?: string,
): Promise<Nodes> {
  const workers = await startTogether(
    held,
    orders.map((order) => {
      const name = `${runtime}${order.store?.startsWith("redis") === true ? "+redis" : ""}-${order.port}`;
      const profile = folder === undefined ? undefined : { folder, name };
      const file = order.isBuilt === true ? BUILT_FILE : FILE;
      return startOn({ runtime, file, args: [JSON.stringify(order)], profile });
    }),
  );
  return {
    workers,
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
