/** Centrifugo's clients connect to a node that cannot reach Redis, while another node goes on writing. */
import { describe, expect, test } from "bun:test";
import { connect, createServer } from "node:net";
import { someRedis, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { ENCODINGS, startSite } from "./site.ts";

const WAIT_MS = 30_000, KEPT = 5;

/** Passes connections on to `url`. While it is cut, it drops them, or with `isSilent` holds their bytes back. */
async function startRelay(url, isSilent) {
  const { hostname, port } = new URL(url), sockets = new Set();
  let isCut = false;
  const hit = (socket) => isSilent ? socket.pause() : socket.destroy();
  const server = createServer((near) => {
    const far = connect(Number(port), hostname);
    for (const [from, to] of [[near, far], [far, near]]) {
      sockets.add(
        from.on("data", (bytes) => to.write(bytes)).on("error", () => {}).on("close", () => to.destroy()),
      );
      if (isCut) hit(from);
    }
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  return {
    url: url.replace(`${hostname}:${port}`, `127.0.0.1:${server.address().port}`),
    cut: () => (isCut = true, sockets.forEach(hit)),
    mend: () => (isCut = false, sockets.forEach((socket) => socket.resume())),
    [Symbol.dispose]: () => (server.close(), sockets.forEach((socket) => socket.destroy())),
  };
}

/** Every combination. `missed` is how many messages the user gets during the outage. */
const PLANS = ENCODINGS.flatMap((encoding) =>
  [false, true].flatMap((isReturning) =>
    [false, true].flatMap((reconnects) =>
      [0, 2].flatMap((earlier) =>
        [0, 2, KEPT + 2].map((missed) => ({ encoding, isReturning, reconnects, earlier, missed }))
      )
    )
  )
);

describe.skipIf(withoutBrokers)("while its node cannot reach Redis", () => {
  test.each(["refused", "unanswered"])(
    "and is %s, a client connects, and later gets its whole inbox or hears of the gap",
    async (outage) => {
      await using redis = await someRedis();
      using relay = await startRelay(redis.url, outage === "unanswered");
      await using site = await startSite(1, {
        logs: { store: redis.url },
        users: { history: { entries: KEPT } },
      });
      const [writer] = site.clusters, node = await site.add("b", { logs: { store: relay.url } });
      await until("the node", () => node.cluster.ready);
      await node.cluster.logs();
      const people = PLANS.map((plan, at) => {
        const visitor = site.visitor(plan.encoding, node, { sub: `user-${at}` });
        let count = 0;
        const tell = async (more) => {
          for (; more > 0; more--) await writer.user(`user-${at}`).publish(`${++count}`);
        };
        return { ...plan, plan, visitor, tell };
      });
      const each = (step) => Promise.all(people.map(step));
      await each(({ tell, earlier }) => tell(earlier));
      await each(async ({ visitor, isReturning }) =>
        isReturning && (await visitor.connect()).client.disconnect()
      );

      relay.cut();
      await each(({ visitor }) => visitor.connect());
      await each(({ tell, missed }) => tell(missed));
      await each(({ visitor, reconnects }) => reconnects && (visitor.client.disconnect(), visitor.connect()));
      const [{ visitor: first }] = people, room = first.follow("room:1"), news = await first.join("news");
      await room.has(1, "error");
      await news.sub.publish("live");
      await news.has(1);
      expect([room.error[0].error.temporary, first.seen.connected.length]).toEqual([true, 1]);

      relay.mend();
      await room.sub.ready(WAIT_MS);
      const untilLast = (more) =>
        each(({ visitor: { seen }, earlier, missed }) =>
          missed + more > 0 && until("the inbox", () => seen.data.at(-1) === earlier + missed + more, WAIT_MS)
        );
      await untilLast(0);
      const hasSettled = ({ visitor: { seen }, isReturning, reconnects }) =>
        isReturning || seen.subscribed.length === (reconnects ? 3 : 2);
      await until("all positions", () => people.every((one) => one.missed > 0 || hasSettled(one)), WAIT_MS);
      await each(({ tell }) => tell(1));
      await untilLast(1);
      // The position that a client has by now must work, too.
      await each(({ visitor }) => visitor.client.disconnect());
      await each(({ tell }) => tell(1));
      await each(({ visitor }) => visitor.connect());
      await untilLast(2);

      for (const { plan, visitor: { seen }, isReturning, reconnects, earlier, missed } of people) {
        const isGap = missed > KEPT || (reconnects && !isReturning), total = earlier + missed;
        const from = isGap ? Math.max(total - KEPT, 0) : earlier;
        const alarms = seen.subscribed.filter(({ wasRecovering, recovered }) => wasRecovering && !recovered);
        expect([plan, alarms.length, seen.unsubscribed, seen.data]).toEqual([
          plan,
          isGap ? 1 : 0,
          [],
          Array.from({ length: total + 2 - from }, (_, at) => from + at + 1),
        ]);
      }
    },
    120_000,
  );
});
