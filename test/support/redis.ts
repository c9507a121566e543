/** Starts Redis servers for tests and benchmarks: on loopback, on free ports, without storing data on disk. */
import type { Buffer } from "node:buffer";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { loadRedis } from "../../src/lib/net/redis/redis.ts";
import { AUTHORITY, CERTIFICATE, PRIVATE_KEY } from "./certificates.ts";
import { runChild } from "./child.ts";
import { freePort } from "./free_port.ts";
import { ServerProcess } from "./server_process.ts";
import { until } from "./until.ts";

const START_MS_MAX = 10_000;

/** True in `npm test -- --without-brokers`. Tests that need a broker must then be skipped. */
export const withoutBrokers: boolean = process.env["FLOTILLA_WITHOUT_BROKERS"] === "1";

/** A Redis server that belongs to a single test. The test may stop the server or inject faults. */
export interface Redis extends AsyncDisposable {
  readonly url: string;
  /** The server's process. Restarting it loses all data. */
  readonly server: ServerProcess;
}

/** `REDIS_SERVER` names another build of Redis, or Valkey. */
const SERVER = process.env["REDIS_SERVER"] ?? "redis-server";

/** Starts a server on `port`, by default a free port, with `more` arguments. Rejects if `redis-server` is not installed. */
export async function startRedis(port?: number, more: readonly string[] = []): Promise<Redis> {
  const usedPort = port ?? await freePort();
  const usesTls = more.includes("--tls-replication");
  const ports = usesTls ? ["--port", "0", "--tls-port", `${usedPort}`] : ["--port", `${usedPort}`];
  const args = ["--bind", "127.0.0.1", ...ports, "--save", "", "--appendonly", "no"];
  // Without this option, a replica would write the master's snapshot to disk.
  args.push("--repl-diskless-load", "swapdb", ...more);
  const server = await ServerProcess.start({
    program: SERVER,
    args,
    readyText: "Ready to accept connections",
    startMsMax: START_MS_MAX,
  });
  return {
    url: `redis${usesTls ? "s" : ""}://127.0.0.1:${usedPort}`,
    server,
    [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
  };
}

/** Writes certificates into `folder`. With `args`, a server speaks only TLS, also to other servers. */
export function onlyTls(folder: string): { readonly args: readonly string[]; readonly caFile: string } {
  const files = Object.entries({ "ca-cert": AUTHORITY, cert: CERTIFICATE, key: PRIVATE_KEY }).flatMap(
    ([name, pem]) => {
      writeFileSync(join(folder, name), pem);
      return [`--tls-${name}-file`, join(folder, name)];
    },
  );
  const args = [...files, "--tls-auth-clients", "no", "--tls-replication", "yes", "--tls-cluster", "yes"];
  return { args, caFile: join(folder, "ca-cert") };
}

/**
 * Returns the arguments that give a server the user of the guide. By default, that user may not call `INFO`, as with
 * some providers. Log in with `asGuideUser()`.
 */
export function guideUser({ hasInfo = false } = {}): string[] {
  const guide = readFileSync(new URL("../../docs/redis.md", import.meta.url), "utf8");
  return [
    "--user",
    ...(/ACL SETUSER (app .+)/.exec(guide)?.[1] as string).split(" "),
    ...hasInfo ? [] : ["-info"],
  ];
}

export const asGuideUser = (url: string): string => url.replace("//", "//app:password@");

/** Sends one command to the Redis at `url`, on a connection of its own, and returns the answer. */
export async function askRedis(url: string, ...words: (string | Buffer)[]): Promise<unknown> {
  const { createClient } = await loadRedis();
  const secure = url.startsWith("rediss") ? { tls: true as const, ca: AUTHORITY } : {};
  const client = createClient({ url, RESP: 2, socket: { reconnectStrategy: false, ...secure } }).on(
    "error",
    () => {},
  );
  await client.connect();
  try {
    return await client.sendCommand(words);
  } finally {
    if (client.isOpen) client.destroy();
  }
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

/** Several Redis processes that belong to a single test, and replace a master that is killed. */
export interface RedisGroup extends AsyncDisposable {
  readonly url: string;
  /** The servers that have not been killed. */
  readonly servers: readonly Redis[];
  masterOf(key: string): Promise<Redis>;
  /** Ends `redis` with SIGKILL. */
  kill(redis: Redis): Promise<void>;
}

/** How long a master may be silent before it is replaced. */
const FAILOVER_MS = 700;
/** On a busy machine, the handshakes with a new master take so long that sentinels would start another failover. */
const TLS_FAILOVER_MS = 3_000;
/** Without this option, a master waits five seconds before it sends its data to a replica. */
const QUICK_SYNC = ["--repl-diskless-sync-delay", "0"];
const portOf = ({ url }: Redis): string => new URL(url).port;
const info = async ({ url }: Redis): Promise<string> => String(await askRedis(url, "INFO"));

/** Starts a Redis Cluster of three masters and three replicas. Its URL names only the first master. */
export function startRedisCluster(more: readonly string[] = []): Promise<RedisGroup> {
  return startGroup(async (held, folder) => {
    const busPorts = await Promise.all(Array.from({ length: 6 }, freePort));
    const servers = await Promise.all(busPorts.map(async (bus) =>
      held.use(
        await startRedis(undefined, [
          ...[
            "--cluster-enabled",
            "yes",
            "--cluster-port",
            `${bus}`,
            "--cluster-node-timeout",
            `${FAILOVER_MS}`,
          ],
          ...[
            "--dir",
            folder,
            "--cluster-config-file",
            `${bus}.conf`,
            "--dbfilename",
            `${bus}.rdb`,
            ...QUICK_SYNC,
          ],
          // By default, a replica that has not got any data yet does not take over.
          ...["--cluster-replica-validity-factor", "0"],
          ...more,
        ]),
      )
    ));
    const at = (index: number): Redis => servers[index] as Redis;
    const firstSlots = [0, 5_461, 10_923, 16_384];
    for (const [index, { url }] of servers.entries()) {
      await askRedis(url, "CLUSTER", "SET-CONFIG-EPOCH", `${index + 1}`);
      const [first = 0, next = 0] = firstSlots.slice(index);
      if (index < 3) await askRedis(url, "CLUSTER", "ADDSLOTSRANGE", `${first}`, `${next - 1}`);
      for (let other = 0; other < index; other++) {
        await askRedis(url, "CLUSTER", "MEET", "127.0.0.1", portOf(at(other)), `${busPorts[other]}`);
      }
    }
    for (let index = 0; index < 3; index++) {
      const id = String(await askRedis(at(index).url, "CLUSTER", "MYID"));
      const replicate = () =>
        askRedis(at(index + 3).url, "CLUSTER", "REPLICATE", id).then(() => true, () => false);
      await until("a replica to know its master", replicate, START_MS_MAX);
    }
    for (const redis of servers) {
      await until(
        "the Redis Cluster to form",
        async () =>
          String(await askRedis(redis.url, "CLUSTER", "INFO")).includes("cluster_state:ok") &&
          String(await askRedis(redis.url, "CLUSTER", "NODES")).match(/slave/g)?.length === 3 &&
          !(await info(redis)).includes("master_link_status:down"),
        START_MS_MAX,
      );
    }
    const portFor = async (key: string): Promise<unknown> => {
      const slot = await askRedis(at(0).url, "CLUSTER", "KEYSLOT", key) as number;
      const rows = await askRedis(at(0).url, "CLUSTER", "SLOTS") as [number, number, [string, number]][];
      return rows.find(([first, last]) => first <= slot && slot <= last)?.[2][1];
    };
    return { url: at(0).url, servers, portFor };
  });
}

/** Starts a Redis Cluster in which busy processes cause no failover. Its URL names all servers. */
export async function startPatientRedisCluster(): Promise<RedisGroup> {
  const group = await startRedisCluster(["--cluster-node-timeout", "3000"]);
  return { ...group, url: `redis://${group.servers.map(hostOf).join()}` };
}

const CLUSTER_TOOL_MS_MAX = 180_000;
const hostOf = ({ url }: Redis): string => new URL(url).host;
const clusterTool = (...words: string[]) =>
  runChild("redis-cli", ["--cluster", ...words], { timeoutMs: CLUSTER_TOOL_MS_MAX });

/** Waits until each slot of a Redis Cluster has a running master, on which all servers agree. */
export async function untilWhole({ servers }: RedisGroup): Promise<void> {
  const isWhole = async () => (await clusterTool("check", hostOf(servers[0] as Redis))).code === 0;
  await until("the Redis Cluster to be whole", isWhole, CLUSTER_TOOL_MS_MAX);
}

/**
 * Moves a quarter of a Redis Cluster's slots to another master: the lowest ones of the master that has `key`.
 * Resolves with the keys that have moved.
 */
export async function reshard(group: RedisGroup, key: string): Promise<string[]> {
  await untilWhole(group);
  const from = await group.masterOf(key), others: Redis[] = [];
  for (const redis of group.servers) {
    if (redis !== from && (await info(redis)).includes("role:master")) others.push(redis);
  }
  const to = others[0] as Redis;
  const idOf = async ({ url }: Redis): Promise<string> => String(await askRedis(url, "CLUSTER", "MYID"));
  const keysOf = async ({ url }: Redis) => await askRedis(url, "KEYS", "*") as string[];
  const before = new Set(await keysOf(from));
  const { code, output } = await clusterTool(
    ...["reshard", hostOf(from), "--cluster-from", await idOf(from), "--cluster-to", await idOf(to)],
    ...["--cluster-slots", "4096", "--cluster-yes"],
  );
  if (code !== 0) throw new Error(`cannot reshard: ${output.slice(-1_000)}`);
  await untilWhole(group);
  return (await keysOf(to)).filter((each) => before.has(each));
}

/** Starts a master named `main`, a replica and three sentinels. The sentinels have a password, and get only `tls`. */
export function startRedisSentinels(
  more: readonly string[] = [],
  tls: readonly string[] = [],
): Promise<RedisGroup & { readonly sentinels: readonly Redis[] }> {
  return startGroup(async (held, folder) => {
    const scheme = tls.length > 0 ? "rediss" : "redis";
    const master = held.use(await startRedis(undefined, ["--dir", folder, ...QUICK_SYNC, ...more, ...tls]));
    const replica = held.use(
      await startRedis(undefined, [
        "--dir",
        folder,
        "--replicaof",
        "127.0.0.1",
        portOf(master),
        ...more,
        ...tls,
      ]),
    );
    await until(
      "the replica to connect",
      async () => (await info(replica)).includes("link_status:up"),
      START_MS_MAX,
    );
    const sentinels = await Promise.all([1, 2, 3].map(async (): Promise<Redis> => {
      const port = await freePort(), file = join(folder, `${port}.conf`);
      writeFileSync(
        file,
        [
          `bind 127.0.0.1\n${
            tls.length > 0 ? "port 0\ntls-" : ""
          }port ${port}\ndir ${folder}\nrequirepass a+b`,
          `sentinel monitor main 127.0.0.1 ${portOf(master)} 2`,
          `sentinel down-after-milliseconds main ${tls.length > 0 ? TLS_FAILOVER_MS : FAILOVER_MS}`,
          // Sentinels that split their votes try again after twice this time.
          "sentinel failover-timeout main 2000\n",
        ].join("\n"),
      );
      const program = {
        program: SERVER,
        args: [file, ...tls, "--sentinel"],
        startMsMax: START_MS_MAX,
      };
      const server = held.use(await ServerProcess.start({ ...program, readyText: "+monitor" }));
      return {
        url: `${scheme}://:a+b@127.0.0.1:${port}`,
        server,
        [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
      };
    }));
    for (const { url } of sentinels) {
      const knows = async (what: string) =>
        (await askRedis(url, "SENTINEL", what, "main") as unknown[]).length;
      const isReady = async () => await knows("SENTINELS") === 2 && await knows("REPLICAS") === 1;
      await until("the sentinels to know all servers", isReady, START_MS_MAX);
    }
    const portFor = async (): Promise<unknown> =>
      (await askRedis(
        (sentinels[2] as Redis).url,
        "SENTINEL",
        "GET-MASTER-ADDR-BY-NAME",
        "main",
      ) as string[])[1];
    const hosts = sentinels.map((sentinel) => `127.0.0.1:${portOf(sentinel)}`).join(",");
    return {
      url: `${scheme}+sentinel://${hosts}/main?sentinel_password=a+b`,
      servers: [master, replica],
      sentinels,
      portFor,
    };
  });
}

async function startGroup<
  Parts extends { url: string; servers: Redis[]; portFor(key: string): Promise<unknown> },
>(
  start: (held: AsyncDisposableStack, folder: string) => Promise<Parts>,
): Promise<Parts & RedisGroup> {
  await using starting = new AsyncDisposableStack();
  const folder = mkdtempSync(join(tmpdir(), "redis-"));
  starting.defer(() => rmSync(folder, { recursive: true, force: true }));
  const parts = await start(starting, folder), { servers } = parts;
  const held = starting.move();
  return {
    ...parts,
    async masterOf(key) {
      const port = String(await parts.portFor(key));
      return servers.find((redis) => portOf(redis) === port) as Redis;
    },
    async kill(redis) {
      process.kill(Number(/process_id:(\d+)/.exec(await info(redis))?.[1]), "SIGKILL");
      if (servers.includes(redis)) servers.splice(servers.indexOf(redis), 1);
    },
    [Symbol.asyncDispose]: () => held.disposeAsync(),
  };
}
