/** `SENTINEL FAILOVER`, after which the former master takes writes for about ten more seconds, and then drops them. */
import { describe, expect, test } from "bun:test";
import { Site, textOf } from "./engine/site.ts";
import { codeOf } from "../../support/code_of.ts";
import { askRedis, type Redis, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { append, read, textsOf } from "../log/store_suite.ts";
import { FAILOVER_MS_MAX, keepAppending } from "./failover.ts";
import { portOf, startSentinels } from "./replicated.ts";
import { openRedisStores } from "./stores.ts";

/** What the guide asks for a user of the sentinels. */
const GUIDE_RULES = ["on", ">p", "allchannels", "+subscribe", "+ping"]
  .concat(["get-master-addr-by-name", "master", "sentinels"].map((name) => `+sentinel|${name}`));

/** For so many ms after a sentinel's announcement, nodes hold their calls. */
const HOLD_MS = 2_000;

const failOver = ({ url }: Redis): Promise<void> =>
  until(
    "the sentinel to begin",
    () => askRedis(url, "SENTINEL", "FAILOVER", "main").then(() => true, () => false),
    FAILOVER_MS_MAX,
  );

const untilHeard = ({ url }: Redis, listeners: number): Promise<void> =>
  until(
    "the nodes to listen to the sentinel",
    async () => String(await askRedis(url, "CLIENT", "LIST")).match(/flags=P/g)?.length === listeners,
    FAILOVER_MS_MAX,
  );

/** Collects the messages of `channel` until its node stops, and goes on after each gap. */
function follow(channel) {
  const heard: unknown[] = [], gaps: string[] = [];
  const readAfter = async (after?: string) => {
    try {
      for await (const { data } of channel.messages({ after })) heard.push(data);
    } catch (error) {
      if (error.code !== "compacted") throw error;
      gaps.push(error.firstOffset);
      await readAfter(error.firstOffset);
    }
  };
  void readAfter();
  return { heard, gaps };
}

describe.skipIf(withoutBrokers)("a planned failover with Sentinel", () => {
  test(
    "loses no message, key, lease or peer, even if the URL does not list the acting sentinel",
    async () => {
      await using held = new AsyncDisposableStack();
      const { sentinels: [listed, acting, third], masterOf, replica } = await startSentinels(held);
      for (const sentinel of [listed, acting, third]) {
        await askRedis(sentinel.url, "ACL", "SETUSER", "u", ...GUIDE_RULES);
      }
      const engine = `redis+sentinel://127.0.0.1:${
        portOf(listed)
      }/main?sentinel_username=u&sentinel_password=p`;
      const site = held.use(new Site(engine, { channels: { room: { history: { entries: 10_000 } } } }));
      const nodes = await site.ready(2), events: unknown[] = [], sent: string[] = [];
      const { heard, gaps } = follow(nodes[1].channel("room"));
      await until("the subscription", async () => {
        await nodes[0].channel("room").publish("first");
        return heard.length > 0;
      });
      for (const node of nodes) {
        for (const event of ["leaderchange", "nodedown"]) node.on(event, () => events.push(event));
      }
      // Each node has a store and a transport.
      await untilHeard(acting, 4);
      let isOver = false, askedAt = Infinity, announcedAt = Infinity;
      // The replica is promoted a tenth of a second after the announcement. A write that is under way then may miss
      // it, and so may one that outlasts the hold. These must not be confirmed, and may be kept or not.
      const doubtful = new Set<unknown>();
      const mayTimeOut = (startedAt: number) =>
        performance.now() >= askedAt + (startedAt < announcedAt ? 0 : HOLD_MS);
      const writers = nodes.flatMap((node, at) =>
        [(text) => node.channel("room").publish(text), (text) => node.state.set(text, text)].map(
          async (write, kind) => {
            for (let count = 0; !isOver; count++) {
              const text = `${["message", "key"][kind]} ${at} ${count}`;
              const startedAt = performance.now();
              await write(text).then(() => sent.push(text), (error) => {
                if (error.code !== "timeout" || !mayTimeOut(startedAt)) throw error;
                doubtful.add(text);
              });
              await new Promise((resolve) => setTimeout(resolve, 10));
            }
          },
        )
      );
      const all = Promise.all(writers);
      all.catch(() => {});
      held.defer(() => void (isOver = true));
      askedAt = performance.now();
      await failOver(acting);
      // The sentinel has sent its announcement before this answer.
      await askRedis(acting.url, "PING");
      announcedAt = performance.now();
      await until("the new master", async () => await masterOf("") === replica, FAILOVER_MS_MAX);
      const isWrittenThere = async () =>
        textOf(await nodes[0].state.get("moved")) === "yes" &&
        await askRedis(
            replica.url,
            "HEXISTS",
            `flotilla:${site.options.clusterName}:{state}:data`,
            "vmoved",
          ) === 1;
      await until("writes at the new master", async () => {
        await nodes[0].state.set("moved", "yes");
        return await isWrittenThere();
      }, FAILOVER_MS_MAX);
      isOver = true;
      await all;

      const messages = sent.filter((text) => text.startsWith("message")).sort();
      const kept = await nodes[0].channel("room").history({ last: 10_000 });
      const sorted = (texts: unknown[]) =>
        texts.filter((text) => text !== "first" && !doubtful.has(text)).sort();
      expect(sorted(kept.map(({ data }) => data))).toEqual(messages);
      const keys = sent.filter((text) => text.startsWith("key"));
      expect(await Promise.all(keys.map(async (key) => textOf(await nodes[1].state.get(key))))).toEqual(keys);
      await until("all messages", () => sorted(heard).length >= messages.length, FAILOVER_MS_MAX);
      expect([sorted(heard), events]).toEqual([messages, []]);
      // A reader may have seen a write that was never confirmed.
      if (doubtful.size === 0) expect(gaps).toEqual([]);
    },
    4 * FAILOVER_MS_MAX,
  );

  test.each([
    ["never ends", async () => {}],
    ["loses its sentinel", (group, acting: Redis) => group.kill(acting)],
  ])("writes go on at the former master if the failover %s", async (_what, harm) => {
    await using held = new AsyncDisposableStack();
    const group = await startSentinels(held), [acting] = group.sentinels;
    const { a, b } = held.use(await openRedisStores(group.url));
    await append(a, "log", ["first"]);
    await untilHeard(acting, 2);
    // The sentinel then waits in vain for the promotion.
    await askRedis(group.replica.url, "ACL", "SETUSER", "default", "-slaveof", "-replicaof");
    const appending = keepAppending(a, "log");
    await failOver(acting);
    await harm(group, acting);
    expect(await codeOf(append(b, "other", ["held"]))).toBe("resolved");
    const codes = await appending.end();
    expect(codes.filter((code) => code !== "resolved")).toEqual([]);
    expect(textsOf(await read(b, "log"))).toEqual(["first", ...codes.map((_, at) => `${at}`)]);
  }, 3 * FAILOVER_MS_MAX);

  test(
    "the former master confirms no write while a sentinel is late with the news of a promotion",
    async () => {
      await using held = new AsyncDisposableStack();
      const group = await startSentinels(held);
      const [acting] = group.sentinels;
      const { a } = held.use(await openRedisStores(group.url));
      await append(a, "log", ["first"]);
      await untilHeard(acting, 2);
      // The test promotes the replica itself, once the sentinel can no longer tell.
      await askRedis(group.replica.url, "ACL", "SETUSER", "default", "-slaveof");
      await failOver(acting);
      await group.kill(acting);
      await askRedis(group.replica.url, "REPLICAOF", "NO", "ONE");
      expect(await codeOf(append(a, "log", ["lost"]))).toBe("timeout");

      await askRedis(group.replica.url, "REPLICAOF", "127.0.0.1", portOf(await group.masterOf("")));
      const isConfirmed = async () => await codeOf(append(a, "log", ["kept"])) === "resolved";
      await until("writes with the replica", isConfirmed, FAILOVER_MS_MAX);
    },
    3 * FAILOVER_MS_MAX,
  );

  test(
    "the writes that wait at the former master are not confirmed when the news of the promotion comes",
    async () => {
      await using held = new AsyncDisposableStack();
      const group = await startSentinels(held);
      const [acting] = group.sentinels;
      const { a } = held.use(await openRedisStores(group.url));
      await append(a, "log", ["first"]);
      await untilHeard(acting, 2);
      // The test promotes the replica itself, and lets the sentinel see that only later.
      await askRedis(group.replica.url, "ACL", "SETUSER", "default", "-slaveof", "-info");
      await failOver(acting);
      await askRedis(group.replica.url, "REPLICAOF", "NO", "ONE");
      expect(await codeOf(append(a, "log", ["lost"]))).toBe("timeout");

      const appending = keepAppending(a, "log");
      await askRedis(group.replica.url, "ACL", "SETUSER", "default", "+info");
      const isConfirmed = async () => await codeOf(append(a, "other", ["text"])) === "resolved";
      await until("writes at the new master", isConfirmed, FAILOVER_MS_MAX);
      const codes = await appending.end();
      const kept = textsOf(await read(a, "log"));
      expect(codes.flatMap((code, at) => code === "resolved" && !kept.includes(`${at}`) ? [at] : [])).toEqual(
        [],
      );
    },
    3 * FAILOVER_MS_MAX,
  );

  test("a store that may not listen to the sentinels warns, and still follows them", async () => {
    await using held = new AsyncDisposableStack();
    const { url, sentinels, replica } = await startSentinels(held), warnings: string[] = [];
    for (const sentinel of sentinels) {
      await askRedis(sentinel.url, "ACL", "SETUSER", "u", "on", ">p", "+sentinel|get-master-addr-by-name");
    }
    const { a } = held.use(
      await openRedisStores(url.replace(/\?.*/, "?sentinel_username=u&sentinel_password=p")),
    );
    await until("the warning", () => warnings.push(...a.redis.warnings) > 0, FAILOVER_MS_MAX);
    expect(warnings[0]).toMatch(/planned failover.*SUBSCRIBE/);
    await failOver(sentinels[0]);
    await until(
      "the promotion",
      async () => (await askRedis(replica.url, "ROLE").catch(() => []))[0] === "master",
      FAILOVER_MS_MAX,
    );
    await until("writes at the new master", async () => {
      await codeOf(append(a, "moved", ["text"]));
      return (await askRedis(replica.url, "KEYS", "*:moved") as string[]).length > 0;
    }, FAILOVER_MS_MAX);
  }, 3 * FAILOVER_MS_MAX);
});
