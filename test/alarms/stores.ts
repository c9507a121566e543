/**
 * The life of a real Redis. Each setup resolves with `{ url, graceful, replicated, sudden }`: the steps after which no
 * alarm is allowed, the failures that a replica must make up for, and those that may lose writes. A step calls
 * `traffic()` where it wants writes. It may resolve with corrections of what it allows, such as `{ mayLose: true }`.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { bucketOf, bucketPrefix } from "../../src/store/redis/calls/keys.ts";
import { runChild } from "../support/child.ts";
import {
  askRedis,
  startPatientRedisCluster,
  startRedis,
  startRedisSentinels,
  untilWhole,
} from "../support/redis.ts";
import { until } from "../support/until.ts";
import { Line } from "./line.ts";
import { LIVE, ROOMS } from "./readers.ts";

const STEP_MS = 60_000;
const QUICK = ["--repl-diskless-sync-delay", "0", "--repl-backlog-ttl", "1", "--maxmemory", "1gb"];
const DIGEST_STAMPS = `
  local keys = redis.call("KEYS", "*:logs:*:stamp")
  table.sort(keys)
  return redis.sha1hex(table.concat(redis.call("MGET", unpack(keys))))`;
const portOf = ({ url }) => new URL(url).port;
const ask = ({ url }, ...words) => askRedis(url, ...words);
const says = async (redis, text, ...words) =>
  String(await ask(redis, ...words).catch(() => "")).includes(text);
const follows = (replica) =>
  until("a replica to follow", () => says(replica, "master_link_status:up", "INFO"), STEP_MS);
const leads = (redis) => until("a new master", () => says(redis, "role:master", "INFO"), STEP_MS);
const keyOf = (room) => bucketPrefix("flotilla", bucketOf(`/channels/${room}`));

/** Resolves with a digest of the stamps of all buckets, which count their writes. */
const stampsOf = (redis) => ask(redis, "EVAL", DIGEST_STAMPS, "0");

/** Makes `replica` the master without a loss, and `master` its replica. */
export async function handOver(master, replica) {
  await follows(replica);
  const begins = () => says(master, "OK", "FAILOVER", "TO", "127.0.0.1", portOf(replica));
  await until("the failover to begin", begins, STEP_MS);
  await leads(replica);
}

async function restartInOrder(redis, downMs = 0) {
  await ask(redis, "SHUTDOWN", "SAVE").catch(() => {});
  await sleep(downMs);
  await redis.server.restart();
}

/** Lets the replicas of `master` miss some acknowledged writes, and kills it. */
async function killAhead(master, traffic) {
  await ask(master, "ACL", "SETUSER", "default", "-psync", "-sync");
  await ask(master, "CLIENT", "KILL", "TYPE", "replica");
  await traffic();
  process.kill(master.server.pid, "SIGKILL");
}

/** Gives the nodes the time to find a replica, and to see that it has caught up. */
const noticeReplica = () => sleep(2_500);

/** Stalls a replica for longer than the nodes wait for it. */
async function stall(replica, traffic) {
  await noticeReplica();
  await ask(replica, "CLIENT", "PAUSE", "2500", "WRITE");
  await Promise.all([traffic(), sleep(2_500)]);
}

/** Stalls the replica of `master` for a moment, and kills the master before the replica has caught up. */
async function killBeforeStalled(master, replica, traffic) {
  await noticeReplica();
  const stalledAt = performance.now();
  await ask(replica, "CLIENT", "PAUSE", `${STEP_MS}`, "WRITE");
  const written = traffic();
  await sleep(400);
  process.kill(master.server.pid, "SIGKILL");
  // After a second, the nodes go on without the replica. A busy machine can take that long to get here.
  const mayLose = performance.now() > stalledAt + 900;
  await until("the replica to notice", () => says(replica, "master_link_status:down", "INFO"), STEP_MS);
  await ask(replica, "CLIENT", "UNPAUSE");
  return { written, mayLose };
}

/** The steps in which a master dies. `replace(master, replica)` resolves when the setup is whole again. */
function failures(roles, replace) {
  return {
    replicated: {
      async failoverToStalledReplica(traffic) {
        const [master, replica] = await roles();
        const { written, mayLose } = await killBeforeStalled(master, replica, traffic);
        await replace(master, replica);
        await written;
        return { mayLose };
      },
    },
    sudden: {
      async suddenFailover(traffic) {
        const [master, replica] = await roles();
        await killAhead(master, traffic);
        await replace(master, replica);
      },
    },
  };
}

/** The steps of every setup. `masterOf()` resolves with the master of a room. */
function commonSteps(masterOf, folder) {
  return {
    async backup() {
      await runChild("redis-cli", ["-p", portOf(await masterOf()), "--rdb", join(folder, "backup.rdb")]);
      // Nodes look at the replication id once a second.
      await sleep(1_200);
    },
    async wrongPolicy(traffic) {
      const master = await masterOf();
      await ask(master, "CONFIG", "SET", "maxmemory-policy", "allkeys-lru");
      await sleep(1_200);
      await traffic([LIVE]);
      await ask(master, "CONFIG", "SET", "maxmemory-policy", "noeviction");
    },
  };
}

/** One master behind one address, which is 20 ms away for half of the seeds. */
async function oneAddress(held, folder, random) {
  let servers = 0;
  const start = async (...more) => {
    const redis = await startRedis(undefined, [
      "--dir",
      folder,
      "--dbfilename",
      `${++servers}.rdb`,
      ...QUICK,
    ]);
    if (more.length > 0) await ask(redis, ...more);
    return held.use(redis);
  };
  const startReplica = async () => {
    const replica = await start("REPLICAOF", "127.0.0.1", portOf(master));
    await follows(replica);
    return replica;
  };
  let master = await start();
  const address = held.use(await Line.open(() => Number(portOf(master)), random() < 0.5 ? 20 : 0));
  /** The former masters, which follow the present one. */
  const formers = [];
  /** Redis counts any replica for a write, so the one that takes over must be the only one. */
  async function roles() {
    for (const former of formers.splice(0)) await former[Symbol.asyncDispose]();
    return [master, await startReplica()];
  }
  const { replicated, sudden } = failures(roles, async (_, replica) => {
    await ask(replica, "REPLICAOF", "NO", "ONE");
    master = replica;
  });
  return {
    url: `redis://127.0.0.1:${address.port}`,
    replicated,
    graceful: {
      ...commonSteps(() => master, folder),
      restart: () => restartInOrder(master, random() < 0.3 ? 4_000 : 0),
      async newReplica() {
        await using _replica = await startReplica();
        await sleep(1_200);
      },
      async stalledReplica(traffic) {
        await using replica = (await roles())[1];
        await stall(replica, traffic);
      },
      async plannedFailover(traffic) {
        const former = master, replica = await startReplica();
        await handOver(former, replica);
        master = replica;
        await traffic();
        formers.push(former);
      },
    },
    sudden: {
      async olderSnapshot(traffic) {
        await ask(master, "SAVE");
        await traffic();
        await master.server.restart();
      },
      ...sudden,
    },
  };
}

async function sentinel(held, folder) {
  const group = held.use(await startRedisSentinels(QUICK)), [first] = group.sentinels;
  for (const each of group.sentinels) {
    await ask(each, "SENTINEL", "SET", "main", "down-after-milliseconds", "1500");
  }
  const roles = async () => {
    const master = await group.masterOf("");
    return [master, group.servers.find((each) => each !== master)];
  };
  /** Waits until all sentinels name `master`, and know that the other server follows it. */
  async function settled(master, replica) {
    await leads(master);
    await follows(replica);
    for (const each of group.sentinels) {
      await until(
        "the sentinels to agree",
        async () =>
          await says(each, portOf(master), "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "main") &&
          await says(each, "flags,slave,", "SENTINEL", "REPLICAS", "main") &&
          await says(each, "master-link-status,ok", "SENTINEL", "REPLICAS", "main"),
        STEP_MS,
      );
    }
  }
  return {
    url: group.url,
    graceful: {
      ...commonSteps(() => group.masterOf(""), folder),
      stalledReplica: async (traffic) => stall((await roles())[1], traffic),
      async plannedFailover() {
        const [master, replica] = await roles();
        await until(
          "the failover to begin",
          () => says(first, "OK", "SENTINEL", "FAILOVER", "main"),
          STEP_MS,
        );
        await leads(replica);
        // The promotion follows a tenth of a second after its announcement. If a node is busy for that long, its write
        // misses the replica. It is not confirmed, but readers may have seen it.
        const hasMissedWrite = await stampsOf(master) !== await stampsOf(replica);
        await settled(replica, master);
        return hasMissedWrite ? { mayAlarm: true } : {};
      },
    },
    ...failures(roles, async (master, replica) => {
      await leads(replica);
      await master.server.restart();
      await ask(master, "REPLICAOF", "127.0.0.1", portOf(replica));
      await settled(replica, master);
    }),
  };
}

async function cluster(held, folder, random) {
  const group = held.use(await startPatientRedisCluster());
  for (const redis of group.servers) await ask(redis, "CONFIG", "SET", "maxmemory", "1gb");
  const anyKey = () => keyOf(ROOMS[Math.floor(random() * ROOMS.length)]);
  const roles = async () => {
    const master = await group.masterOf(anyKey());
    for (const each of group.servers) {
      if (await says(each, `master_port:${portOf(master)}`, "INFO")) return [master, each];
    }
  };
  const idOf = (redis) => ask(redis, "CLUSTER", "MYID");
  return {
    url: group.url,
    graceful: {
      ...commonSteps(() => group.masterOf(anyKey()), folder),
      stalledReplica: async (traffic) => stall((await roles())[1], traffic),
      async plannedFailover() {
        const [master, replica] = await roles();
        await ask(replica, "CLUSTER", "FAILOVER");
        await leads(replica);
        await follows(master);
        await untilWhole(group);
      },
      async resharding() {
        const key = anyKey(), from = await group.masterOf(key), masters = [];
        for (const each of group.servers) if (await says(each, "role:master", "INFO")) masters.push(each);
        const to = masters.find((each) => each !== from),
          slot = `${await ask(from, "CLUSTER", "KEYSLOT", key)}`;
        await ask(to, "CLUSTER", "SETSLOT", slot, "IMPORTING", await idOf(from));
        await ask(from, "CLUSTER", "SETSLOT", slot, "MIGRATING", await idOf(to));
        for (let keys; (keys = await ask(from, "CLUSTER", "GETKEYSINSLOT", slot, "100")).length > 0;) {
          await ask(from, "MIGRATE", "127.0.0.1", portOf(to), "", "0", "5000", "KEYS", ...keys);
        }
        const owner = await idOf(to);
        for (const each of new Set([to, ...masters])) {
          await ask(each, "CLUSTER", "SETSLOT", slot, "NODE", owner);
        }
        await untilWhole(group);
      },
    },
    ...failures(roles, async (master, replica) => {
      await leads(replica);
      await master.server.restart();
      await ask(master, "CONFIG", "SET", "maxmemory", "1gb");
      await follows(master);
      await untilWhole(group);
    }),
  };
}

const SETUPS = {
  server: oneAddress,
  sentinel,
  cluster,
  embedded: () => ({ graceful: {}, replicated: {}, sudden: {} }),
};
export const STORES = Object.keys(SETUPS);

/** What it starts ends with `held`. */
export function startStore(name, held, random) {
  const folder = mkdtempSync(join(tmpdir(), "alarms-redis-"));
  held.defer(() => rmSync(folder, { recursive: true, force: true }));
  return SETUPS[name](held, folder, random);
}
