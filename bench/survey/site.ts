/** The two servers of one contender, with their Redis and their backend, and the ways in which rows reach them. */
import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { WebSocket } from "ws";
import { connect, type ConnectOptions, type FlotillaClient } from "../../src/client/mod.ts";
import { freePort } from "../../test/support/free_port.ts";
import { startRedis } from "../../test/support/redis.ts";
import { ROOT, type Runtime } from "../../test/support/runtimes.ts";
import { startOn, startTogether } from "../support/start.ts";
import { untilReady, type Worker } from "../support/worker.ts";
import { Arrivals } from "./arrivals.ts";
import { type Door, HOST, SECRET, type ServerOrder } from "./contract.ts";
import type { Job } from "./floor_server.ts";
import type { NodeCall } from "./node.ts";

export type CallName = NodeCall | Job;

export interface SiteOrder {
  readonly runtime: Runtime;
  readonly kind: "floor" | "embedded" | "engine";
  /** By how much the data that an operation does not touch are multiplied. */
  readonly scale: number;
  /** The process of `page.ts`. All sites share one, so that its code is equally warm for each. */
  readonly page: Worker;
  readonly profiles: string | undefined;
}

let lastName = 0;

/** Returns a name that no row has used yet. */
export function fresh(prefix: string): string {
  lastName++;
  return `${prefix}${lastName}`;
}

export class Site {
  readonly order: SiteOrder;
  /** Counts the events that the webhook has got. */
  readonly posted: Arrivals = new Arrivals();
  /** The processes of the servers and Redis. */
  pids: readonly number[] = [];
  /** Closes the clients that are opened from now on. */
  held: AsyncDisposableStack;
  #servers: readonly Worker[] = [];

  constructor(held: AsyncDisposableStack, order: SiteOrder) {
    this.held = held;
    this.order = order;
  }

  async start(): Promise<void> {
    const { runtime, kind, scale, profiles: folder } = this.order;
    const redis = kind === "embedded" ? undefined : this.held.use(await startRedis());
    const ports = [await freePort(), await freePort()];
    const backendUrl = await this.#startBackend();
    const file = `${ROOT}/bench/survey/${kind === "floor" ? "floor_server" : "node"}.ts`;
    const starts = ports.map((port, at) => {
      const args = [JSON.stringify({ port, ports, redisUrl: redis?.url, backendUrl } satisfies ServerOrder)];
      const profile = folder === undefined
        ? undefined
        : { folder, name: `${runtime}-${kind}-x${scale}-${at}` };
      return startOn({ runtime, file, args, profile, collectsAlone: true });
    });
    this.#servers = await startTogether(this.held, starts);
    this.pids = [...this.#servers, redis?.server].flatMap((each) => each?.pid ?? []);
    await untilReady(this.#servers);
  }

  /** Even numbers `at` are the first server, and odd ones the second. */
  url(at: number, path = "/ws", door: Door = "main", scheme = "ws"): string {
    return `${scheme}://${HOST}:${(this.#servers[at % 2]?.ready as Record<Door, number>)[door]}${path}`;
  }

  /** Lets a server make `times` calls for each name. Resolves with the number of calls. */
  async call(call: CallName, names: readonly string[], size: number, times = 1, at = 0): Promise<number> {
    await this.#servers[at]?.ask("repeat", { call, names, size, times });
    return names.length * times;
  }

  /** Runs a command on both servers. */
  async askAll(command: string, argument?: unknown): Promise<void> {
    await Promise.all(this.#servers.map((server) => server.ask(command, argument)));
  }

  async client(url: string, options: ConnectOptions = {}): Promise<FlotillaClient> {
    const client = await connect(url, { heartbeatTimeoutMs: 300_000, connectTimeoutMs: 60_000, ...options });
    this.held.defer(async () => void await client.close());
    return client;
  }

  async socket(url: string, hear: (text: string) => void): Promise<WebSocket> {
    const socket = new WebSocket(url).on("message", (data) => hear(String(data)));
    this.held.defer(() => socket.close());
    await once(socket, "open");
    return socket;
  }

  async http(method: string, path: string, body: string | null = null, type = "text/plain"): Promise<string> {
    const headers = { authorization: `Bearer ${SECRET}`, "content-type": type };
    const response = await fetch(this.url(0, path, "main", "http"), { method, headers, body });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`);
    return text;
  }

  async #startBackend(): Promise<string> {
    const port = await freePort();
    const server = createServer({ keepAliveTimeout: 60_000 }, async (request, response) => {
      const { events = [] } = await json(request) as { events?: unknown[] };
      this.posted.add(events.length);
      response.end('{"allow":true}');
    });
    await once(server.listen(port, HOST), "listening");
    this.held.use(server);
    return `http://${HOST}:${port}/`;
  }
}
