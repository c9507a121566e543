/** A client's node sends messages again until it has their receipt. */
import { expect, test } from "bun:test";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { inVirtualTime } from "./virtual_site.ts";

test(
  "a message counts once although its host has died before the receipt",
  inVirtualTime(async (site) => {
    let hostId, loseReceipt = () => {};
    class Counter extends Actor {
      onStart() {
        hostId = this.cluster.nodeId;
      }
      onMessage() {
        this.storage.set("count", (this.storage.get("count") ?? 0) + 1);
        loseReceipt();
      }
      onRequest() {
        return String(this.storage.get("count") ?? 0);
      }
    }
    await site.begin(3, { counter: Counter });
    const countOn = ({ all }) => all.get("counter", "1").request("count");
    await countOn(site.nodes[0]);
    const host = site.nodes.find(({ cluster }) => cluster.nodeId === hostId);
    const others = site.nodes.filter((node) => node !== host);
    const owner = others.find(({ cluster }) => cluster.view().role !== "leader");
    const third = others.find((node) => node !== owner);
    const client = site.connect(owner, "counter/1");
    await client.acknowledged("add");

    loseReceipt = () => site.hub.block(host.cluster.nodeId, owner.cluster.nodeId);
    const outcome = client.acknowledged("add");
    await site.until("the message to be kept", async () => await countOn(third) === "2");
    await site.stop(host, { force: true });
    expect([await outcome, await countOn(third)]).toEqual(["acknowledged", "2"]);
  }),
);
