import { describe, expect, test } from "bun:test";
import { FakeSink } from "../support/fake_sink.ts";
import { BAD_NAMES, HUGE_NAMES, ODD_NAMES } from "../support/names.ts";
import { SimCluster } from "../support/sim_cluster.ts";

describe("registering a connection", () => {
  test("a message to an unknown id is delivered if a connection registers with this id just afterwards", async () => {
    const sim = new SimCluster(1, { features: ["lossless"], faults: { latencyMs: 50 } });
    const [a] = [await sim.node("a"), await sim.node("b")];
    await sim.whole();
    const early = a.cluster.deliver(["alice"], "early");
    await sim.clock.advance(10);
    const alice = a.connect("alice");
    const late = a.cluster.deliver(["alice"], "late");
    expect((await sim.settle(early)).get("alice")).toBe("delivered");
    expect((await sim.settle(late)).get("alice")).toBe("delivered");
    expect(alice.received).toEqual(["early", "late"]);
    await sim.stop();
  });

  test("registerConnection() throws an error for an invalid id or invalid details, and changes nothing", async () => {
    const sim = new SimCluster(2);
    const a = await sim.node("a");
    const alice = a.connect("alice");
    expect(() => a.connect("")).toThrow("a connectionId is 1 to 256 bytes");
    for (const id of ["x".repeat(257), "\u00e4".repeat(129), "a\nb", "\ud800"]) {
      expect(() => a.connect(id)).toThrow("a connectionId is");
    }
    const endpoint = "x".repeat(10_000);
    expect(() => a.cluster.registerConnection("alice", { endpoint }, new FakeSink(a.clock))).toThrow(
      "endpoint",
    );
    expect(alice.closedWith).toBeUndefined();
    expect((await sim.settle(a.cluster.deliver(["alice"], "still here"))).get("alice")).toBe("delivered");
    await sim.stop();
  });

  test("every node preserves unusual characters in ids, endpoints, tags and close reasons", async () => {
    const sim = new SimCluster(3, { features: ["lossless"] });
    const [a, b] = [await sim.node("a"), await sim.node("b")];
    await sim.whole();
    for (const [index, name] of ODD_NAMES.entries()) {
      const sink = new FakeSink(a.clock);
      const tags: Record<string, string> = name === "__proto__" ? {} : { [name]: name };
      a.cluster.registerConnection(name, { endpoint: `/${name}`, tags }, sink);
      await sim.clock.runUntil(() => b.cluster.getConnectionNodeId(name) === "a", 5_000);
      const found = await sim.settle(b.cluster.getConnection(name));
      expect(found).toMatchObject({ endpoint: `/${name}` });
      expect(Object.entries(found?.tags ?? {})).toEqual(Object.entries(tags));
      expect((await sim.settle(b.cluster.deliver([name], name))).get(name)).toBe("delivered");
      expect(sink.received).toEqual([name]);
      const reason = [...name].slice(0, 30).join("");
      expect(await sim.settle(b.cluster.closeConnection(name, 4_000 + index, reason))).toBe(true);
      expect(sink.closedWith).toEqual({ code: 4_000 + index, reason });
    }
    await sim.stop();
  });

  test("registerConnection() copies the tags of a connection, so that later changes to the application's object have no effect", async () => {
    const sim = new SimCluster(5);
    const [a, b] = [await sim.node("a"), await sim.node("b")];
    await sim.whole();
    const tags: Record<string, unknown> = { room: "1" };
    a.cluster.registerConnection("alice", { tags: tags as Record<string, string> }, new FakeSink(a.clock));
    await sim.clock.runUntil(() => b.cluster.getConnectionNodeId("alice") === "a", 5_000);
    tags["visits"] = 5;
    expect((await sim.settle(b.cluster.getConnection("alice")))?.tags).toEqual({ room: "1" });
    expect(b.events).toEqual(["up a"]);
    await sim.stop();
  });

  test("registerConnection() copies a frozen tags object that is a class instance, because CBOR may encode it as an array", async () => {
    const sim = new SimCluster(5);
    const [a, b] = [await sim.node("a"), await sim.node("b")];
    await sim.whole();
    class Tags {
      room = "1";
      *[Symbol.iterator]() {
        yield this.room;
      }
    }
    a.cluster.registerConnection(
      "alice",
      { tags: Object.freeze(new Tags()) as never },
      new FakeSink(a.clock),
    );
    await sim.clock.runUntil(() => b.cluster.getConnectionNodeId("alice") === "a", 5_000);
    expect((await sim.settle(b.cluster.getConnection("alice")))?.tags).toEqual({ room: "1" });
    expect(b.events).toEqual(["up a"]);
    await sim.stop();
  });

  test.each<[string, unknown, unknown, string]>([
    ["a path as details", "/chat", undefined, '{ endpoint: "/chat" }'],
    ["null as details", null, undefined, '{ endpoint: "/chat" }'],
    ["an endpoint without a slash", { endpoint: "chat" }, undefined, "begins with a slash"],
    ["a bare WebSocket", {}, { send() {}, close() {}, bufferedAmount: 0 }, "DefaultConnectionProvider"],
  ])(
    "registerConnection() rejects %s, and the error shows a correct call",
    async (_, details, sink, named) => {
      const sim = new SimCluster(6);
      const a = await sim.node("a");
      const given = (sink ?? new FakeSink(a.clock)) as FakeSink;
      const register = (): void => a.cluster.registerConnection("alice", details as object, given);
      expect(register).toThrow(named);
      expect(a.cluster.getConnectionNodeId("alice")).toBeUndefined();
      await sim.stop();
    },
  );

  test("registerConnection() rejects invalid or oversized arguments", async () => {
    const sim = new SimCluster(4);
    const a = await sim.node("a");
    for (const id of [...BAD_NAMES, ...HUGE_NAMES]) {
      expect(() => a.connect(id)).toThrow("a connectionId is 1 to 256 bytes");
    }
    for (const huge of HUGE_NAMES) {
      for (const details of [{ endpoint: huge }, { tags: { tag: huge } }, { tags: { [huge]: "tag" } }]) {
        const register = (): void => a.cluster.registerConnection("alice", details, new FakeSink(a.clock));
        expect(register).toThrow('register connection "alice": ');
      }
    }
    // A tag must not be named `__proto__`, because CBOR decoders would rename it.
    const details = { tags: { ["__proto__"]: "tag" } };
    expect(() => a.cluster.registerConnection("alice", details, new FakeSink(a.clock))).toThrow("__proto__");
    expect(a.cluster.view().connections.total).toBe(0);
    await sim.stop();
  });
});
