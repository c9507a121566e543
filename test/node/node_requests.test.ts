import { describe, expect, test } from "bun:test";
import { type Cluster, type DeliverOptions, FlotillaError } from "../../mod.ts";
import { codeOf } from "../support/code_of.ts";
import { SimCluster, type SimClusterNode } from "../support/sim_cluster.ts";
import { longTest } from "../support/long_test.ts";

async function three(): Promise<
  { sim: SimCluster; a: SimClusterNode; b: SimClusterNode; c: SimClusterNode }
> {
  const sim = new SimCluster(1);
  const [a, b, c] = [await sim.node("a"), await sim.node("b"), await sim.node("c")];
  await sim.whole();
  return { sim, a, b, c };
}

describe("requests between nodes", () => {
  test("a node gets the reply of another node, as text or as bytes", async () => {
    const { sim, a, b } = await three();
    b.cluster.onNodeRequest(
      "echo",
      (data, { nodeId }) => typeof data === "string" ? `${nodeId}: ${data}` : data,
    );
    expect(await sim.settle(a.cluster.requestNode("b", "echo", "hello ☺"))).toBe("a: hello ☺");
    const bytes = new Uint8Array([0, 255, 3]);
    const reply = a.cluster.requestNode("b", "echo", bytes);
    bytes.fill(9);
    expect(await sim.settle(reply)).toEqual(new Uint8Array([0, 255, 3]));
    await sim.stop();
  });

  test("a node can send a request to itself", async () => {
    const { sim, a } = await three();
    a.cluster.onNodeRequest("who", (_, { nodeId }) => nodeId);
    expect(await a.cluster.requestNode("a", "who", "")).toBe("a");
    await sim.stop();
  });

  test("removing a handler twice does not remove a later registration of the same function", async () => {
    const { sim, a } = await three();
    const handler = (): string => "here";
    const remove = a.cluster.onNodeRequest("who", handler);
    remove();
    a.cluster.onNodeRequest("who", handler);
    remove();
    expect(await a.cluster.requestNode("a", "who", "")).toBe("here");
    await sim.stop();
  });

  test("requests to one node are handled in the order of the calls", async () => {
    const { sim, a, b } = await three();
    const seen: (string | Uint8Array)[] = [];
    b.cluster.onNodeRequest("count", (data) => void seen.push(data));
    const numbers = Array.from({ length: 500 }, (_, number) => String(number));
    await sim.settle(Promise.all(numbers.map((number) => a.cluster.requestNode("b", "count", number))));
    expect(seen).toEqual(numbers);
    await sim.stop();
  });

  test("requestNodes() resolves with the reply or the error of each node", async () => {
    const { sim, a, b, c } = await three();
    a.cluster.onNodeRequest("load", () => "1");
    b.cluster.onNodeRequest("load", () => {
      throw new Error("secret detail");
    });
    const replies = await sim.settle(c.cluster.requestNodes("load", ""));
    expect(replies.get("a")).toBe("1");
    const [failed, missing] = [replies.get("b") as FlotillaError, replies.get("c") as FlotillaError];
    expect([failed.code, missing.code]).toEqual(["handler-failed", "unsupported"]);
    expect(failed.message).not.toContain("secret detail");
    expect(missing.message).toBe('cannot get a reply from node "c": the node has no handler for "load"');
    await sim.stop();
  });

  test("a buffer may be overwritten right after it is passed to requestNodes(), even on a node that has just started", async () => {
    const { sim, a, b, c } = await three();
    for (const { cluster } of [a, b, c]) cluster.onNodeRequest("echo", (data) => data);
    const d = await sim.node("d");
    d.cluster.onNodeRequest("echo", (data) => data);
    const bytes = new Uint8Array([1, 2]);
    const asked = d.cluster.requestNodes("echo", bytes);
    bytes.fill(9);
    const replies = await sim.settle(asked);
    expect([...replies.keys()].sort()).toEqual(["a", "b", "c", "d"]);
    for (const reply of replies.values()) expect(reply).toEqual(new Uint8Array([1, 2]));
    await sim.stop();
  });

  test("a handler may modify the request's bytes without affecting the handlers on other nodes", async () => {
    const { sim, a, b, c } = await three();
    const seen: unknown[] = [];
    for (const { cluster } of [a, b, c]) {
      cluster.onNodeRequest("count", (data) => {
        const bytes = data as Uint8Array;
        seen.push([...bytes]);
        bytes.fill(9);
        return "";
      });
    }
    await sim.settle(a.cluster.requestNodes("count", new Uint8Array([1, 2])));
    expect(seen).toEqual([[1, 2], [1, 2], [1, 2]]);
    await sim.stop();
  });

  test("the buffer of a request or a reply may be transferred to a worker without harming other requests", async () => {
    const { sim, a, b } = await three();
    const transferred = (data: string | Uint8Array<ArrayBuffer>): Uint8Array =>
      new Uint8Array((data as Uint8Array<ArrayBuffer>).buffer.transfer());
    b.cluster.onNodeRequest("echo", transferred);
    b.connectSdk("bob");
    const sent = [new Uint8Array([1]), new Uint8Array([2])];
    const ofNode = sent.map((bytes) => a.cluster.requestNode("b", "echo", bytes).then(transferred));
    expect(await sim.settle(Promise.all(ofNode))).toEqual(sent);
    const ofClient = sent.map((bytes) => a.cluster.request("bob", bytes).then(transferred));
    expect(await sim.settle(Promise.all(ofClient))).toEqual(sent);
    await sim.stop();
  });

  test("a synchronous handler may reuse one array for all its replies", async () => {
    const { sim, a, b } = await three();
    const reused = new Uint8Array(1);
    b.cluster.onNodeRequest("byte", (data) => reused.fill(Number(data)));
    const replies = ["1", "2", "3"].map((number) => a.cluster.requestNode("b", "byte", number));
    expect((await sim.settle(Promise.all(replies))).map((reply) => reply[0])).toEqual([1, 2, 3]);
    await sim.stop();
  });

  test("a node that answers `unsupported` gets no more requests for that topic until it adds a handler", async () => {
    const { sim, a, b, c } = await three();
    for (const { cluster } of [a, b]) cluster.onNodeRequest("load", () => "1");
    let sentToC = 0;
    sim.hub.tap(({ to, packet }) => void (sentToC += to === "c" ? packet.byteLength : 0));
    const long = "x".repeat(1_000_000);
    const codes: unknown[] = [];
    const ask = async (): Promise<void> => {
      const reply = (await sim.settle(a.cluster.requestNodes("load", long))).get("c");
      codes.push(reply instanceof FlotillaError ? reply.code : reply);
    };
    await ask();
    expect(sentToC).toBeGreaterThan(long.length);
    sentToC = 0;
    await ask();
    await ask();
    expect(sentToC).toBeLessThan(10_000);
    const remove = c.cluster.onNodeRequest("load", () => "2");
    await sim.clock.advance(100);
    await ask();
    remove();
    await ask();
    expect(codes).toEqual(["unsupported", "unsupported", "unsupported", "2", "unsupported"]);
    await sim.stop();
  });

  test("requestNode() rejects if the target node is unknown, goes down, or does not answer in time", async () => {
    const { sim, a, b } = await three();
    b.cluster.onNodeRequest("never", () => new Promise(() => {}));
    expect(await codeOf(sim.settle(a.cluster.requestNode("nobody", "never", "")))).toBe("node-lost");
    expect(await codeOf(sim.settle(a.cluster.requestNode("b", "never", "", { timeoutMs: 10 })))).toBe(
      "timeout",
    );
    const signal = new AbortController();
    const aborted = codeOf(a.cluster.requestNode("b", "never", "", { signal: signal.signal }));
    signal.abort();
    expect(await sim.settle(aborted)).toBe("aborted");
    const lost = codeOf(a.cluster.requestNode("b", "never", ""));
    await sim.settle(b.cluster.shutdown({ force: true }));
    expect(await sim.settle(lost)).toBe("node-lost");
    await sim.stop();
  });

  test("a node can send itself any number of concurrent requests", async () => {
    const { sim, a } = await three();
    a.cluster.onNodeRequest("echo", (data) => data);
    const replies = Array.from({ length: 10_001 }, () => a.cluster.requestNode("a", "echo", "x"));
    expect(new Set(await sim.settle(Promise.all(replies)))).toEqual(new Set(["x"]));
    await sim.stop();
  });

  test("timeoutMs and signal also apply to a request that a node sends to itself", async () => {
    const { sim, a } = await three();
    a.cluster.onNodeRequest("never", () => new Promise(() => {}));
    const ask = (options: { timeoutMs?: number; signal?: AbortSignal }): Promise<string> =>
      codeOf(sim.settle(a.cluster.requestNode("a", "never", "", options)));
    const start = sim.clock.now();
    expect(await ask({ timeoutMs: 10 })).toBe("timeout");
    expect(sim.clock.now() - start).toBeLessThan(100);
    expect(await ask({ signal: AbortSignal.abort() })).toBe("aborted");
    await sim.stop();
  });

  test("onNodeRequest() allows only one handler per name at a time", async () => {
    const { sim, a } = await three();
    const remove = a.cluster.onNodeRequest("one", () => "first");
    expect(() => a.cluster.onNodeRequest("one", () => "second")).toThrow("there is a handler already");
    remove();
    a.cluster.onNodeRequest("one", () => "second");
    remove();
    expect(await a.cluster.requestNode("a", "one", "")).toBe("second");
    await sim.stop();
  });

  test("queued replies have their own limit, so they do not crowd out the node's own requests", async () => {
    const { sim, a, b } = await three();
    const long = new Uint8Array(9_000_000);
    let answered = 0;
    a.cluster.onNodeRequest("short", () => "");
    b.cluster.onNodeRequest("long", () => (answered++, long));
    // The first reply fills the lane, and the second reply fills the queue.
    const replies = [1, 2, 3].map(() => codeOf(a.cluster.requestNode("b", "long", "")));
    await sim.clock.runUntil(() => answered === 3);
    expect(await sim.settle(codeOf(b.cluster.requestNode("a", "short", "")))).toBe("resolved");
    expect(await sim.settle(Promise.all(replies))).toEqual(["resolved", "resolved", "backpressure"]);
    await sim.stop();
  });

  test("long and short replies do not crowd each other out", async () => {
    const { sim, a, b } = await three();
    b.cluster.onNodeRequest("reply", (length) => new Uint8Array(Number(length)));
    const long = "9000000", short = "512";
    // The first reply fills the lane, so the others are queued.
    for (const lengths of [[long, long, short], [long, short, long]]) {
      const calls = lengths.map((length) => codeOf(a.cluster.requestNode("b", "reply", length)));
      expect(await sim.settle(Promise.all(calls))).toEqual(["resolved", "resolved", "resolved"]);
    }
    await sim.stop();
  });

  longTest.each(["requests", "replies"])(
    "long %s share one limit, except those of an isolated name",
    async (kind) => {
      const { sim, a, b } = await three();
      const long = new Uint8Array(9_000_000);
      const [request, reply] = kind === "requests" ? [long, ""] : ["", long];
      const names = ["first", "second", "third", "isolated"];
      for (const name of names) b.cluster.onNodeRequest(name, () => reply);
      for (const { cluster } of [a, b]) cluster.node.rpc.isolate("isolated");
      // The second round shows that the first one has left nothing in the queue.
      for (let round = 0; round < 2; round++) {
        // The first call fills the lane, and the second call fills the shared queue.
        const calls = names.map((name) => codeOf(a.cluster.requestNode("b", name, request)));
        expect(await sim.settle(Promise.all(calls))).toEqual([
          "resolved",
          "resolved",
          "backpressure",
          "resolved",
        ]);
      }
      await sim.stop();
    },
  );

  test("a request between nodes rejects with `too-large` if the request or its reply is too long", async () => {
    const { sim, a, b } = await three();
    const long = "x".repeat(33 * 1_048_576);
    b.cluster.onNodeRequest("long", () => long);
    expect(await codeOf(sim.settle(a.cluster.requestNode("b", "long", long)))).toBe("too-large");
    expect(await codeOf(sim.settle(a.cluster.requestNode("b", "long", "")))).toBe("too-large");
    expect(await codeOf(a.cluster.requestNode("b", "", ""))).toBe("invalid-option");
    await sim.stop();
  });
});

describe("a node that has just started", () => {
  /** Starts the node `d`, which connects to `a` immediately but waits 5 s for the unresponsive node `c`. */
  async function joining(): Promise<{ sim: SimCluster; a: SimClusterNode; cluster: Cluster }> {
    const { sim, a, c } = await three();
    c.clock.pause();
    sim.clock.timer(10_000, () => c.clock.resume());
    const { cluster } = await sim.node("d");
    return { sim, a, cluster };
  }

  test("requestNode() waits for a node that is not connected yet, and keeps the order of the calls", async () => {
    const { sim, a, cluster } = await joining();
    const seen: unknown[] = [];
    a.cluster.onNodeRequest("count", (data) => void seen.push(data));
    const first = codeOf(cluster.requestNode("a", "count", "1"));
    const unknown = codeOf(cluster.requestNode("nobody", "count", ""));
    await sim.clock.advance(1_000);
    const second = codeOf(cluster.requestNode("a", "count", "2"));
    expect(await sim.settle(Promise.all([first, second, unknown]))).toEqual([
      "resolved",
      "resolved",
      "node-lost",
    ]);
    expect(seen).toEqual(["1", "2"]);
    await sim.stop();
  });

  test("requestNode() reaches a connected peer while the calling node is still joining the cluster", async () => {
    const { sim, a, cluster } = await joining();
    a.cluster.onNodeRequest("echo", (data) => data);
    await sim.clock.advance(1_000);
    expect([await sim.settle(cluster.requestNode("a", "echo", "x")), cluster.ready]).toEqual(["x", false]);
    await sim.stop();
  });

  test.each<[string, (cluster: Cluster, options: DeliverOptions) => Promise<unknown>]>([
    ["requestNode", (cluster, options) => cluster.requestNode("c", "echo", "", options)],
    ["requestNodes", (cluster, options) => cluster.requestNodes("echo", "", options)],
    ["publish", (cluster, options) => cluster.channel("news").publish("", options)],
    ["broadcast", (cluster, options) => cluster.broadcast("", options)],
  ])("%s() stops waiting for the other nodes at its deadline, or when its signal fires", async (_, call) => {
    const { sim, cluster } = await joining();
    const controller = new AbortController();
    const calls = [{ timeoutMs: 100 }, { signal: controller.signal }, { signal: AbortSignal.abort() }]
      .map((options) => codeOf(call(cluster, options)));
    controller.abort();
    expect(await sim.settle(Promise.all(calls))).toEqual(["timeout", "aborted", "aborted"]);
    expect(cluster.ready).toBe(false);
    await sim.stop();
  });

  test("the timeoutMs of requestNodes() includes the time that a new node spends waiting for its peers", async () => {
    const { sim, a, cluster } = await joining();
    a.cluster.onNodeRequest("never", () => new Promise(() => {}));
    const start = sim.clock.now();
    await sim.settle(cluster.requestNodes("never", "", { timeoutMs: 6_000 }));
    expect(Math.round((sim.clock.now() - start) / 1_000)).toBe(6);
    await sim.stop();
  });

  test("a joining node delivers broadcasts in order, even if their timeouts differ", async () => {
    const { sim, a, cluster } = await joining();
    const sink = a.connect("alice");
    await sim.settle(Promise.all([cluster.broadcast("1", { timeoutMs: 6_000 }), cluster.broadcast("2")]));
    expect(sink.received).toEqual(["1", "2"]);
    await sim.stop();
  });

  test("a broadcast at the moment when a node has joined does not overtake those that waited", async () => {
    const { sim, a, cluster } = await joining();
    const sink = a.connect("alice"), calls = [cluster.broadcast("early")];
    // All timers of one instant run before any promise goes on.
    const tick = () => {
      if (cluster.ready) calls.push(cluster.broadcast("late"));
      else sim.clock.timer(5, tick);
    };
    tick();
    await sim.clock.advance(6_000);
    await sim.settle(Promise.all(calls));
    expect(sink.received).toEqual(["early", "late"]);
    await sim.stop();
  });
});
