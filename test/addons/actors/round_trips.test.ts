import { expect, test } from "bun:test";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { roundTripsOf } from "../../support/distant_store.ts";
import { inVirtualTime } from "./virtual_site.ts";

class Greeter extends Actor {
  onConnect(connection) {
    this.storage.set("visits", (this.storage.get("visits") ?? 0) + 1);
    connection.send(`visit ${this.storage.get("visits")}`);
  }
  onMessage(connection) {
    connection.close();
  }
}

test(
  "a client waits for three round trips to the store until a new or a sleeping actor greets it",
  inVirtualTime(async (site) => {
    await site.begin(1, { greeter: Greeter });
    const [a] = site.nodes;
    for (const greeting of ["visit 1", "visit 2"]) {
      let ann;
      const trips = await roundTripsOf(a.cluster, () => (ann = site.connect(a, "greeter/hall")).hears(1));
      expect([ann.heard, trips]).toEqual([[greeting], 3]);
      ann.send("bye");
      await site.asleep();
    }
  }),
);
