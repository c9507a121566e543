/** Bun keeps the buffers of closed sockets for a while. `listen()` must leave memory for them. */
import process from "node:process";
import { afterEach, describe, expect, test } from "bun:test";
import type { ServerLimits } from "../../src/server/limits.ts";
import { SimClock } from "../support/sim_clock.ts";
import { until } from "../support/until.ts";
import { AdapterFixture, MESSAGE_BYTES_MAX } from "./adapter_fixture.ts";
import { RawClient } from "./raw_client.ts";

/** Enough for four clients. */
const MEMORY_BYTES = 9 * MESSAGE_BYTES_MAX;

describe.skipIf(!("Bun" in globalThis))("closed sockets on Bun", () => {
  const { constrainedMemory, memoryUsage: { rss } } = process;
  const clock = new SimClock();
  let fixture: AdapterFixture;

  afterEach(async () => {
    process.constrainedMemory = constrainedMemory;
    process.memoryUsage.rss = rss;
    await fixture.listener.close();
  });

  async function start(usedShare: number, limits: ServerLimits = {}): Promise<void> {
    process.constrainedMemory = () => MEMORY_BYTES;
    process.memoryUsage.rss = () => usedShare * MEMORY_BYTES;
    fixture = await AdapterFixture.start(30_000, clock, limits);
  }

  /** Connects and disconnects six clients, one after the other. Returns their HTTP statuses. */
  async function statuses(): Promise<unknown[]> {
    const found: unknown[] = [];
    while (found.length < 6) {
      const client = await RawClient.connect(fixture.listener.port, "/plain");
      await until("the server has answered", () => client.status === 101 || client.status === 503);
      found.push(client.status);
      client.destroy();
      await until("the socket has closed", () => fixture.latest?.closes.length === 1);
    }
    return found;
  }

  test("closed sockets count as connections for 16 s while memory is short", async () => {
    await start(0.8);
    expect(await statuses()).toEqual([101, 101, 101, 101, 503, 503]);
    await clock.advance(15_000);
    expect(await statuses()).not.toContain(101);
    await clock.advance(1_000);
    expect(await statuses()).toContain(101);
  });

  test("closed sockets count as connections if the memory cannot be measured", async () => {
    await start(0);
    process.memoryUsage.rss = () => {
      throw new Error("too many open files");
    };
    expect(await statuses()).toContain(503);
  });

  test("closed sockets do not count as connections while enough memory is free", async () => {
    await start(0.7);
    expect(await statuses()).not.toContain(503);
  });

  test("closed sockets do not count as connections if limits.connections is above its default", async () => {
    await start(0.8, { connections: 5 });
    expect(await statuses()).not.toContain(503);
  });
});
