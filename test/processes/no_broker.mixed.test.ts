/** Nodes whose brokers start late, or whose broker URL points to the wrong kind of server. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { startUpstashServer } from "../../examples/upstash_server.ts";
import { startBrokers } from "../support/broker_ways.ts";
import { freePort } from "../support/free_port.ts";
import { withoutBrokers } from "../support/redis.ts";
import { type Runtime, RUNTIMES } from "../support/runtimes.ts";
import { share } from "../support/scale.ts";
import { until } from "../support/until.ts";
import { BrokerNode } from "./broker_nodes.ts";
import { type Answer, forwardTo, OTHER_SERVERS, StandIn } from "./stand_in.ts";

const START_MS = 120_000;
const PATIENCE_MS = 90_000;
const FAILURE = "cannot connect to the broker";
const RECOVERY = "the broker works again";
/**
 * A password that must not appear in a node's output. The Redis server of these tests accepts any password.
 */
const PASSWORD = "hidden";

describe.skipIf(withoutBrokers)("a node that cannot use its broker", () => {
  let brokers: Awaited<ReturnType<typeof startBrokers>>;
  let http: Awaited<ReturnType<typeof startUpstashServer>>;
  beforeAll(async () => {
    brokers = await startBrokers();
    http = await startUpstashServer({ port: 0, redis: brokers.urls.redis, token: PASSWORD });
  }, START_MS);
  afterAll(async () => {
    await http?.close();
    await brokers?.[Symbol.asyncDispose]();
  }, START_MS);

  test.each(share([["hybrid", ["redis", "rabbitMq"]], ["rabbitmq", ["rabbitMq"]]] as const, 0, 2))(
    "a node connects over %s when the brokers start later, and logs one failure and one recovery for each",
    async (transport, names) => {
      await using held = new AsyncDisposableStack();
      const late = await Promise.all(names.map(async (name) => ({ name, port: await freePort() })));
      const flags = late.flatMap(({ name, port }) =>
        name === "redis"
          ? ["--redis", `redis://127.0.0.1:${port}`]
          : ["--rabbitmq", `amqp://127.0.0.1:${port}`]
      );
      const args = ["--transport", transport, "--cluster-name", crypto.randomUUID(), ...flags];
      const nodes = await Promise.all(
        RUNTIMES.map(async (runtime) => held.use(await BrokerNode.start(runtime, args))),
      );
      const logged = (text: string): boolean => nodes.every((node) => node.times(text) === late.length);
      await until("all nodes to log the failure", () => logged(FAILURE));
      for (const { name, port } of late) {
        held.use(await StandIn.start(forwardTo(brokers.urls[name]), port));
      }
      await until("every node to see three nodes as up", async () => {
        const views = await Promise.all(nodes.map((node) => node.view()));
        return views.every(({ nodes: seen }) => seen.filter(({ status }) => status === "up").length === 3);
      });
      await until("all nodes to log the recovery", () => logged(RECOVERY));
      expect(logged(FAILURE)).toBe(true);
    },
    PATIENCE_MS,
  );

  /**
   * A test case for one broker URL. First, each server in `others` poses as the broker at that URL. Then the
   * real broker (`right`) takes over.
   */
  interface Place {
    /** The scheme and credentials of the URL. The host and port are added later. */
    readonly url: string;
    readonly others: Readonly<Record<string, () => Answer>>;
    readonly right: () => Answer;
  }
  const { closes, resets, http: httpServer, text, nonsense } = OTHER_SERVERS;
  const places: readonly Place[] = [
    {
      url: "amqp://guest:guest",
      others: {
        "a server that closes": () => closes,
        "a server that resets": () => resets,
        "a server that sends nonsense": () => nonsense,
        "an HTTP server": () => httpServer,
        // Redis answers only after it has received a line break, and the AMQP protocol header contains none.
        // So the node gets no answer, and its attempt to connect times out after 10 s.
        "Redis": () => forwardTo(brokers.urls.redis),
      },
      right: () => forwardTo(brokers.urls.rabbitMq),
    },
    {
      url: "ws://guest:guest",
      others: {
        "a server that resets": () => resets,
        "an HTTP server": () => httpServer,
        "a WebSocket server that sends text": () => text,
        "RabbitMQ without a relay": () => forwardTo(brokers.urls.rabbitMq),
      },
      right: () => forwardTo(brokers.urls.rabbitMqWebSocket),
    },
    {
      url: `redis://default:${PASSWORD}`,
      others: {
        "a server that closes": () => closes,
        "a server that sends nonsense": () => nonsense,
        "an HTTP server": () => httpServer,
        "RabbitMQ": () => forwardTo(brokers.urls.rabbitMq),
      },
      right: () => forwardTo(brokers.urls.redis),
    },
    {
      url: `http://:${PASSWORD}`,
      others: {
        "a server that closes": () => closes,
        "a server that sends nonsense": () => nonsense,
        "an HTTP server": () => httpServer,
        "Redis without HTTP": () => forwardTo(brokers.urls.redis),
      },
      right: () => forwardTo(http.url),
    },
  ];

  async function retries(runtime: Runtime, { url, others, right }: Place): Promise<void> {
    const scheme = url.slice(0, url.indexOf(":"));
    const broker = scheme === "amqp" || scheme === "ws" ? "rabbitmq" : "redis";
    await using standIn = await StandIn.start(closes);
    const flags = ["--transport", broker, `--${broker}`, `${url}@127.0.0.1:${standIn.port}`];
    await using node = await BrokerNode.start(runtime, [...flags, "--cluster-name", crypto.randomUUID()]);
    for (const [name, answer] of Object.entries(others)) {
      standIn.become(answer());
      await until(`${scheme} on ${runtime} to try ${name} twice`, () => standIn.attempts >= 2);
    }
    expect((await node.view()).nodes.length).toBe(1);
    standIn.become(right());
    await until(`${scheme} on ${runtime} to log the recovery`, () => node.times(RECOVERY) > 0);
    expect([scheme, runtime, node.times(FAILURE), node.times(RECOVERY)]).toEqual([scheme, runtime, 1, 1]);
    expect(node.child.output).not.toContain(PASSWORD);
  }

  test(
    "a node keeps retrying without flooding the log while the wrong kind of server answers at its broker's URL",
    async () => {
      await Promise.all(places.map(async (place, index) => {
        for (const runtime of share(RUNTIMES, index, 3)) await retries(runtime, place);
      }));
    },
    3 * PATIENCE_MS,
  );
});
