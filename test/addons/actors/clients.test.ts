import { describe, expect, test } from "bun:test";
import { SignJWT } from "jose";
import { PartySocket } from "partysocket";
import { createCluster, silentLogger } from "../../../mod.ts";
import { Actor, actors } from "../../../src/addons/actors/mod.ts";
import { jwt } from "../../../src/addons/jwt/mod.ts";
import { failureOf } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";
import { Site } from "./site.ts";

/** Returns a room that counts its messages, and the list of what has happened to its instances. */
function rooms() {
  const events = [];
  class Room extends Actor {
    onConnect(connection, { request, resumed }) {
      events.push(`${resumed ? "resumed" : "connect"} ${connection.userId}`);
      connection.send(
        `${this.name} ${new URL(request.url).searchParams.get("user")} ${this.storage.get("count") ?? 0}`,
      );
    }
    onMessage(connection, data) {
      if (data === "throw") throw new Error("a fault");
      if (data === "kick") return connection.send("bye"), connection.close(4000, "kicked");
      if (typeof data !== "string") return connection.send(data.toReversed());
      this.storage.set("count", (this.storage.get("count") ?? 0) + 1);
      this.broadcast(`${connection.userId}: ${data}`, data === "others" ? [connection.id] : []);
    }
    onClose(connection, code) {
      events.push(`close ${connection.userId} ${code}`);
    }
    onRequest() {
      return JSON.stringify([
        this.storage.get("count") ?? 0,
        this.getConnections().map(({ userId }) => userId).sort(),
      ]);
    }
  }
  return { events, kinds: { room: Room } };
}

const stateOf = async (node, name) => JSON.parse(await node.all.get("room", name).request(""));

describe("the clients of an actor", () => {
  test("reach one instance from any node, with a WebSocket, partysocket or the SDK", async () => {
    const { events, kinds } = rooms(), name = "<b>Über uns";
    await using site = await Site.start(2, kinds);
    const [a, b] = site.nodes,
      path = `room/${encodeURIComponent(name)}`,
      ann = site.plain(a, `${path}?user=ann`),
      heard = [];
    await ann.hears(1);
    const bob = new PartySocket({ host: b.url.slice(5), party: "room", room: name, query: { user: "bob" } });
    bob.onmessage = ({ data }) => heard.push(data);
    await until("bob's greeting", () => heard.length === 1);
    const cy = await site.sdk(b, `${path}?user=cy`);
    expect(await cy.client.send("one", { acknowledge: true })).toBe("acknowledged");
    ann.socket.send("others");
    ann.socket.send(Uint8Array.of(1, 2));
    await Promise.all([
      ann.hears(3),
      until("both", () => heard.length === 3),
      a.cluster.broadcast("news", { nodeId: a.cluster.nodeId }),
    ]);
    expect([ann.heard.slice(0, 2), [...new Uint8Array(ann.heard[2])], heard]).toEqual([
      [`${name} ann 0`, "cy: one"],
      [2, 1],
      [`${name} bob 0`, "cy: one", "ann: others"],
    ]);
    expect((await failureOf(cy.client.request("")))?.code).toBe("unsupported");
    bob.close(1000);
    await until("the close", () => events.includes("close bob 1000"));
    expect([await stateOf(b, name), ann.heard.length]).toEqual([[2, ["ann", "cy"]], 3]);
  });

  test("lose no message that they have sent before closing", async () => {
    const { events, kinds } = rooms();
    await using site = await Site.start(2, kinds);
    const [a, b] = site.nodes;
    await stateOf(a, "1");
    const ann = site.plain(b, "room/1?user=ann");
    await ann.opened;
    for (let count = 0; count < 1_000; count++) ann.socket.send("move");
    ann.socket.close(1000);
    await until("the close", () => events.length === 2);
    expect([events, await stateOf(a, "1"), site.complaints]).toEqual([["connect ann", "close ann 1000"], [
      1_000,
      [],
    ], []]);
  });

  test(
    "stay connected with the SDK while their node and the host leave, and each message counts once",
    async () => {
      const { events, kinds } = rooms();
      await using site = await Site.start(3, kinds);
      const [a, b, c] = site.nodes, ann = await site.sdk(a, "room/1?user=ann");
      await ann.client.send("first", { acknowledge: true });
      let sent = 1, isLeaving = true;
      const leaving = site.stop(a).then(() => site.stop(b)).finally(() => isLeaving = false);
      for (; isLeaving; await new Promise((done) => setTimeout(done, 2))) ann.client.send(String(sent++));
      await leaving;
      const moves = () => ann.heard.filter((text) => text.startsWith("ann:")).slice(1);
      await until("all broadcasts", () => moves().length >= sent - 1);
      expect(moves()).toEqual(Array.from({ length: sent - 1 }, (_, at) => `ann: ${at + 1}`));
      expect([await stateOf(c, "1"), ann.ends, [...new Set(events)]]).toEqual([[sent, ["ann"]], [], [
        "connect ann",
        "resumed ann",
      ]]);
    },
    60_000,
  );

  test("get their last message before the actor's close, and a failed handler closes only its client", async () => {
    const { events, kinds } = rooms();
    await using site = await Site.start(2, kinds);
    const [a, b] = site.nodes, cy = site.plain(a, "room/1?user=cy");
    await cy.hears(1);
    const ann = site.plain(b, "room/1?user=ann"),
      bob = await site.sdk(b, "room/1?user=bob", { reconnect: false });
    await ann.hears(1);
    for (const text of ["kick", "too late"]) ann.socket.send(text);
    expect([await ann.closed, ann.heard.at(-1)]).toEqual([[4000, "kicked"], "bye"]);
    expect(await bob.client.send("throw", { acknowledge: true })).not.toBe("acknowledged");
    await until("the close", () => bob.ends.length > 0);
    expect([bob.ends[0].code, await stateOf(a, "1"), events.slice(3)]).toEqual([1011, [0, ["cy"]], [
      "close ann 4000",
      "close bob 1011",
    ]]);
    expect(site.complaints).toEqual([
      expect.stringMatching(/a handler of an actor failed.*room\/1.*onMessage.*a fault/),
    ]);
  });

  test("with slow handlers get a share of an actor, which the ledger counts, and hold up no other client", async () => {
    const gate = Promise.withResolvers(), begun = [];
    class Slow extends Actor {
      onMessage({ userId }) {
        begun.push(userId);
        return userId === "eve" ? gate.promise : undefined;
      }
    }
    await using site = await Site.start(1, { slow: Slow });
    const [a] = site.nodes,
      eve = site.plain(a, "slow/1?user=eve"),
      ann = await site.sdk(a, "slow/1?user=ann");
    await eve.opened;
    for (let count = 0; count < 2_000; count++) eve.socket.send("x".repeat(1_000));
    await until("her share", () => begun.length >= 64);
    expect([await ann.client.send("one", { acknowledge: true }), begun.length]).toEqual(["acknowledged", 65]);
    expect(a.cluster.stats().memory.actors).toBeGreaterThan(64_000);
    gate.resolve();
    await until("all her messages", () => begun.length === 2_001);
  });

  test("with a burst of costly messages leave the node its turns", async () => {
    let handled = 0, longest = 0;
    class Costly extends Actor {
      onMessage() {
        for (const until = performance.now() + 10; performance.now() < until;);
        handled++;
      }
    }
    await using site = await Site.start(1, { costly: Costly });
    const eve = site.plain(site.nodes[0], "costly/1");
    await eve.opened;
    for (let count = 0; count < 60; count++) eve.socket.send("x");
    for (let before = 0; handled < 60; before = handled) {
      await new Promise((done) => setTimeout(done));
      longest = Math.max(longest, handled - before);
    }
    expect(longest).toBeLessThan(30);
  });

  test("bring the info of authorize to the host", async () => {
    class Greeter extends Actor {
      onConnect(connection) {
        connection.send(connection.info.name);
      }
      onRequest() {}
    }
    await using site = await Site.start(2, { greeter: Greeter }, {
      serve: { authorize: () => ({ info: { name: "Ann" } }) },
    });
    await site.nodes[0].all.get("greeter", "1").request("");
    const ann = site.plain(site.nodes[1], "greeter/1");
    await ann.hears(1);
    expect(ann.heard).toEqual(["Ann"]);
  });

  test("can be in two actors with one identity, and a ban closes both", async () => {
    const { events, kinds } = rooms();
    await using site = await Site.start(1, kinds, {
      serve: { authenticate: () => ({ connectionId: "ann", userId: "ann" }) },
    });
    const [a] = site.nodes, both = [site.plain(a, "room/1"), site.plain(a, "room/2")];
    await Promise.all(both.map(({ hears }) => hears(1)));
    expect(await a.cluster.user("ann").close(4001)).toBe(2);
    await until("both closes", () => events.length === 4);
    expect(events.slice(2)).toEqual(["close ann 4001", "close ann 4001"]);
  });
});

describe("the socket of an actor", () => {
  test("gets no inbox message, broadcast or stream to its user, and swallows none", async () => {
    const cluster = { users: { history: { entries: 10 } } };
    await using site = await Site.start(2, rooms().kinds, { cluster });
    const [a, b] = site.nodes;
    const plain = site.plain(a, "room/1?user=ann");
    const sdk = await site.sdk(b, "room/1?user=ann");
    await plain.hears(1);
    for (const { cluster } of site.nodes) {
      await cluster.user("ann").publish("for the inbox");
      await cluster.broadcast("for all");
      expect((await cluster.user("ann").stream(new Blob(["for ann"]).stream())).size).toBe(0);
    }
    await sdk.client.send("last", { acknowledge: true });
    await until("the last message", () => [plain, sdk].every(({ heard }) => heard.includes("ann: last")));
    expect([plain.heard, sdk.heard]).toEqual(Array(2).fill(["1 ann 0", "ann: last"]));
    const inbox = await a.cluster.user("ann").history();
    expect(inbox.map(({ data }) => data)).toEqual(["for the inbox", "for the inbox"]);
  });

  test("cannot subscribe to a channel", async () => {
    await using site = await Site.start(1, rooms().kinds);
    const [a] = site.nodes;
    const ann = await site.sdk(a, "room/1?user=ann");
    expect(await failureOf(ann.client.channel("news").subscribe())).toMatchObject({
      code: "unsupported",
      message: expect.stringContaining("actor"),
    });
  });

  test("is closed by reauthorize() if authorize now refuses its actor", async () => {
    const allowed = new Set(["room/1", "room/2"]);
    await using site = await Site.start(1, rooms().kinds, {
      serve: { authorize: ({ name }) => allowed.has(name) },
    });
    const [a] = site.nodes;
    const [kept, ended] = ["1", "2"].map((name) => site.plain(a, `room/${name}?user=ann`));
    await Promise.all([kept.hears(1), ended.hears(1)]);
    allowed.delete("room/2");
    await a.cluster.user("ann").reauthorize();
    expect((await ended.closed)[0]).toBe(4001);
    kept.socket.send("still here");
    await kept.hears(2);
    expect(kept.heard[1]).toBe("ann: still here");
  });
});

describe("a client that may not connect", () => {
  test("is refused if its path goes on behind the actor's name", async () => {
    await using site = await Site.start(1, rooms().kinds);
    const [a] = site.nodes;
    expect(await site.plain(a, "room/acme/42").closed).toEqual([4001, expect.stringContaining("%2F")]);
    expect(await site.logs()).toEqual([]);
  });

  test("is refused without authorize, and nothing is written", async () => {
    const cluster = { dev: false, allowInMemory: true, secret: "0123456789abcdef0123456789abcdef" };
    await using site = await Site.start(1, rooms().kinds, { cluster });
    expect(await site.plain(site.nodes[0], "room/1?user=eve").closed).toEqual([
      4001,
      "actors need the option authorize",
    ]);
    expect(await site.logs()).toEqual([]);
  });

  test("gets only the actors that its token names, and leaves when a renewal drops that right", async () => {
    const secret = crypto.getRandomValues(new Uint8Array(32)), { events, kinds } = rooms();
    const tokenWith = (claims) =>
      new SignJWT({ sub: "ann", ...claims }).setProtectedHeader({ alg: "HS256" }).sign(secret);
    await using site = await Site.start(1, kinds, { serve: jwt({ secret }) });
    const [a] = site.nodes;
    let token = await tokenWith({
      exp: Date.now() / 1_000 + 3,
      actors: { "room/own-*": ["connect"] },
      channels: { "*": ["subscribe"] },
    });
    expect([(await site.plain(a, `room/other?token=${token}`).closed)[0], await site.logs()]).toEqual([
      4001,
      [],
    ]);
    const ann = await site.sdk(a, "room/own-1", { token: () => token, reconnect: false });
    await ann.client.send("one", { acknowledge: true });
    token = await tokenWith({});
    await until("the close", () => events.includes("close ann 4001"));
  });

  test("creates no more than newActorsPerHour, but still reaches those that exist", async () => {
    await using site = await Site.start(1, rooms().kinds, { newActorsPerHour: 2 });
    const [a] = site.nodes;
    for (const name of ["1", "2"]) await site.plain(a, `room/${name}?user=eve`).hears(1);
    expect(await site.plain(a, "room/3?user=eve").closed).toEqual([
      1013,
      expect.stringContaining("newActorsPerHour"),
    ]);
    await site.plain(a, "room/4?user=ann").hears(1);
    await site.plain(a, "room/4?user=eve").hears(1);
    expect(await site.logs()).toEqual(["1", "2", "4"].map((name) => `./actors/room/${name}`));
  });

  test("is told of a kind that no node has", async () => {
    await using site = await Site.start(2, rooms().kinds);
    const [a] = site.nodes;
    expect([(await site.plain(a, "constructor/1").closed)[0], await site.logs()]).toEqual([4404, []]);
    const { client } = await site.sdk(a, "rom/1");
    expect(await new Promise((resolve) => client.on("close", resolve))).toMatchObject({
      code: 4404,
      reason: "no node has this kind of actor",
    });
    expect(await failureOf(a.all.get("rom", "1").request(""))).toMatchObject({
      code: "not-found",
      message: expect.stringContaining('"room"'),
    });
  });
});

test("actors() names a wrong class, name, option and a second call", async () => {
  const cluster = createCluster({ dev: true, logger: silentLogger }), { kinds } = rooms();
  expect(() => actors(cluster, { game: class {} })).toThrow(/"game".*extend Actor/);
  expect(() => actors(cluster, { "a/b": kinds.room })).toThrow(/the kind "a\/b"/);
  expect(() => actors(cluster, kinds, { idleMS: 1 })).toThrow(/idleMs/);
  expect(() => new kinds.room()).toThrow(/actors\(\)/);
  const all = actors(cluster, kinds);
  expect(() => all.get("room", 42)).toThrow(/the name 42/);
  expect((await failureOf(all.get("room", "42").request({}))).message).toContain("JSON.stringify");
  expect(() => actors(cluster, kinds)).toThrow(/once for each node/);
  await cluster.shutdown({ force: true });
});
