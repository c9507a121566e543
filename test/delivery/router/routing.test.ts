import { describe, expect, test } from "bun:test";
import { utf8 } from "../../../src/lib/bytes.ts";
import { CONTROL, MESSAGES } from "../../../src/peers/link/contract.ts";
import { codeOf } from "../../support/code_of.ts";
import { FakeCluster } from "./fake_cluster.ts";
import { longTest } from "../../support/long_test.ts";

describe("a message to one connection", () => {
  test("a message to a local connection is delivered synchronously, without sending a frame to other nodes", async () => {
    const cluster = new FakeCluster(2);
    const [a, b] = [cluster.node(0), cluster.node(1)];
    const sink = a.connect("alice");
    const routed = a.router.routeMessage("alice", "hello");
    expect(sink.received).toEqual(["hello"]);
    expect(a.router.inFlight).toEqual({ connections: 0, calls: 0, waitingBytes: 0 });
    expect(a.sessionWith(b).sentFrames[MESSAGES]).toBe(0);
    expect(await routed).toBe(true);
  });

  test("a message to a connection that has just registered is delivered synchronously, after those that waited", async () => {
    const cluster = new FakeCluster(2);
    const a = cluster.node(0);
    void a.router.routeMessage("alice", "early");
    const sink = a.connect("alice");
    const routed = a.router.routeMessage("alice", "welcome");
    expect(sink.received).toEqual(["early", "welcome"]);
    expect(await cluster.run(routed)).toBe(true);
  });

  test("a message that a new socket causes during send() does not overtake an earlier message", async () => {
    const cluster = new FakeCluster(2);
    const a = cluster.node(0);
    void a.router.routeMessage("alice", "1");
    const sink = a.connect("alice");
    sink.onReceived = (data) => void (data === "1" && a.router.routeMessage("alice", "3"));
    await cluster.run(a.router.routeMessage("alice", "2"));
    expect(sink.received).toEqual(["1", "2", "3"]);
  });

  test("a lookup that has just failed does not end a message to a connection that has registered since", async () => {
    const cluster = new FakeCluster(1);
    const a = cluster.node(0);
    for (let microtasks = 0; microtasks < 4; microtasks++) {
      const id = `client-${microtasks}`;
      void a.router.routeMessage(id, "early");
      for (let count = 0; count < microtasks; count++) await Promise.resolve();
      a.connect(id);
      expect(await cluster.run(a.router.routeMessage(id, "welcome"))).toBe(true);
    }
  });

  test("a message reaches a connection of another node as text or binary", async () => {
    const cluster = new FakeCluster(2);
    const [a, b] = [cluster.node(0), cluster.node(1)];
    const sink = b.connect("bob");
    await cluster.clock.advance(5);
    expect(await cluster.run(a.router.routeMessage("bob", "\uFEFFhéllo 🛶"))).toBe(true);
    expect(await cluster.run(a.router.routeMessage("bob", new Uint8Array([0, 255, 1])))).toBe(true);
    expect(await cluster.run(a.router.routeMessage("bob", utf8("as text"), { messageType: "text" }))).toBe(
      true,
    );
    expect(await cluster.run(a.router.routeMessage("bob", "as bytes", { messageType: "binary" }))).toBe(true);
    expect(await cluster.run(a.router.routeMessage("bob", ""))).toBe(true);
    expect(await cluster.run(a.router.routeJson("bob", { n: 1 }))).toBe(true);
    const [text, binary, fromBytes, bytes, ...rest] = sink.received;
    expect(text).toBe("\uFEFFhéllo 🛶");
    expect([...binary as Uint8Array]).toEqual([0, 255, 1]);
    expect(fromBytes).toBe("as text");
    expect([...bytes as Uint8Array]).toEqual([...utf8("as bytes")]);
    expect(rest).toEqual(["", '{"n":1}']);
    expect(a.router.routed.delivered).toBe(6);
    expect(cluster.idle).toBe(true);
  });

  test("a message reaches a connection whose route has not been replicated yet", async () => {
    const cluster = new FakeCluster(3);
    const [a, , c] = [cluster.node(0), cluster.node(1), cluster.node(2)];
    c.sessionWith(a).tamper = () => undefined;
    const sink = c.connect("carol");
    await cluster.clock.advance(5);
    c.sessionWith(a).tamper = (frame) => frame;
    expect(a.directory.lookup("carol")).toBeUndefined();
    const first = a.router.routeMessage("carol", "1");
    const second = a.router.routeMessage("carol", "2");
    expect(await cluster.run(first)).toBe(true);
    expect(await cluster.run(second)).toBe(true);
    expect(sink.received).toEqual(["1", "2"]);
    expect([...await cluster.run(a.router.deliver(["nobody"], "x"))]).toEqual([["nobody", "not-found"]]);
    expect(cluster.idle).toBe(true);
  });

  test("a message ends with the outcome `too-large` if its text is longer than messageBytesMax bytes in UTF-8", async () => {
    const cluster = new FakeCluster(2, { router: { messageBytesMax: 8 } });
    const [a, b] = [cluster.node(0), cluster.node(1)];
    const sink = b.connect("bob");
    await cluster.clock.advance(5);
    expect(await cluster.run(a.router.routeMessage("bob", "éééé"))).toBe(true);
    expect([...await a.router.deliver(["bob", "x"], "ééééé")]).toEqual([["bob", "too-large"], [
      "x",
      "too-large",
    ]]);
    expect([...await a.router.deliver(["bob"], new Uint8Array(9))]).toEqual([["bob", "too-large"]]);
    expect(sink.received).toEqual(["éééé"]);
  });

  test("a message that exceeds the receiving node's frame size limit ends with `too-large` without blocking other messages", async () => {
    const cluster = new FakeCluster(2);
    const [a, b] = [cluster.node(0), cluster.node(1)];
    const sink = b.connect("bob");
    await cluster.clock.advance(5);
    a.sessionWith(b).frameBytesMax = 1_000;
    const calls = ["before", "x".repeat(1_000), "after"].map((text) => a.router.deliver(["bob"], text));
    const outcomes = await cluster.run(Promise.all(calls));
    expect(outcomes.map((each) => each.get("bob") as string)).toEqual([
      "delivered",
      "too-large",
      "delivered",
    ]);
    expect(sink.received).toEqual(["before", "after"]);
    expect(cluster.idle).toBe(true);
  });

  test("a message is rejected if its options are invalid, if it is marked as text but is not UTF-8, or if the router has stopped", async () => {
    const a = new FakeCluster(1).node(0);
    a.connect("alice");
    const invalid = "invalid-option";
    expect(await codeOf(a.router.routeMessage("alice", new Uint8Array([255]), { messageType: "text" }))).toBe(
      invalid,
    );
    expect(await codeOf(a.router.routeMessage("alice", "", { timeoutMs: 0 }))).toBe(invalid);
    expect(await codeOf(a.router.routeMessage("alice", "", { timeoutMs: Number.NaN }))).toBe(invalid);
    // Callers that do not use TypeScript may pass values of other types.
    for (const options of [{ timeoutMs: "5000" }, { messageId: 5 }, { signal: {} }]) {
      expect(await codeOf(a.router.routeMessage("alice", "", options as unknown as object))).toBe(invalid);
    }
    expect(await codeOf(a.router.routeMessage("alice", "", { messageId: "" }))).toBe(invalid);
    expect(await codeOf(a.router.routeMessage("alice", "", { messageId: "é".repeat(33) }))).toBe(invalid);
    expect(await codeOf(a.router.routeMessage("alice", "", { messageId: "\ud800" }))).toBe(invalid);
    expect(await codeOf(a.router.routeMessage("alice", "", null as unknown as object))).toBe(invalid);
    expect(await codeOf(a.router.routeJson("alice", undefined))).toBe(invalid);
    expect(await codeOf(a.router.routeJson("alice", 5n))).toBe(invalid);
    a.router.stop();
    expect(await codeOf(a.router.routeMessage("alice", ""))).toBe("not-running");
  });

  test("a message is rejected if it is neither a string nor a Uint8Array", async () => {
    const a = new FakeCluster(1).node(0);
    const sink = a.connect("alice");
    const wrong: readonly unknown[] = [5, undefined, null, {}, [1], new ArrayBuffer(3), new Float64Array(2)];
    for (const data of wrong) {
      expect(await codeOf(a.router.routeMessage("alice", data as string))).toBe("invalid-option");
      expect(await codeOf(a.router.routeText("alice", data as string))).toBe("invalid-option");
    }
    const messageType = "txt" as "text";
    expect(await codeOf(a.router.routeMessage("alice", "x", { messageType }))).toBe("invalid-option");
    const one: unknown = "alice";
    expect(await codeOf(a.router.deliver(one as string[], "x"))).toBe("invalid-option");
    expect(sink.received).toEqual([]);
  });
});

describe("a message to many connections", () => {
  test("a message to many connections is rejected, and sent to none of them, if one connectionId is not a string", async () => {
    const cluster = new FakeCluster(3);
    const [a, b, c] = [cluster.node(0), cluster.node(1), cluster.node(2)];
    const before = b.connect("bob");
    await cluster.clock.advance(5);
    const ids = ["bob", undefined] as string[];
    expect(await codeOf(a.router.deliver(ids, "refused"))).toBe("invalid-option");
    expect(await codeOf(a.router.routeMessage(ids[1] as string, "refused"))).toBe("invalid-option");
    expect(cluster.idle).toBe(true);
    // The rejected call must not block later calls.
    b.disconnect("bob");
    const after = c.connect("bob");
    await cluster.clock.advance(5);
    expect(await cluster.run(a.router.routeText("bob", "hello"))).toBe(true);
    expect([before.received, after.received]).toEqual([[], ["hello"]]);
  });

  test("a message to many connections uses one frame per node and returns one outcome per connection, in input order", async () => {
    const cluster = new FakeCluster(3);
    const [a, b, c] = [cluster.node(0), cluster.node(1), cluster.node(2)];
    a.connect("a1");
    const sinks = ["b1", "b2", "b3"].map((id) => b.connect(id));
    c.connect("c1");
    await cluster.clock.advance(5);
    const ids = ["b1", "nobody", "c1", "b2", "a1", "b1", "b3"];
    const outcomes = await cluster.run(a.router.deliver(ids, "all"));
    expect([...outcomes]).toEqual([
      ["b1", "delivered"],
      ["nobody", "not-found"],
      ["c1", "delivered"],
      ["b2", "delivered"],
      ["a1", "delivered"],
      ["b3", "delivered"],
    ]);
    expect(sinks.map((sink) => sink.received)).toEqual([["all"], ["all"], ["all"]]);
    expect(a.sessionWith(b).sentFrames[MESSAGES]).toBe(1);
    expect(a.sessionWith(c).sentFrames[MESSAGES]).toBe(1);
    const arrivals = await cluster.run(a.router.routeTexts(["b1", "nobody"], "again"));
    expect([...arrivals]).toEqual([["b1", true], ["nobody", false]]);
    expect(cluster.idle).toBe(true);
  });

  longTest("a message to more than 65,536 connections on one node needs a second frame", async () => {
    const cluster = new FakeCluster(2);
    const [a, b] = [cluster.node(0), cluster.node(1)];
    b.connect("bob");
    await cluster.clock.advance(5);
    const route = a.directory.lookup("bob");
    // To save time, all ids resolve to the same connection.
    a.directory.lookup = () => route;
    const ids = Array.from({ length: 70_000 }, (_, index) => `b${index}`);
    const outcomes = await cluster.run(a.router.deliver(ids, "all"));
    expect(outcomes.size).toBe(70_000);
    expect(new Set(outcomes.values())).toEqual(new Set(["delivered"]));
    expect(a.sessionWith(b).sentFrames[MESSAGES]).toBe(2);
    expect(cluster.idle).toBe(true);
  });

  test("sending a message to an empty list of connections resolves with an empty map", async () => {
    const a = new FakeCluster(1).node(0);
    expect((await a.router.deliver([], "x")).size).toBe(0);
  });

  test("a node acknowledges all messages that arrive in the same turn with a single frame", async () => {
    const cluster = new FakeCluster(2);
    const [a, b] = [cluster.node(0), cluster.node(1)];
    const ids = Array.from({ length: 1_000 }, (_, index) => `b${index}`);
    for (const id of ids) b.connect(id);
    await cluster.clock.advance(5);
    const before = b.sessionWith(a).sentFrames[CONTROL];
    const calls = ids.map((id) => a.router.routeMessage(id, "x"));
    const all = a.router.deliver(ids, "y");
    expect(await cluster.run(Promise.all(calls))).toEqual(ids.map(() => true));
    expect(new Set((await cluster.run(all)).values())).toEqual(new Set(["delivered"]));
    expect(b.sessionWith(a).sentFrames[CONTROL] - before).toBe(1);
    expect(cluster.idle).toBe(true);
  });
});

describe("the deadline of a call", () => {
  test("a message to a client that does not read ends with the outcome `timeout` at the call's deadline", async () => {
    const cluster = new FakeCluster(2, { router: { deliveryTimeoutMs: 500 } });
    const [a, b] = [cluster.node(0), cluster.node(1)];
    b.connect("bob", 0);
    a.connect("alice", 0);
    await cluster.clock.advance(5);
    const began = cluster.clock.now();
    const outcomes = await cluster.run(a.router.deliver(["bob", "alice"], "x"));
    expect([...outcomes.values()]).toEqual(["timeout", "timeout"]);
    expect(cluster.clock.now() - began).toBeGreaterThanOrEqual(500);
    expect(cluster.clock.now() - began).toBeLessThanOrEqual(505);
    expect(cluster.idle).toBe(true);
  });

  test("the deadline of a call is set by timeoutMs, and an AbortSignal can end the call earlier", async () => {
    const cluster = new FakeCluster(2);
    const [a, b] = [cluster.node(0), cluster.node(1)];
    b.connect("bob", 0);
    await cluster.clock.advance(5);
    const began = cluster.clock.now();
    expect(await cluster.run(a.router.routeMessage("bob", "x", { timeoutMs: 50 }))).toBe(false);
    expect(cluster.clock.now() - began).toBeLessThanOrEqual(55);
    const abort = new AbortController();
    const aborted = a.router.deliver(["bob"], "x", { signal: abort.signal });
    await cluster.clock.advance(10);
    abort.abort();
    expect([...await aborted]).toEqual([["bob", "timeout"]]);
    expect([...await a.router.deliver(["bob"], "x", { signal: abort.signal })]).toEqual([["bob", "timeout"]]);
    expect(cluster.idle).toBe(true);
  });

  test("the client's node drops a message that is still queued at the call's deadline", async () => {
    const cluster = new FakeCluster(2, { outbox: { sinkBytesMax: 1 } });
    const [a, b] = [cluster.node(0), cluster.node(1)];
    const sink = b.connect("bob", 0);
    await cluster.clock.advance(5);
    const calls = [100, 100, 5_000].map((timeoutMs, index) =>
      a.router.deliver(["bob"], `m${index}`, { timeoutMs })
    );
    await cluster.clock.advance(200);
    sink.bytesPerMs = 100;
    const outcomes = await cluster.run(Promise.all(calls));
    expect(outcomes.map((outcome) => outcome.get("bob"))).toEqual(["timeout", "timeout", "delivered"]);
    expect(sink.received).toEqual(["m0", "m2"]);
  });
});
