import { Buffer } from "node:buffer";
import { expect, test } from "bun:test";
import { decodeCbor } from "../../../src/lib/codec/cbor.ts";
import { FlotillaError } from "../../../src/lib/errors.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { Acknowledgements } from "../../../src/addons/socket_io/acknowledgements.ts";
import type { AdapterCluster } from "../../../src/addons/socket_io/local_servers.ts";
import { SimCluster } from "../../support/sim_cluster.ts";
import { longTest } from "../../support/long_test.ts";

const NO_EVENTS = { sendBatch: () => Promise.resolve(), caughtUpWith: () => Promise.resolve() };

/** Starts the nodes a and b. Node b sends the acknowledgements, and node a expects them. */
async function twoNodes() {
  const sim = new SimCluster(1);
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (text: string) => void warnings.push(text) };
  const [a, b] = [await sim.node("a"), await sim.node("b", { logger })];
  await sim.whole();
  /** The number of acknowledgements in each request. */
  const batches: number[] = [];
  /** Errors to inject. Each request removes the first error, if there is one, and rejects with it. */
  const failures: Error[] = [];
  const { nodeId, node, onNodeRequest, requestNodes } = b.cluster;
  const requestNode: AdapterCluster["requestNode"] = (to, topic, data, options) => {
    batches.push((decodeCbor(data as Uint8Array) as unknown[]).length);
    const failure = failures.shift();
    return failure === undefined ? b.cluster.requestNode(to, topic, data, options) : Promise.reject(failure);
  };
  const sender = new Acknowledgements(
    { nodeId, node, onNodeRequest, requestNode, requestNodes },
    NO_EVENTS,
  );
  const receiver = new Acknowledgements(a.cluster, NO_EVENTS);
  const received: unknown[] = [];
  const eventId = receiver.expect((value) => void received.push(value));
  const send = (value: unknown, id = eventId): void => sender.send("a", id, value);
  const finish = async (): Promise<void> => {
    await sim.settle(b.cluster.shutdown());
    await sim.stop();
  };
  return { sender, receiver, send, finish, received, batches, failures, warnings };
}

test("acknowledgements that arrive while a request is in flight share the next request", async () => {
  const { send, finish, received, batches } = await twoNodes();
  const numbers = Array.from({ length: 100 }, (_, number) => number);
  for (const number of numbers) await Promise.resolve(send(number));
  await finish();
  expect(received).toEqual(numbers);
  expect(batches).toEqual([1, 99]);
});

test("an acknowledgement that is too deeply nested to encode does not block later acknowledgements", async () => {
  const { send, finish, received } = await twoNodes();
  let nested: unknown = [];
  for (let level = 0; level < 400_000; level++) nested = [nested];
  for (const value of [1, nested, 2]) send(value);
  await finish();
  expect(received).toEqual([1, 2]);
});

test("an acknowledgement may be nested 256 levels deep, but no deeper", async () => {
  const { send, finish, received } = await twoNodes();
  const nested = (levels: number): unknown => JSON.parse("[".repeat(levels) + "]".repeat(levels));
  for (const levels of [257, 256]) send(nested(levels));
  await finish();
  expect(received).toEqual([nested(256)]);
});

test("large acknowledgements are split across requests to stay within the request size limit", async () => {
  const { send, finish, batches } = await twoNodes();
  for (const bytes of [400_000, 400_000, 400_000, 2_000_000, 1]) send(Buffer.alloc(bytes));
  await finish();
  expect(batches).toEqual([2, 1, 1, 1]);
});

test("a callback that throws or was forgotten does not affect the other acknowledgements of its request", async () => {
  const { receiver, send, finish, received } = await twoNodes();
  const failing = receiver.expect(() => {
    throw new Error("no luck");
  });
  const forgotten = receiver.expect((value) => void received.push(value));
  receiver.forget(forgotten);
  send(1, failing);
  send(2, forgotten);
  send(3);
  await finish();
  expect(received).toEqual([3]);
});

test("if the node's queue refuses a request, a warning is logged, and later acknowledgements still arrive", async () => {
  const { send, finish, received, failures, warnings } = await twoNodes();
  failures.push(new FlotillaError("backpressure", "cannot send"));
  await Promise.resolve(send(1));
  send(2);
  await finish();
  expect(received).toEqual([2]);
  expect(warnings).toEqual(["acknowledgements for another Socket.IO server were lost"]);
});

longTest(
  "acknowledgements are dropped with a warning while 64 MiB of them wait for the same node",
  async () => {
    const { sender, send, finish, received, warnings } = await twoNodes();
    const long = Buffer.alloc(34_000_000);
    for (let count = 0; count < 2; count++) sender.send("gone", "event", long);
    expect(warnings).toEqual(["acknowledgements for another Socket.IO server were lost"]);
    send(1);
    await finish();
    expect(received).toEqual([1]);
  },
);
