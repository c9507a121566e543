/** Tests channels with SDK clients and plain clients, over real sockets on two nodes. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import {
  type ChannelAccess,
  type ClusterOptions,
  connect,
  type FlotillaClient,
  type Identity,
  silentLogger,
} from "../../../mod.ts";
import { codeOf } from "../../support/code_of.ts";
import { freePort } from "../../support/free_port.ts";
import { type ServedNode, serveNode } from "../../support/served_node.ts";
import { SimClock } from "../../support/sim_clock.ts";
import { until } from "../../support/until.ts";

const accesses: string[] = [];
let decide: (access: ChannelAccess) => unknown = () => true;
let a: ServedNode;
let b: ServedNode;

/**
 * Returns the identity that the URL's query contains. The parameter `identity` is the whole identity as JSON,
 * and the parameter `user` is only the userId.
 */
function authenticate(request: Request): Identity {
  const { user, ...rest } = Object.fromEntries(new URL(request.url).searchParams);
  const identity = JSON.parse(rest["identity"] ?? "{}") as Identity;
  return user === undefined ? identity : { userId: user, ...identity };
}

beforeAll(async () => {
  const port = await freePort();
  const options = (nodeId: string): ClusterOptions => ({
    nodeId,
    nodes: [`ws://127.0.0.1:${port}`],
    channels: { "room:*": { presence: true, leaveDelayMs: 300 } },
    dev: true,
    raft: false,
    logger: silentLogger,
  });
  const authorize = (access: ChannelAccess): never => {
    accesses.push(
      `${access.identity.userId ?? access.identity.connectionId} ${access.action} ${access.name}`,
    );
    return decide(access) as never;
  };
  a = await serveNode(options("a"), { port, authenticate, authorize });
  b = await serveNode(options("b"), { authenticate, authorize });
  await until(
    "both nodes to be ready",
    () => a.cluster.ready && b.cluster.ready && a.cluster.view().nodes.length === 2,
  );
});

afterAll(async () => {
  await a[Symbol.asyncDispose]();
  await b[Symbol.asyncDispose]();
});

async function sdk(node: ServedNode, query = ""): Promise<FlotillaClient> {
  decide = () => true;
  return await connect(`${node.url}/ws?${query}`, { logger: silentLogger });
}

/** A client without the SDK. */
async function plain(
  node: ServedNode,
  query: string,
): Promise<{ socket: WebSocket; received: unknown[]; closed: Promise<CloseEvent> }> {
  const socket = new WebSocket(`${node.url}/ws?${query}`);
  const received: unknown[] = [];
  socket.onmessage = ({ data }) => void received.push(data);
  const closed = new Promise<CloseEvent>((resolve) => void (socket.onclose = resolve));
  await new Promise((resolve) => void (socket.onopen = resolve));
  return { socket, received, closed };
}

describe("SDK clients in channels", () => {
  test("a subscriber receives text and binary messages from a client of another node, with the publisher's identity", async () => {
    const [ann, bob] = [await sdk(a, "user=ann"), await sdk(b, "user=bob")];
    const heard: unknown[] = [];
    const room = bob.channel("news");
    room.on("message", (data, { connectionId, userId, time }) => {
      heard.push([data, connectionId, userId, Math.abs(Date.now() - time) < 60_000]);
    });
    await room.subscribe();
    expect(await ann.channel("news").publish("hé")).toEqual({ connections: 1, unknown: 0 });
    await ann.channel("news").publish(new Uint8Array([1, 2]));
    await b.cluster.channel("news").publish("server");
    await until("three messages", () => heard.length === 3);
    expect(heard).toEqual([
      ["hé", ann.connectionId, "ann", true],
      [new Uint8Array([1, 2]), ann.connectionId, "ann", true],
      ["server", null, null, true],
    ]);
    await room.unsubscribe();
    expect(await ann.channel("news").publish("late")).toEqual({ connections: 0, unknown: 0 });
    ann.close();
    bob.close();
  });

  test("a client sees who is in a channel, who joins, and who leaves", async () => {
    const [ann, bob] = [await sdk(a, "user=ann"), await sdk(b, "user=bob")];
    decide = ({ identity, action }) => action === "subscribe" ? { info: { name: identity.userId } } : true;
    const events: string[] = [];
    const room = ann.channel("room:1");
    room.on("join", ({ userId, info }) => events.push(`join ${userId} ${JSON.stringify(info)}`));
    room.on("leave", ({ userId }) => events.push(`leave ${userId}`));
    await room.subscribe();
    await bob.channel("room:1").subscribe();
    await until("the join event", () => events.includes('join bob {"name":"bob"}'));
    expect((await room.members()).map(({ userId, nodeId }) => `${userId}@${nodeId}`).sort()).toEqual([
      "ann@a",
      "bob@b",
    ]);
    bob.close();
    await until("the leave event", () => events.at(-1) === "leave bob");
    ann.close();
  });

  test("a client that loses its connection subscribes again by itself", async () => {
    const ann = await sdk(a, "user=ann");
    const room = ann.channel("news");
    const [heard, subscribed]: [unknown[], boolean[]] = [[], []];
    room.on("message", (data) => heard.push(data));
    room.on("subscribed", ({ recovered }) => subscribed.push(recovered));
    await room.subscribe();
    const reconnected = new Promise((resolve) => ann.on("reconnect", resolve));
    ann.reconnect();
    await reconnected;
    await until("a new subscription", () => subscribed.length === 2);
    await b.cluster.channel("news").publish("again");
    await until("the message", () => heard.length === 1);
    ann.close();
  });

  test("a pending members() resolves if the client reconnects to the same node", async () => {
    await using ann = await sdk(a, "user=returning");
    const { connectionId } = ann;
    let allow: ((isAllowed: boolean) => void) | undefined;
    decide = () => new Promise((resolve) => void (allow = resolve));
    const members = codeOf(ann.channel("room:empty").members());
    await until("the call of authorize", () => allow !== undefined);
    decide = () => true;
    ann.reconnect();
    await until("the old connection to close", async () => {
      const connections = await a.cluster.user("returning").connections();
      return connections.every((each) => each.connectionId !== connectionId);
    });
    allow?.(true);
    expect(await members).toBe("resolved");
  });

  test("a node caches the grants of `authorize()`, but not its refusals", async () => {
    const ann = await sdk(a, "user=ann");
    accesses.length = 0;
    decide = ({ name }) => name === "open";
    expect(await codeOf(ann.channel("closed").subscribe())).toBe("unauthorized");
    expect(await codeOf(ann.channel("closed").publish("x"))).toBe("unauthorized");
    expect(await codeOf(ann.channel("closed").members())).toBe("unauthorized");
    await ann.channel("open").publish("1");
    await ann.channel("open").publish("2");
    expect(accesses).toEqual([
      "ann subscribe closed",
      "ann publish closed",
      "ann presence closed",
      "ann publish open",
    ]);
    ann.close();
  });

  test("removing a client from a channel clears the client's cached permissions for that channel", async () => {
    const ann = await sdk(a, "user=ann");
    const room = ann.channel("news");
    const removed: string[] = [];
    room.on("removed", ({ code }) => removed.push(code));
    await room.subscribe();
    await room.publish("allowed");
    decide = () => false;
    expect(await b.cluster.channel("news").remove(ann.connectionId)).toBe(true);
    await until("the event removed", () => removed.length === 1);
    expect(removed).toEqual(["unauthorized"]);
    expect(await codeOf(room.publish("x"))).toBe("unauthorized");
    expect(await codeOf(room.subscribe())).toBe("unauthorized");
    ann.close();
  });

  test("a client gets the event `removed` when a server removes it from a channel, but not when it unsubscribes", async () => {
    const ann = await sdk(a, "user=ann");
    const removed: string[] = [];
    const room = ann.channel("news");
    room.on("removed", ({ code }) => removed.push(code));
    const news = b.cluster.channel("news");
    await news.add(ann.connectionId);
    await room.unsubscribe();
    // Ann has left already, so this causes no event.
    expect(await news.remove(ann.connectionId)).toBe(false);
    await news.add(ann.connectionId);
    expect(await news.remove(ann.connectionId)).toBe(true);
    await until("the event removed", () => removed.length > 0);
    await ann.channel("other").publish("the node's earlier frames have arrived");
    expect(removed).toEqual(["unauthorized"]);
    ann.close();
  });

  test("channel.remove() on the server cancels a client's pending subscribe()", async () => {
    const ann = await sdk(a, "user=ann");
    const room = a.cluster.channel("crossing");
    await room.add(ann.connectionId);
    const subscribed = codeOf(ann.channel("crossing").subscribe());
    await room.remove(ann.connectionId);
    expect(await subscribed).toBe("unauthorized");
    expect(await ann.channel("crossing").members()).toEqual([]);
    ann.close();
  });

  test("a subscribe() reply does not overtake an earlier `removed` event on a newly connected client", async () => {
    decide = () => true;
    // The client holds back its first events until this clock advances.
    const clock = new SimClock();
    await using client = await connect(`${a.url}/ws`, { logger: silentLogger, clock });
    const room = a.cluster.channel("held");
    await room.add(client.connectionId);
    await room.remove(client.connectionId);
    const subscribed = codeOf(client.channel("held").subscribe());
    await until("the subscription", async () => (await b.cluster.channel("held").members()).length === 1);
    // This round trip gives the reply to `subscribe()` time to reach the client.
    await b.cluster.channel("held").members();
    await clock.advance(1);
    expect(await subscribed).toBe("unauthorized");
    let members: unknown;
    void client.channel("held").members().then((list) => members = list);
    await until("the members", () => clock.advance(0).then(() => members !== undefined));
    expect(members).toEqual([]);
  });

  test("a client gets an error when authorize throws, and can try again", async () => {
    const ann = await sdk(a, "user=ann");
    decide = () => {
      throw new Error("the database is down");
    };
    expect(await codeOf(ann.channel("news").subscribe())).toBe("handler-failed");
    decide = () => Promise.reject(new Error("again"));
    expect(await codeOf(ann.channel("news").publish("x"))).toBe("handler-failed");
    decide = () => true;
    await ann.channel("news").subscribe();
    ann.close();
  });

  test("a client cannot use a channel with an invalid name", async () => {
    const ann = await sdk(a, "user=ann");
    expect(await codeOf(ann.channel("x".repeat(256)).subscribe())).toBe("invalid-option");
    expect(await codeOf(ann.channel("").publish("x"))).toBe("invalid-option");
    ann.close();
  });

  test("a client joins the channels that its identity lists, and authorize is not asked about them", async () => {
    decide = () => false;
    const identity = JSON.stringify({ userId: "eve", channels: { "room:2": { info: "from the server" } } });
    const eve = await connect(`${a.url}/ws?identity=${encodeURIComponent(identity)}`, {
      logger: silentLogger,
    });
    await until("the member", async () => (await b.cluster.channel("room:2").members()).length === 1);
    expect(await b.cluster.channel("room:2").members()).toMatchObject([{
      userId: "eve",
      info: "from the server",
    }]);
    // `authorize` refuses every channel, but eve may subscribe to room:2 because her identity lists it.
    await eve.channel("room:2").subscribe();
    expect(await codeOf(eve.channel("room:3").subscribe())).toBe("unauthorized");
    expect(await b.cluster.channel("room:2").members()).toMatchObject([{ info: "from the server" }]);
    eve.close();
  });
});

describe("clients without the SDK in channels", () => {
  test("clients without the SDK subscribe to the channels in their URL, and get plain messages", async () => {
    decide = () => true;
    const client = await plain(a, "channel=one&channel=two%20%26");
    await until("the member", async () => (await b.cluster.channel("two &").members()).length === 1);
    await b.cluster.channel("one").publish("1");
    await b.cluster.channel("two &").publish("2");
    await until("two messages", () => client.received.length === 2);
    expect(client.received).toEqual(["1", "2"]);
    client.socket.close();
  });

  test("a client without the SDK is closed with 4001 if it may not subscribe to a channel in its URL", async () => {
    decide = () => false;
    const client = await plain(a, "channel=secret");
    const { code, reason } = await client.closed;
    expect([code, reason]).toEqual([4001, 'cannot subscribe to channel "secret": you may not do this']);
  });

  test.each(["channel=caf%E9", "channel=%ED%A0%80", "%63hannel=caf%E9"])(
    "a client is closed with 4001 if a channel in its URL is not UTF-8: %s",
    async (query) => {
      decide = () => true;
      const { code, reason } = await (await plain(a, query)).closed;
      expect([code, reason]).toEqual([4001, "cannot use a channel: its name must be percent-encoded UTF-8"]);
    },
  );

  test("if a channel name in a URL is too long, the close reason states the limit", async () => {
    const { code, reason } = await (await plain(a, `channel=${encodeURIComponent("部".repeat(86))}`)).closed;
    expect(code).toBe(4001);
    expect(reason).toContain("1 to 255 bytes");
  });

  test("a channel in a URL may contain U+FFFD, even if another parameter is not UTF-8", async () => {
    decide = () => true;
    const client = await plain(a, "channel=%EF%BF%BD&other=%E9");
    await until("the subscription", async () => (await b.cluster.channel("\ufffd").members()).length === 1);
    client.socket.close();
  });

  const manyChannels = Array.from({ length: 1_000 }, (_, index) => `channel=${index}`).join("&");

  test("the node serves others while it subscribes a client to 1,000 channels of its URL", async () => {
    let asked = 0;
    let askedBeforeTimer = Infinity;
    decide = () => {
      if (asked++ === 0) setTimeout(() => askedBeforeTimer = asked);
      return true;
    };
    const client = await plain(a, manyChannels);
    await until("the last channel", async () => (await b.cluster.channel("999").members()).length === 1);
    client.socket.close();
    expect(asked).toBe(1_000);
    expect(askedBeforeTimer).toBeLessThan(500);
  });

  test("after a refusal, authorize is not asked about all the other channels of a long URL", async () => {
    let asked = 0;
    decide = () => void asked++;
    const { code } = await (await plain(a, manyChannels)).closed;
    expect(code).toBe(4001);
    expect(asked).toBeLessThan(500);
  });
});

describe("the tabs of a user", () => {
  test("user().publish() and user().close() reach all of a user's connections, on all nodes", async () => {
    const tabs = [await sdk(a, "user=ann"), await sdk(a, "user=ann"), await sdk(b, "user=ann")];
    const heard: unknown[] = [];
    for (const tab of tabs) tab.on("message", (data) => heard.push(data));
    await until("three connections", async () => (await b.cluster.user("ann").connections()).length === 3);
    expect(await b.cluster.user("ann").publish("hello, ann")).toEqual({ connections: 3, unknown: 0 });
    await until("three messages", () => heard.length === 3);
    expect(await a.cluster.user("ann").close(4001, "signed out")).toBe(3);
    expect((await Promise.all(tabs.map(({ closed }) => closed))).map(({ code }) => code)).toEqual([
      4001,
      4001,
      4001,
    ]);
  });
});

test("onMessage gets the identity of the client", async () => {
  const heard: unknown[] = [];
  await using node = await serveNode({ nodeId: "c", dev: true, raft: false, logger: silentLogger }, {
    authenticate,
    onMessage: (_connectionId, data, _cluster, { userId }) => heard.push([userId, data]),
  });
  const ann = await sdk(node, "user=ann");
  ann.send("hello");
  await until("the message", () => heard.length === 1);
  expect(heard).toEqual([["ann", "hello"]]);
  ann.close();
});

test("an SDK client reconnects and resubscribes if authorize throws during a renewal of credentials", async () => {
  let lifetimeMs = 1_000;
  let asked = 0;
  await using node = await serveNode({ nodeId: "c", dev: true, raft: false, logger: silentLogger }, {
    authenticate: () => ({ expiresAt: Date.now() + lifetimeMs }),
    authorize: () => {
      if (++asked !== 2) return true;
      lifetimeMs = 3_600_000;
      throw new Error("the database is down");
    },
  });
  const client = await sdk(node);
  const events: unknown[] = [];
  client.on("disconnect", ({ code }) => void events.push(code));
  const news = client.channel("news");
  news.on("subscribed", () => void events.push("subscribed"));
  news.on("removed", () => void events.push("removed"));
  news.on("message", (data) => void events.push(data));
  await news.subscribe();
  await until("the second subscription", () => events.length === 3);
  await node.cluster.channel("news").publish("hello");
  await until("the publication", () => events.length === 4);
  expect(events).toEqual(["subscribed", 1011, "subscribed", "hello"]);
  client.close();
});
