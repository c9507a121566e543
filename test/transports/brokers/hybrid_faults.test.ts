/** Tests hybrid clusters during Redis and RabbitMQ outages, in real time. */
import { afterAll, beforeAll, describe } from "bun:test";
import { type AmqpRelay, startAmqpRelay } from "../../support/amqp_relay.ts";
import { startRabbitMq } from "../../support/rabbitmq.ts";
import { type Redis, startRedis, withoutBrokers } from "../../support/redis.ts";
import { type Fault, survivesElections, survivesFaults } from "./broker_faults.ts";

const START_MS = 120_000;

describe.skipIf(withoutBrokers)("Redis and RabbitMQ", () => {
  const held = new AsyncDisposableStack();
  let redis: Redis, relay: AmqpRelay, restartRabbitMq: () => Promise<void>;
  beforeAll(async () => {
    redis = held.use(await startRedis());
    const rabbitMq = held.use(await startRabbitMq());
    restartRabbitMq = () => rabbitMq.server.restart();
    relay = held.use(await startAmqpRelay(rabbitMq.url));
  }, START_MS);
  afterAll(() => held.disposeAsync(), START_MS);

  const overRelay = () => ({ transportType: "rabbitmq", rabbitMQConnectionString: relay.url }) as const;
  const hybrid = () =>
    ({
      transportType: "hybrid",
      redisConnectionString: redis.url,
      rabbitMQConnectionString: relay.url,
    }) as const;

  survivesFaults("hybrid", hybrid, [
    { what: "for packets is cut off", harm: () => relay.cut() },
    {
      what: "for discovery hangs until every node has noticed it",
      async harm(cluster) {
        redis.server.pause();
        await cluster.missesBroker();
        redis.server.resume();
      },
    },
  ]);
  const killed: Fault = { what: "for packets is killed and started again", harm: () => restartRabbitMq() };
  survivesFaults("hybrid", hybrid, [killed]);
  survivesElections("hybrid", hybrid, killed);
  survivesFaults("rabbitmq by a WebSocket", overRelay, [{ what: "is cut off", harm: () => relay.cut() }]);
});
