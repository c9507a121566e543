/** Tests a node's memory use. Each test runs a program that either can call `gc()` or has a small heap. */
import { expect, test } from "bun:test";
import { startChild } from "../support/child.ts";
import { commandFor, ROOT } from "../support/runtimes.ts";

function startWithGc(file: string, runtime: "node" | "deno" = "node"): ReturnType<typeof startChild> {
  const [command, args] = commandFor(runtime, `${ROOT}/test/node/${file}`);
  if (runtime === "deno") return startChild(command, args, { env: { DENO_V8_FLAGS: "--expose-gc" } });
  return startChild(command, ["--expose-gc", ...args]);
}

/** Compiled code is in the heap too, and a background thread adds it at a different moment in each run. */
function startWithoutCompilers(file: string): ReturnType<typeof startChild> {
  const [command, args] = commandFor("node", `${ROOT}/test/node/${file}`);
  return startChild(command, ["--expose-gc", "--no-opt", "--no-maglev", "--no-sparkplug", ...args]);
}

function startWithHeap(file: string, megabytes: number): ReturnType<typeof startChild> {
  const [command, args] = commandFor("node", `${ROOT}/test/node/${file}`);
  return startChild(command, [`--max-old-space-size=${megabytes}`, ...args]);
}

test("a node frees the long replies that it cannot send to a client that never reads", async () => {
  await using child = startWithGc("reply_memory.ts");
  const [, kept] = await child.waitFor(/(\d+) replies/);
  // The node sends all 100 replies in one burst. About a third of them fit into `BURST_BYTES_MAX` and stay in
  // the outbox. The rest must be freed.
  expect(Number(kept)).toBeLessThan(50);
}, 30_000);

test(
  "a node keeps the info of a member as text, because parsed JSON can be twenty times as large",
  async () => {
    await using child = startWithGc("info_memory.ts");
    const [, connected, disconnected] = await child.waitFor(/(-?\d+) bytes while connected, (-?\d+) in/);
    expect(Math.max(Number(connected), Number(disconnected))).toBeLessThan(12_000);
  },
  30_000,
);

test(
  "a node keeps the members' info as text while it builds a list for a client or for HTTP, with or without presence",
  async () => {
    await using child = startWithHeap("list_memory.ts", 128);
    expect((await child.waitFor(/room: (.*HTTP)/))[1]).toBe("10000 for a client, 10000 over HTTP");
    expect((await child.waitFor(/news: (.*HTTP)/))[1]).toBe("10000 for a client, 10000 over HTTP");
  },
  30_000,
);

test("a node keeps the members' info as text until it calls a `leave` listener", async () => {
  await using child = startWithHeap("leave_memory.ts", 128);
  expect((await child.waitFor(/(\d+) members left/))[1]).toBe("10000");
}, 30_000);

test("a member list of 42 MB with short `info` values is encoded within a heap of 100 MB", async () => {
  await using child = startWithHeap("short_info_memory.ts", 100);
  expect((await child.waitFor(/(\d+) characters/))[1]).toBe("42000001");
}, 30_000);

test("the reply cache stays within 32 MiB during a burst of concurrent requests", async () => {
  await using child = startWithGc("reply_cache_memory.ts");
  const [, kept] = await child.waitFor(/(\d+) replies/);
  expect(Number(kept)).toBeLessThan(35);
}, 30_000);

test(
  "a paced result, such as a member list, does not stay in memory while later calls are waiting",
  async () => {
    await using child = startWithGc("paced_memory.ts");
    const [, kept] = await child.waitFor(/(\d+) of 50 results/);
    expect(Number(kept)).toBeLessThan(5);
  },
  30_000,
);

test(
  "a short message queued for a stalled client does not keep its whole packet in memory",
  async () => {
    await using child = startWithGc("packet_memory.ts");
    const [line] = await child.waitFor(/\{"publication".*\}/);
    const kept: Record<string, number> = JSON.parse(line as string);
    expect(Object.entries(kept).filter(([, bytes]) => bytes > 10_000)).toEqual([]);
  },
  30_000,
);

test("a short message in the buffer of a stalled socket does not keep a large buffer in memory", async () => {
  await using child = startWithGc("socket_memory.ts");
  const [line] = await child.waitFor(/\{"pooled".*\}/);
  const kept: Record<string, number> = JSON.parse(line as string);
  expect(Object.entries(kept).filter(([, bytes]) => bytes > 10_000)).toEqual([]);
}, 30_000);

test(
  "a node frees its closed connections, even with `rebalance` and a long `healthCheckIntervalMs`",
  async () => {
    await using child = startWithGc("connection_memory.ts");
    const [, kept] = await child.waitFor(/(\d+) connections/);
    expect(Number(kept)).toBeLessThan(10);
  },
  30_000,
);

test(
  "a subscribe request that waits for a silent peer keeps little memory",
  async () => {
    await using child = startWithoutCompilers("subscription_memory.ts");
    const [, kept] = await child.waitFor(/(-?\d+) bytes/);
    expect(Number(kept)).toBeLessThan(3_800);
  },
  30_000,
);

test("the subscriptions of a full node take less than a quarter of its memory", async () => {
  await using child = startWithGc("full_node_memory.ts");
  const [, percent] = await child.waitFor(/(\d+) percent/);
  expect(Number(percent)).toBeLessThan(25);
}, 30_000);

test("a node on Deno frees its failed attempts to reach a peer, a broker or a witness over TLS", async () => {
  await using child = startWithGc("dial_memory.ts", "deno");
  const [line] = await child.waitFor(/\{"peer".*\}/);
  const kept: Record<string, number> = JSON.parse(line as string);
  expect(Object.entries(kept).filter(([, bytes]) => bytes > 8_000)).toEqual([]);
}, 30_000);

test("a server on Deno soon frees the connections that closed before their TLS handshake", async () => {
  await using child = startWithGc("handshake_memory.ts", "deno");
  const [, kept] = await child.waitFor(/(-?\d+) bytes/);
  expect(Number(kept)).toBeLessThan(3_500);
}, 30_000);

test("the CBOR encoder frees its buffer after a long value, such as a Socket.IO event", async () => {
  await using child = startWithGc("cbor_memory.ts");
  const [, kept] = await child.waitFor(/(\d+) MB/);
  expect(Number(kept)).toBeLessThan(20);
}, 30_000);

test(
  "the error of a failed members() call does not keep later presence events in the SDK's memory",
  async () => {
    await using child = startWithGc("presence_event_memory.ts");
    const [, kept] = await child.waitFor(/(\d+) of 100 events/);
    expect(Number(kept)).toBeLessThan(5);
  },
  30_000,
);

test.each(["node", "deno"] as const)("a cancelled timer keeps no memory on %s", async (runtime) => {
  await using child = startWithGc("timer_memory.ts", runtime);
  expect(Number((await child.waitFor(/(-?\d+) bytes/))[1])).toBeLessThan(40);
}, 30_000);
