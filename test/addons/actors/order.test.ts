/** A close and a reply come after what the actor has sent to the same client, wherever that is connected. */
import { describe, expect, test } from "bun:test";
import { z } from "zod";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { defineEvents, typed } from "../../../src/addons/events/mod.ts";
import { someRedis, withoutBrokers } from "../../support/redis.ts";
import { Site } from "./site.ts";

const LONG = "x".repeat(100_000);

class Full extends Actor {
  onRequest = () => "";
  onConnect(connection) {
    connection.send("the room is full");
    connection.close(4000);
  }
}

class Farewell extends Actor {
  onRequest = () => "";
  onMessage(connection) {
    for (let count = 0; count < 20; count++) connection.send(LONG);
    connection.close(4000);
  }
}

class Teller extends Actor {
  static events = defineEvents({ calls: { now: { output: z.string() }, later: { output: z.string() } } });
  onRequest = () => "";
  calls = {
    now: (_, connection) => {
      connection.send("news");
      return "done";
    },
    later: async (_, connection) => {
      await Promise.resolve();
      connection.send("news");
      return "done";
    },
  };
}

describe.each(withoutBrokers ? ["embedded"] : ["embedded", "engine"])("in the store %s", (store) => {
  test(
    "an actor's messages come before its close and its replies, on its host and on another node",
    async () => {
      await using redis = store === "engine" ? await someRedis() : undefined;
      const kinds = { full: Full, farewell: Farewell, teller: Teller };
      await using site = await Site.start(2, kinds, { cluster: { ...redis && { engine: redis.url } } });
      for (const kind of Object.keys(kinds)) await site.nodes[0].all.get(kind, "1").request("");
      for (const node of site.nodes) {
        const refused = site.plain(node, "full/1");
        expect([(await refused.closed)[0], refused.heard]).toEqual([4000, ["the room is full"]]);

        const leaving = site.plain(node, "farewell/1");
        await leaving.opened;
        leaving.socket.send("bye");
        expect([(await leaving.closed)[0], leaving.heard.length]).toEqual([4000, 20]);

        // The host has sent nothing to these clients so far, so with `engine` it must look for their node.
        for (const call of ["now", "later"]) {
          const { client, heard } = await site.sdk(node, "teller/1");
          expect([await typed(client).call(call), [...heard]]).toEqual(["done", ["news"]]);
        }
      }
    },
    30_000,
  );
});
