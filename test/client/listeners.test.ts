/**
 * Tests the client's event listeners, including those that call the client's methods. Uses in-memory sockets and
 * virtual time.
 */
import { afterEach, beforeEach, expect, test } from "bun:test";
import type { FlotillaClient } from "../../src/client/contract.ts";
import { encodePresence } from "../../src/protocol/sdk/frames.ts";
import { SimClock } from "../support/sim_clock.ts";
import { FakeNode } from "./fake_node.ts";

let clock: SimClock;
let node: FakeNode;
let client: FlotillaClient;
beforeEach(async () => {
  clock = new SimClock();
  node = new FakeNode();
  client = await node.connect({ reconnect: true, reconnectDelayMs: 100, clock });
  await clock.advance(1);
});
afterEach(() => client.close());

for (const event of ["disconnect", "reconnecting"] as const) {
  test(`calling reconnect() in a \`${event}\` listener opens exactly one connection`, async () => {
    client.on(event, () => client.reconnect());
    node.sockets[0]?.lose(1006);
    await clock.advance(1_000);
    expect(node.sockets.length).toBe(2);
    node.sockets[1]?.lose(1001, '{"redirect":"ws://other.test/ws"}');
    await clock.advance(1_000);
    expect(node.sockets.slice(2).map(({ url }) => new URL(url).host)).toEqual(["other.test"]);
  });

  test(`\`close\` is the last event, even if a \`${event}\` listener calls close()`, async () => {
    const events: string[] = [];
    client.on(event, () => client.close());
    for (const name of [event, "close"] as const) client.on(name, () => void events.push(name));
    node.sockets[0]?.lose(1006);
    await clock.advance(1_000);
    expect([events, node.sockets.length, clock.timers]).toEqual([[event, "close"], 1, 0]);
  });
}

test("subscribe() on a closed client does not emit `removed`, so a listener that resubscribes cannot loop forever", async () => {
  client.channel("old");
  client.close();
  await client.closed;
  let removals = 0;
  for (const room of [client.channel("old"), client.channel("new")]) {
    room.on("removed", () => {
      if (++removals < 100) void room.subscribe();
    });
    void room.subscribe();
  }
  await clock.advance(1);
  expect(removals).toBe(0);
});

test("calling reconnect() in a `reconnecting` listener does not freeze the client if `query` throws", async () => {
  const own = new FakeNode();
  let queries = 0;
  const query = (): Record<string, string> => {
    if (++queries > 1) throw new Error("signed out");
    return {};
  };
  const client = await own.connect({ reconnect: true, query });
  const tried = new Promise<number>((resolve) => {
    client.on("disconnect", () => setTimeout(() => resolve(queries), 0));
  });
  client.on("reconnecting", () => queries < 1_000 && client.reconnect());
  own.sockets[0]?.lose(1006);
  const inOneTurn = await tried;
  client.close();
  expect(inOneTurn).toBeLessThan(1_000);
});

test("if two parts of an application add the same listener, each removes only its own", async () => {
  const room = client.channel("news");
  const bob = { connectionId: "bob", userId: null, info: null, nodeId: "n1", joinedAt: 0 };
  let calls = 0;
  const reload = (): void => void calls++;
  const stops = [room.on("join", reload), room.on("join", reload)];
  const counts: number[] = [];
  for (const stop of stops) {
    stop();
    stop();
    node.sockets[0]?.say(encodePresence("news", "join", JSON.stringify(bob)));
    await clock.advance(1);
    counts.push(calls);
  }
  expect(counts).toEqual([1, 1]);
});
