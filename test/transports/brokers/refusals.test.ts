/** Tests `ClusterTransport.refusal` with real brokers, and connection strings as people type them. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { startUpstashServer } from "../../../examples/upstash_server.ts";
import { createCluster } from "../../../src/create.ts";
import { loadAmqp } from "../../../src/lib/runtime/packages/amqp.ts";
import { parseRedisUrl } from "../../../src/lib/net/redis/redis_url.ts";
import { checkAmqpParts } from "../../../transports/brokers/amqp_parts.ts";
import { rabbitMqBroker } from "../../../transports/brokers/rabbitmq.ts";
import { errorOf } from "../../support/code_of.ts";
import { someRabbitMq } from "../../support/rabbitmq.ts";
import { askRedis, type Redis, type SomeBroker, startRedis, withoutBrokers } from "../../support/redis.ts";
import { refusalOf } from "./refusal_of.ts";

const START_MS = 120_000;
const PATIENCE_MS = 20_000;
const PASSWORD = "271828";

describe.skipIf(withoutBrokers)("a broker that refuses a node", () => {
  let redis: Redis, rabbitMq: SomeBroker;
  beforeAll(async () => {
    [redis, rabbitMq] = await Promise.all([startRedis(), someRabbitMq()]);
    const user = (name: string, ...rules: string[]) =>
      askRedis(redis.url, "ACL", "SETUSER", name, "on", `>${PASSWORD}`, "+@all", ...rules);
    await Promise.all([
      user("app", "&flotilla:*", "-@dangerous"),
      user("deaf"),
      user("mute", "&*", "-publish"),
    ]);
  }, START_MS);
  afterAll(() => Promise.all([redis?.[Symbol.asyncDispose](), rabbitMq?.[Symbol.asyncDispose]()]), START_MS);
  const loggedIn = (url: string, login: string): string => url.replace(/\/\/([^@]*@)?/, `//${login}@`);

  test.each([
    ["a wrong password", `app:${PASSWORD}0`, "", "the user and the password"],
    ["a user without channels", `deaf:${PASSWORD}`, "", "flotilla:*"],
    ["a user who may not publish", `mute:${PASSWORD}`, "", "flotilla:*"],
    ["a database that does not exist", `app:${PASSWORD}`, "/99", "number of the database"],
  ])("the refusal of Redis names the remedy and no password for %s", async (_what, login, path, remedy) => {
    const refusal = await refusalOf({ redisConnectionString: loggedIn(redis.url, login) + path });
    expect(refusal).toContain(remedy);
    expect(refusal).not.toContain(PASSWORD);
  }, PATIENCE_MS);

  test("the refusal of RabbitMQ names a wrong password and a wrong virtual host", async () => {
    const refusalAt = (url: string) =>
      refusalOf({ transportType: "rabbitmq", rabbitMQConnectionString: url });
    const refusal = await refusalAt(loggedIn(rabbitMq.url, `nobody:${PASSWORD}`));
    expect(refusal).toContain("the user and the password");
    expect(refusal).not.toContain(PASSWORD);
    expect(await refusalAt(new URL("/nowhere", rabbitMq.url).href)).toContain("the virtual host");
  }, PATIENCE_MS);

  test("the refusal of Redis over HTTP names the token", async () => {
    const http = await startUpstashServer({ port: 0, redis: redis.url, token: "T" });
    const refusal = await refusalOf({ redisConnectionString: loggedIn(http.url, `:${PASSWORD}`) }).finally(
      () => http.close(),
    );
    expect(refusal).toContain("the token");
  }, PATIENCE_MS);

  test(
    "a node connects although its URL has the quotes and the line break of a configuration file",
    async () => {
      const redisConnectionString = ` "${loggedIn(redis.url, `app:${PASSWORD}`)}"\r\n`;
      const rabbitMQConnectionString = `'${rabbitMq.url}'\n`;
      expect(await refusalOf({ transportType: "hybrid", redisConnectionString, rabbitMQConnectionString }))
        .toBeUndefined();
    },
    PATIENCE_MS,
  );
});

describe("connection strings", () => {
  test("a Redis URL may list several hosts, and its password may have @, : and a comma", () => {
    expect(parseRedisUrl("rediss://user:a@b:c,d@one, [::1]:7000,/2", "url")).toMatchObject({
      addresses: ["one:6379", "[::1]:7000"],
      login: { username: "user", password: "a@b:c,d" },
      database: 2,
      usesTls: true,
    });
  });

  test("the URL of sentinels has the master's name, the database and a login for the sentinels", () => {
    expect(parseRedisUrl("redis+sentinel://a,b:1/main/3?sentinel_username=u&sentinel_password=p@%26+", "url"))
      .toMatchObject({
        addresses: ["a:26379", "b:1"],
        database: 3,
        sentinel: { masterName: "main", login: { username: "u", password: "p@&+" } },
      });
  });

  test("the name of a virtual host may have an @", () => {
    expect(rabbitMqBroker("amqp://user:password@host/team@work").address).toBe("amqp://host");
  });

  test.each([
    [`://user:${PASSWORD}/x@host:1`, "%2F"],
    [`://user:${PASSWORD}#x@host`, "%23"],
    [`://user:${PASSWORD}?x@host`, "%3F"],
    [`://user:a@${PASSWORD}/x@host:1`, "%2F"],
    [`://user:${PASSWORD}%@host`, "%25"],
    [`://user:${PASSWORD}@host:port`, "invalid host or port"],
  ])("the error for the URL %s names the cause and no password", (rest, cause) => {
    for (
      const [option, options] of [
        ["redisConnectionString", { transportType: "redis", redisConnectionString: `redis${rest}` }],
        ["rabbitMQConnectionString", { transportType: "rabbitmq", rabbitMQConnectionString: `amqp${rest}` }],
        ["witness", { witness: `redis${rest}` }],
      ]
    ) {
      const create = () => createCluster({ nodeId: "a", dev: true, ...options });
      expect(create).toThrow(new RegExp(`^${option} .*${cause}`));
      expect(create).not.toThrow(PASSWORD);
    }
  });
});

describe("the private parts of the AMQP package", () => {
  /** Checks a release of the package whose clients are changed by `change`. */
  async function check(change: (client: Record<string, unknown>) => unknown): Promise<string | undefined> {
    const amqp = await loadAmqp();
    class AMQPBaseClient extends amqp.AMQPBaseClient {
      constructor(...args) {
        super(...args);
        change(this);
      }
    }
    return checkAmqpParts({ ...amqp, AMQPBaseClient });
  }

  test("a node accepts the installed release, and only warns of one without a pool of buffers", async () => {
    expect(await check(() => {})).toBeUndefined();
    expect(await check((client) => delete client.bufferPool)).toContain("bufferPool");
  });

  test.each([
    ["parseFrames", (client) => client.parseFrames = undefined],
    ["setClosed", (client) => client.channels[0].setClosed = undefined],
    ["connectPromise", (client) => client.parseFrames = () => {}],
  ])("a node refuses a release without %s, and names one that works", async (part, change) => {
    expect((await errorOf(check(change))).message).toMatch(new RegExp(`${part}.*npm install`));
  });
});
