import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import type {
  Listener,
  ListenOptions,
  OpenSocket,
  RemoteAddress,
} from "../../src/server/sockets/contract.ts";
import type { ServerLimits } from "../../src/server/sockets/limits.ts";
import { clientSettings, listen } from "../../src/server/sockets/listen.ts";
import { type Clock, systemClock } from "../../src/lib/clock.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import type { Socket, SocketEvents } from "../../src/lib/net/socket.ts";
import { RawClient } from "./raw_client.ts";
import { until } from "../support/until.ts";

/** Returns a clock that runs `times` times as fast as the system's clock. */
export function fasterClock(times: number): Clock {
  return {
    now: () => systemClock.now() * times,
    wallTime: () => systemClock.wallTime(),
    timer: (delayMs, fire) => systemClock.timer(delayMs / times, fire),
  };
}

export const MESSAGE_BYTES_MAX: number = 2 * 1024 * 1024;

/** Records the events of one socket on the server. */
export class Served implements SocketEvents {
  readonly socket: Socket;
  readonly messages: (string | Uint8Array<ArrayBuffer>)[] = [];
  readonly closes: { code: number; reason: string }[] = [];
  drains = 0;
  onMessage: (data: string | Uint8Array<ArrayBuffer>) => unknown = () => undefined;
  onDrain: () => void = () => undefined;

  constructor(socket: Socket) {
    this.socket = socket;
  }

  message(data: string | Uint8Array<ArrayBuffer>): void {
    this.messages.push(data);
    return this.onMessage(data) as void;
  }

  drain(): void {
    this.drains += 1;
    this.onDrain();
  }

  close(code: number, reason: string): void {
    this.closes.push({ code, reason });
  }
}

const sharedResponse = new Response("the same for every request");

/**
 * Handlers that return something that cannot be sent as a response. TypeScript reports most of these errors,
 * but applications may be written in JavaScript.
 */
export const UNSENDABLE: Readonly<Record<string, () => unknown>> = {
  "/undefined": () => undefined,
  "/text": () => "no response",
  "/error": () => Response.error(),
  "/shared": () => sharedResponse,
  "/read": () => {
    const response = new Response("read by the handler");
    void response.text();
    return response;
  },
  "/locked": () => {
    const response = new Response(new ReadableStream());
    response.body?.getReader();
    return response;
  },
};

/** On Bun, `listen()` and `attach()` use different adapters. */
export const ADAPTERS = ["listen()", "attach()"] as const;
type Adapter = (typeof ADAPTERS)[number];

/** Serves `options.fetch` with the handlers that `attach()` adds to a `node:http` server. */
async function listenLikeAttach(options: ListenOptions): Promise<Listener> {
  const { handlersOn } = await import("../../src/server/sockets/node.ts");
  const { fetch, refuse } = options;
  const settings = { ...clientSettings(options, options), fetch, refuse, usesTls: false, loopbackOnly: true };
  const handlers = await handlersOn(settings);
  const server = createServer(handlers.request).on("upgrade", handlers.upgrade);
  const hostname = "127.0.0.1";
  await new Promise<void>((resolve) => server.listen(0, hostname, resolve));
  const { port } = server.address() as AddressInfo;
  return {
    hostname,
    port,
    url: `http://${hostname}:${port}`,
    async close() {
      await handlers.closeSockets();
      server.close().closeAllConnections();
    },
  };
}

/**
 * The server for the adapter tests. Each test case has its own URL path. Records the latest socket and the
 * latest remote address.
 */
export class AdapterFixture {
  readonly listener: Listener;
  latest: Served | undefined;
  remote: RemoteAddress | undefined;
  /** How many close events had arrived when the open handler's call of `close()` returned. */
  heardInsideClose = -1;

  constructor(listener: Listener) {
    this.listener = listener;
  }

  static async start(
    heartbeatTimeoutMs: number | undefined = undefined,
    clock: Clock = systemClock,
    limits: ServerLimits = {},
    adapter: Adapter = "listen()",
  ): Promise<AdapterFixture> {
    const listener = await (adapter === "listen()" ? listen : listenLikeAttach)({
      port: 0,
      clock,
      logger: silentLogger,
      limits: { messageBytes: MESSAGE_BYTES_MAX, ...limits },
      heartbeatTimeoutMs,
      refuse: (path, subprotocols) => `${path} ${subprotocols}` === "/echo stranger" ? "not you" : undefined,
      fetch(request, env) {
        const { pathname } = new URL(request.url);
        fixture.remote = env.flotilla.remote;
        if (pathname === "/http") return new Response("plain answer");
        if (pathname === "/url") return new Response(request.url);
        if (pathname === "/length") return request.text().then((text) => new Response(String(text.length)));
        if (pathname === "/refused") {
          return new Response("not you", { status: 403, headers: { "x-why": "because" } });
        }
        if (pathname === "/fails") throw new Error("the handler failed on purpose");
        if (pathname in UNSENDABLE) return UNSENDABLE[pathname]?.() as Response;
        const answer = env.flotilla.upgrade(fixture.#opener(pathname), {
          messageBytesMax: MESSAGE_BYTES_MAX,
          protocol: request.headers.get("sec-websocket-protocol") === null ? undefined : "b",
        });
        if (pathname === "/decorated") return new Response(answer.body, answer);
        if (pathname === "/refused-late") return new Response("changed my mind", { status: 401 });
        return answer;
      },
    });
    const fixture: AdapterFixture = new AdapterFixture(listener);
    return fixture;
  }

  /**
   * Sends a request and waits for the response. After that, the server has also handled everything that
   * happened before the request.
   */
  async roundTrip(): Promise<void> {
    await (await fetch(`${this.listener.url}/http`)).text();
  }

  /** Connects a RawClient and waits until the socket is open on both sides. */
  async raw(
    path: string,
    headers: Record<string, string> = {},
  ): Promise<{ client: RawClient; served: Served }> {
    this.latest = undefined;
    const client = await RawClient.connect(this.listener.port, path, headers);
    await until("the socket is open on both sides", () => this.latest !== undefined && client.status === 101);
    return { client, served: this.#served() };
  }

  /** Connects the runtime's own WebSocket and waits until it is open on both sides. */
  async standard(
    path: string,
  ): Promise<{ client: WebSocket; served: Served; received: (string | ArrayBuffer)[] }> {
    this.latest = undefined;
    const client = new WebSocket(`ws://127.0.0.1:${this.listener.port}${path}`);
    client.binaryType = "arraybuffer";
    const received: (string | ArrayBuffer)[] = [];
    client.onmessage = (event) => void received.push(event.data);
    await new Promise<void>((resolve, reject) => {
      client.onopen = () => resolve();
      client.onerror = () => reject(new Error(`the client could not connect to ${path}`));
    });
    await until("the server side is open", () => this.latest !== undefined);
    return { client, served: this.#served(), received };
  }

  #served(): Served {
    if (this.latest === undefined) throw new Error("no socket was opened");
    return this.latest;
  }

  #opener(pathname: string): OpenSocket {
    return (socket) => {
      if (pathname === "/open-throws") throw new Error("open failed on purpose");
      const served = new Served(socket);
      this.latest = served;
      if (pathname === "/echo") served.onMessage = (data) => socket.send(data);
      if (pathname === "/rejects") served.onMessage = () => Promise.reject(new Error("rejected on purpose"));
      if (pathname === "/throws") {
        served.onMessage = () => {
          throw new Error("thrown on purpose");
        };
      }
      if (pathname === "/closes") {
        socket.close(4001, "go away");
        this.heardInsideClose = served.closes.length;
      }
      return served;
    };
  }
}

export function closeOf(client: WebSocket): Promise<{ code: number; reason: string }> {
  return new Promise((resolve) => client.onclose = ({ code, reason }) => resolve({ code, reason }));
}
