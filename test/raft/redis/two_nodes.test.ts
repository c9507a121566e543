/** Tests a two-node cluster whose witness is a real Redis server. Uses the real clock. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { every, systemClock, type Timer } from "../../../src/lib/clock.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { loadRedis } from "../../../src/lib/net/redis/redis.ts";
import { ClusterLinks } from "../../../src/peers/link/links.ts";
import { RaftNode } from "../../../src/raft/raft_node.ts";
import { RedisRecords } from "../../../src/raft/witness/redis_records.ts";
import { MemoryRaftStorage } from "../../../src/raft/storage/storage.ts";
import { MemoryHub } from "../../../transports/memory.ts";
import { type Redis, startRedis, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { longTest } from "../../support/long_test.ts";

const PATIENCE_MS = 80_000;
const NODES = ["a", "b"];
/**
 * How long the nodes are disconnected, in ms. This is enough for several elections with a timeout of 150 ms.
 */
const APART_MS = 2_000;

class Pair implements AsyncDisposable {
  readonly hub: MemoryHub = new MemoryHub({ clock: systemClock, random: systemRandom });
  readonly nodes: RaftNode[] = [];
  readonly #links: ClusterLinks[] = [];
  readonly #leaders = new Map<number, Set<string>>();
  #watch: Timer | undefined;

  static async start(url: string): Promise<Pair> {
    const pair = new Pair();
    const common = { clock: systemClock, random: systemRandom, logger: silentLogger };
    for (const nodeId of NODES) {
      const options = { clusterName: "test", secret: "only the nodes know" };
      const links = new ClusterLinks(pair.hub.transport(nodeId), { ...options, seal: "never" }, {
        nodeId,
        ...common,
      });
      const node = new RaftNode({
        links,
        ...common,
        options: { electionTimeoutMs: 150, heartbeatMs: 30 },
        openStorage: () => new MemoryRaftStorage(systemRandom),
        expected: () => ({ kind: "list", nodeIds: NODES, unresolved: [] }),
        witness: () => new RedisRecords({ url, ...options, clock: systemClock, logger: silentLogger }),
      });
      pair.nodes.push(node);
      pair.#links.push(links);
      await node.start();
      await links.start();
      node.events.on("leaderchange", () => pair.#look());
    }
    pair.#watch = every(systemClock, 2, () => pair.#look());
    return pair;
  }

  /** The terms that had two leaders. */
  get faults(): string[] {
    return [...this.#leaders].filter(([, who]) => who.size > 1).map(([term, who]) => `${term}: ${[...who]}`);
  }

  #look(): void {
    for (const { isLeader, term, nodeId } of this.nodes) {
      if (!isLeader) continue;
      const who = this.#leaders.get(term) ?? new Set();
      this.#leaders.set(term, who.add(nodeId));
    }
  }

  /** Tries to write on both nodes. Returns the nodes that accepted the write. */
  async writable(): Promise<string[]> {
    const answers = await Promise.all(
      this.nodes.map((node) =>
        node.map.set("k", node.nodeId, { timeoutMs: 800 }).then(() => [node.nodeId], () => [])
      ),
    );
    return answers.flat();
  }

  /** Disconnects the nodes. Returns the nodes that still accept writes after `APART_MS`. */
  async apart(): Promise<string[]> {
    this.hub.partition(NODES.map((nodeId) => [nodeId]));
    const end = systemClock.now() + APART_MS;
    let found: string[] = [];
    while (systemClock.now() < end) found = await this.writable();
    return found;
  }

  async together(): Promise<void> {
    this.hub.heal();
    await until("both nodes accept writes", async () => (await this.writable()).length === 2);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#watch?.cancel();
    for (const links of this.#links) await links.stop();
    for (const node of this.nodes) node.stop();
  }
}

describe.skipIf(withoutBrokers)("two nodes with a witness in Redis", () => {
  let redis: Redis;
  beforeAll(async () => {
    redis = await startRedis();
  }, PATIENCE_MS);
  afterAll(async () => {
    await redis?.[Symbol.asyncDispose]();
  });

  const ask = async (command: string[]): Promise<unknown> => {
    const { createClient } = await loadRedis();
    const client = createClient({ url: redis.url });
    client.on("error", () => undefined);
    await client.connect();
    const answer = await client.sendCommand(command);
    await client.close();
    return answer;
  };

  /** Waits until writes to the map reach the witness's record, which shows that the witness is a member. */
  const followed = async (pair: Pair): Promise<void> => {
    const values = async (): Promise<string> => {
      const keys = await ask(["KEYS", "flotilla:*"]) as string[];
      return keys.length === 0 ? "" : JSON.stringify(await ask(["MGET", ...keys]));
    };
    let rounds = 0;
    await until("writes change the record", async () => {
      const before = await values();
      await pair.writable();
      if (before !== "" && await values() !== before) rounds++;
      return rounds >= 10;
    });
  };

  /**
   * Waits until the witness is a voter. Detects this by partitioning the nodes repeatedly until one of them
   * accepts writes alone.
   */
  const witnessed = async (pair: Pair): Promise<void> => {
    await until("one node continues alone", async () => {
      await followed(pair);
      const found = await pair.apart();
      expect(found.length).toBeLessThan(2);
      await pair.together();
      return found.length === 1;
    });
  };

  test(
    "two nodes that are cut off from each other both refuse writes while their Redis witness is unresponsive",
    async () => {
      await using pair = await Pair.start(redis.url);
      await pair.together();
      await witnessed(pair);
      redis.server.pause();
      expect(await pair.apart()).toEqual([]);
      redis.server.resume();
      await pair.together();
      expect(pair.faults).toEqual([]);
    },
    PATIENCE_MS,
  );

  longTest.each([
    ["flushed", async () => void await ask(["FLUSHALL"])],
    ["restarted", async () => await redis.server.restart()],
  ])(
    "two disconnected nodes accept no writes after Redis was %s, until they have replaced the witness together",
    async (_, spoil) => {
      await using pair = await Pair.start(redis.url);
      await pair.together();
      await witnessed(pair);
      pair.hub.partition(NODES.map((nodeId) => [nodeId]));
      await spoil();
      expect(await pair.apart()).toEqual([]);
      await pair.together();
      await witnessed(pair);
      expect(pair.faults).toEqual([]);
    },
    PATIENCE_MS,
  );
});
