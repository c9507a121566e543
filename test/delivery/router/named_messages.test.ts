import { describe, expect, test } from "bun:test";
import { FakeCluster } from "./fake_cluster.ts";

describe("a message with a messageId", () => {
  test("a message with a messageId is delivered once, and every repeated call resolves with true", async () => {
    const cluster = new FakeCluster(2);
    const [a, b] = [cluster.node(0), cluster.node(1)];
    const sink = b.connect("bob", 0);
    await cluster.clock.advance(5);
    const messageId = "m-1";
    expect(await cluster.run(a.router.routeMessage("bob", "x", { messageId, timeoutMs: 100 }))).toBe(false);
    const again = a.router.routeMessage("bob", "x", { messageId });
    const fromOwner = b.router.routeMessage("bob", "x", { messageId });
    await cluster.clock.advance(10);
    sink.bytesPerMs = 10;
    expect(await cluster.run(Promise.all([again, fromOwner]))).toEqual([true, true]);
    expect(await cluster.run(a.router.routeMessage("bob", "x", { messageId }))).toBe(true);
    expect(sink.received).toEqual(["x"]);
  });

  test("a node forgets a messageId after `rememberMs`, or after `rememberedMessagesMax` newer messages", async () => {
    const cluster = new FakeCluster(1, { router: { rememberMs: 1_000, rememberedMessagesMax: 2 } });
    const a = cluster.node(0);
    const sink = a.connect("alice");
    const send = (messageId: string): Promise<boolean> =>
      a.router.routeMessage("alice", messageId, { messageId });
    await Promise.all(["1", "1", "2", "2"].map(send));
    expect(sink.received).toEqual(["1", "2"]);
    await Promise.all(["3", "1"].map(send));
    expect(sink.received).toEqual(["1", "2", "3", "1"]);
    await cluster.clock.advance(1_001);
    await send("1");
    expect(sink.received).toEqual(["1", "2", "3", "1", "1"]);
  });

  test("a messageId does not expire while its message is still being delivered", async () => {
    const cluster = new FakeCluster(1, { router: { rememberMs: 1_000 } });
    const a = cluster.node(0);
    const sink = a.connect("alice", 0);
    const send = (): Promise<boolean> =>
      a.router.routeMessage("alice", "x", { messageId: "m", timeoutMs: 60_000 });
    const first = send();
    await cluster.clock.advance(5_000);
    const retry = send();
    sink.bytesPerMs = 1;
    expect(await cluster.run(Promise.all([first, retry]))).toEqual([true, true]);
    expect(sink.received).toEqual(["x"]);
  });

  test.each([1, 2])(
    "a message with a messageId is sent by a repeated call if the first call reached its deadline before the message was sent (%d nodes)",
    async (nodes) => {
      const cluster = new FakeCluster(nodes, { outbox: { sinkBytesMax: 100 } });
      const [caller, owner] = [cluster.node(0), cluster.node(nodes - 1)];
      const sink = owner.connect("bob", 1);
      await cluster.clock.advance(5);
      // The client needs a second to read this message, and gets no other message until then.
      const before = caller.router.routeMessage("bob", "x".repeat(1_000));
      const send = (timeoutMs: number): Promise<boolean> =>
        caller.router.routeMessage("bob", "named", { messageId: "m", timeoutMs });
      expect(await cluster.run(send(100))).toBe(false);
      const retries = [send(200), send(5_000), send(5_000)];
      expect(await cluster.run(Promise.all(retries))).toEqual([false, true, true]);
      expect(await before).toBe(true);
      expect(sink.received.slice(1)).toEqual(["named"]);
      expect(cluster.idle).toBe(true);
    },
  );

  test("a repeated call with the same messageId delivers the message again if the client has reconnected in between", async () => {
    const cluster = new FakeCluster(2);
    const [a, b] = [cluster.node(0), cluster.node(1)];
    const sockets = [b.connect("bob")];
    await cluster.clock.advance(5);
    const options = { messageId: "m" };
    expect(await cluster.run(a.router.routeMessage("bob", "x", options))).toBe(true);
    b.disconnect("bob");
    sockets.push(b.connect("bob"));
    await cluster.clock.advance(5);
    expect(await cluster.run(a.router.routeMessage("bob", "x", options))).toBe(true);
    expect(await cluster.run(a.router.routeMessage("bob", "x", options))).toBe(true);
    expect(sockets.map(({ received }) => received)).toEqual([["x"], ["x"]]);
  });

  test("a message with a messageId can be retried if the first attempt was not delivered", async () => {
    const cluster = new FakeCluster(1, { outbox: { outboxBytesMax: 1_000, slowConsumer: "drop" } });
    const a = cluster.node(0);
    const sink = a.connect("alice", 0);
    for (let count = 0; count < 2; count++) {
      void a.router.routeMessage("alice", "x".repeat(1_000));
      await cluster.clock.advance(1_000);
    }
    const options = { messageId: "m" };
    expect([...await a.router.deliver(["alice"], "y", options)]).toEqual([["alice", "backpressure"]]);
    sink.bytesPerMs = 500;
    await cluster.clock.advance(10);
    expect(await cluster.run(a.router.routeMessage("alice", "y", options))).toBe(true);
  });
});
