/**
 * In these tests, an attacker can read all messages at a cluster's brokers and can publish forged ones. The
 * tests use the real clock.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { hex, utf8 } from "../../../src/lib/bytes.ts";
import { sleep, systemClock } from "../../../src/lib/clock.ts";
import { randomBelow, seededRandom } from "../../../src/lib/random.ts";
import { DATA_HEADER_BYTES, PACKET } from "../../../src/peers/link/packet.ts";
import { HEADER_BYTES } from "../../../transports/brokers/keys.ts";
import type { WaySettings } from "../../support/broker_ways.ts";
import type { RabbitMq } from "../../support/rabbitmq.ts";
import { type Redis, startRedis } from "../../support/redis.ts";
import { scale } from "../../support/scale.ts";
import { until } from "../../support/until.ts";
import { BrokerCluster, type BrokerNode, clientOf } from "./broker_cluster.ts";
import { type Recorded, type Spy, spyOnRabbitMq, spyOnRedis } from "./broker_spies.ts";

const PATIENCE_MS = 60_000;
const NAMES = ["tell-tale-node-a", "tell-tale-node-b"] as const;
const CLUSTER_NAME = "tell-tale-cluster";
const SECRET = "tell-tale-secret";
const PAYLOAD = "tell-tale-payload";
/**
 * The attacker forges `FORGED` packets. Every node must drop at least `DROPPED` packets of each kind:
 * replayed, malformed and unencrypted.
 */
const FORGED = scale(800, 3_000);
const DROPPED = scale(20, 100);

/** The brokers under attack, and the nodes' settings for connecting to them. */
interface Place {
  readonly name: string;
  /** Returns the nodes' broker connection options. */
  settings(): WaySettings;
  /** Connects an attacker to each of the brokers. */
  spies(): Promise<Spy>[];
}

/**
 * Registers the attack tests. `rabbitMq` returns the server to attack, and is not called until the tests run.
 * No other cluster may use that server at the same time.
 */
export function survivesAttacks(rabbitMq: () => RabbitMq): void {
  let redis: Redis;
  beforeAll(async () => {
    redis = await startRedis();
  });
  afterAll(() => redis?.[Symbol.asyncDispose]());

  const places: Place[] = [
    {
      name: "hybrid",
      settings: () => ({
        transportType: "hybrid",
        redisConnectionString: redis.url,
        rabbitMQConnectionString: rabbitMq().url,
      }),
      spies: () => [spyOnRedis(redis), spyOnRabbitMq(rabbitMq())],
    },
    {
      name: "redis",
      settings: () => ({ transportType: "redis", redisConnectionString: redis.url }),
      spies: () => [spyOnRedis(redis)],
    },
    {
      name: "rabbitmq",
      settings: () => ({ transportType: "rabbitmq", rabbitMQConnectionString: rabbitMq().url }),
      spies: () => [spyOnRabbitMq(rabbitMq())],
    },
  ];

  for (const place of places) {
    describe(`of a cluster over ${place.name}`, () => attacks(place));
  }
}

/** Registers the attack tests for one broker setup. */
function attacks(place: Place): void {
  const start = async (
    cluster: BrokerCluster,
    names: { readonly clusterName?: string; readonly secret?: string } = {},
  ): Promise<void> => {
    for (const nodeId of NAMES) {
      await cluster.add(nodeId, {
        ...place.settings(),
        clusterName: CLUSTER_NAME,
        secret: SECRET,
        raft: true,
        bootstrapExpect: NAMES.length,
        ...names,
      });
    }
    await cluster.whole();
  };

  test(
    "an attacker with access to the brokers cannot read payloads, ids, the cluster's name or its secret",
    async () => {
      await using held = new AsyncDisposableStack();
      const spies = (await Promise.all(place.spies())).map((spy) => held.use(spy));
      await using cluster = new BrokerCluster();
      await start(cluster);
      cluster.talk();
      await cluster.more(20);
      const [{ cluster: a }, { cluster: b }] = cluster.nodes as [BrokerNode, BrokerNode];
      expect(await a.routeMessage(clientOf(b.nodeId), `${a.nodeId}|0 ${PAYLOAD}`)).toBe(true);
      await until("a leader", () => a.leaderId !== null && b.leaderId !== null);
      await b.state.set("tell-tale-key", utf8("tell-tale-value"));
      const texts = await Promise.all(spies.map((spy) => spy.text()));
      await cluster.verdict();
      const published = spies.flatMap((spy) => spy.published);
      expect(published.length).toBeGreaterThan(100);
      expect(texts.every((text) => text.includes("flotilla"))).toBe(true);
      const forms = (text: string): string[] => [text, hex(utf8(text)), btoa(text).slice(0, -4)];
      const read = [
        ...texts,
        ...published.flatMap(({ channel, message }) => [channel, message.toString("latin1")]),
      ].join("\n");
      const told = [
        "tell-tale",
        "client of",
        CLUSTER_NAME,
        SECRET,
        PAYLOAD,
        a.view().incarnation,
        b.view().incarnation,
      ]
        .filter((text) => forms(text).some((form) => read.includes(form)));
      expect(told).toEqual([]);
      // Expect four channels: one per node, one for discovery, and the lobby. All names must be hashes.
      const channels = [...new Set(published.map(({ channel }) => channel))];
      expect(channels.filter((channel) => !/^flotilla:[0-9a-f]{32}$/.test(channel))).toEqual([]);
      expect(channels.length).toBe(4);
    },
    PATIENCE_MS,
  );

  test(
    "an attacker with access to the brokers cannot affect the cluster with replayed, reordered, altered or forged packets",
    async () => {
      await using held = new AsyncDisposableStack();
      const spies = (await Promise.all(place.spies())).map((spy) => held.use(spy));
      await using cluster = new BrokerCluster();
      await start(cluster);
      cluster.talk();
      await cluster.more(50);
      const random = seededRandom(11);
      const published = () => spies.flatMap((spy) => spy.published.slice(0, 2_000));
      await until("200 recorded messages", () => published().length >= 200);
      const recorded = published();
      const stats = () => cluster.nodes.map(({ cluster }) => cluster.stats().links.sessionsEnded);
      for (let count = 0; count < FORGED; count++) {
        const { spy, channel, message } = recorded[randomBelow(random, recorded.length)] as Recorded;
        const other = recorded[randomBelow(random, recorded.length)] as Recorded;
        const altered = Buffer.from(message);
        switch (count % 5) {
          case 0:
            break;
          case 1: {
            const at = randomBelow(random, altered.length);
            altered[at] = (altered[at] as number) ^ (1 << randomBelow(random, 8));
            break;
          }
          case 2:
            // Random bytes after the valid header of a known sender.
            altered.set(random.bytes(Math.max(0, altered.length - HEADER_BYTES)), HEADER_BYTES);
            break;
          case 3:
            // An unencrypted packet with a packet number that the receiver has not seen yet.
            altered[HEADER_BYTES] = PACKET.plain;
            if (altered.length >= HEADER_BYTES + DATA_HEADER_BYTES) {
              altered.writeUIntBE(1_000_000 + count, HEADER_BYTES + 6, 6);
            }
            break;
          default:
            // Replay the message on a random channel of any broker.
            await other.spy.publish(other.channel, message);
        }
        await spy.publish(channel, altered);
        if (count % 100 === 0) await sleep(systemClock, 10);
      }
      // Some of the attacker's packets may still be in flight.
      await until(
        `each node to drop ${DROPPED} replayed, ${DROPPED} malformed and ${DROPPED} unencrypted packets`,
        () =>
          cluster.nodes.map(({ cluster }) => cluster.stats().links.dropped).every((
            { replayed, malformed, unsealed },
          ) => replayed >= DROPPED && malformed >= DROPPED && unsealed >= DROPPED),
      );
      await cluster.more(50);
      expect(cluster.isWhole()).toBe(true);
      const { wrong, other } = await cluster.verdict();
      // Losses are logged with the field `broker`. An altered knock may cause the warning of a stranger.
      const lost = cluster.nodes.flatMap(({ said }) => said.filter((line) => line.includes('"broker":')));
      expect({ wrong, other, lost }).toEqual({ wrong: [], other: 0, lost: [] });
      expect(stats()).toEqual([0, 0]);
    },
    PATIENCE_MS,
  );

  test(
    "clusters with different names or secrets on the same brokers ignore each other",
    async () => {
      await using one = new BrokerCluster();
      await using two = new BrokerCluster();
      await using three = new BrokerCluster();
      const clusters = [one, two, three];
      await start(one);
      await start(two, { secret: "another secret of nodes" });
      await start(three, { clusterName: "another name" });
      for (const cluster of clusters) cluster.talk();
      await Promise.all(clusters.map((cluster) => cluster.more(30)));
      for (const cluster of clusters) {
        const { wrong, other } = await cluster.verdict();
        expect([wrong, other]).toEqual([[], 0]);
        for (const { cluster: node } of cluster.nodes) {
          expect(node.stats().links.refused).toEqual({
            "wrong-secret": 0,
            "wrong-cluster": 0,
            "wrong-version": 0,
            "id-in-use": 0,
          });
          // Ignores the counter of packets from unknown senders. Such packets also occur without an attack,
          // when a node's first packet overtakes its discovery message.
          expect(node.stats().links.transport).toMatchObject({ forged: 0, "own-id": 0 });
        }
      }
    },
    PATIENCE_MS,
  );
}
