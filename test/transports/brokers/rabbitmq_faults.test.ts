/**
 * Tests how clusters handle RabbitMQ failures and attackers who have access to the broker. Runs in real time.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { openAmqp } from "../../../transports/brokers/amqp.ts";
import type { OpenPipe } from "../../../transports/brokers/amqp_pipe.ts";
import { openTcpPipe } from "../../../transports/brokers/amqp_tcp.ts";
import { survivesAttacks } from "./broker_attacks.ts";
import { type Fault, survivesElections, survivesFaults } from "./broker_faults.ts";
import { type RabbitMq, startRabbitMq } from "../../support/rabbitmq.ts";
import { withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";

const START_MS = 120_000;

describe.skipIf(withoutBrokers)("RabbitMQ", () => {
  let rabbitMq: RabbitMq;
  beforeAll(async () => {
    rabbitMq = await startRabbitMq();
  }, START_MS);
  afterAll(async () => {
    await rabbitMq?.[Symbol.asyncDispose]();
  }, START_MS);

  const overTcp = () => ({ transportType: "rabbitmq", rabbitMQConnectionString: rabbitMq.url }) as const;

  const evaluate = (erlang: string) => async () => void await rabbitMq.evaluate(erlang);
  const killed: Fault = { what: "is killed and started again", harm: () => rabbitMq.server.restart() };
  survivesFaults("rabbitmq", overTcp, [
    killed,
    {
      what: "hangs until every node has noticed it",
      async harm(cluster) {
        rabbitMq.server.pause();
        await cluster.missesBroker();
        rabbitMq.server.resume();
      },
    },
    {
      what: "closes every connection",
      harm: evaluate('rabbit_networking:close_connections(rabbit_networking:connections(), "a test")'),
    },
    {
      what: "loses its exchange and closes every channel that publishes",
      harm: () => deleteExchange(),
    },
    {
      what: "loses every queue",
      harm: evaluate(
        '[rabbit_amqqueue:delete(Q, false, false, <<"a test">>) || Q <- rabbit_amqqueue:list()]',
      ),
    },
    {
      what: "runs out of memory and accepts no messages until every node has noticed it",
      async harm(cluster) {
        await rabbitMq.evaluate('vm_memory_monitor:set_vm_memory_high_watermark({absolute, "1MB"})');
        await cluster.missesBroker();
        await rabbitMq.evaluate("vm_memory_monitor:set_vm_memory_high_watermark(0.6)");
      },
    },
  ]);
  survivesElections("rabbitmq", overTcp, killed);

  const deleteExchange = evaluate(
    'rabbit_exchange:delete(rabbit_misc:r(<<"/">>, exchange, <<"flotilla">>), false, <<"a test">>)',
  );

  /**
   * Connects to RabbitMQ. Records the length of the buffer that each write uses, and the length of each
   * received message. Awaits `beforeSend` before each write.
   */
  async function connected(beforeSend?: (bytes: Uint8Array) => Promise<void>) {
    const buffers: number[] = [];
    const { hostname: host, port } = new URL(rabbitMq.url);
    const openPipe: OpenPipe = async (events, signal) => {
      const pipe = await openTcpPipe({ host, port: Number(port) }, events, signal);
      const send = async (bytes: Uint8Array): Promise<void> => {
        buffers.push(bytes.buffer.byteLength);
        if (beforeSend !== undefined) await beforeSend(bytes);
        await pipe.send(bytes);
      };
      return { send, close: () => pipe.close() };
    };
    const received: number[] = [];
    const lost: string[] = [];
    const events = {
      message: (_channel: string, { byteLength }: Uint8Array) => void received.push(byteLength),
      lost: (reason: string) => void lost.push(reason),
    };
    const login = { user: "guest", password: "guest", virtualHost: "/" };
    const connection = await openAmqp(openPipe, login, ["x:y"], events, new AbortController().signal);
    return { connection, buffers, received, lost };
  }

  test("a node connects even if RabbitMQ deletes the exchange just before the node binds a queue to it", async () => {
    /** Whether the frame has the class id and method id of `queue.bind` (AMQP 0-9-1, section 1.7.2.3). */
    const isBind = (bytes: Uint8Array): boolean => bytes[8] === 50 && bytes[10] === 20;
    let deleted = false;
    const { connection, received, lost } = await connected(async (bytes) => {
      if (deleted || !isBind(bytes)) return;
      deleted = true;
      await deleteExchange();
    });
    await connection.publish("x:y", new Uint8Array(10));
    await until("the message", () => received.length === 1);
    expect([deleted, lost]).toEqual([true, []]);
    await connection.close();
  });

  test("a short message in the send queue does not keep a large buffer in memory", async () => {
    const { connection, buffers } = await connected();
    buffers.length = 0;
    await Promise.all(Array.from({ length: 100 }, () => connection.publish("x:y", new Uint8Array(60))));
    expect(Math.max(...buffers)).toBeLessThan(1_024);
    await connection.close();
  });

  test("messages of every length arrive when RabbitMQ has no frame size limit", async () => {
    await rabbitMq.evaluate("application:set_env(rabbit, frame_max, 0)");
    const { connection, received } = await connected();
    for (const length of [10, 131_072, 131_328]) await connection.publish("x:y", new Uint8Array(length));
    await until("all messages", () => received.length === 3);
    expect(received).toEqual([10, 131_072, 131_328]);
    await connection.close();
    await rabbitMq.evaluate("application:set_env(rabbit, frame_max, 131072)");
  });

  describe("an attacker at the brokers", () => survivesAttacks(() => rabbitMq));
});
