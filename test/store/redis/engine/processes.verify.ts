import { expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { stateSpace } from "../../../../src/store/redis/state/script.ts";
import { bucketOf, bucketPrefix } from "../../../../src/store/redis/calls/keys.ts";
import { emptyFolder } from "../../../support/getting.ts";
import { report } from "../../../support/measure.ts";
import { askRedis, reshard, startPatientRedisCluster, startRedis } from "../../../support/redis.ts";
import { until } from "../../../support/until.ts";
import { Chat, ROOMS } from "./chat.ts";
import { EngineFleet, WAIT_MS } from "./fleet.ts";
import { Probes } from "./probes.ts";
import { Site } from "./site.ts";

async function chatIn(fleet) {
  const chat = new Chat((path) => fleet.http(fleet.running[0], path)), probes = new Probes(fleet);
  for (const name of ["ann", "bob", "cat"]) {
    const client = await fleet.client(name);
    await Promise.all([chat.join(client), probes.join(client, name)]);
  }
  return { during: (step, options) => probes.during(() => chat.during(step, options)) };
}

/** Takes leases during `step`, as a new guest that knows no earlier token. */
async function withLeases(engine, tokens, step) {
  await using site = new Site(engine, { clusterName: "flotilla", channels: {} });
  const { state } = await site.start({ guest: true });
  const take = async () => tokens.push((await state.acquireLease(crypto.randomUUID(), { ttlMs: 100 })).token);
  let isOver = false;
  const [figures] = await Promise.all([
    step().finally(() => isOver = true),
    (async () => {
      while (!isOver) {
        await take().catch(({ message }) => expect(message).toContain("Redis")).then(() => sleep(50));
      }
    })(),
  ]);
  await take();
  await site.nodes[0].shutdown();
  expect(tokens.filter((token, at) => token <= tokens[at - 1])).toEqual([]);
  return figures;
}

/** Each has a `kill()` that ends the master of the state, which loses the writes since `stopSaving()`. `replace()` loses nothing. */
const SERVERS = {
  async "one server"(held) {
    const { path } = held.use(emptyFolder());
    const { url, server } = held.use(await startRedis(undefined, ["--dir", path]));
    return {
      url,
      urls: [url],
      stopSaving: () => askRedis(url, "SAVE"),
      kill: () => server.restart(),
      async replace() {
        await askRedis(url, "SHUTDOWN", "SAVE").catch(() => {});
        await server.restart();
      },
      doomedRooms: ROOMS,
    };
  },
  async "a Redis Cluster"(held) {
    const group = held.use(await startPatientRedisCluster()),
      urls = group.servers.map(({ url }) => url),
      doomedRooms = [];
    const master = await group.masterOf(stateSpace("flotilla").prefix);
    for (const room of ROOMS) {
      if (await group.masterOf(bucketPrefix("flotilla", bucketOf(`/channels/${room}`))) === master) {
        doomedRooms.push(room);
      }
    }
    const stopSaving = async () => {
      await askRedis(master.url, "ACL", "SETUSER", "default", "-psync", "-sync");
      await askRedis(master.url, "CLIENT", "KILL", "TYPE", "replica");
    };
    const replace = async () => {
      for (const { url } of group.servers) {
        const isMaster = async () => (await askRedis(url, "ROLE"))[0] === "master";
        if (await isMaster()) continue;
        await askRedis(url, "CLUSTER", "FAILOVER");
        return await until("the failover", isMaster, WAIT_MS);
      }
    };
    return {
      url: group.url,
      urls,
      replace,
      stopSaving,
      kill: () => group.kill(master),
      reshard: () => reshard(group, stateSpace("flotilla").prefix),
      doomedRooms,
    };
  },
};

test.each(Object.keys(SERVERS))("nodes come and go, and a master is killed, on %s", async (kind) => {
  await using held = new AsyncDisposableStack();
  const redis = await SERVERS[kind](held), fleet = held.use(await EngineFleet.open(redis.url)), tokens = [];
  await fleet.start(1);
  await fleet.http(fleet.running[0], "/api/state/k", { method: "PUT", body: "42" });
  const chat = await chatIn(fleet);
  let term = 0;
  const whole = () =>
    until("one leader, no other nodes, and no warnings but those of crashes", async () => {
      const views = await Promise.all(fleet.running.map((node) => fleet.http(node, "/api/cluster")));
      const leaders = views.filter(({ role }) => role === "leader");
      if (leaders.length !== 1 || views.some(({ leaderId }) => leaderId !== leaders[0].nodeId)) return false;
      expect(leaders[0].term).toBeGreaterThanOrEqual(term);
      ({ term } = leaders[0]);
      const { nodes, warnings } = JSON.parse(
        (await fleet.command(fleet.running[0], "status", "--json")).output,
      );
      // The guest that takes the leases is listed, too.
      const areUp = nodes.length <= fleet.running.length + 1 && nodes.every(({ status }) => status === "up");
      return areUp && warnings.every((warning) => warning.includes("It crashed"));
    }, WAIT_MS);
  const during = async (name, step, options) => {
    const figures = await withLeases(redis.url, tokens, () => chat.during(() => step().then(whole), options))
      .catch((cause) => Promise.reject(new Error(`${name}: ${cause.message}`, { cause })));
    for (const node of fleet.running) expect(await fleet.http(node, "/api/state/k")).toBe(42);
    report(`${kind}: ${name}`, { ...figures, tokens: tokens.length });
    return figures;
  };

  for (const signal of ["SIGTERM", "SIGKILL"]) {
    await during(`1 to 5 before ${signal}`, () => fleet.start(4));
    await during(
      `5 to 0 to 2 by ${signal}`,
      () => fleet.stop(fleet.running, signal).then(() => fleet.start(2)),
      { mayFail: true },
    );
    await during(`2 to 1 by ${signal}`, () => fleet.stop(fleet.running.slice(0, 1), signal));
  }
  await during("1 to 3", () => fleet.start(2));
  await during("Redis drops its connections", async () => {
    for (const url of redis.urls) {
      for (const type of ["normal", "pubsub"]) await askRedis(url, "CLIENT", "KILL", "TYPE", type);
    }
  });
  for (const { child } of fleet.running) expect(child.output).not.toContain("jump ahead");

  const { lost, told } = await during("a master is killed", async () => {
    await redis.stopSaving();
    await sleep(1_000);
    await redis.kill();
    for (const { child } of fleet.running) await child.waitFor(/fencing tokens jump ahead/, WAIT_MS);
  }, { mayFail: true, mayLose: (room) => redis.doomedRooms.includes(room) });
  expect([lost > 0, told > 0]).toEqual([true, true]);
  const orderly = await during(
    "a master is replaced in good order",
    () => redis.replace().then(() => sleep(2_000)),
    { mayLose: () => true },
  );
  expect(orderly).toMatchObject({ lost: 0 });
  if (redis.reshard) {
    // A history that moves has a new master, so its subscribers hear of a possible gap.
    let moved;
    const hasMoved = (part) => moved.some((key) => key.includes(part));
    const resharded = await during("a quarter of the slots moves", async () => {
      moved = await redis.reshard();
      expect([":index:{", "{state}", "/channels/room:"].filter((part) => !hasMoved(part))).toEqual([]);
    }, { mayLose: (room) => hasMoved(`/channels/${room}`) });
    expect(resharded).toMatchObject({ lost: 0 });
  }
  await during("a deploy afterwards", async () => {
    for (const old of fleet.running) await fleet.start(1).then(() => fleet.stop([old]));
  });
}, 900_000);

test.each(["redis", "ws"])(
  "an operator moves the logs and then the state to Redis while clients chat over %s",
  async (transport) => {
    await using folder = emptyFolder();
    await using redis = await startRedis();
    await using fleet = await EngineFleet.open(redis.url);
    fleet.redisFlags = transport === "ws"
      ? ["--nodes", fleet.origins.join()]
      : ["--transport", "redis", "--redis", redis.url];
    const disk = (at) => ["--data-dir", `${folder.path}/${at}`, "--bootstrap-expect", "3"];
    await Promise.all([0, 1, 2].map((at) => fleet.start(1, ...disk(at))));
    await fleet.http(fleet.running[0], "/api/state/k", { method: "PUT", body: "42" });
    const chat = await chatIn(fleet), file = `${folder.path}/backup`;
    fleet.redisFlags.push("--engine", redis.url);
    await chat.during(async () => {
      for (const [at, node] of fleet.running.entries()) {
        await fleet.stop([node]).then(() => fleet.start(1, "--raft", ...disk(at)));
      }
      await until(
        "the logs to move",
        async () => (await fleet.command(fleet.running[0], "status")).code === 0,
        WAIT_MS,
      );
    });
    const old = fleet.running;
    report(
      `the state moves over ${transport}`,
      await chat.during(async () => {
        const [fresh] = await fleet.launch(2);
        await fresh.child.waitFor(/restore their state here/);
        expect((await fleet.http(fresh, "/readyz")).reasons.join()).toContain("--raft");
        expect(await fleet.command(old[0], "backup", file)).toMatchObject({ code: 0 });
        expect(await fleet.command(fresh, "restore", file, "--only", "state")).toMatchObject({ code: 0 });
        await fleet.stop(old);
      }),
    );
    for (const node of fleet.running) expect(await fleet.http(node, "/api/state/k")).toBe(42);
    expect((await fleet.http(fleet.running[0], "/api/channels/room:0/history?last=10000")).messages[0].text)
      .toMatch(/^\d$/);
    expect(await fleet.command(fleet.running[0], "status")).toMatchObject({
      code: 0,
      output: expect.stringContaining("leader"),
    });
  },
  300_000,
);
