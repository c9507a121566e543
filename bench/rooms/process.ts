/**
 * A worker process of the benchmark, which `trial.ts` starts as `process.ts ROLE ORDER`. ROLE is `clients` or
 * the name of a contender, and ORDER is a `ServerOrder` or `ClientsOrder` as JSON.
 *
 * The `clients` process makes the first server publish by sending bytes to that server's control port. The
 * value of each byte is the number of messages to publish in one turn of the event loop.
 */
import { connect, createServer, type Socket } from "node:net";
import process from "node:process";
import { percentile } from "../support/numbers.ts";
import { connectRawClients, type RawClients } from "../support/raw_clients.ts";
import type { RawFrame, RawSocket } from "../support/raw_socket.ts";
import { calibratedClock } from "../support/wall_clock.ts";
import { cpuMs, serveCommands } from "../support/worker.ts";
import { type Contender, type ServerOptions, startServer } from "./contenders.ts";

export interface ServerOrder extends ServerOptions {
  readonly payloadBytes: number;
}

export interface ServerReady {
  readonly peerUrl: string;
  readonly clientUrl: string;
  readonly controlPort: number;
}

export interface ClientsOrder {
  readonly clientUrls: readonly string[];
  readonly controlPort: number;
  readonly clients: number;
  readonly payloadBytes: number;
}

/** Settings for publishing as fast as the clients receive the messages. */
export interface FullOrder {
  /** How many publications are made in one turn of the event loop. */
  readonly perTurn: number;
  /** The maximum number of bursts in flight to the clients. A burst is `perTurn` publications. */
  readonly window: number;
  readonly ms: number;
}

export interface Full {
  readonly deliveries: number;
  readonly ms: number;
}

/** Settings for publishing at a fixed rate. */
export interface PacedOrder {
  readonly perTurn: number;
  readonly turns: number;
  readonly intervalMs: number;
}

/** The time from the call of `publish` to the arrival at a client, in milliseconds. */
export interface Latency {
  readonly p50: number;
  readonly p99: number;
}

const HOST = "127.0.0.1";
const ARRIVAL_MS_MAX = 30_000;
const POLL_MS = 1;
/**
 * The length of the timestamp at the start of each message. The timestamp is the time of publication, in
 * microseconds since the Unix epoch.
 */
const TIME_DIGITS = 16;
/** The length of `42["m","`, which precedes the text in each Socket.IO frame. */
const SOCKET_IO_PREFIX = 8;
const now = calibratedClock();

const [role = "", order = "{}"] = process.argv.slice(2);
if (role === "clients") await beClients(JSON.parse(order));
else await beServer(role as Contender, JSON.parse(order));

async function beServer(contender: Contender, { payloadBytes, ...options }: ServerOrder): Promise<void> {
  const server = await startServer(contender, options);
  const padding = "x".repeat(payloadBytes - TIME_DIGITS);
  const publish = (publications: number): void => {
    for (let count = 0; count < publications; count++) {
      server.publish(String(Math.round(now() * 1_000)) + padding);
    }
  };
  const control = createServer((socket) =>
    socket.on("data", (turns: Uint8Array) => {
      for (const publications of turns) setImmediate(publish, publications);
    })
  );
  await new Promise<void>((resolve) => control.listen(0, HOST, resolve));
  const address = control.address();
  const controlPort = typeof address === "object" && address !== null ? address.port : 0;
  const { peerUrl, clientUrl } = server;
  await serveCommands({ peerUrl, clientUrl, controlPort } satisfies ServerReady, { cpuMs }, server.stop);
}

async function beClients(order: ClientsOrder): Promise<void> {
  const { clientUrls, controlPort, clients, payloadBytes } = order;
  let arrived = 0;
  let joined = 0;
  let latencies: number[] | undefined;
  const heard = (message: RawFrame, socket: RawSocket | undefined): void => {
    if (message.length < payloadBytes) {
      if (answerSocketIo(message, socket)) joined++;
      return;
    }
    arrived++;
    latencies?.push(now() - timeIn(message) / 1_000);
  };
  const all: RawClients[] = [];
  for (const [index, url] of clientUrls.entries()) {
    const ids = Array.from(
      { length: Math.ceil((clients - index) / clientUrls.length) },
      (_, client) => `client-${index}-${client}`,
    );
    all.push(await connectRawClients(url, ids, heard, SOCKET_IO_PREFIX + TIME_DIGITS));
  }
  const isSocketIo = clientUrls[0]?.includes("socket.io") === true;
  await until(() => !isSocketIo || joined === clients, () => `${joined} of ${clients} clients have joined`);
  const control = await new Promise<Socket>((resolve) => {
    const socket = connect(controlPort, HOST, () => resolve(socket.setNoDelay(true)));
  });

  /**
   * Waits until every client has received `publications` more messages. `before` is the value of `arrived`
   * before they were published.
   */
  const arrivedAll = (before: number, publications: number): Promise<void> =>
    until(() => arrived - before >= publications * clients, () => {
      const closed = all.reduce((sum, each) => sum + each.closed, 0);
      const missing = publications * clients - (arrived - before);
      return `${missing} messages of ${publications} publications are missing; ${closed} clients were closed`;
    });

  await serveCommands({}, {
    cpuMs,
    async full({ perTurn, window, ms }: FullOrder): Promise<Full> {
      const [before, began] = [arrived, now()];
      let turns = 0;
      while (now() < began + ms) {
        for (; turns < window + Math.floor((arrived - before) / (clients * perTurn)); turns++) {
          control.write(Uint8Array.of(perTurn));
        }
        await new Promise((resolve) => setImmediate(resolve));
      }
      await arrivedAll(before, turns * perTurn);
      return { deliveries: arrived - before, ms: now() - began };
    },
    async paced({ perTurn, turns, intervalMs }: PacedOrder): Promise<Latency> {
      const before = arrived;
      const measured = latencies = [];
      for (let turn = 1; turn <= turns; turn++) {
        control.write(Uint8Array.of(perTurn));
        await new Promise((resolve) => setTimeout(resolve, intervalMs));
        await arrivedAll(before, turn * perTurn);
      }
      latencies = undefined;
      return { p50: percentile(measured, 0.5), p99: percentile(measured, 0.99) };
    },
  }, async () => {
    for (const each of all) each.close();
  });
}

async function until(isDone: () => boolean, problem: () => string): Promise<void> {
  const deadline = now() + ARRIVAL_MS_MAX;
  while (!isDone()) {
    if (now() > deadline) throw new Error(problem());
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}

/** Parses the timestamp at the start of a message, in microseconds since the Unix epoch. */
function timeIn({ kept, length }: RawFrame): number {
  const start = kept[0] === "4".charCodeAt(0) && length > kept.byteLength ? SOCKET_IO_PREFIX : 0;
  let time = 0;
  for (let at = start; at < start + TIME_DIGITS; at++) time = time * 10 + ((kept[at] ?? 0) - 48);
  return time;
}

/** Answers the handshake and the pings of a Socket.IO server. Returns true when the client has joined. */
function answerSocketIo({ kept }: RawFrame, socket: RawSocket | undefined): boolean {
  const [engineOpened, ping, message] = ["0", "2", "4"].map((type) => type.charCodeAt(0));
  if (kept[0] === engineOpened) socket?.write(masked("40"));
  if (kept[0] === ping) socket?.write(masked("3"));
  return kept[0] === message;
}

/** Encodes a text frame. Clients must mask their frames, and an all-zero mask leaves the text unchanged. */
function masked(text: string): Uint8Array<ArrayBuffer> {
  const bytes = new TextEncoder().encode(text);
  return Uint8Array.of(0x81, 0x80 + bytes.byteLength, 0, 0, 0, 0, ...bytes);
}
