/** What becomes of an actor's confirmed writes when its own storage refuses one, and what it may store. */
import { describe, expect, test } from "bun:test";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { failureOf } from "../../support/log_nodes.ts";
import { inVirtualTime } from "./virtual_site.ts";

const TOO_LONG = "x".repeat(17_000_000);

describe("a handler that fails because storage has refused a write", () => {
  /** A room that shows each change before it stores its whole state. */
  function rooms(wrap) {
    class Room extends Actor {
      onStart() {
        this.rounds = this.storage.get("rounds") ?? [];
      }
      onConnect(connection) {
        connection.send(`has ${this.rounds.length}`);
      }
      onMessage(_connection, text) {
        return wrap(() => this.#add(text));
      }
      onClose() {
        this.broadcast(`left at ${this.rounds.length}`);
      }
      onRequest(text) {
        if (text !== "") return wrap(() => this.#add(text));
        return JSON.stringify([this.rounds, this.storage.get("count"), this.getAlarm()]);
      }
      #add(text) {
        this.rounds.push(text === "long" ? TOO_LONG : text);
        this.broadcast(`round ${this.rounds.length}`);
        this.storage.set("count", this.rounds.length);
        if (text === "long") this.setAlarm(8e15);
        this.storage.set("rounds", this.rounds);
      }
    }
    return { room: Room };
  }

  /** Each handler goes on in a turn of its own. */
  let pauseMs = 0;
  const HANDLERS = [
    ["a synchronous handler", (work) => work()],
    ["an asynchronous handler", (work) => new Promise((resolve) => resolve(work()))],
    ["a handler that has awaited", (work, site) => site.sleep(++pauseMs).then(work)],
  ];

  test.each(HANDLERS)(
    "leaves no write and no message, and a new instance goes on: %s",
    inVirtualTime(async (site, _, wrap) => {
      await site.begin(1, rooms((work) => wrap(work, site)));
      const [a] = site.nodes;
      const room = a.all.get("room", "1");
      const screen = site.connect(a, "room/1");
      const referee = site.connect(a, "room/1");
      await Promise.all([screen.hears(1), referee.hears(1)]);
      referee.send("one");
      referee.send("long");
      expect((await referee.closed)[0]).toBe(1011);
      expect((await failureOf(room.request("long"))).code).toBe("handler-failed");
      await room.request("two");
      await screen.hears(6);
      expect(screen.heard).toEqual(["has 0", "round 1", "left at 1", "has 1", "has 1", "round 2"]);
      expect(JSON.parse(await room.request(""))).toEqual([["one", "two"], 2, null]);
    }),
  );

  test.each(HANDLERS)(
    "does not acknowledge its message: %s",
    inVirtualTime(async (site, _, wrap) => {
      await site.begin(1, rooms((work) => wrap(work, site)));
      const client = site.connect(site.nodes[0], "room/1");
      const outcomes = ["one", "long", "late"].map((text) => client.acknowledged(text));
      expect((await Promise.all(outcomes)).slice(1)).not.toContain("acknowledged");
      expect(JSON.parse(await site.nodes[0].all.get("room", "1").request(""))[0]).toEqual(["one"]);
    }),
  );

  test(
    "keeps its instance and its other writes if it catches the error",
    inVirtualTime(async (site) => {
      let starts = 0;
      class Careful extends Actor {
        onStart() {
          starts++;
        }
        async onRequest() {
          this.storage.set("before", true);
          try {
            this.storage.set("long", TOO_LONG);
          } catch {
            await this.storage.sync();
          }
          return this.storage.keys().join();
        }
      }
      await site.begin(1, { careful: Careful });
      const careful = site.nodes[0].all.get("careful", "1");
      expect([await careful.request(""), await careful.request(""), starts]).toEqual(["before", "before", 1]);
    }),
  );

  test(
    "is not called again at once if it is onAlarm",
    inVirtualTime(async (site) => {
      let rings = 0;
      class Timer extends Actor {
        onRequest(text) {
          if (text === "set") this.setAlarm(0);
          return JSON.stringify([this.storage.keys(), this.getAlarm() > this.now()]);
        }
        onAlarm() {
          rings++;
          this.storage.set("before", true);
          this.storage.set("long", TOO_LONG);
        }
      }
      await site.begin(1, { timer: Timer });
      const timer = site.nodes[0].all.get("timer", "1");
      await timer.request("set");
      await site.until("the alarm", () => rings > 0);
      expect([JSON.parse(await timer.request("")), rings]).toEqual([[[], true], 1]);
    }),
  );
});

test(
  "storage.set() refuses what would not come back equal, and names the path",
  inVirtualTime(async (site) => {
    const cycle = { list: [] };
    cycle.list.push(cycle);
    const shared = { a: 1 };
    const refused = [
      [new Date(), /value is a Date/],
      [{ game: { endsAt: new Date() } }, /value\.game\.endsAt is a Date/],
      [{ best: [1, Infinity] }, /value\.best\[1\] is Infinity/],
      [{ "a b": NaN }, /value\["a b"\] is NaN/],
      [new ArrayBuffer(4), /value is an? ArrayBuffer/],
      [{ player: new (class Player {})() }, /value\.player is a Player/],
      [[1, undefined], /value\[1\] is undefined/],
      [{ toJSON: () => 1 }, /value\.toJSON is a function/],
      [cycle, /value\.list\[0\] contains itself/],
    ];
    const found = [];
    class Box extends Actor {
      onRequest() {
        for (const [value] of refused) {
          try {
            this.storage.set("x", value);
          } catch ({ code, message }) {
            found.push(`${code} ${message}`);
          }
        }
        this.storage.set("y", { left: undefined, twice: [shared, shared], none: null });
        return JSON.stringify(this.storage.keys().map((key) => this.storage.get(key)));
      }
    }
    await site.begin(1, { box: Box });
    const kept = JSON.parse(await site.nodes[0].all.get("box", "1").request(""));
    expect(kept).toEqual([{ twice: [shared, shared], none: null }]);
    expect(found).toEqual(
      refused.map(([, path]) => expect.stringMatching(new RegExp(`^invalid-option .*${path.source}`))),
    );
  }),
);

test(
  "a request waits while its actor starts, and sees what onStart has loaded",
  inVirtualTime(async (site) => {
    const gate = Promise.withResolvers();
    let isStarting = false;
    class Slow extends Actor {
      async onStart() {
        isStarting = true;
        this.loaded = await gate.promise;
      }
      onRequest() {
        return String(this.loaded);
      }
    }
    class Quick extends Actor {
      onRequest() {}
    }
    await site.begin(2, { slow: Slow, quick: Quick });
    const [a, b] = site.nodes;
    const first = a.all.get("slow", "1").request("");
    await site.until("onStart", () => isStarting);
    const later = [a, b].map(({ all }) => all.get("slow", "1").request(""));
    // These take longer than the requests need to reach the starting instance.
    for (const name of ["1", "2"]) await b.all.get("quick", name).request("");
    gate.resolve("loaded");
    expect(await Promise.all([first, ...later])).toEqual(["loaded", "loaded", "loaded"]);
  }),
);
