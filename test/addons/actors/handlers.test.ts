/** What a handler promises if it awaits or throws, and what a connection gets between `onConnect` and `onClose`. */
import { describe, expect, test } from "bun:test";
import { z } from "zod";
import { silentLogger } from "../../../mod.ts";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { defineEvents, InvalidDataError } from "../../../src/addons/events/mod.ts";
import { sleep } from "../../../src/lib/clock.ts";
import { testActors } from "../../../src/testing.ts";
import { failureOf } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";
import { Site } from "./site.ts";
import { inVirtualTime } from "./virtual_site.ts";

const quiet = { logger: silentLogger };
const tick = () => new Promise((resolve) => setTimeout(resolve));

describe("a handler that throws before its first await", () => {
  function shopWith(wrap, input = z.string()) {
    const seen = { starts: 0, signals: [] };
    class Shop extends Actor {
      static events = defineEvents({ calls: { buy: { input } } });
      calls = { buy: (item, connection) => wrap(() => this.#buy(item, connection)) };
      onStart() {
        seen.starts++;
        if (this.storage.get("coins") !== undefined) return;
        this.storage.set("coins", 100);
        this.storage.set("coupon", true);
        this.setAlarm(this.now(), { name: "job" });
      }
      onAlarm({ signal }) {
        seen.signals.push(signal);
        return new Promise(() => {});
      }
      view(connection) {
        return { coins: this.storage.get("coins"), state: connection.state };
      }
      #buy(item, connection) {
        this.storage.set("coins", this.storage.get("coins") - 20);
        this.broadcast(`sold ${item}`);
        connection.setState(item);
        if (item === "tea") return;
        this.storage.delete("coupon");
        this.setAlarm(this.now() + 1_000, { name: "ship" });
        this.setAlarm(null, { name: "job" });
        throw item === "refused" ? new InvalidDataError("Sold out.") : new TypeError("a bug");
      }
    }
    return { kinds: { shop: Shop }, seen };
  }

  test.each([
    ["synchronous", (work) => work(), undefined],
    ["async", async (work) => await work(), undefined],
    ["behind an asynchronous schema", (work) => work(), z.string().refine(() => tick().then(() => true))],
  ])("changes nothing, and its job and its neighbours go on: %s", async (_, wrap, input) => {
    const { kinds, seen } = shopWith(wrap, input);
    await using site = await testActors(kinds, quiet);
    const ann = await site.connect("shop", "1");
    await until("the job", () => seen.signals.length === 1);
    const calls = ["tea", "refused", "bug", "tea", "bug"].map((item) =>
      ann.call("buy", item).catch(({ code }) => code)
    );
    expect(await Promise.all(calls)).toEqual([
      undefined,
      "malformed",
      "handler-failed",
      undefined,
      "handler-failed",
    ]);
    expect([ann.view, ann.messages]).toEqual([{ coins: 60, state: "tea" }, ["sold tea", "sold tea"]]);
    expect([seen.starts, seen.signals.map(({ aborted }) => aborted)]).toEqual([1, [false]]);
    const { storage, alarms } = await site.get("shop", "1").inspect();
    expect([storage, alarms.map(({ name }) => name)]).toEqual([{ coins: 60, coupon: true }, ["job"]]);
  });

  test("is not undone alone if other code has built on its write meanwhile", async () => {
    class Counter extends Actor {
      #add() {
        this.storage.set("count", (this.storage.get("count") ?? 0) + 1);
      }
      onRequest(text) {
        this.#add();
        if (text === "") return String(this.storage.get("count"));
        queueMicrotask(() => this.#add());
        return Promise.reject(new Error("a bug"));
      }
    }
    await using site = await testActors({ counter: Counter }, quiet);
    const counter = site.get("counter", "1");
    await failureOf(counter.request("fail"));
    expect(await counter.request("")).toBe("1");
  });

  test("differs from one that throws after it, whose writes stay", async () => {
    class Login extends Actor {
      async onRequest() {
        this.storage.set("attempts", 1);
        await null;
        throw new Error("wrong");
      }
    }
    await using site = await testActors({ login: Login }, quiet);
    await failureOf(site.get("login", "1").request(""));
    expect(await site.get("login", "1").storage()).toEqual({ attempts: 1 });
  });
});

test("a message waits for what its handler's library stores in a microtask", async () => {
  class Room extends Actor {
    onMessage(connection, text) {
      connection.send("saved");
      queueMicrotask(() => this.storage.set("text", text));
    }
  }
  await using site = await Site.start(1, { room: Room });
  const { store } = site.nodes[0].cluster.node.logs;
  const { client, heard } = await site.sdk(site.nodes[0], "room/1");
  await client.send("first", { acknowledge: true });
  const write = store.write.bind(store);
  const gate = Promise.withResolvers();
  let isWriting = false;
  store.write = (name, given) => {
    if (!name.startsWith("./actors/")) return write(name, given);
    isWriting = true;
    return gate.promise.then(() => write(name, given));
  };
  client.send("second");
  await until("the write", () => isWriting);
  await client.channel("none").members().catch(() => {});
  expect(heard).toEqual(["saved"]);
  gate.resolve();
  await until("the message", () => heard.length === 2);
});

test("clients of another node who are each sent a large state stay connected through a deploy", async () => {
  class Room extends Actor {
    onConnect(connection) {
      connection.send(connection.id.padEnd(2_000_000));
    }
    onRequest() {}
  }
  await using site = await Site.start(3, { room: Room });
  const [host, ...others] = site.nodes;
  await host.all.get("room", "1").request("");
  const pages = Array.from({ length: 24 }, (_, at) => site.plain(others[at % 2], "room/1"));
  await Promise.all(pages.map(({ hears }) => hears(1)));
  await site.stop(host);
  await Promise.all(pages.map(({ hears }) => hears(2)));
  expect([pages.filter(({ socket }) => socket.readyState !== WebSocket.OPEN), site.complaints]).toEqual([
    [],
    [],
  ]);
}, 60_000);

describe("a timer", () => {
  function drawings() {
    const all = [];
    class Drawing extends Actor {
      onStart() {
        all.push(this);
      }
    }
    return { kinds: { drawing: Drawing }, all };
  }

  test("stores megabytes in one turn", async () => {
    const { kinds, all } = drawings();
    await using site = await testActors(kinds, quiet);
    await site.connect("drawing", "1");
    all[0].storage.set("picture", "x".repeat(3_000_000));
    for (let at = 0; at < 1_500; at++) all[0].storage.set(`shape ${at}`, "y".repeat(1_000));
    await all[0].storage.sync();
    await site.crash();
    expect([all[1].storage.get("picture").length, all[1].storage.keys("shape ").length]).toEqual([
      3_000_000,
      1_500,
    ]);
  });

  test(
    "whose write is refused does not throw: its turn is undone, and the clients go on with a new instance",
    inVirtualTime(async (site) => {
      const { kinds, all } = drawings();
      await site.begin(1, kinds);
      const page = site.connect(site.nodes[0], "drawing/1");
      await site.until("the client", () => all[0]?.getConnections().length === 1);
      await site.nodes[0].all.get("drawing", "1").request("").catch(() => {});
      all[0].storage.set("kept", 1);
      await site.sleep();
      all[0].storage.set("before", 1);
      all[0].broadcast("saved");
      all[0].storage.set("when", new Date());
      all[0].storage.set("after", 1);
      await site.until("the next instance", () => all[1]?.getConnections().length === 1);
      all[1].broadcast("again");
      await page.hears(1);
      expect([all[1].storage.keys(), page.heard]).toEqual([["kept"], ["again"]]);
      expect(site.complaints).toEqual([expect.stringMatching(/refused.*value is a Date/)]);
    }),
  );
});

describe("an acknowledged message", () => {
  function rooms() {
    const gates = [];
    class Room extends Actor {
      async onMessage(_connection, text) {
        await new Promise((resolve, reject) => gates.push({ resolve, reject }));
        this.storage.set(text, true);
      }
      onRequest() {}
    }
    return { kinds: { room: Room }, gates };
  }

  test("has been through an asynchronous onMessage, and later ones do not wait for it", async () => {
    const { kinds, gates } = rooms();
    await using site = await Site.start(1, kinds);
    const { client } = await site.sdk(site.nodes[0], "room/1");
    const room = site.nodes[0].all.get("room", "1");
    const [first, second] = ["first", "second"].map((text) => client.send(text, { acknowledge: true }));
    await until("both handlers", () => gates.length === 2);
    gates[1].resolve();
    expect([await second, await room.storage()]).toEqual(["acknowledged", { second: true }]);
    gates[0].reject(new Error("status 503"));
    expect(await first).toBe("handler-failed");
  });

  test(
    "is none whose host has gone during its handler",
    inVirtualTime(async (site) => {
      const { kinds, gates } = rooms();
      await site.begin(3, kinds);
      const [host, other] = site.nodes;
      await host.all.get("room", "1").request("");
      const outcome = site.connect(other, "room/1").acknowledged("lost");
      await site.until("the handler", () => gates.length === 1);
      await site.stop(host, { force: true });
      expect(await outcome).toBe("node-lost");
    }),
  );
});

describe("an asynchronous onConnect", () => {
  function clubs() {
    const log = [];
    const gates = [];
    class Club extends Actor {
      async onConnect(connection, { resumed }) {
        log.push(`connect ${connection.userId}${resumed ? " again" : ""}`);
        if (connection.userId === "ann") return;
        connection.send("wait");
        const isMember = await new Promise((resolve) => gates.push(resolve));
        const count = this.getConnections().length;
        connection.send(isMember ? `welcome, ${count}` : "no entry");
        if (!isMember) connection.close(4403, "no member");
        log.push(`decided ${connection.userId}`);
      }
      async onRequest(text) {
        this.broadcast(`broadcast ${text}`);
        for (const each of this.getConnections()) each.send(`loop ${text}`);
        await sleep(this.cluster.node.clock, 0);
        for (const each of this.getConnections()) each.send(`late ${text}`);
      }
      onClose({ userId }, code) {
        log.push(`close ${userId} ${code}`);
      }
    }
    return { kinds: { club: Club }, log, gates };
  }

  test(
    "holds the room back: a member then gets all in order, and a stranger only what it has told her",
    inVirtualTime(async (site) => {
      const { kinds, log, gates } = clubs();
      await site.begin(2, kinds);
      await site.nodes[0].all.get("club", "1").request("");
      const bob = site.connect(site.nodes[0], "club/1", "bob");
      await bob.hears(1);
      const eve = site.connect(site.nodes[1], "club/1", "eve");
      await eve.hears(1);
      await site.nodes[0].all.get("club", "1").request("secret");
      gates[0](true);
      await bob.hears(5);
      gates[1](false);
      expect([await eve.closed, eve.heard]).toEqual([[4403, "no member"], ["wait", "no entry"]]);
      expect(bob.heard).toEqual(["wait", "broadcast secret", "loop secret", "late secret", "welcome, 2"]);
      expect(log.slice(-2)).toEqual(["decided eve", "close eve 4403"]);
    }),
  );

  test("that a crash has cut short does not make its client count as resumed", async () => {
    const { kinds, log, gates } = clubs();
    await using site = await testActors(kinds, quiet);
    await site.connect("club", "1", { userId: "ann" });
    const eve = site.connect("club", "1", { userId: "eve" });
    await until("her onConnect", () => gates.length === 1);
    await site.get("club", "1").request("");
    const crashed = site.crash();
    await until("the next one", () => gates.length === 2);
    gates[1](false);
    await Promise.all([crashed, eve]);
    expect(log.slice(2, 4).sort()).toEqual(["connect ann again", "connect eve"]);
  });
});

describe("a connection", () => {
  class Lobby extends Actor {
    onConnect(connection) {
      if (connection.state === null) connection.setState({ seat: this.getConnections().length });
      this.storage.set(`seat ${connection.userId}`, connection.state.seat);
      connection.send(JSON.stringify([connection.state, connection.address, this.getConnections()[0]]));
    }
    onMessage(connection, text) {
      try {
        connection.setState(text === "date" ? new Date() : text);
      } catch ({ code }) {
        connection.send(code);
      }
    }
    onClose({ userId, state, address }, code) {
      this.storage.delete(`seat ${userId}`);
      this.storage.set(`left ${userId}`, [state, address, code]);
    }
    onRequest() {}
  }

  test("has an address and a state, which outlasts a handover, and which its JSON does not show", async () => {
    await using site = await Site.start(3, { lobby: Lobby });
    const [host, other] = site.nodes;
    await host.all.get("lobby", "1").request("");
    const ann = site.plain(other, "lobby/1?user=ann");
    await ann.hears(1);
    for (const text of ["date", "x".repeat(2_047)]) ann.socket.send(text);
    await ann.hears(3);
    await site.stop(host);
    await ann.hears(4);
    const greeting = [{ seat: 1 }, "127.0.0.1", { id: expect.any(String), userId: "ann", info: null }];
    expect([ann.heard[0], ann.heard[3]].map((text) => JSON.parse(text))).toEqual([greeting, greeting]);
    expect(ann.heard.slice(1, 3)).toEqual(["invalid-option", "too-large"]);
  });

  test("is in no backup a minute after its end", async () => {
    class Hall extends Actor {
      onConnect() {
        this.storage.set("visited", true);
      }
      onClose() {}
    }
    await using site = await testActors({ hall: Hall });
    const backup = () => new Response(site.cluster.backup()).text();
    const ann = await site.connect("hall", "1", { userId: "ann@example.com" });
    expect(await backup()).toContain("ann@example.com");
    await ann.close();
    await site.advance(60_000);
    expect(await backup()).not.toContain("ann@example.com");
  });

  test(
    "of a dead host gets its onClose, before its user's next onConnect",
    inVirtualTime(async (site) => {
      await site.begin(3, { lobby: Lobby });
      const [host, other] = site.nodes;
      await site.connect(host, "lobby/1", "ann").hears(1);
      await site.connect(host, "lobby/1", "bob").hears(1);
      await site.stop(host, { force: true });
      const again = site.connect(other, "lobby/1", "ann");
      await site.until("her seat", () => again.heard.length > 0);
      const { "left bob": bob, ...rest } = await other.all.get("lobby", "1").storage();
      expect([bob.slice(0, 2), Object.keys(rest)]).toEqual([[{ seat: 2 }, "127.0.0.1"], [
        "left ann",
        "seat ann",
      ]]);
    }),
  );
});

describe("an alarm that onStart sets anew", () => {
  function timers(delayMs) {
    const rings = [];
    class Timer extends Actor {
      onStart() {
        this.setAlarm(this.now() + delayMs, { name: "tick", data: this.now() });
      }
      onAlarm({ data }) {
        rings.push([this.now(), data]);
      }
      onRequest() {}
    }
    return { kinds: { timer: Timer }, rings };
  }

  test("rings if the actor has started for it, and the new one follows", async () => {
    const { kinds, rings } = timers(100_000);
    await using site = await testActors(kinds, { now: 0 });
    await site.get("timer", "1").request("");
    await site.advance(190_000);
    expect(rings).toEqual([[100_000, 0], [180_000, 80_000]]);
  });

  test("is put off by a visitor who comes before it is due", async () => {
    const { kinds, rings } = timers(100_000);
    await using site = await testActors(kinds, { now: 0 });
    await site.get("timer", "1").request("");
    await site.advance(70_000);
    await site.get("timer", "1").request("");
    await site.advance(110_000);
    expect(rings).toEqual([[170_000, 70_000]]);
  });
});
