import { describe, expect, test } from "bun:test";
import { encodeCbor } from "../../../src/lib/codec/cbor.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import {
  CAPABILITIES,
  CHACHA,
  decodeGreeting,
  DETOURS,
  REAUTHORIZE,
} from "../../../src/peers/link/capabilities.ts";
import { CONTROL } from "../../../src/peers/link/contract.ts";
import { PACKET } from "../../../src/peers/link/packet.ts";
import { numbered, SimLinks, TEST_PORT } from "../../support/sim_links.ts";

describe("capabilities", () => {
  test("a service knows a peer's capabilities when that peer's first frame arrives", async () => {
    const sim = new SimLinks(1);
    const a = sim.node("a"), b = sim.node("b");
    b.links.greeting.capabilities.add("from-the-future");
    b.onUp = (session) => void session.send(CONTROL, TEST_PORT, numbered(1));
    let known;
    a.onFrame = (session) => void (known = [...session.capabilities]);
    await sim.meet(a, b);
    await sim.clock.advance(100);
    expect(known).toEqual([...CAPABILITIES, "from-the-future"]);
    expect([...b.links.session("a").capabilities]).toEqual(CAPABILITIES);
    await sim.stop();
  });

  test("a restarted peer has only the capabilities of its new run", async () => {
    const sim = new SimLinks(2);
    const a = sim.node("a"), b = sim.node("b");
    await sim.meet(a, b);
    await b.kill();
    const older = sim.node("b");
    older.links.greeting.capabilities.delete(DETOURS);
    await sim.start(older);
    await sim.clock.runUntil(() => older.links.session("a") !== undefined, 20_000);
    await sim.clock.advance(100);
    expect(a.links.session("b").capabilities.has(DETOURS)).toBe(false);
    await sim.stop();
  });

  test.each([
    ["greets without `reauthorize`", (sim) => {
      const old = sim.node("b");
      old.links.greeting.capabilities.delete(REAUTHORIZE);
      return old;
    }],
    ["does not begin with a greeting", (sim) => {
      // A node logs "node up" just before it greets.
      const info = () => old.links.session("a")?.send(CONTROL, TEST_PORT, numbered(1));
      const old = sim.node("b", {}, { ...silentLogger, info });
      return old;
    }],
  ])("a peer that %s is refused until it is upgraded, with the remedy in the log", async (_, oldNodeIn) => {
    const sim = new SimLinks(4);
    const errors = [];
    const a = sim.node("a", {}, { ...silentLogger, error: (message) => errors.push(message) });
    const old = oldNodeIn(sim);
    const frames = [];
    old.onUp = (session) => void session.send(CONTROL, TEST_PORT, numbered(1));
    a.onFrame = (session) => void frames.push(session.nodeId);
    await sim.start(a);
    await sim.start(old);
    await sim.clock.advance(30_000);
    expect([a.links.session("b"), a.links.stats().sessionsStarted, frames]).toEqual([undefined, 1, []]);
    expect(errors).toEqual([expect.stringMatching(/upgrade all nodes to 0\.6\.0 first, or stop all/)]);

    await old.kill();
    await sim.start(sim.node("b"));
    await sim.clock.runUntil(() => a.links.session("b")?.capabilities.has(REAUTHORIZE) === true, 20_000);
    await sim.stop();
  });

  test("only Deno nodes seal with ChaCha, and only for a peer that has the capability", async () => {
    const sim = new SimLinks(3);
    const a = sim.node("a"), b = sim.node("b"), types = {}, heard = [];
    b.links.greeting.capabilities.delete(CHACHA);
    await sim.meet(a, b);
    await sim.clock.advance(100);
    sim.hub.tap(({ to, packet }) => void (types[to] = packet[0]));
    for (const [node, peer] of [[a, b], [b, a]]) {
      peer.onFrame = () => void heard.push(peer);
      node.links.session(peer.links.nodeId).send(CONTROL, TEST_PORT, numbered(1));
    }
    await sim.clock.runUntil(() => heard.length === 2, 1_000);
    expect(types).toEqual({ a: "Deno" in globalThis ? PACKET.chacha : PACKET.sealed, b: PACKET.sealed });
    await sim.stop();
  });

  test("a greeting may have fields that this release does not know", () => {
    const { capabilities } = decodeGreeting(encodeCbor([["x"], [], { later: true }]));
    expect([...capabilities]).toEqual(["x"]);
  });
});
