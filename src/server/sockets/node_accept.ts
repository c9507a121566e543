/**
 * Makes a `node:http` server listen, and limits its open connections. A failure to accept one connection does
 * not stop the server.
 */
import type { IncomingMessage, Server, ServerResponse } from "node:http";
import { type AddressInfo, connect, type Socket } from "node:net";
import { type Clock, every, type Timer } from "../../lib/clock.ts";
import { isPermitted } from "../../lib/runtime/runtime.ts";
import { letDenoRead } from "../../lib/load/rests.ts";
import { hostAndPort, localAddress } from "./address.ts";
import type { ListenSettings } from "./contract.ts";

/**
 * The size of the TCP accept queue. During a flood of unauthenticated connections, a joining peer's
 * connection waits at the back of this queue. With a longer queue, the peer would time out (after 5 s) before
 * it is accepted. A much shorter queue would often have no room for the peer's connection.
 */
const BACKLOG = 1_024;
/**
 * On Deno, `watchSilence()` opens a test connection when the listener has accepted no connection for this
 * long.
 */
const SILENCE_MS = 2_000;
/** How long the listener may take to accept the test connection that `watchSilence()` opens. */
const ACCEPT_MS_MAX = 1_000;
/**
 * The minimum number of event loop turns that `watchSilence()` waits for its test connection to be accepted.
 * In an overloaded process, `ACCEPT_MS_MAX` can expire within one turn, before the listener has had a chance
 * to accept.
 */
const ACCEPT_TURNS_MIN = 10;
/** The process counts as idle if the empty turns of `isIdle()` take less than this many ms in total. */
const IDLE_PAUSES_MS = 100;

export interface Accepting {
  readonly port: number;
  /** Must be called before the server is closed. */
  stop(): void;
}

/** Resolves when `server` listens; rejects when it cannot. */
export async function acceptOn(server: Server, settings: ListenSettings): Promise<Accepting> {
  await new Promise<void>((resolve, reject) => {
    // After the server has started listening, an error means that it failed to accept a connection. Without
    // this handler, such an error would end the process.
    server.on("error", (error) => {
      if (server.listening) settings.logger.error("cannot accept a connection", { reason: error.message });
      else reject(error);
    });
    server.listen(settings.port, settings.hostname, BACKLOG, resolve);
  });
  const { port } = server.address() as AddressInfo;
  const watch = "Deno" in globalThis ? watchSilence(server, port, settings) : undefined;
  return { port, stop: () => watch?.cancel() };
}

/**
 * Closes the oldest idle connection whenever more than `connectionsMax` connections are open. This keeps an
 * attacker from locking clients out by opening connections and sending nothing.
 */
export function closeIdleAbove(server: Server, connectionsMax: number): void {
  let open = 0;
  /** The connections without a request or a WebSocket, keyed by remote address and port, oldest first. */
  const idle = new Map<string, Socket>();
  const closed = function (this: Socket): void {
    open--;
    idle.delete(remoteEnd(this));
  };
  server.on("connection", (tcp: Socket) => {
    open++;
    idle.set(remoteEnd(tcp), tcp);
    tcp.on("close", closed);
    if (open <= connectionsMax) return;
    const [oldest = tcp] = idle.values();
    idle.delete(remoteEnd(oldest));
    oldest.destroy();
  });
  server.on("request", ({ socket }: IncomingMessage, outgoing: ServerResponse) => {
    const end = remoteEnd(socket);
    idle.delete(end);
    outgoing.once("close", () => {
      if (!socket.destroyed) idle.set(end, socket);
    });
  });
  server.on("upgrade", ({ socket }: IncomingMessage) => void idle.delete(remoteEnd(socket)));
}

/**
 * Returns a key that identifies a connection. A TLS connection has two socket objects, which get the same
 * key.
 */
function remoteEnd({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress}:${remotePort}`;
}

/**
 * Reopens the listener if it has stopped accepting connections. Existing connections stay open.
 *
 * On Deno (2.9.5), a listener silently stops accepting once the process has run out of file descriptors. To
 * detect this, the process opens a test connection to its own listener after a period without new
 * connections.
 *
 * Does nothing if the process lacks Deno's permission for the test connection, because Deno would refuse the
 * connection or pause the process to ask the user.
 */
function watchSilence(
  server: Server,
  port: number,
  { hostname, clock, logger }: ListenSettings,
): Timer | undefined {
  const host = localAddress(hostname);
  if (!isPermitted({ name: "net", host: hostAndPort(host, port) })) return undefined;
  let isSilent = false;
  /**
   * The timeout for a test connection to the listener. When it expires, the listener is reopened. Undefined
   * while no test is running.
   */
  let giveUp: Timer | undefined;
  const endTest = (): void => {
    giveUp?.cancel();
    giveUp = undefined;
  };
  server.on("connection", () => {
    isSilent = false;
    endTest();
  });
  const watch = every(clock, SILENCE_MS, () => {
    if (!isSilent) return void (isSilent = true);
    if (giveUp !== undefined) return;
    const test = connect({ port, host });
    test.on("error", () => undefined);
    server.once("connection", () => test.destroy());
    let turns = 0;
    const ownTimer = giveUp = every(clock, ACCEPT_MS_MAX / ACCEPT_TURNS_MIN, async () => {
      if (++turns !== ACCEPT_TURNS_MIN) return;
      const wasIdle = await isIdle(clock);
      if (giveUp !== ownTimer) return;
      // A saturated process checks its sockets rarely. Reopening would reset the connections that wait for it.
      if (!wasIdle) return void (turns = 0);
      endTest();
      test.destroy();
      logger.error("the listener no longer accepts connections: reopening it", { port });
      server.close();
      server.listen(port, hostname, BACKLOG);
    });
  });
  return {
    cancel() {
      watch.cancel();
      endTest();
    },
  };
}

/** Waits until Deno has checked its sockets twice. Returns whether the process was mostly idle during that time. */
async function isIdle(clock: Clock): Promise<boolean> {
  const since = clock.now();
  await letDenoRead(clock);
  await letDenoRead(clock);
  return clock.now() - since < IDLE_PAUSES_MS;
}
