/** Calls that are made again: by a page on its next socket, and by a server with an id. */
import { describe, expect, test } from "bun:test";
import { z } from "zod";
import { silentLogger } from "../../../mod.ts";
import { REPEATABLE_MAX } from "../../../src/addons/actors/call_memory.ts";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { defineEvents, InvalidDataError, typed } from "../../../src/addons/events/mod.ts";
import { testActors } from "../../../src/testing.ts";
import { failureOf } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";
import { Site } from "./site.ts";

function tills() {
  const gates = [];
  const pay = { input: z.number(), output: z.number() };
  const calls = { pay, refund: pay, payByCard: pay, receipt: { input: z.number(), output: z.string() } };
  class Till extends Actor {
    static events = defineEvents({ calls, serverCalls: calls });
    calls = {
      pay: (coins) => this.#add(coins),
      refund: (coins) => this.#add(-coins),
      payByCard: async (coins) => {
        const total = this.#add(coins);
        await new Promise((resolve) => gates.push(resolve));
        return total;
      },
      receipt: (length) => String(this.#add(1)).padEnd(length),
    };
    serverCalls = this.calls;
    #add(coins) {
      const total = (this.storage.get("total") ?? 0) + coins;
      if (total < 0) throw new InvalidDataError("The till is empty.");
      this.storage.set("total", total);
      return total;
    }
    onRequest(data) {
      return Uint8Array.of(this.#add(data[0]));
    }
  }
  return { kinds: { till: Till }, gates };
}

describe("a server's call with an id", () => {
  test("takes effect once through a crash and a sleep, for five minutes", async () => {
    await using site = await testActors(tills().kinds);
    const till = site.get("till", "1");
    const repeatAll = () =>
      Promise.all([
        till.call("pay", 5, { id: "order 1" }),
        till.call("refund", 2, { id: "order 1" }),
        till.call("refund", 9, { id: "order 2" }).catch(({ message }) => message),
        till.request(Uint8Array.of(4), { id: "order 1" }),
        till.call("receipt", 5_000, { id: "order 1" }).then((text) => text.trim()),
      ]);
    const first = await repeatAll();
    expect(first[2]).toBe("The till is empty.");
    await till.call("pay", 100);
    await site.crash();
    expect(await repeatAll()).toEqual(first);
    await site.advance(290_000);
    expect([await repeatAll(), await till.storage()]).toEqual([first, { total: 108 }]);
    await site.advance(60_000);
    expect(await till.call("pay", 5, { id: "order 1" })).toBe(113);
    await site.crash();
    expect(await till.call("pay", 5, { id: "order 1" })).toBe(113);
  });

  test("waits for its running handler, and says so if a crash has cut that short", async () => {
    const { kinds, gates } = tills();
    await using site = await testActors(kinds, { logger: silentLogger });
    const till = site.get("till", "1");
    const pay = (id, timeoutMs) => till.call("payByCard", 5, { id, timeoutMs });
    expect((await failureOf(pay("a", 50))).code).toBe("timeout");
    const repeated = pay("a");
    await failureOf(pay("b", 50));
    gates[0]();
    expect(await repeated).toBe(5);
    await site.crash();
    expect([await pay("a"), (await failureOf(pay("b"))).code]).toEqual([5, "handler-failed"]);
    expect([await till.storage(), gates.length]).toEqual([{ total: 10 }, 2]);
  });

  test("is refused before the actor would forget an id too early", async () => {
    await using site = await testActors(tills().kinds);
    const till = site.get("till", "1");
    for (let at = 0; at < 17; at++) await till.call("receipt", 1_000_000, { id: `${at}` });
    expect((await failureOf(till.call("pay", 1, { id: "new" }))).code).toBe("backpressure");
    expect([await till.call("pay", 1), (await till.call("receipt", 0, { id: "0" })).trim()]).toEqual([
      18,
      "1",
    ]);
    expect((await failureOf(till.call("pay", 1, { id: 7 }))).code).toBe("invalid-option");
  });
});

describe("a page's call whose socket ends", () => {
  /** After `deafen()`, the page hears nothing. `cut()` ends its socket, and the next one goes to the last node. */
  async function pageOn(site, node) {
    const sockets = [];
    let isDeaf = false;
    class Switching extends WebSocket {
      constructor(url, protocols) {
        super(sockets.length === 0 ? url : String(url).replace(node.url, site.nodes.at(-1).url), protocols);
        const isFirst = sockets.push(this) === 1;
        this.addEventListener("message", (event) => isFirst && isDeaf && event.stopImmediatePropagation());
      }
    }
    const { client } = await site.sdk(node, "till/1?user=ann", { WebSocket: Switching });
    const { call } = typed(client);
    await call("pay", 0);
    return { call, deafen: () => isDeaf = true, cut: () => sockets[0].close(4000) };
  }

  test("gets its reply on another node, and takes effect once", async () => {
    const { kinds, gates } = tills();
    await using site = await Site.start(2, kinds);
    const till = site.nodes[0].all.get("till", "1");
    const page = await pageOn(site, site.nodes[0]);
    page.deafen();
    const replies = [page.call("pay", 1), page.call("receipt", 5_000), page.call("payByCard", 10)];
    await until("the calls", () => gates.length === 1);
    page.cut();
    expect([await replies[0], (await replies[1]).length, await page.call("pay", 0)]).toEqual([1, 5_000, 12]);
    gates[0]();
    expect([await replies[2], await till.storage()]).toEqual([12, { total: 12 }]);
  });

  test("gets a long reply from the next host", async () => {
    await using site = await Site.start(2, tills().kinds);
    const till = site.nodes[0].all.get("till", "1");
    const page = await pageOn(site, site.nodes[0]);
    page.deafen();
    const reply = page.call("receipt", 5_000);
    await until("the call", async () => (await till.storage()).total === 1);
    await till.repair({});
    page.cut();
    expect([(await reply).length, await till.storage()]).toEqual([5_000, { total: 1 }]);
  });

  test("fails, and is not run again, if the actor has forgotten it", async () => {
    await using site = await Site.start(2, tills().kinds);
    const till = site.nodes[0].all.get("till", "1");
    const page = await pageOn(site, site.nodes[0]);
    const count = REPEATABLE_MAX + 2;
    page.deafen();
    const replies = Array.from({ length: count }, () => page.call("pay", 1).catch(({ code }) => code));
    await until("the calls", async () => (await till.storage()).total === count);
    page.cut();
    expect((await Promise.all(replies)).slice(0, 4)).toEqual(["node-lost", "node-lost", 3, 4]);
    expect(await till.storage()).toEqual({ total: count });
  });
});
