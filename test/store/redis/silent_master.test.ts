/** A master that takes connections and says nothing, behind a mock of a sentinel. The sockets are real, the time is not. */
import { expect, test } from "bun:test";
import { once } from "node:events";
import { createServer } from "node:net";
import { openRedisClient } from "../../../src/lib/net/redis/redis.ts";
import { RedisConnector } from "../../../src/lib/net/redis/redis_connector.ts";
import { parseRedisUrl } from "../../../src/lib/net/redis/redis_url.ts";
import { seededRandom } from "../../../src/lib/random.ts";
import { SimClock } from "../../support/sim_clock.ts";
import { until } from "../../support/until.ts";

/** Resolves with the port of a server that answers each command with `answerTo(command)`. */
async function listen(held, answerTo) {
  const server = createServer((socket) => {
    held.defer(() => socket.destroy());
    socket.on("error", () => {}).on("data", (bytes) => {
      socket.write(`${bytes}`.split(/^\*/m).slice(1).map(answerTo).join(""));
    });
  }).listen(0, "127.0.0.1");
  held.defer(() => server.close());
  await once(server, "listening");
  return server.address().port;
}

test("a node that has missed the announcement of a new master leaves the silent one within 250 ms", async () => {
  using held = new DisposableStack();
  let isCalled = false, reason;
  const silent = () => (isCalled = true, "");
  const [former, successor] = [await listen(held, silent), await listen(held, silent)];
  let master = former;
  const sentinel = await listen(
    held,
    (command) => command.includes("GET-MASTER") ? `*2\r\n+127.0.0.1\r\n+${master}\r\n` : "*0\r\n",
  );
  const clock = new SimClock(), life = new AbortController();
  held.defer(() => life.abort());
  const url = parseRedisUrl(`redis+sentinel://127.0.0.1:${sentinel}/main`, "engine");
  new RedisConnector(url, undefined, clock, seededRandom(1)).connect(1, (why) => reason = why, life.signal)
    .catch(() => {});
  await until("the call of the former master", () => isCalled);

  master = successor;
  await clock.advance(250);
  await until("the end of the attempt", () => reason !== undefined, 5_000);
  expect(reason).toBe("the sentinels have chosen another master");
});

test("the clients of different servers share one class, because a failover has no time to build one for each", async () => {
  using held = new DisposableStack();
  const life = new AbortController(), clients = [];
  held.defer(() => life.abort());
  for (const _ of [1, 2]) {
    const address = `127.0.0.1:${await listen(held, () => "+OK\r\n")}`;
    clients.push(await openRedisClient({ address, login: {}, database: 0 }, () => {}, life.signal));
  }
  expect(clients[0].constructor === clients[1].constructor).toBe(true);
});
