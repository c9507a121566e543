/**
 * A worker process of the benchmark, which `trial.ts` starts as `process.ts ROLE ORDER`. ROLE is owner,
 * source or clients, and ORDER is an `Order` as JSON.
 */
import process from "node:process";
import type { Bytes } from "../../src/lib/bytes.ts";
import { percentile } from "../support/numbers.ts";
import { PeakMemory } from "../support/peak_memory.ts";
import { calibratedClock } from "../support/wall_clock.ts";
import { cpuMs, serveCommands } from "../support/worker.ts";
import { type Contender, type Delivery, plainIds, SDK_ID, SMALL_BYTES } from "./contract.ts";

export interface Order {
  readonly contender: Contender;
  /**
   * The URL of the owner process, to which the source and the clients connect. Empty in the owner process.
   */
  readonly url: string;
  /** The number of clients without the SDK. The benchmark also connects one SDK client. */
  readonly clients: number;
  /** Each client's maximum read rate. 0: unlimited. */
  readonly bytesPerSecond: number;
}

export interface StreamOrder {
  readonly delivery: Delivery;
  /** The length of each stream. */
  readonly bytes: number;
  /** The number of concurrent streams, each to a different client. */
  readonly streams: number;
  /** Aborts the streams after this many milliseconds. 0: never. */
  readonly stopAfterMs: number;
  /** The interval at which small messages are sent while the streams are running. 0: none are sent. */
  readonly messageEveryMs: number;
}

/** The measurements of the process that sends the streams. */
export interface Streamed {
  /** The time from the start of the streams until all of them have finished at the source. */
  readonly ms: number;
  /** How many small messages were sent. */
  readonly messages: number;
}

/** The clients' measurements. */
export interface Reception {
  /** The time from the call that sends a small message to its arrival at the client. */
  readonly arrivalMsP50: number;
  readonly arrivalMsP99: number;
}

/** How long the last bytes may take to reach the clients after the streams have finished at the source. */
const ARRIVAL_MS_MAX = 20_000;
const POLL_MS = 1;

const [role = "", given = "{}"] = process.argv.slice(2);
const order = JSON.parse(given) as Order;
const isRelay = order.contender === "relay";
const memory = new PeakMemory();
const measuring = { cpuMs, begin: () => memory.begin(), grown: () => memory.end() };

switch (role) {
  case "owner":
    await beOwner();
    break;
  case "source":
    await beSource();
    break;
  case "clients":
    await beClients();
    break;
  default:
    throw new Error(`unknown role "${role}": must be owner, source or clients`);
}

// Each process loads only its own contender, so that the others do not count in its memory.

async function beOwner(): Promise<void> {
  const { peerUrl, clientUrl, stop } = isRelay
    ? await (await import("./relay.ts")).ownWithRelay()
    : await (await import("./flotilla.ts")).ownWithFlotilla(order.contender);
  await serveCommands({ peerUrl, clientUrl }, measuring, stop);
}

async function beSource(): Promise<void> {
  const ids = [...plainIds(order.clients), SDK_ID];
  const source = isRelay
    ? await (await import("./relay.ts")).sourceWithRelay(order.url, ids)
    : await (await import("./flotilla.ts")).sourceWithFlotilla(order.contender, order.url, ids);
  const now = calibratedClock();
  const stamped = (): Bytes => {
    const payload = new Uint8Array(SMALL_BYTES);
    new DataView(payload.buffer).setFloat64(0, now());
    return payload;
  };
  const stream = async (wanted: StreamOrder): Promise<Streamed> => {
    const { delivery, bytes, streams, stopAfterMs, messageEveryMs } = wanted;
    const stop = new AbortController();
    const stopping = stopAfterMs === 0 ? undefined : setTimeout(() => stop.abort(), stopAfterMs);
    const to = delivery === "framed" ? [SDK_ID] : plainIds(streams);
    const began = performance.now();
    const sent: Promise<void>[] = [];
    const messaging = messageEveryMs === 0 ? undefined : setInterval(() => {
      sent.push(source.message(to[0] ?? "", stamped()));
    }, messageEveryMs);
    const all = delivery === "framed" ? Array.from({ length: streams }, () => SDK_ID) : to;
    await Promise.all(all.map((id) => source.stream(id, bytes, delivery, stop.signal)));
    const ms = performance.now() - began;
    clearTimeout(stopping);
    clearInterval(messaging);
    await Promise.all(sent);
    return { ms, messages: sent.length };
  };
  await serveCommands({}, { ...measuring, stream }, () => source.stop());
}

async function beClients(): Promise<void> {
  const { StreamClient } = await import("./client.ts");
  const now = calibratedClock();
  let arrivalMs: number[] = [];
  const small = (payload: Bytes): void => {
    arrivalMs.push(now() - new DataView(payload.buffer, payload.byteOffset).getFloat64(0));
  };
  const { url: clientUrl, bytesPerSecond } = order;
  const clients = await Promise.all(
    [...plainIds(order.clients), SDK_ID].map((id) =>
      StreamClient.connect({ clientUrl, id, sdk: id === SDK_ID && !isRelay, bytesPerSecond, small })
    ),
  );
  const bytesOf = (): number => clients.reduce((sum, { bytes }) => sum + bytes, 0);
  let taken = 0;
  /**
   * Waits until `bytes` bytes and `messages` messages have arrived since the last call of `take()`, but at
   * most `ARRIVAL_MS_MAX`. Throws if more or fewer have arrived by then.
   */
  const take = async ({ bytes, messages }: { bytes: number; messages: number }): Promise<Reception> => {
    const deadline = performance.now() + ARRIVAL_MS_MAX;
    while ((bytesOf() < taken + bytes || arrivalMs.length < messages) && performance.now() < deadline) {
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
    const came = bytesOf() - taken;
    taken += came;
    if (came !== bytes || arrivalMs.length !== messages) {
      throw new Error(
        `${came} instead of ${bytes} bytes and ${arrivalMs.length} instead of ${messages} messages arrived`,
      );
    }
    const latencies = arrivalMs;
    arrivalMs = [];
    return { arrivalMsP50: percentile(latencies, 0.5), arrivalMsP99: percentile(latencies, 0.99) };
  };
  await serveCommands({}, { cpuMs, take }, async () => {
    for (const client of clients) client.close();
  });
}
