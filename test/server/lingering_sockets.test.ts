/** Bun keeps the buffers of closed sockets for a while. `listen()` must leave memory for them. */
import process from "node:process";
import { afterEach, describe, expect, test } from "bun:test";
import type { ServerLimits } from "../../src/server/sockets/limits.ts";
import { SimClock } from "../support/sim_clock.ts";
import { until } from "../support/until.ts";
import { AdapterFixture, MESSAGE_BYTES_MAX, type Served } from "./adapter_fixture.ts";
import { RawClient } from "./raw_client.ts";

/** Enough for four clients. */
const MEMORY_BYTES = 9 * MESSAGE_BYTES_MAX;

describe.skipIf(!("Bun" in globalThis))("closed sockets on Bun", () => {
  const { constrainedMemory, memoryUsage: { rss } } = process;
  const clock = new SimClock();
  const clients: RawClient[] = [];
  let fixture: AdapterFixture;

  afterEach(async () => {
    process.constrainedMemory = constrainedMemory;
    process.memoryUsage.rss = rss;
    for (const client of clients.splice(0)) client.destroy();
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

  /** Sends 16 MB to a new client that does not read. */
  async function download(): Promise<{ client: RawClient; served: Served; isSent: boolean }> {
    const { client, served } = await fixture.raw("/plain");
    clients.push(client);
    client.pause();
    const isSent = served.socket.send(new Uint8Array(16_000_000));
    // The outbox also reads the buffer's size after each message.
    if (isSent) expect(served.socket.bufferedBytes).toBeGreaterThan(MEMORY_BYTES / 8);
    return { client, served, isSent };
  }

  async function abandonDownload(end = (client: RawClient) => client.sendClose(1000)): Promise<void> {
    const { client, served } = await download();
    end(client);
    await until("the socket has closed", () => served.closes.length === 1);
  }

  test("for 16 s after closed sockets have filled the memory, the server drops clients that are sent a long message", async () => {
    await start(0.8);
    await abandonDownload();
    await clock.advance(15_000);
    const { served, isSent } = await download();
    expect(isSent).toBe(false);
    await until("the socket has closed", () => served.closes.length === 1);
    await clock.advance(1_000);
    expect((await download()).isSent).toBe(true);
  });

  test("clients get short messages while closed sockets fill the memory", async () => {
    await start(0.8);
    await abandonDownload();
    const { served, received } = await fixture.standard("/plain");
    served.socket.send(new Uint8Array(500_000));
    await until("the message has arrived", () => received.length === 1);
  });

  test("clients still get long messages after an abandoned download if enough memory is free", async () => {
    await start(0.7);
    await abandonDownload();
    expect((await download()).isSent).toBe(true);
  });

  test("clients still get long messages after another client has reset its connection during a download", async () => {
    await start(0.8);
    await abandonDownload((client) => client.destroy());
    expect((await download()).isSent).toBe(true);
  });

  test("closed sockets do not count as connections if limits.connections is above its default", async () => {
    await start(0.8, { connections: 5 });
    expect(await statuses()).not.toContain(503);
  });
});
