import { expect, test } from "bun:test";
import { startChild } from "../support/child.ts";
import { commandFor, ROOT } from "../support/runtimes.ts";

function startWithGc(file: string): ReturnType<typeof startChild> {
  const [command, args] = commandFor("node", `${ROOT}/test/cluster/${file}`, []);
  return startChild(command, ["--expose-gc", ...args]);
}

test("a node frees the long replies that it cannot send to a client that never reads", async () => {
  await using child = startWithGc("reply_memory.ts");
  const [, kept] = await child.waitFor(/(\d+) replies/);
  // All 100 replies are sent in one turn of the event loop. The outbox accepts up to `BURST_BYTES_MAX` bytes
  // of such a burst, so about a third of the replies stay in memory.
  expect(Number(kept)).toBeLessThan(50);
}, 30_000);

test("the reply cache stays within 32 MiB if all requests arrive before the first reply", async () => {
  await using child = startWithGc("reply_cache_memory.ts");
  const [, kept] = await child.waitFor(/(\d+) replies/);
  expect(Number(kept)).toBeLessThan(35);
}, 30_000);

test(
  "a node that queues a short message for a stalled client frees the packet in which the message arrived",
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
