import { expect, test } from "bun:test";
import type { Bytes } from "../../../src/lib/bytes.ts";
import { decodeCbor, encodeCbor } from "../../../src/lib/codec/cbor.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { FlotillaError } from "../../../src/lib/errors.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import {
  type AdapterCluster,
  budgetOf,
  type LocalNamespace,
  LocalServers,
} from "../../../src/addons/socket_io/local_servers.ts";
import { decodeValue, encodeValue } from "../../../src/addons/socket_io/values.ts";
import { codeOf } from "../../support/code_of.ts";
import { SimClock } from "../../support/sim_clock.ts";
import { SimCluster } from "../../support/sim_cluster.ts";
import { longTest } from "../../support/long_test.ts";

/** Returns a fake cluster that records outgoing batches in `batches` instead of sending them. */
function recorder(): { cluster: AdapterCluster; batches: unknown[][] } {
  const batches: unknown[][] = [];
  const cluster: AdapterCluster = {
    nodeId: "a",
    node: {
      clock: systemClock,
      logger: silentLogger,
      random: systemRandom,
      options: { messageBytesMax: 1_048_576 },
      lifecycle: { beforeStop: () => {} },
      rpc: { isolate: () => {} },
    },
    onNodeRequest: () => () => {},
    requestNode: () => Promise.resolve(""),
    requestNodes(_name, data) {
      const batch = decodeCbor(data as Uint8Array) as [number, string, Uint8Array][];
      batches.push(batch.map(([, , message]) => decodeValue(message)));
      return Promise.resolve(new Map());
    },
  };
  return { cluster, batches };
}

test("messages that are sent in the same turn of the event loop are batched into one request", async () => {
  const { cluster, batches } = recorder();
  const servers = new LocalServers<string>(cluster);
  const id = servers.join({ namespace: "/", receive: () => undefined });
  const short = Array.from({ length: 12_000 }, (_, number) => `${number}`);
  for (const message of short) servers.tell(id, "/", message);
  expect(batches).toEqual([]);
  await Promise.resolve();
  expect(batches.splice(0)).toEqual([short]);

  const long = "x".repeat(600_000);
  for (const message of [long, long, "1", "2"]) servers.tell(id, "/", message);
  // A message sent with `ask()` does not overtake earlier ones sent with `tell()`.
  await servers.ask(id, "/", "question", 1_000);
  expect(batches).toEqual([[long, long], ["1", "2"], ["question"]]);
});

/** Returns a server that never gets an answer. Its requests are recorded in `batches`. */
function unanswered() {
  const clock = new SimClock();
  const { cluster, batches } = recorder();
  const servers = new LocalServers<number>({
    ...cluster,
    node: { ...cluster.node, clock },
    requestNodes: (...request) => cluster.requestNodes(...request).then(() => new Promise(() => {})),
  });
  return { clock, batches, servers, id: servers.join({ namespace: "/", receive: () => undefined }) };
}

test("messages from different turns of the event loop share a batch while many requests are unanswered", async () => {
  const { clock, batches, servers, id } = unanswered();
  const numbers = Array.from({ length: 1_000 }, (_, number) => number);
  for (const number of numbers) {
    servers.tell(id, "/", number);
    await clock.advance(1);
  }
  await clock.advance(10);
  expect(batches.flat()).toEqual(numbers);
  expect(batches.length).toBeLessThan(300);
});

test("the timer of a batch that was sent early does not cut the next batch short", async () => {
  const { clock, batches, servers, id } = unanswered();
  // Each batch now waits for 5 ms.
  for (let count = 0; count < 100; count++) void servers.ask(id, "/", 0, 1_000);
  servers.tell(id, "/", 1);
  void servers.ask(id, "/", 2, 1_000);
  for (const message of [3, 4]) {
    await clock.advance(3);
    servers.tell(id, "/", message);
  }
  await clock.advance(10);
  expect(batches.slice(100)).toEqual([[1], [2], [3, 4]]);
});

test("sendBatch() sends a waiting batch at once, so that later messages do not join it", async () => {
  const { clock, batches, servers, id } = unanswered();
  for (let count = 0; count < 100; count++) void servers.ask(id, "/", 0, 1_000);
  servers.tell(id, "/", 1);
  const sent = servers.sendBatch();
  servers.tell(id, "/", 2);
  await clock.advance(10);
  await sent;
  expect(batches.slice(100)).toEqual([[1], [2]]);
});

test("repeated calls of sendBatch() share a request while a slow node leaves many requests unanswered", async () => {
  const { clock, batches, servers, id } = unanswered();
  for (let count = 0; count < 1_000; count++) void servers.ask(id, "/", 0, 1_000);
  const batchesAtResolve = [1, 2, 3].map((message) => {
    servers.tell(id, "/", message);
    return servers.sendBatch().then(() => batches.slice(1_000));
  });
  await clock.advance(20);
  for (const sent of await Promise.all(batchesAtResolve)) expect(sent).toEqual([[1, 2, 3]]);
});

test("a very large message gets its own batch, so that no other message is lost if a node refuses that batch", async () => {
  const { cluster, batches } = recorder();
  const servers = new LocalServers<string>(cluster);
  const id = servers.join({ namespace: "/", receive: () => undefined });
  const long = "x".repeat(2_000_000);
  for (const message of ["1", long, "2"]) servers.tell(id, "/", message);
  await Promise.resolve();
  expect(batches).toEqual([["1"], [long], ["2"]]);
});

test("a namespace's name counts towards the size of a batch, because a client can choose a long name", async () => {
  const { cluster, batches } = recorder();
  const servers = new LocalServers<string>(cluster);
  const namespace = "/".padEnd(600_000, "x");
  const id = servers.join({ namespace, receive: () => undefined });
  for (const message of ["1", "2", "3"]) servers.tell(id, namespace, message);
  await Promise.resolve();
  expect(batches).toEqual([["1", "2"], ["3"]]);
});

longTest(
  "a node that pauses for less than a long peerTimeoutMs misses none of a steady stream of short messages",
  async () => {
    const sim = new SimCluster(1);
    const options = { peerTimeoutMs: 30_000 };
    const [a, b] = [await sim.node("a", options), await sim.node("b", options)];
    await sim.whole();
    let received = 0;
    new LocalServers<number>(b.cluster).join({ namespace: "/", receive: () => void received++ });
    const servers = new LocalServers<number>(a.cluster);
    const id = servers.join({ namespace: "/", receive: () => undefined });
    b.clock.pause();
    for (let number = 0; number < 10_100; number++) {
      servers.tell(id, "/", number);
      await sim.clock.advance(1);
    }
    b.clock.resume();
    await sim.clock.advance(1_000);
    await sim.stop();
    expect(received).toBe(10_100);
  },
);

test("a burst of events for many clients is handled over several turns of the event loop, in order", async () => {
  const sim = new SimCluster(1);
  const [a, b] = [await sim.node("a"), await sim.node("b")];
  await sim.whole();
  const received: string[] = [];
  const receive = (message: string): void => void received.push(message);
  new LocalServers<string>(b.cluster).join({ namespace: "/", receive, countTargets: () => 1_000_000 });
  const servers = new LocalServers<string>(a.cluster);
  const id = servers.join({ namespace: "/", receive: () => undefined });
  for (const message of ["1", "2", "3"]) servers.tell(id, "/", message);
  const asked = servers.ask(id, "/", "4", 1_000);
  // A malformed batch must not stop the later ones.
  void a.cluster.requestNodes("socket.io", encodeCbor([null]));
  servers.tell(id, "/", "5");
  await sim.clock.runUntil(() => received.length > 0);
  expect(received.length).toBeLessThan(3);
  await sim.settle(asked);
  await sim.clock.runUntil(() => received.length === 5);
  await sim.stop();
  expect(received).toEqual(["1", "2", "3", "4", "5"]);
});

/**
 * Returns a function that passes a batch of messages from another node to `local`, and returns the outcome. The
 * receiving node reads the time from `now`.
 */
function receiver(
  local: LocalNamespace<string>,
  { now = (): number => 0, messageBytesMax = 1_048_576 } = {},
): (...messages: string[]) => Promise<string> {
  const { cluster } = recorder();
  const node = { ...cluster.node, options: { messageBytesMax }, clock: { ...systemClock, now } };
  let handle: (data: Bytes, from: { nodeId: string }) => unknown = () => {};
  const onNodeRequest: AdapterCluster["onNodeRequest"] = (_, handler) => (handle = handler, () => {});
  new LocalServers<string>({ ...cluster, node, onNodeRequest }).join(local);
  return (...messages) => {
    const batch = encodeCbor(messages.map((message) => [1, "/", encodeValue(message), 1]));
    return codeOf(handle(batch, { nodeId: "b" }) as Promise<unknown>);
  };
}

test("a node drops the events of other servers while 32 MiB of them wait for their turn", async () => {
  const receive = receiver({ namespace: "/", receive: () => undefined, countTargets: () => 1_000_000 });
  const send = (): Promise<string> => receive("x".repeat(12_000_000));
  void receive("uses up the turn");
  expect(await Promise.all([send(), send(), send()])).toEqual(["resolved", "resolved", "backpressure"]);
  expect(await send()).toBe("resolved");
});

test("with a raised messageBytesMax, an event of 40 MB leaves room for the next one", async () => {
  const local = { namespace: "/", receive: () => undefined, countTargets: () => 1_000_000 };
  const receive = receiver(local, { messageBytesMax: 50_000_000 });
  void receive("uses up the turn");
  expect(await Promise.all([receive("x".repeat(40_000_000)), receive("short")])).toEqual([
    "resolved",
    "resolved",
  ]);
});

test("a raised messageBytesMax keeps the difference between two budgets", () => {
  const { cluster } = recorder();
  const raised = { ...cluster, node: { ...cluster.node, options: { messageBytesMax: 50_000_000 } } };
  const [sender, receiver] = [budgetOf(raised, 64_000_000), budgetOf(raised, 32_000_000)];
  expect(sender.bytesMax - receiver.bytesMax).toBe(32_000_000);
});

test("the memory overhead of each waiting batch counts towards the limit for waiting events", async () => {
  let targets = 1_000_000;
  const receive = receiver({ namespace: "/", receive: () => undefined, countTargets: () => targets });
  void receive("uses up the turn");
  // The long batch leaves about 50,000 bytes free. The short batches have less than 10,000 bytes in total.
  const outcomes = [receive("x".repeat(33_500_000)), ...Array.from({ length: 200 }, () => receive("short"))];
  targets = 0;
  expect(new Set(await Promise.all(outcomes))).toEqual(new Set(["resolved", "backpressure"]));
});

test("events that are handled at once do not count towards the limit for waiting events", async () => {
  const receive = receiver({ namespace: "/", receive: () => undefined });
  const send = (): Promise<string> => receive("x".repeat(17_000_000));
  expect(await Promise.all([send(), send()])).toEqual(["resolved", "resolved"]);
});

test("a handled event does not count towards the limit for waiting events, even if it has used up the turn", async () => {
  const receive = receiver({ namespace: "/", receive: () => undefined, countTargets: () => 1_000_000 });
  const send = (): Promise<string> => receive("x".repeat(17_000_000));
  expect(await Promise.all([send(), send()])).toEqual(["resolved", "resolved"]);
});

test("events that affect no local client also count towards the budget of a turn", async () => {
  let received = 0;
  const receive = receiver({ namespace: "/", receive: () => void received++ });
  const outcome = receive(...Array<string>(10_001).fill("event"));
  expect(received).toBe(10_000);
  await outcome;
  expect(received).toBe(10_001);
});

test("a burst of events with slow listeners is handled over several turns of the event loop", async () => {
  let received = 0;
  // Each listener takes 60 ms.
  const receive = receiver({ namespace: "/", receive: () => void received++ }, { now: () => received * 60 });
  const outcome = receive("1", "2", "3");
  expect(received).toBeLessThan(3);
  await outcome;
  expect(received).toBe(3);
});

test("an answer that fails while its batch waits for the next turn causes no unhandled rejection", async () => {
  const failure = new FlotillaError("malformed", "cannot answer");
  const receive = receiver({
    namespace: "/",
    receive: () => Promise.reject(failure),
    countTargets: () => 1_000_000,
  });
  expect(await receive("first", "second")).toBe("malformed");
});

test("a busy node's own events do not crowd out the events of other servers", async () => {
  const sim = new SimCluster(1);
  const { cluster } = await sim.node("a");
  await sim.whole();
  const received: string[] = [];
  const receive = (message: string): void => void received.push(message.trim());
  const servers = new LocalServers<string>(cluster);
  const id = servers.join({ namespace: "/", receive, countTargets: () => 1_000_000 });
  const fromOther = (...messages: string[]): Promise<unknown> =>
    cluster.requestNodes("socket.io", encodeCbor(messages.map((each) => [0, "/", encodeValue(each), id])));
  const first = fromOther("1", "2");
  servers.tell(id, "/", "x".repeat(17_000_000));
  await sim.settle(Promise.all([first, fromOther("3".padEnd(17_000_000))]));
  await sim.stop();
  expect(received).toEqual(["1", "2", "3"]);
});

test("a busy node gets the answers of other nodes without waiting for its own backlog", async () => {
  const sim = new SimCluster(1);
  const [a, b] = [await sim.node("a"), await sim.node("b")];
  await sim.whole();
  // The timers of this clock never fire, so node a never works off its backlog.
  const clock = { ...systemClock, timer: () => ({ cancel: () => {} }) };
  const { nodeId, onNodeRequest, requestNode, requestNodes } = a.cluster;
  const node = { ...recorder().cluster.node, clock };
  const busy = new LocalServers<string>({ nodeId, onNodeRequest, requestNode, requestNodes, node });
  const busyId = busy.join({ namespace: "/", receive: () => undefined, countTargets: () => 1_000_000 });
  const idle = new LocalServers<string>(b.cluster);
  idle.tell(idle.join({ namespace: "/", receive: () => "answer" }), "/", "event");
  await sim.clock.advance(100);
  const answers = await sim.settle(busy.ask(busyId, "/", "question", 1_000));
  await sim.stop();
  expect(answers).toEqual({ answers: ["answer"], silent: 0, lost: [] });
});

test("a message reaches the other servers of its own node, but not its sender", async () => {
  const sim = new SimCluster(1);
  const { cluster } = await sim.node("a");
  await sim.whole();
  const servers = new LocalServers<string>(cluster);
  const id = servers.join({ namespace: "/", receive: () => "sender" });
  servers.join({ namespace: "/", receive: () => "other" });
  const { answers } = await sim.settle(servers.ask(id, "/", "question", 1_000));
  await sim.stop();
  expect(answers).toEqual(["other"]);
});

test("a call logs a warning if another node refuses it because its backlog is full", async () => {
  const { cluster } = recorder();
  const warnings: string[] = [];
  // This is how the caller sees any error that the other node's handler throws.
  const refusal = new FlotillaError(
    "handler-failed",
    "cannot get a reply: the handler of the request failed",
  );
  const servers = new LocalServers<string>({
    ...cluster,
    node: { ...cluster.node, logger: { ...silentLogger, warn: (text) => void warnings.push(text) } },
    requestNodes: () => Promise.resolve(new Map([["b", refusal]])),
  });
  servers.tell(1, "/", "event");
  await servers.ask(1, "/", "question", 1_000);
  expect(warnings).toEqual(["answers of other Socket.IO servers are missing"]);
});
