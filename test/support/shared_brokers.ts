/**
 * A program for `npm test`: starts the brokers given as arguments (`redis-server`, `rabbitmq-server`). Tests
 * share these brokers; a test that stops or breaks a broker starts its own. Prints, as one line of JSON, the
 * environment variables through which `someRedis()` and `someRabbitMq()` find the brokers. Stops the brokers
 * when standard input ends.
 */
import process from "node:process";
import { someRabbitMq } from "./rabbitmq.ts";
import { someRedis } from "./redis.ts";

const STARTERS = [
  { program: "redis-server", variable: "REDIS_URL", start: someRedis },
  { program: "rabbitmq-server", variable: "RABBITMQ_URL", start: someRabbitMq },
];

await using brokers = new AsyncDisposableStack();
const wanted = STARTERS.filter(({ program }) => process.argv.includes(program));
const urls = await Promise.all(wanted.map(async ({ variable, start }) => {
  const broker = brokers.use(await start());
  return [variable, broker.url];
}));
process.stdout.write(`${JSON.stringify(Object.fromEntries(urls))}\n`);
for await (const _ of process.stdin);
