/** WsTransport over fake sockets in virtual time: competing sockets, outsiders and timeouts. */
import { describe, expect, test } from "bun:test";
import { type Bytes, utf8 } from "../../src/lib/bytes.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import { seededRandom } from "../../src/lib/random.ts";
import type { Socket } from "../../src/lib/net/socket.ts";
import type { Path } from "../../src/peers/transport.ts";
import { WsTransport, type WsTransportOptions } from "../../transports/ws.ts";
import { transportConformance } from "../support/conformance.ts";
import { SimClock } from "../support/sim_clock.ts";
import { simWorld } from "../support/sim_world.ts";
import { origin, WsCluster, WsNode } from "./ws_cluster.ts";

const hello = (nodeId: string, more: object = {}): string =>
  JSON.stringify({ flotilla: 1, nodeId, instance: "00000000000000ff", peers: [], ...more });

transportConformance("ws in virtual time", {
  features: ["lossless", "paths"],
  announcesStops: true,
  make() {
    const cluster = new WsCluster();
    const nodes = ["a", "b", "c", "d", "e"].map((nodeId) => ({ nodeId, url: origin(nodeId) }));
    return Promise.resolve(
      simWorld(cluster.clock, (nodeId) => Promise.resolve(cluster.transport(nodeId, { nodes }))),
    );
  },
});

describe("WsTransport", () => {
  test("a WsTransport discovers and connects to all nodes, given the address of one seed node", async () => {
    const cluster = new WsCluster();
    const seed = await cluster.node("seed");
    const others = await Promise.all(
      ["a", "b", "c", "d"].map((nodeId) => cluster.node(nodeId, [{ url: origin("seed") }])),
    );
    const all = [seed, ...others];
    const complete = (): boolean =>
      all.every((node) =>
        node.joined(...all.map(({ nodeId }) => nodeId).filter((nodeId) => nodeId !== node.nodeId))
      );
    await cluster.clock.runUntil(complete, 5_000);
    await cluster.clock.runUntil(() => cluster.network.openEnds === all.length * (all.length - 1), 5_000);
    await cluster.clock.advance(60_000);
    expect(complete()).toBe(true);
    const { opened } = cluster.network;
    await cluster.clock.advance(60_000);
    expect(cluster.network.opened).toBe(opened);
  });

  test("two nodes that dial each other at once keep one socket, and then stop dialling", async () => {
    const cluster = new WsCluster();
    const a = await cluster.node("a", [{ nodeId: "b", url: origin("b") }]);
    const b = await cluster.node("b", [{ nodeId: "a", url: origin("a") }]);
    await cluster.clock.runUntil(() => a.joined("b") && b.joined("a"), 5_000);
    await cluster.clock.runUntil(() => cluster.network.openEnds === 2, 1_000);
    const { opened } = cluster.network;
    await cluster.clock.advance(60_000);
    expect([cluster.network.opened, cluster.network.openEnds]).toEqual([opened, 2]);
  });

  test("all nodes reconnect after all sockets have broken", async () => {
    const cluster = new WsCluster();
    const nodes = ["a", "b", "c"].map((nodeId) => ({ url: origin(nodeId) }));
    const all = await Promise.all(["a", "b", "c"].map((nodeId) => cluster.node(nodeId, nodes)));
    const [a, b, c] = all as [WsNode, WsNode, WsNode];
    const whole = (): boolean => a.joined("b", "c") && b.joined("a", "c") && c.joined("a", "b");
    for (let round = 0; round < 5; round++) {
      await cluster.clock.runUntil(whole, 10_000);
      cluster.network.cutAll();
      await cluster.clock.runUntil(() => !whole(), 100);
    }
    await cluster.clock.runUntil(whole, 10_000);
  });

  test("a WsTransport redials an unreachable node with a backoff of 100 ms to 5 s, logging only one warning", async () => {
    const cluster = new WsCluster();
    const warnings: string[] = [];
    const { clock, network } = cluster;
    const logger = { ...silentLogger, warn: (message: string) => void warnings.push(message) };
    const transport = new WsTransport(
      { nodes: [{ url: origin("b") }], dialer: network.dialer },
      { nodeId: "a", clock, random: seededRandom(3), logger },
    );
    const node = new WsNode("a", transport);
    await transport.start(node);
    await clock.advance(1_000);
    const early = network.dials.get(origin("b")) ?? 0;
    expect(early).toBeGreaterThan(2);
    expect(warnings).toEqual([]);
    await clock.advance(600_000);
    const attempts = (network.dials.get(origin("b")) ?? 0) - early;
    expect(attempts).toBeGreaterThan(600_000 / 7_500 - 1);
    expect(attempts).toBeLessThan(600_000 / 2_500);
    expect(warnings).toEqual(["cannot reach a node's address; retrying"]);
    await cluster.node("b");
    await clock.runUntil(() => node.paths.has("b"), 8_000);
  });

  test("a WsTransport aborts a connection attempt that gets no answer within 7 s", async () => {
    const cluster = new WsCluster();
    cluster.network.silence(origin("b"));
    await cluster.node("a", [{ url: origin("b") }]);
    await cluster.clock.advance(6_999);
    expect(cluster.network.dials.get(origin("b"))).toBe(1);
    await cluster.clock.advance(1_000);
    expect(cluster.network.dials.get(origin("b"))).toBe(2);
  });

  test("a WsTransport closes a socket if the peer does not prove its identity within 10 s", async () => {
    const cluster = new WsCluster();
    const a = await cluster.node("a");
    const closes: number[] = [];
    const silent = await cluster.dial("a", { close: (code) => void closes.push(code) });
    const claiming = await cluster.dial("a", { close: (code) => void closes.push(code) });
    claiming.send(hello("z"));
    await cluster.clock.advance(9_000);
    expect(closes).toEqual([]);
    await cluster.clock.advance(1_100);
    expect(closes).toEqual([4009, 4009]);
    expect(a.transport.counters().unproven).toBe(2);
    expect(silent.send("late")).toBe(false);
    expect(a.paths.get("z")?.size).toBe(0);
  });

  test("a WsTransport immediately closes sockets whose peers do not follow the protocol", async () => {
    const cluster = new WsCluster();
    const a = await cluster.node("a");
    const closed = async (...messages: (string | Bytes)[]): Promise<number> => {
      let code = 0;
      const socket = await cluster.dial("a", { close: (got) => void (code = got) });
      for (const message of messages) socket.send(message);
      await cluster.clock.advance(10);
      return code;
    };
    expect(await closed("garbage")).toBe(4009);
    expect(await closed(utf8("a packet first"))).toBe(4009);
    expect(a.transport.counters().malformed).toBe(2);
    expect(await closed(hello("z"), new Uint8Array(a.transport.packetBytesMax + 1))).toBe(1009);
    expect(await closed(hello("a"))).toBe(4009);
    expect([a.transport.counters()["too-large"], a.transport.counters()["own-id"]]).toEqual([1, 1]);
    expect(await closed(hello("z"))).toBe(0);
  });

  test("a WsTransport keeps the socket of a peer that sends many hellos before its identity is verified", async () => {
    const cluster = new WsCluster();
    const a = await cluster.node("a", [{ url: origin("b") }]);
    const b = await cluster.node("b");
    await cluster.clock.runUntil(() => a.paths.has("b") && b.paths.has("a"), 5_000);
    const [toB] = a.paths.get("b") ?? [];
    const [toA] = b.paths.get("a") ?? [];
    b.confirming = false;
    a.transport.confirm("b", toB as Path);
    // Node b is slow to verify node a. Meanwhile, node a connects to more nodes and sends b a new hello each
    // time.
    for (const nodeId of ["c", "d", "e", "f", "g", "h"]) {
      const node = await cluster.node(nodeId, [{ url: origin("a") }]);
      await cluster.clock.runUntil(() => a.joined(nodeId) && node.joined("a"), 5_000);
    }
    b.confirming = true;
    b.transport.confirm("a", toA as Path);
    await cluster.clock.runUntil(() => b.joined("c", "d", "e", "f", "g", "h"), 5_000);
    expect(b.transport.counters().malformed).toBe(0);
    expect(b.paths.get("a")).toEqual(new Set([toA as Path]));
  });

  test.each([["garbage"], [hello("y")]])(
    "a WsTransport reads a second hello when the peer is verified, and closes the socket if the hello is invalid: %s",
    async (second) => {
      const cluster = new WsCluster();
      const a = await cluster.node("a");
      let code = 0;
      const socket = await cluster.dial("a", { close: (got) => void (code = got) });
      socket.send(hello("z"));
      socket.send(second);
      await cluster.clock.advance(10);
      expect(code).toBe(0);
      const [path] = a.paths.get("z") ?? [];
      a.transport.confirm("z", path as Path);
      await cluster.clock.advance(10);
      expect([code, a.transport.counters().malformed, a.paths.get("z")?.size]).toEqual([4009, 1, 0]);
    },
  );

  test("a genuine node can join a WsTransport that has reached its limit of 128 unverified sockets", async () => {
    const cluster = new WsCluster();
    const a = await cluster.node("a");
    let closed = 0;
    for (let count = 0; count < 300; count++) await cluster.dial("a", { close: () => void closed++ });
    await cluster.clock.advance(10);
    expect([closed, a.transport.counters().crowded]).toEqual([172, 172]);
    const b = await cluster.node("b", [{ url: origin("a") }]);
    await cluster.clock.runUntil(() => a.joined("b") && b.joined("a"), 1_000);
    expect(closed).toBe(173);
  });

  test("a WsTransport keeps using a peer's verified path when attackers connect with that peer's nodeId", async () => {
    const cluster = new WsCluster();
    const a = await cluster.node("a");
    const b = await cluster.node("b", [{ url: origin("a") }]);
    await cluster.clock.runUntil(() => a.joined("b") && b.joined("a"), 5_000);
    b.lines.length = 0;
    const heard: string[] = [];
    const rivals: Socket[] = [];
    for (let count = 0; count < 10; count++) {
      const rival = await cluster.dial("a", {
        message: (data) => void heard.push(typeof data === "string" ? "a hello" : "a packet"),
      });
      rival.send(hello("b"));
      rivals.push(rival);
    }
    await cluster.clock.advance(10);
    a.transport.send("b", utf8("for b alone"));
    b.transport.send("a", utf8("from b itself"));
    await cluster.clock.advance(10);
    expect(b.lines).toEqual(["a: for b alone"]);
    expect(a.lines.at(-1)).toBe("b: from b itself");
    expect(a.transport.counters().crowded).toBe(6);
    await cluster.clock.advance(10_000);
    expect(a.joined("b")).toBe(true);
    expect(heard.filter((what) => what === "a packet").length).toBe(0);
  });

  test("a WsTransport reveals nothing about other nodes to an outsider who opens a socket", async () => {
    const cluster = new WsCluster();
    const a = await cluster.node("a", [{ url: origin("b") }]);
    await cluster.node("b");
    await cluster.clock.runUntil(() => a.joined("b"), 5_000);
    const told: unknown[] = [];
    await cluster.dial("a", { message: (data) => void told.push(data) });
    await cluster.clock.advance(1_000);
    expect(told.map((hello) => JSON.parse(String(hello)))).toMatchObject([{ nodeId: "a", peers: [] }]);
  });

  test("a WsTransport ignores addresses from a peer whose identity is not verified", async () => {
    const cluster = new WsCluster();
    const a = await cluster.node("a");
    const liar = await cluster.dial("a");
    liar.send(hello("z", { url: "ws://victim:1", peers: [["y", "ws://victim:2"]] }));
    await cluster.clock.advance(60_000);
    expect([...cluster.network.dials.keys()]).toEqual([origin("a")]);
    expect(a.paths.get("z")?.size).toBe(0);
  });

  test("once a path to a peer is confirmed, a WsTransport closes its other paths to that peer", async () => {
    const cluster = new WsCluster();
    const a = await cluster.node("a");
    a.confirming = false;
    const heard: string[] = [];
    const dial = async (name: string): Promise<void> => {
      const socket = await cluster.dial("a", {
        message: (data) => void (typeof data === "string" || heard.push(name)),
        close: (code, reason) => void heard.push(`${name} ${code} ${reason}`),
      });
      socket.send(hello("z"));
      await cluster.clock.advance(10);
    };
    await dial("first");
    await dial("second");
    heard.length = 0;
    const [first, second] = [...a.paths.get("z") ?? []] as [Path, Path];
    a.transport.send("z", utf8("to the newest"));
    a.transport.send("z", utf8("to one of them"), first);
    await cluster.clock.advance(10);
    a.transport.confirm("z", first);
    a.transport.send("z", utf8("to the proven one"));
    a.transport.send("z", utf8("dropped"), second);
    await cluster.clock.advance(10);
    expect(heard).toEqual(["second", "first", "second 4009 another path was proven", "first"]);
    expect([...a.paths.get("z") ?? []]).toEqual([first]);
    first.close("over");
    expect(a.paths.get("z")?.size).toBe(1);
    await cluster.clock.advance(10);
    expect(a.paths.get("z")?.size).toBe(0);
    expect(heard.at(-1)).toBe("first 4009 over");
  });

  test("a WsTransport releases all sockets and timers when it stops", async () => {
    const cluster = new WsCluster();
    cluster.network.silence(origin("silent"));
    const a = await cluster.node("a", ["b", "absent", "silent"].map((name) => ({ url: origin(name) })));
    const b = await cluster.node("b");
    await cluster.clock.runUntil(() => a.joined("b") && b.joined("a"), 5_000);
    await cluster.dial("a");
    let stopped = 0;
    for (const { transport } of [a, b]) void transport.stop().then(() => stopped++);
    await cluster.clock.runUntil(() => stopped === 2, 2_000);
    await cluster.clock.advance(10);
    expect([cluster.network.openEnds, cluster.clock.timers]).toEqual([0, 0]);
    const late = await cluster.dial("a");
    await cluster.clock.advance(10);
    expect(late.send("anything")).toBe(false);
  });

  test("the last packet before stop() arrives even if closing a socket discards its unsent data, as on Deno", async () => {
    const cluster = new WsCluster();
    const { clock, network } = cluster;
    const b = await cluster.node("b");
    network.listen(origin("b"), (socket) =>
      b.transport.accept({
        bufferedBytes: 0,
        send: (data) => clock.timer(1, () => socket.send(data)) !== undefined,
        close: () => socket.terminate(),
        terminate: () => socket.terminate(),
      }, { address: "192.0.2.1:1", private: false, sameHost: false }));
    const a = await cluster.node("a", [{ url: origin("b") }]);
    await clock.runUntil(() => a.joined("b") && b.joined("a"), 5_000);
    b.transport.send("a", utf8("last"));
    void b.transport.stop();
    await clock.runUntil(() => network.openEnds === 0, 100);
    expect(a.lines.at(-1)).toBe("b: last");
  });

  test("a peer counts as stalled if its socket is full, but not if its socket has broken", async () => {
    const cluster = new WsCluster();
    const b = await cluster.node("b");
    let bufferedBytes = 0;
    cluster.network.listen(origin("b"), (socket) =>
      b.transport.accept({
        get bufferedBytes() {
          return bufferedBytes;
        },
        send: (data) => socket.send(data),
        close: () => socket.terminate(),
        terminate: () => socket.terminate(),
      }, { address: "192.0.2.1:1", private: false, sameHost: false }));
    const a = await cluster.node("a", [{ url: origin("b") }]);
    await cluster.clock.runUntil(() => a.joined("b") && b.joined("a"), 5_000);
    const stalledAt = (bytes: number): number => {
      bufferedBytes = bytes;
      b.transport.send("a", utf8("hello"));
      return b.transport.counters().stalled;
    };
    expect([stalledAt(Infinity), stalledAt(1e9)]).toEqual([0, 1]);
  });

  test("two WsTransports that stop at the same time do not wait for a timeout", async () => {
    const cluster = new WsCluster();
    const a = await cluster.node("a", [{ url: origin("b") }]);
    const b = await cluster.node("b");
    await cluster.clock.runUntil(() => a.joined("b") && b.joined("a"), 5_000);
    let stopped = 0;
    for (const { transport } of [a, b]) void transport.stop().then(() => stopped++);
    await cluster.clock.advance(10);
    expect(stopped).toBe(2);
  });

  test("the option `private` makes a WsTransport declare itself and its paths private", async () => {
    const cluster = new WsCluster();
    const a = await cluster.node("a", [{ url: origin("b") }]);
    const b = await cluster.node("b", [], { private: true });
    await cluster.clock.runUntil(() => a.joined("b") && b.joined("a"), 5_000);
    const [near] = [...a.paths.get("b") ?? []];
    const [far] = [...b.paths.get("a") ?? []];
    expect([near?.private, far?.private]).toEqual([false, true]);
    expect([a.transport.features.has("private"), b.transport.features.has("private")]).toEqual([false, true]);
  });

  test.each([
    ["a node without an address", { nodes: [{ nodeId: "b" }] }, "needs an address"],
    ["an address of another scheme", { nodes: [{ url: "http://b:1" }] }, "needs an address"],
    ["a channelName without a slash", { nodes: [], channelName: "cluster" }, "must start with a slash"],
  ])("a WsTransport rejects %s", (_what, options: WsTransportOptions, message: string) => {
    const context = { nodeId: "a", clock: new SimClock(), random: seededRandom(1), logger: silentLogger };
    expect(() => new WsTransport(options, context)).toThrow(message);
  });
});
