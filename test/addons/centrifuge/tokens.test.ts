/** Centrifugo's tokens for connections and for subscriptions. */
import { expect, test } from "bun:test";
import { failureOf } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";
import { connectCommand, ENCODINGS, inSeconds, rawClient, RIGHTS, sign, startSite } from "./site.ts";

const NO_RIGHTS = { channels: null };

test("a subscription's token grants that subscription to its user, and nothing else", async () => {
  await using site = await startSite(1, { logs: { clients: true } });
  const [node] = site.nodes, ann = await site.visitor("json", node, NO_RIGHTS).connect();
  const token = await sign({
    sub: "ann",
    channel: "room:1",
    info: { role: "guest" },
    channels: RIGHTS,
    logs: { "*": ["read"] },
  });
  const room = await ann.join("room:1", { token });
  expect(await site.clusters[0].channel("room:1").members()).toMatchObject([{
    userId: "ann",
    info: { role: "guest" },
  }]);
  const uses = [room.sub.publish(1), room.sub.presence(), room.sub.history({ limit: 1 })];
  expect((await Promise.all(uses.map(failureOf))).map(({ code }) => code)).toEqual([103, 103, 103]);
  room.sub.unsubscribe();
  ann.client.removeSubscription(room.sub);
  const bob = await site.visitor("json", node, { ...NO_RIGHTS, sub: "bob" }).connect();
  const refused = [
    ann.follow("room:1"),
    ann.follow("room:2", { token }),
    bob.follow("room:1", { token }),
    bob.follow("room:2", { token: "junk" }),
  ];
  refused.push(ann.follow("room:3", { token: await sign({ sub: "ann", channels: RIGHTS }) }));
  await until("all answers", () => refused.every(({ sub }) => sub.state !== "subscribing"));
  expect(refused.map(({ unsubscribed }) => unsubscribed[0]?.code)).toEqual([103, 103, 103, 103, 103]);

  using raw = await rawClient(node);
  raw.send({ id: 1, connect: { token } });
  expect(await Promise.race([raw.closed, new Promise((resolve) => raw.socket.onmessage = resolve)]))
    .toMatchObject({ code: 3500 });
  expect((await failureOf(site.client(node, { token }))).cause.code).toBe(4001);
  expect(
    (await fetch(`${node.listener.url}/logs/a`, { headers: { authorization: `Bearer ${token}` } }).then((
      r,
    ) => (r.body.cancel(), r))).status,
  ).toBe(401);
});

test.each(ENCODINGS)(
  "%s: both kinds of token are refreshed, and the client keeps its connection and its subscription",
  async (encoding) => {
    await using site = await startSite(1);
    let tokens = 0, subscriptionTokens = 0;
    const ann = await site.visitor(
      encoding,
      site.nodes[0],
      () => ({ ...NO_RIGHTS, exp: inSeconds(tokens++ === 0 ? 1.9 : 100) }),
    ).connect();
    const room = await ann.join("room:1", {
      getToken: () =>
        sign({ sub: "ann", channel: "room:1", exp: inSeconds(subscriptionTokens++ === 0 ? 1.9 : 100) }),
    });
    const expiresAt = Date.now() + 2_000;
    await until("the first tokens have expired", () => Date.now() > expiresAt);
    await site.clusters[0].channel("room:1").publish("1");
    await room.has(1);
    expect([tokens, subscriptionTokens, ann.seen.connected.length, room.subscribed.length]).toEqual([
      2,
      2,
      1,
      1,
    ]);
  },
);

test("expired tokens make the SDK fetch new ones", async () => {
  await using site = await startSite(1);
  const exp = inSeconds(-1),
    ann = site.visitor("json", site.nodes[0], NO_RIGHTS, { token: await sign({ sub: "ann", exp }) });
  await ann.connect();
  const claims = { sub: "ann", channel: "live" };
  const live = await ann.join("live", {
    token: await sign({ ...claims, exp }),
    getToken: () => sign(claims),
  });
  expect([ann.seen.error[0].error.code, live.error[0].error.code]).toEqual([109, 109]);
});

test("a client that does not refresh loses its subscription, and then its connection", async () => {
  await using site = await startSite(1);
  using client = await rawClient(site.nodes[0]);
  const token = await sign({ sub: "ann", channel: "live", exp: inSeconds(2) });
  client.send(await connectCommand({ ...NO_RIGHTS, exp: inSeconds(5) }), {
    id: 2,
    subscribe: { channel: "live", token },
  });
  await until("the end of the subscription", () => client.replies.length === 3);
  client.send(
    { id: 3, sub_refresh: { channel: "live", token: await sign({ sub: "ann", channel: "live" }) } },
    { id: 4, subscribe: { channel: "live" } },
  );
  expect([(await client.replyTo(3)).error.code, (await client.replyTo(4)).error.code]).toEqual([103, 103]);
  expect((await site.clusters[0].channel("live").publish("1")).connections).toBe(0);
  expect([client.replies[2].push.unsubscribe.code, (await client.closed).code]).toEqual([2501, 3005]);
}, 20_000);

test("a refresh takes rights away, and one for another user ends the connection", async () => {
  await using site = await startSite(1);
  using client = await rawClient(site.nodes[0]);
  const exp = inSeconds(100);
  client.send(await connectCommand({ exp }), { id: 2, subscribe: { channel: "live" } });
  await client.replyTo(2);
  client.send({ id: 3, refresh: { token: await sign({ sub: "ann", exp, subs: { news: {} } }) } });
  await until("both changes", () => client.replies.length === 5);
  expect(client.replies.flatMap(({ push }) => push ?? [])).toMatchObject([{
    channel: "live",
    unsubscribe: { code: 2000 },
  }, { channel: "news", subscribe: {} }]);
  client.send({ id: 4, refresh: { token: await sign({ sub: "bob", exp }) } });
  expect((await client.closed).code).toBe(3500);
});

test("a client that has signed in by a cookie is not asked for a token, and remove() ends a token's subscription", async () => {
  const authenticate = ({ url }) =>
    new URL(url).searchParams.has("token")
      ? { userId: "ann", claims: { channel: "live" } }
      : { userId: "ann", expiresAt: Date.now() + 60_000 };
  await using site = await startSite(1, {}, { authenticate });
  using client = await rawClient(site.nodes[0]);
  client.send({ id: 1, connect: {} }, { id: 2, subscribe: { channel: "live", token: "any" } });
  const { connect } = await client.replyTo(1);
  expect([connect.expires, (await client.replyTo(2)).error]).toEqual([undefined, undefined]);
  await site.clusters[0].channel("live").remove(connect.client);
  client.send({ id: 3, subscribe: { channel: "live" } });
  expect((await client.replyTo(3)).error.code).toBe(103);
});

test("a client with a fixed token of a session is authenticated again when its identity expires", async () => {
  await using site = await startSite(1, {}, {
    authenticate: () => ({ userId: "ann", expiresAt: Date.now() + 1_200 }),
  });
  const ann = await site.visitor("json", site.nodes[0], {}, { token: "session", getToken: null }).connect();
  await until("a second connection", () => ann.seen.connected.length + ann.seen.disconnected.length > 1);
  expect(ann.seen.disconnected).toEqual([]);
});

test(
  "the tokens of a client's subscriptions are checked several at a time, and a wrong one stops no other",
  async () => {
    const backend = Promise.withResolvers();
    let running = 0, runningMax = 0;
    await using site = await startSite(1, {}, {
      async authenticate({ url }) {
        const channel = new URL(url).searchParams.get("token");
        if (channel === "session") return { userId: "ann" };
        runningMax = Math.max(runningMax, ++running);
        await backend.promise;
        running--;
        return channel === "news:0" ? null : { userId: "ann", claims: { channel } };
      },
    });
    const ann = await site.visitor("json", site.nodes[0], {}, { token: "session" }).connect();
    const all = Array.from({ length: 350 }, (_, at) => ann.follow(`news:${at}`, { token: `news:${at}` }));
    await until("the first checks", () => running >= 32);
    backend.resolve();
    await until("all answers", () => all.every(({ sub }) => sub.state !== "subscribing"));
    expect([runningMax, all.filter(({ sub }) => sub.state === "subscribed").length]).toEqual([32, 349]);
  },
  30_000,
);
