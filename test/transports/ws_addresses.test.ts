/** Tests which addresses WsTransport dials, and which nodes it finds there, in virtual time. */
import { describe, expect, test } from "bun:test";
import type { Dialer } from "../../src/lib/net/dial.ts";
import type { WsTransport } from "../../transports/ws.ts";
import { origin, WsCluster } from "./ws_cluster.ts";

describe("WsTransport", () => {
  test("a WsTransport rarely redials an address that has turned out to be its own", async () => {
    const cluster = new WsCluster();
    const a = await cluster.node("a", [{ url: origin("alias") }]);
    cluster.share("alias", [a.transport]);
    await cluster.clock.advance(600_000);
    const dials = cluster.network.dials.get(origin("alias")) ?? 0;
    expect(dials).toBeLessThan(15);
    await cluster.clock.advance(3_600_000);
    expect((cluster.network.dials.get(origin("alias")) ?? 0) - dials).toBeLessThan(25);
    expect([a.paths.size, cluster.network.openEnds, a.transport.listed()]).toEqual([0, 0, []]);
  });

  test("a WsTransport recognizes that two addresses lead to the same node", async () => {
    const cluster = new WsCluster();
    const a = await cluster.node("a", [{ url: origin("b") }, { url: origin("b-alias") }]);
    const b = await cluster.node("b");
    cluster.share("b-alias", [b.transport]);
    await cluster.clock.runUntil(() => a.joined("b") && b.joined("a"), 5_000);
    await cluster.clock.advance(600_000);
    expect([cluster.network.dials.get(origin("b")), cluster.network.openEnds]).toEqual([1, 2]);
    expect(cluster.network.opened).toBeLessThan(15);
    expect(a.transport.listed().map(({ nodeId }) => nodeId)).toEqual(["b", "b"]);
    expect(cluster.warnings).toEqual([]);
  });

  test("nodes that share one address find each other, no matter which one answers first", async () => {
    const cluster = new WsCluster();
    const nodeIds = ["a", "b", "c", "d"];
    const advertise = origin("127.0.0.1");
    const nodes = await Promise.all(
      // Each node dials the shared address under a different host name, so that the test can choose which
      // node answers. At first, a and b reach each other, and so do c and d.
      nodeIds.map((nodeId) => cluster.node(nodeId, [{ url: origin(`all-of-${nodeId}`) }], { advertise })),
    );
    const transports = nodes.map(({ transport }) => transport);
    const [a, b, c, d] = transports as [WsTransport, WsTransport, WsTransport, WsTransport];
    cluster.share("all-of-a", [b, a, c, d]);
    cluster.share("all-of-b", [a, b, c, d]);
    cluster.share("all-of-c", [d, c, a, b]);
    cluster.share("all-of-d", [c, d, a, b]);
    const whole = (): boolean =>
      nodes.every((node) => node.joined(...nodeIds.filter((nodeId) => nodeId !== node.nodeId)));
    await cluster.clock.runUntil(whole, 30_000);
    for (const node of nodes) {
      const listed = new Set(node.transport.listed().map(({ nodeId }) => nodeId));
      expect([...listed, node.nodeId].sort()).toEqual(nodeIds);
    }
  });

  test("a node finds its peers behind a load balancer, even if the balancer at first connects the node only to itself", async () => {
    const cluster = new WsCluster();
    // Every node announces the load balancer's address as its own.
    const options = { advertise: origin("all") };
    const a = await cluster.node("a", [{ url: origin("all") }], options);
    const answering = [a.transport];
    cluster.share("all", answering);
    await cluster.clock.advance(5_000);
    const b = await cluster.node("b", [{ url: origin("all") }], options);
    answering.push(b.transport);
    await cluster.clock.runUntil(() => a.joined("b") && b.joined("a"), 10_000);
  });

  test("a WsTransport finds all nodes behind a host name, although the OS always tries the IP addresses in the same order", async () => {
    const cluster = new WsCluster();
    const nodeIds = ["a", "b", "c", "d"];
    const nodes = await Promise.all(nodeIds.map((nodeId) => {
      // Simulates an OS that always tries the node's own IP address first: dialling this host name connects
      // the node to itself.
      const nodes = [{ url: origin(`all-for-${nodeId}`) }];
      return cluster.node(nodeId, nodes, { addressesOf: () => Promise.resolve(nodeIds) });
    }));
    for (const { nodeId, transport } of nodes) cluster.share(`all-for-${nodeId}`, [transport]);
    const whole = (): boolean =>
      nodes.every((node) => node.joined(...nodeIds.filter((nodeId) => nodeId !== node.nodeId)));
    await cluster.clock.runUntil(whole, 20_000);
  });

  test("a new node that finds itself behind a shared host name keeps discovering until it has met the others", async () => {
    const cluster = new WsCluster();
    await cluster.node("a");
    const b = await cluster.node("b", [{ url: origin("a") }]);
    await cluster.clock.runUntil(() => b.joined("a"), 5_000);
    const addressesOf = () => Promise.resolve(["c", "gone", "a", "also-gone"]);
    const c = await cluster.node("c", [{ url: origin("all") }], { addressesOf });
    cluster.share("all", [c.transport]);
    await cluster.clock.runUntil(() => !c.transport.isDiscovering, 500);
    expect(c.joined("a", "b")).toBe(true);
  });

  test("a new node meets the running nodes, even if their shared host name leads it to another new node", async () => {
    const cluster = new WsCluster();
    await cluster.node("old");
    const other = await cluster.node("other");
    const addressesOf = () => Promise.resolve(["other", "new", "old"]);
    const node = await cluster.node("new", [{ url: origin("all") }], { addressesOf });
    cluster.share("all", [other.transport]);
    await cluster.clock.runUntil(() => !node.transport.isDiscovering, 500);
    expect(node.joined("old", "other")).toBe(true);
  });

  test("with TLS, a new node also meets the running nodes although their shared host name leads it to itself", async () => {
    const cluster = new WsCluster();
    await cluster.node("old");
    const dialer: Dialer = (url, ...rest) => cluster.network.dialer(url.replace("wss:", "ws:"), ...rest);
    const addressesOf = () => Promise.resolve(["new", "old"]);
    const node = await cluster.node("new", [{ url: "wss://all:1" }], { addressesOf, dialer });
    cluster.share("all", [node.transport]);
    await cluster.clock.runUntil(() => !node.transport.isDiscovering, 500);
    expect(node.joined("old")).toBe(true);
  });

  test("a new node meets the running nodes at once, even if the first address of their host name hangs", async () => {
    const cluster = new WsCluster();
    await cluster.node("old");
    for (const name of ["all", "hung"]) cluster.network.silence(origin(name));
    const addressesOf = () => Promise.resolve(["hung", "old"]);
    const node = await cluster.node("new", [{ url: origin("all") }], { addressesOf });
    await cluster.clock.runUntil(() => node.joined("old"), 500);
    await cluster.clock.advance(60_000);
    expect(cluster.network.dials.get(origin("hung"))).toBe(1);
  });

  test("a host name with one IPv4 and one IPv6 address is dialled only by its name", async () => {
    const cluster = new WsCluster();
    await cluster.node("b");
    cluster.network.silence(origin("[fd00::2]"));
    const addressesOf = () => Promise.resolve(["10.0.0.2", "[fd00::2]"]);
    const a = await cluster.node("a", [{ url: origin("b") }], { addressesOf });
    await cluster.clock.runUntil(() => !a.transport.isDiscovering, 500);
    expect([...cluster.network.dials.keys()]).toEqual([origin("b")]);
  });

  test("the first node behind a shared host name ends its discovery when it has tried each address", async () => {
    const cluster = new WsCluster();
    const addressesOf = () => Promise.resolve(["a", "gone"]);
    const a = await cluster.node("a", [{ url: origin("all") }], { addressesOf });
    cluster.share("all", [a.transport]);
    await cluster.clock.runUntil(() => !a.transport.isDiscovering, 500);
    expect(a.transport.listed()).toEqual([]);
  });

  test.each(["EAI_AGAIN", "timeout"])(
    "a new node keeps discovering while the lookup of a host name fails with %s",
    async (code) => {
      const cluster = new WsCluster();
      await cluster.node("old");
      const end = cluster.clock.now() + 1_000;
      const addressesOf = () =>
        cluster.clock.now() < end ? Promise.reject({ code }) : Promise.resolve(["old"]);
      const node = await cluster.node("new", [{ url: origin("all") }], { addressesOf });
      await cluster.clock.runUntil(() => !node.transport.isDiscovering, 2_000);
      expect(node.joined("old")).toBe(true);
    },
  );

  test.each([["ENOTFOUND", 500], ["EAI_AGAIN", 6_000]] as const)(
    "if every lookup of a host name fails with %s, discovery ends within %i ms",
    async (code, limitMs) => {
      const cluster = new WsCluster();
      const addressesOf = () => Promise.reject({ code });
      const node = await cluster.node("new", [{ url: origin("all") }], { addressesOf });
      await cluster.clock.runUntil(() => !node.transport.isDiscovering, limitMs);
    },
  );

  test("a new node repeats a failed lookup although the name has since led to another new node", async () => {
    const cluster = new WsCluster();
    await cluster.node("old");
    const other = await cluster.node("other");
    cluster.share("all", [other.transport]);
    let lookups = 0;
    const addressesOf = () =>
      lookups++ === 0 ? Promise.reject({ code: "EAI_AGAIN" }) : Promise.resolve(["other", "old"]);
    const node = await cluster.node("new", [{ url: origin("all") }], { addressesOf });
    await cluster.clock.runUntil(() => !node.transport.isDiscovering, 2_000);
    expect([node.joined("other"), node.joined("old")]).toEqual([true, true]);
  });

  test("a new node that has met a running node does not wait for the lookup of another name", async () => {
    const cluster = new WsCluster();
    await cluster.node("old");
    const addressesOf = (host: string) =>
      host === "old" ? Promise.resolve([]) : Promise.reject({ code: "EAI_AGAIN" });
    const node = await cluster.node("new", [{ url: origin("old") }, { url: origin("gone") }], {
      addressesOf,
    });
    await cluster.clock.runUntil(() => !node.transport.isDiscovering, 500);
    expect(node.joined("old")).toBe(true);
  });

  test("a node that nobody can dial reconnects at once to a node that returns after a long outage", async () => {
    const cluster = new WsCluster();
    const seed = [{ url: origin("a") }];
    await cluster.node("a");
    const b = await cluster.node("b", seed);
    const guest = await cluster.node("guest", seed, { advertise: () => undefined });
    await cluster.clock.advance(5_000);
    expect(guest.joined("a", "b")).toBe(true);
    await Promise.all([b.transport.stop(), cluster.clock.advance(1_800_000)]);
    await cluster.node("b", seed);
    await cluster.clock.runUntil(() => guest.joined("b"), 1_000);
  });

  test("a node connects although each lookup takes 5 seconds, as when the first name server is down", async () => {
    const cluster = new WsCluster();
    await cluster.node("b");
    const lookupMs = 5_100;
    const dialer: Dialer = (url, handlers, options) =>
      options.timeoutMs < lookupMs
        ? cluster.clock.timer(options.timeoutMs, () => handlers.failed("no answer"))
        : cluster.clock.timer(lookupMs, () => void cluster.network.dialer(url, handlers, options));
    const a = await cluster.node("a", [{ url: origin("b") }], { dialer });
    await cluster.clock.runUntil(() => a.joined("b"), 30_000);
  });

  test.each([["a walled", 1], ["a walled b", 0], ["a [::1]", 0]] as const)(
    "if a shared host name has the addresses %s, a node warns %i times that it can reach only itself",
    async (addresses, count) => {
      const cluster = new WsCluster();
      await cluster.node("b");
      const addressesOf = () => Promise.resolve(addresses.split(" "));
      const a = await cluster.node("a", [{ url: origin("all") }], { addressesOf });
      cluster.share("all", [a.transport]);
      await cluster.clock.advance(600_000);
      expect(cluster.warnings).toEqual(
        new Array(count).fill("a: cannot reach a node's address; retrying (ws://walled:1/cluster)"),
      );
    },
  );

  test("stopping a WsTransport cancels the timer that redials a load-balanced address", async () => {
    const cluster = new WsCluster();
    const a = await cluster.node("a", [{ url: origin("all") }]);
    const b = await cluster.node("b");
    cluster.share("all", [b.transport]);
    await cluster.clock.runUntil(() => a.joined("b") && b.joined("a"), 5_000);
    await cluster.clock.advance(60_000);
    cluster.network.cutAll();
    await cluster.clock.advance(10);
    for (const { transport } of [a, b]) void transport.stop();
    await cluster.clock.advance(10);
    expect(cluster.clock.timers).toBe(0);
  });

  test("a WsTransport keeps dialling a configured address even if a connected peer announces that address as its own", async () => {
    const cluster = new WsCluster();
    const a = await cluster.node("a", [{ url: origin("b") }]);
    await cluster.node("c", [{ url: origin("a") }], { advertise: origin("b") });
    await cluster.clock.runUntil(() => a.joined("c"), 5_000);
    await cluster.clock.advance(600_000);
    await cluster.node("b");
    await cluster.clock.runUntil(() => a.joined("b", "c"), 8_000);
  });

  test("listed() assigns an unreachable address to the peer that announces it", async () => {
    const cluster = new WsCluster();
    cluster.network.silence(origin("b"));
    const a = await cluster.node("a", [{ url: origin("b") }]);
    await cluster.node("b", [{ url: origin("a") }]);
    await cluster.clock.runUntil(() => a.joined("b"), 5_000);
    expect(a.transport.listed()).toEqual([{ entry: origin("b"), nodeId: "b" }]);
  });

  test("a WsTransport warns once about a peer that announces a loopback address or the local node's address", async () => {
    const cluster = new WsCluster();
    const a = await cluster.node("a");
    const b = await cluster.node("b", [{ url: origin("a") }], { advertise: "ws://127.0.0.1:8080" });
    const c = await cluster.node("c", [{ url: origin("a") }], { advertise: origin("a") });
    await cluster.clock.runUntil(() => a.joined("b", "c"), 5_000);
    await cluster.clock.advance(60_000);
    cluster.network.cutAll();
    await cluster.clock.runUntil(() => b.joined("a") && c.joined("a"), 5_000);
    const warning = "a node announces an address that other nodes cannot use: set its nodeAddress or nodeUrl";
    expect(cluster.warnings.filter((line) => /^a: .*nodeAddress/.test(line)).sort()).toEqual([
      `a: ${warning} (ws://127.0.0.1:8080)`,
      expect.stringMatching(/^a: two nodes share one address.*nodePort.*broker \(ws:\/\/a:1\)$/),
    ]);
  });

  test("a WsTransport backs off to about one dial a minute if the node at a learnt address stays down", async () => {
    const cluster = new WsCluster();
    const a = await cluster.node("a", [{ url: origin("seed") }]);
    await cluster.node("seed");
    const b = await cluster.node("b", [{ url: origin("seed") }]);
    await cluster.clock.runUntil(() => a.joined("seed", "b"), 5_000);
    void b.transport.stop();
    const dialsIn = async (forMs: number): Promise<number> => {
      const before = cluster.network.dials.get(origin("b")) ?? 0;
      await cluster.clock.advance(forMs);
      return (cluster.network.dials.get(origin("b")) ?? 0) - before;
    };
    // The limits are doubled because two nodes dial node b: node a and the seed node.
    expect(await dialsIn(60_000)).toBeGreaterThan(2 * 60 / 7.5);
    await dialsIn(24 * 3_600_000);
    expect(await dialsIn(3_600_000)).toBeLessThan(2 * 90);
  });

  test("nodes quickly reconnect to learnt addresses after a network outage of ten hours", async () => {
    const cluster = new WsCluster();
    const seed = await cluster.node("seed");
    const others = [await cluster.node("a", [{ url: origin("seed") }])];
    others.push(await cluster.node("b", [{ url: origin("seed") }]));
    const whole = (): boolean =>
      seed.joined("a", "b") && others.every(({ proven }) => proven.size === 2 && proven.has("seed"));
    await cluster.clock.runUntil(whole, 5_000);
    const ends = ["seed", "a", "b"].map((nodeId) => cluster.network.silence(origin(nodeId)));
    cluster.network.cutAll();
    await cluster.clock.advance(10 * 3_600_000);
    expect(whole()).toBe(false);
    for (const end of ends) end();
    await cluster.clock.runUntil(whole, 15_000);
  });

  test("healthy nodes that dial each other simultaneously log no warning", async () => {
    const cluster = new WsCluster();
    const a = await cluster.node("a", [{ url: origin("b") }]);
    const b = await cluster.node("b", [{ url: origin("a") }]);
    await cluster.clock.runUntil(() => a.joined("b") && b.joined("a"), 5_000);
    await cluster.clock.advance(60_000);
    expect(cluster.warnings).toEqual([]);
  });
});
