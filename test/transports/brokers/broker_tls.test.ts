/** The options `redisTls` and `rabbitMQTls`, against a Redis with TLS and a RabbitMQ behind a TLS proxy. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createServer } from "node:tls";
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { createCluster } from "../../../src/create.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { AUTHORITY, CERTIFICATE, PRIVATE_KEY } from "../../support/certificates.ts";
import { errorOf } from "../../support/code_of.ts";
import { freePort } from "../../support/free_port.ts";
import { someRabbitMq } from "../../support/rabbitmq.ts";
import { askRedis, type Redis, startRedis, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { BrokerCluster } from "./broker_cluster.ts";
import { refusalOf } from "./refusal_of.ts";

const START_MS = 120_000;
const PATIENCE_MS = 20_000;

describe.skipIf(withoutBrokers)("TLS to a broker with a private CA", () => {
  const held = new AsyncDisposableStack();
  let caFile: string, certFile: string, keyFile: string, redisUrl: string, rabbitMqUrl: string, redis: Redis;
  beforeAll(async () => {
    const folder = mkdtempSync(join(tmpdir(), "broker-tls-"));
    held.defer(() => rmSync(folder, { recursive: true }));
    [caFile, certFile, keyFile] = [AUTHORITY, CERTIFICATE, PRIVATE_KEY].map((pem, index) => {
      writeFileSync(join(folder, `${index}.pem`), pem);
      return join(folder, `${index}.pem`);
    });
    const port = await freePort();
    redis = held.use(
      await startRedis(undefined, [
        ...["--tls-port", `${port}`, "--tls-auth-clients", "no"],
        ...["--tls-ca-cert-file", caFile, "--tls-cert-file", certFile, "--tls-key-file", keyFile],
      ]),
    );
    redisUrl = `rediss://127.0.0.1:${port}`;
    const rabbitMq = new URL(held.use(await someRabbitMq()).url);
    const plainPort = Number(rabbitMq.port);
    const proxy = createServer({ cert: CERTIFICATE, key: PRIVATE_KEY }, (socket) => {
      const onward = connect(plainPort, rabbitMq.hostname).on("error", () => {});
      socket.on("error", () => {}).on("close", () => onward.destroy()).pipe(onward).pipe(socket);
    });
    await new Promise<void>((listening) => proxy.listen(0, "127.0.0.1", listening));
    held.defer(() => void proxy.close());
    rabbitMqUrl = rabbitMq.href.replace("amqp:", "amqps:").replace(
      rabbitMq.host,
      `127.0.0.1:${(proxy.address() as AddressInfo).port}`,
    );
  }, START_MS);
  afterAll(() => held.disposeAsync(), START_MS);

  describe.each([
    ["redisTls", () => ({ transportType: "redis", redisConnectionString: redisUrl })],
    ["rabbitMQTls", () => ({ transportType: "rabbitmq", rabbitMQConnectionString: rabbitMqUrl })],
  ])("%s", (option, settings) => {
    const refusalWith = (tls: object | undefined) => refusalOf({ ...settings(), [option]: tls });

    test(
      "a node refuses an unknown CA and names the option, which can trust the CA or skip the check",
      async () => {
        expect(await refusalWith(undefined)).toContain(`option ${option}`);
        expect(await refusalWith({ caFile })).toBeUndefined();
        expect(await refusalWith({ rejectUnauthorized: false })).toBeUndefined();
      },
      PATIENCE_MS,
    );

    test("a node checks the broker's certificate against serverName", async () => {
      expect(await refusalWith({ caFile, serverName: "localhost" })).toBeUndefined();
      expect(await refusalWith({ caFile, serverName: "other.example" })).toContain("serverName");
    }, PATIENCE_MS);

    test("start() rejects with the path of a CA file that is missing or is no certificate", async () => {
      for (const file of [`${caFile}.missing`, keyFile]) {
        expect((await errorOf(refusalWith({ caFile: file }))).message).toMatch(file);
      }
    });
  });

  test("the transport and the witness present a client certificate to a Redis that demands one", async () => {
    await askRedis(redis.url, "CONFIG", "SET", "tls-auth-clients", "yes");
    // Redis resets the connection just after it has said why, which races with the client's first command.
    for (let start = 0; start < 12; start++) {
      const warnings = [];
      const refusal = await refusalOf({ redisConnectionString: redisUrl, redisTls: { caFile } }, warnings);
      expect(refusal).toContain("certFile");
      expect(warnings[0]).toMatchObject({ remedy: expect.stringContaining("certFile") });
    }
    await using cluster = new BrokerCluster();
    const options = {
      redisConnectionString: redisUrl,
      witness: redisUrl,
      redisTls: { caFile, certFile, keyFile },
    };
    for (const nodeId of ["a", "b"]) {
      await cluster.add(nodeId, { transportType: "redis", raft: true, bootstrapExpect: 2, ...options });
    }
    await until("a witness", () => cluster.nodes[0].cluster.view().raft.members.length === 3);
  });
});

test.each([
  [{ redisConnectionString: "redis://host", redisTls: {} }, "redisTls has no effect"],
  [{ redisConnectionString: "rediss://host", redisTls: { ca: "x" } }, 'redisTls: there is no option "ca"'],
  [{ redisConnectionString: "rediss://host", redisTls: { certFile: "x" } }, "must be given together"],
  [{ redisConnectionString: "rediss://host", redisTls: { caFile: AUTHORITY } }, "not their content"],
  [
    { transportType: "rabbitmq", rabbitMQConnectionString: "amqp://host", rabbitMQTls: {} },
    "must be amqps://",
  ],
].map(([options, message]) => [message, options]))(
  "createCluster() rejects TLS options that cannot work: %s",
  (message, options) => {
    expect(() =>
      createCluster({ nodeId: "a", dev: true, logger: silentLogger, transportType: "redis", ...options })
    ).toThrow(message);
  },
);
