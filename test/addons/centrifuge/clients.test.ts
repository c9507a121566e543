/** Centrifugo's clients as ordinary connections, and what their SDKs need from a node. */
import { describe, expect, test } from "bun:test";
import { createServer } from "node:http";
import { connect as connectTcp } from "node:net";
import { attach, createCluster, silentLogger } from "../../../mod.ts";
import { centrifuge } from "../../../src/addons/centrifuge/mod.ts";
import { failureOf } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";
import { connectCommand, ENCODINGS, rawClient, startSite } from "./site.ts";
import { EVERYBODY } from "../../support/identity.ts";

describe.each(ENCODINGS)("in %s", (encoding) => {
  test("the application's handlers get its publications, calls and messages, and the application reaches it", async () => {
    const heard = [], ids = [];
    await using site = await startSite(2, {}, {
      onPublish: (
        { id, data },
      ) => (ids.push(id), data.includes("darn") ? { refuse: "mind your words" } : true),
      onRequest: (_id, data, _cluster, { userId }, method) => `[${data},"${method}","${userId}"]`,
      onMessage: (_id, data) => void heard.push(data),
    });
    const ann = await site.visitor(encoding, site.nodes[0]).connect(),
      live = await ann.join("live"),
      other = site.clusters[1];
    await live.sub.publish(ann.encode({ say: "hi" }));
    expect(await failureOf(live.sub.publish(ann.encode({ say: "darn" })))).toMatchObject({
      code: 103,
      message: expect.stringContaining("mind your words"),
    });
    expect(ann.decode((await ann.client.rpc("add", ann.encode([1]))).data)).toEqual([[1], "add", "ann"]);
    await ann.client.send(ann.encode({ é: 1 }));
    await other.routeMessage(ann.seen.connected[0].client, "to her");
    await other.user("ann").publish("to the user");
    await other.broadcast("to all");
    await Promise.all([
      ann.seen.has(3, "message"),
      live.has(1),
      until("her message", () => heard.length > 0),
    ]);
    expect(ann.seen.message.map(({ data }) => ann.decode(data))).toEqual(["to her", "to the user", "to all"]);
    expect([live.data, heard, new Set(ids).size]).toEqual([[{ say: "hi" }], ['{"é":1}'], 2]);
  });

  test("each connection joins and leaves, its own included, while the SDK sees users", async () => {
    await using site = await startSite(2);
    const bob = (await site.sdk(site.nodes[1], "room:1")).channel, events = [];
    for (const event of ["join", "leave"]) bob.on(event, ({ userId }) => events.push(`${event} ${userId}`));
    await bob.members();
    const tabs = await Promise.all(
      site.nodes.map((node) => site.visitor(encoding, node, { info: { name: "Ann" } }).connect()),
    );
    const ids = tabs.map(({ seen }) => seen.connected[0].client);
    const first = await tabs[0].join("room:1", { joinLeave: true }), second = await tabs[1].join("room:1");
    await first.has(2, "join");
    expect(await second.sub.presenceStats()).toEqual({ numClients: 3, numUsers: 2 });
    expect(tabs[0].decode((await first.sub.presence()).clients[ids[1]].connInfo)).toEqual({ name: "Ann" });
    tabs[1].client.disconnect();
    await first.has(1, "leave");
    expect([first.join.map(({ info }) => info.client), first.leave[0].info.client, second.join]).toEqual([
      ids,
      ids[1],
      [],
    ]);
    expect(Object.keys((await first.sub.presence()).clients).length).toBe(2);
    await until("the SDK has heard", () => events.length > 0);
    expect(events).toEqual(["join ann"]);
  });

  test("the server adds and removes it, with and without history, and misses nothing after add()", async () => {
    await using site = await startSite(2);
    const ann = await site.visitor(encoding, site.nodes[0], { channels: {} }).connect(),
      id = ann.seen.connected[0].client;
    for (const [at, name] of ["live", "room:1"].entries()) {
      const channel = site.clusters[1].channel(name);
      await channel.add(id);
      await channel.publish(`${at}`);
      await ann.seen.has(at + 1);
      await channel.remove(id);
      await channel.publish("too late");
    }
    await ann.seen.has(2, "unsubscribed");
    expect(ann.seen.order.slice(2)).toEqual(
      Array(2).fill(["subscribed", "publication", "unsubscribed"]).flat(),
    );
    expect(ann.seen.data).toEqual([0, 1]);
  });
});

test("join and leave come unasked only in the listed channels, and only with the right", async () => {
  await using site = await startSite(1);
  const blind =
    await (await site.visitor("json", site.nodes[0], { channels: { lobby: ["subscribe"] } }).connect()).join(
      "lobby",
    );
  const bob = await site.visitor("json", site.nodes[0], { sub: "bob" }).connect(),
    seeing = await bob.join("lobby");
  await site.clusters[0].channel("lobby").publish("1");
  await Promise.all([blind.has(1), seeing.has(1)]);
  expect([blind.join, seeing.join.map(({ info }) => info.user)]).toEqual([[], ["bob"]]);
  expect((await failureOf(blind.sub.presence())).code).toBe(103);
});

test.each(["live", "room:1"])("any text or bytes in %s reach all clients, and stop nobody", async (name) => {
  await using site = await startSite(1);
  const visitors = await Promise.all(
    ENCODINGS.map((encoding) => site.visitor(encoding, site.nodes[0]).connect()),
  );
  const [json, protobuf] = await Promise.all(visitors.map((each) => each.join(name)));
  const sdk = await site.sdk(site.nodes[0], name);
  const deep = "[".repeat(5_000) + "]".repeat(5_000), bytes = Uint8Array.of(255, 10, 0);
  const texts = ["two\nlines", "", '{\r\n"a":\n1}', '1}}}\n{"push":{"disconnect":{"code":3500}}}', deep];
  for (const text of texts) await sdk.channel.publish(text);
  await protobuf.sub.publish(bytes);
  await Promise.all([json.has(6), protobuf.has(6), until("the SDK has all", () => sdk.data.length === 6)]);
  expect(json.data).toEqual([texts[0], "", { a: 1 }, texts[3], deep, { base64: "/woA" }]);
  expect(protobuf.publication.map(({ data }) => [...data ?? []])).toEqual([
    ...texts.map((text) => [...new TextEncoder().encode(text)]),
    [...bytes],
  ]);
  expect(sdk.data[5]).toEqual(bytes);
});

test.each(["live", "room:1"])(
  "in a busy %s, the replies to connect and subscribe precede their pushes",
  async (channel) => {
    await using site = await startSite(2);
    let isBusy = true;
    const busy = (async () => {
      while (isBusy) {
        await Promise.all(
          site.clusters.flatMap((each) => [each.channel(channel).publish("1"), each.broadcast("2")]),
        );
      }
    })();
    for (const claims of [{}, { channels: [channel] }, {}]) {
      using client = await rawClient(site.nodes[0]);
      client.send(await connectCommand(claims), { id: 2, subscribe: { channel } });
      await until("a publication", () => client.replies.some(({ push }) => push?.pub));
      const { error } = await client.replyTo(2), at = (found) => client.replies.findIndex(found);
      expect([client.replies[0].id, error?.code]).toEqual([1, claims.channels && 105]);
      if (error === undefined) expect(at(({ id }) => id === 2)).toBeLessThan(at(({ push }) => push?.pub));
    }
    isBusy = false;
    await busy;
  },
);

test("a client stays away when the application closes it, and returns after any other close", async () => {
  await using site = await startSite(2);
  const ann = await site.visitor("json", site.nodes[0]).connect(), user = site.clusters[1].user("ann");
  for (const [at, [code, reason]] of [[4000, "{}"], [3000, ""]].entries()) {
    await user.close(code, reason);
    await ann.seen.has(at + 2, "connected");
  }
  ann.node = site.nodes[1];
  await site.nodes[0].listener.close();
  await ann.seen.has(4, "connected");
  await user.close();
  await ann.seen.has(1, "disconnected");
  expect(ann.seen.disconnected).toEqual([{ code: 3503, reason: "force disconnect" }]);
});

test("a handshake may offer an empty list of subprotocols, as Python's does", async () => {
  await using site = await startSite(1);
  const tcp = connectTcp(site.nodes[0].listener.port, "127.0.0.1");
  tcp.write(
    "GET /connection/websocket HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n" +
      "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Protocol: \r\n\r\n",
  );
  expect(String(await new Promise((resolve) => tcp.once("data", resolve)))).toMatch(/^HTTP\/1.1 101/);
  tcp.destroy();
});

test("attach() serves the protocol, and leaves the application its own paths", async () => {
  const cluster = createCluster({ logger: silentLogger }),
    server = createServer((_request, response) => response.end("own"));
  const attachment = attach(cluster, server, {
    ...EVERYBODY,
    protocols: [centrifuge()],
    authorize: () => true,
    apiToken: "key",
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  await cluster.start();
  const host = `127.0.0.1:${server.address().port}`, client = await rawClient({ url: `ws://${host}` });
  client.send({ id: 1, connect: {} }, { id: 2, subscribe: { channel: "a" } });
  await client.replyTo(2);
  const post = async (path) =>
    (await fetch(`http://${host}${path}`, {
      method: "POST",
      headers: { "x-api-key": "key" },
      body: '{"channel":"a","data":12345678901234567890.5}',
    })).text();
  expect([await post("/centrifuge/api/publish"), await post("/api/publish")]).toEqual([
    '{"result":{}}',
    "own",
  ]);
  await until("the publication", () => client.replies.length === 3);
  await attachment.close();
  expect((await client.closed).code).toBe(3001);
  await cluster.shutdown({ force: true });
  server.closeAllConnections();
  server.close();
});

test("a live publication has its sender's info on every node, as far as presence knows it", async () => {
  await using site = await startSite(2);
  const info = { name: "Ann" }, ann = await site.visitor("json", site.nodes[0], { info }).connect();
  const user = { user: "ann", client: ann.seen.connected[0].client };
  const bob = await site.visitor("protobuf", site.nodes[1], { sub: "bob" }).connect();
  for (const [channel, told] of [["room:1", info], ["lobby", info], ["news", undefined]]) {
    const [own, other] = [await ann.join(channel), await bob.join(channel)];
    await until("the member", async () => (await other.sub.presenceStats()).numClients === 2);
    await own.sub.publish(1);
    for (const [visitor, seen] of [[ann, own], [bob, other]]) {
      await seen.has(1);
      const { connInfo, chanInfo, ...sender } = seen.publication[0].info;
      const infos = [connInfo, chanInfo].map((each) => each?.length === 0 ? undefined : visitor.decode(each));
      expect([sender, ...infos]).toEqual([user, told, told]);
    }
  }
});
