/**
 * A simulated cluster for tests of streams, with data sources and a check that finished streams leave nothing
 * behind.
 */
import { Buffer } from "node:buffer";
import { expect } from "bun:test";
import type { ClusterOptions } from "../../src/node/options.ts";
import { type Bytes, concatBytes, utf8 } from "../../src/lib/bytes.ts";
import { FlotillaError, reasonOf } from "../../src/lib/errors.ts";
import type { StreamResult } from "../../src/delivery/stream/contract.ts";
import type { StreamData } from "../../src/delivery/stream/cutter.ts";
import type { MemoryHubOptions } from "../../transports/memory.ts";
import type { FakeSdk } from "./fake_sdk.ts";
import { SimCluster, type SimClusterNode } from "./sim_cluster.ts";

/** Rows for `describe.each()`: where the client is connected, and how many nodes the cluster has. */
export const PLACES = [["on another node", 2], ["on the caller's own node", 1]] as const;

const IDLE = { calls: 0, streams: 0, connections: 0, reservedBytes: 0, watches: 0 };

export interface WorldOptions extends Partial<ClusterOptions> {
  readonly nodes?: never;
  readonly seed?: number;
  readonly hub?: Omit<MemoryHubOptions, "clock" | "random">;
}

export class StreamWorld {
  readonly sim: SimCluster;
  #idleTimers = Infinity;

  private constructor(sim: SimCluster) {
    this.sim = sim;
  }

  /** Starts `count` connected nodes. */
  static async of(
    count: number,
    { seed = 1, hub = {}, ...options }: WorldOptions = {},
  ): Promise<StreamWorld> {
    const world = new StreamWorld(new SimCluster(seed, hub));
    for (const nodeId of ["a", "b", "c"].slice(0, count)) {
      await world.sim.node(nodeId, options);
    }
    await world.sim.whole();
    return world;
  }

  /** The node that sends the streams. */
  get a(): SimClusterNode {
    return this.node(0);
  }

  /** The node that the clients connect to: the second node, or the only one. */
  get b(): SimClusterNode {
    return this.node(Math.min(1, this.sim.nodes.length - 1));
  }

  node(index: number): SimClusterNode {
    return this.sim.nodes[index] as SimClusterNode;
  }

  /**
   * Waits until all nodes know all clients. Then counts the timers of the idle cluster, as the baseline for
   * `expectNothingLeft()`. Call this after the clients have connected.
   */
  async ready(): Promise<void> {
    await this.sim.clock.advance(3_000);
    this.#idleTimers = 0;
    for (let look = 0; look < 40; look++) {
      this.#idleTimers = Math.max(this.#idleTimers, this.sim.clock.timers);
      await this.sim.clock.advance(50);
    }
  }

  run<Value>(promise: Promise<Value>, limitMs?: number): Promise<Value> {
    return this.sim.settle(promise, limitMs);
  }

  async until(predicate: () => boolean, limitMs?: number): Promise<void> {
    await this.sim.clock.runUntil(predicate, limitMs);
  }

  /** Expects that finished streams have released everything: no streams, queued bytes or timers remain. */
  async expectNothingLeft(limitMs = 100): Promise<void> {
    await this.sim.clock.advance(limitMs);
    for (const { cluster } of this.sim.nodes) {
      const { streams, queuedBytes } = cluster.stats();
      const what = { nodeId: cluster.nodeId, streams, queuedBytes };
      expect(what).toEqual({ nodeId: cluster.nodeId, streams: IDLE, queuedBytes: 0 });
    }
    // When a deadline is cancelled, its timer stays set. Wait until all such timers have fired.
    const leftTimers = (): boolean => this.sim.clock.timers > this.#idleTimers;
    await this.until(() => !leftTimers(), 70_000);
  }
}

/**
 * Starts `count` nodes and connects two clients in total: `plain` (a plain WebSocket) and `sdk` (an SDK
 * client).
 */
export async function both(
  count: number,
  options: WorldOptions = {},
): Promise<{ readonly world: StreamWorld; readonly sdk: FakeSdk }> {
  const world = await StreamWorld.of(count, options);
  world.b.connect("plain");
  const sdk = world.b.connectSdk("sdk");
  await world.ready();
  return { world, sdk };
}

/** A readable stream for tests that records how it was read. */
export class Source {
  readonly readable: ReadableStream<StreamData>;
  pulledBytes = 0;
  /** The message of the error with which the stream was cancelled. */
  cancelled: string | undefined;
  /** The error with which the stream was cancelled. */
  reason: unknown;
  /** Whether the stream was read to its end or has failed. */
  ended = false;
  #fail: (error: unknown) => void = () => {};

  /**
   * Yields the values of `parts`. A promise is awaited first, an Error makes the stream fail, and `SILENCE`
   * makes it stall. Other values are passed on unchecked, so that tests can send invalid data.
   */
  constructor(parts: Iterable<unknown>) {
    const iterator = parts[Symbol.iterator]();
    this.readable = new ReadableStream({
      start: (controller) => void (this.#fail = (error) => controller.error(error)),
      pull: async (controller) => {
        const next = iterator.next();
        this.ended = next.done === true || next.value instanceof Error;
        if (next.done === true) return controller.close();
        if (next.value instanceof Error) return controller.error(next.value);
        // This promise never settles, so the stream neither yields more data nor ends.
        if (next.value === SILENCE) return await new Promise<void>(() => {});
        const value: unknown = await next.value;
        if (this.cancelled !== undefined) return;
        if (value instanceof Uint8Array) this.pulledBytes += value.byteLength;
        controller.enqueue(value as StreamData);
      },
      cancel: (reason) => {
        this.cancelled = reasonOf(reason);
        this.reason = reason;
      },
    }, { highWaterMark: 0 });
  }

  fail(error: unknown): void {
    this.#fail(error);
  }
}

/** A sentinel that makes a `Source` stall: it yields no more data and never ends. */
export const SILENCE: unique symbol = Symbol("silence");

/** Returns pseudorandom bytes, so that tests notice data that is shifted, repeated or out of order. */
export function pattern(length: number, seed = 0): Bytes {
  const words = new Uint32Array(Math.ceil(length / 4));
  let state = (seed * 2_654_435_761 + 12_345) >>> 0;
  for (let at = 0; at < words.length; at++) {
    words[at] = state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
  }
  return new Uint8Array(words.buffer, 0, length);
}

/** Cuts `whole` into parts of `size` bytes. */
export function* parts(whole: Bytes, size: number): Generator<Bytes> {
  for (let at = 0; at < whole.byteLength; at += size) yield whole.subarray(at, at + size);
}

/** Yields `count` parts of `size` zero bytes, each created on demand. */
export function* zeros(count: number, size = 65_536): Generator<Bytes> {
  for (let index = 0; index < count; index++) yield new Uint8Array(size);
}

/** Yields `bytes` bytes every 20 ms, without end. */
export function* endless(world: StreamWorld, bytes = 5_000): Generator<unknown> {
  const data = new Uint8Array(bytes);
  for (;;) yield new Promise((resolve) => void world.sim.clock.timer(20, () => resolve(data)));
}

/** Waits for a call to settle. Returns its outcome, or "rejects" followed by the error code. */
export async function cameTo(
  call: Promise<StreamResult>,
): Promise<{ readonly what: string; readonly cause: unknown; readonly reason: string }> {
  try {
    const { outcome, reason = "" } = await call;
    return { what: outcome, cause: undefined, reason };
  } catch (thrown) {
    if (!(thrown instanceof FlotillaError)) throw thrown;
    return { what: `rejects ${thrown.code}`, cause: thrown.cause, reason: thrown.message };
  }
}

/** Joins the messages that a client received into one byte array. */
export function received(data: readonly (string | Bytes)[]): Bytes {
  return concatBytes(...data.map((each) => typeof each === "string" ? utf8(each) : each));
}

/** Asserts that two byte arrays are equal, without printing them on failure: they may be megabytes long. */
export function expectBytes(actual: Bytes, wanted: Bytes): void {
  expect(actual.byteLength).toBe(wanted.byteLength);
  expect(Buffer.compare(actual, wanted)).toBe(0);
}
