/**
 * A worker process of the benchmark, which `trial.ts` starts as `process.ts ROLE CONTENDER ORDER`. ROLE is
 * owner, sender or clients, and ORDER is an `Order` as JSON.
 */
import process from "node:process";
import { calibratedClock } from "../support/wall_clock.ts";
import { percentile } from "../support/numbers.ts";
import { cpuMs, serveCommands } from "../support/worker.ts";
import { contenderNamed } from "./contenders.ts";
import {
  connectionIdsOf,
  type Contender,
  type PacedRun,
  type Reception,
  type Sender,
  type Setup,
  type ThroughputRun,
} from "./contract.ts";

/** The settings of a worker process. */
export interface Order extends Setup {
  /** The owner's URL, for the sender and the clients. Empty for the owner itself. */
  readonly url: string;
  readonly connections: number;
  readonly payloadBytes: number;
}

export interface ThroughputOrder {
  /** The maximum number of calls in flight. */
  readonly window: number;
  readonly ms: number;
}

export interface PacedOrder {
  /** The interval between messages. */
  readonly intervalMs: number;
  readonly messages: number;
}

/** How long the last messages may take to reach the clients after they were reported as delivered. */
const ARRIVAL_MS_MAX = 10_000;

const [role = "", name = "", order = "{}"] = process.argv.slice(2);
const contender = await contenderNamed(name);
const settings = JSON.parse(order) as Order;
const connectionIds = connectionIdsOf(settings.connections);

switch (role) {
  case "owner":
    await beOwner(contender);
    break;
  case "sender":
    await beSender(contender);
    break;
  case "clients":
    await beClients(contender);
    break;
  default:
    throw new Error(`unknown role "${role}": must be owner, sender or clients`);
}

async function beOwner(contender: Contender): Promise<void> {
  const { peerUrl, clientUrl, stop } = await contender.own(settings);
  await serveCommands({ peerUrl, clientUrl }, { cpuMs }, stop);
}

async function beSender(contender: Contender): Promise<void> {
  const sender = await contender.sendTo(settings.url, connectionIds, settings);
  const now = calibratedClock();
  const { payloadBytes } = settings;
  const stamp = new Float64Array(1);
  const stampBytes = new Uint8Array(stamp.buffer);
  // Do not use `payload.buffer` here: on Bun, reading the `buffer` of a small array allocates an ArrayBuffer.
  const stamped = (): Uint8Array<ArrayBuffer> => {
    const payload = new Uint8Array(payloadBytes);
    stamp[0] = now();
    payload.set(stampBytes);
    return payload;
  };
  await serveCommands({}, {
    throughput: (order: ThroughputOrder) => atFullThroughput(sender, stamped, order),
    paced: (order: PacedOrder) => atSteadyPace(sender, stamped, order),
    sent: () => sender.sent?.() ?? null,
    async stream(bytes: number) {
      const began = performance.now();
      await sender.stream?.(connectionIds[0] ?? "", bytes);
      return sender.stream === undefined ? null : performance.now() - began;
    },
  }, () => sender.stop());
}

async function atFullThroughput(
  sender: Sender,
  payload: () => Uint8Array<ArrayBuffer>,
  { window, ms }: ThroughputOrder,
): Promise<ThroughputRun> {
  const began = performance.now();
  const cpuBefore = cpuMs();
  const end = began + ms;
  let messages = 0;
  const line = async (): Promise<void> => {
    while (performance.now() < end) {
      await sender.send(connectionIds[messages % connectionIds.length] ?? "", payload());
      messages++;
    }
  };
  await Promise.all(Array.from({ length: window }, line));
  return { messages, ms: performance.now() - began, cpuMs: cpuMs() - cpuBefore };
}

async function atSteadyPace(
  sender: Sender,
  payload: () => Uint8Array<ArrayBuffer>,
  { intervalMs, messages }: PacedOrder,
): Promise<PacedRun> {
  const answerMs: number[] = [];
  const send = async (connectionId: string): Promise<void> => {
    const called = performance.now();
    await sender.send(connectionId, payload());
    answerMs.push(performance.now() - called);
  };
  const sent: Promise<void>[] = [];
  for (let count = 0; count < messages; count++) {
    sent.push(send(connectionIds[count % connectionIds.length] ?? ""));
    await new Promise((resolve) => setTimeout(resolve, intervalMs));
  }
  await Promise.all(sent);
  return { messages, answerMsP50: percentile(answerMs, 0.5), answerMsP99: percentile(answerMs, 0.99) };
}

async function beClients(contender: Contender): Promise<void> {
  const now = calibratedClock();
  let arrivalMs: number[] = [];
  const stamp = new Float64Array(1);
  const stampBytes = new Uint8Array(stamp.buffer);
  const received = (payload: Uint8Array): void => {
    stampBytes.set(payload.subarray(0, stampBytes.byteLength));
    arrivalMs.push(now() - (stamp[0] ?? NaN));
  };
  const clients = await Promise.all(connectionIds.map((id) => contender.connect(settings.url, id, received)));
  /**
   * Waits until `expected` messages have arrived since the last call of `take()`, but at most
   * `ARRIVAL_MS_MAX`. Returns the latencies of the messages that have arrived.
   */
  const take = async (expected: number): Promise<Reception> => {
    const deadline = performance.now() + ARRIVAL_MS_MAX;
    while (arrivalMs.length < expected && performance.now() < deadline) {
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
    const taken = arrivalMs;
    arrivalMs = [];
    return {
      messages: taken.length,
      arrivalMsP50: percentile(taken, 0.5),
      arrivalMsP99: percentile(taken, 0.99),
    };
  };
  await serveCommands({}, { take, cpuMs }, async () => {
    for (const client of clients) client.close();
  });
}
