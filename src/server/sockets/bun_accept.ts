/** Keeps a server on Bun from using up the file descriptors of the process. */
import { every } from "../../lib/clock.ts";
import { reasonOf } from "../../lib/errors.ts";
import { RateLimit } from "../../lib/load/rate_limit.ts";
import type { ListenSettings } from "./contract.ts";
import { canOpen } from "./descriptors.ts";

/**
 * The server stops listening when the process has fewer free file descriptors than this. The server listens
 * again once twice this number are free.
 */
const FREE_DESCRIPTORS_MIN = 8;
/** The interval between checks for free file descriptors, in milliseconds. */
const CHECK_MS = 250;
/** Problems are logged at most once a minute. */
const LOG_LINES = { burst: 1, perSecond: 1 / 60 };

/** The server object that `Bun.serve()` returns. */
export interface StoppableServer {
  readonly port?: number;
  readonly pendingRequests: number;
  /** Closes idle keep-alive connections. A connection that has never sent a request stays open. */
  closeIdleConnections(): void;
  /** Closes the port. Resolves when all connections are closed. */
  stop(closeActiveConnections: boolean): Promise<void>;
}

export interface Accepting {
  readonly port: number;
  readonly pendingRequests: number;
  /**
   * Closes the port and opens it again with `serveOn`, for example to use a new certificate. Open connections
   * stay open.
   */
  reopen(): void;
  /** Closes the port and all connections. */
  stop(): Promise<void>;
}

/**
 * Calls `serveOn` to open the port. Keeps the port closed whenever too few file descriptors are free, because
 * Bun would otherwise retry `accept` in a busy loop. Closing the port leaves existing connections open. Bun
 * itself closes a connection that sends no request within 12 s.
 */
export function acceptWithRoom(
  serveOn: (port: number) => StoppableServer,
  { port: wantedPort, clock, logger }: ListenSettings,
): Accepting {
  let listening: StoppableServer | undefined = serveOn(wantedPort);
  const port = listening.port ?? wantedPort;
  /** All servers that still have connections, including those whose port is closed. */
  const servers = new Set([listening]);
  const logLines = new RateLimit(LOG_LINES);
  const complain = (reason: string): void => {
    if (logLines.allows(clock.now())) {
      logger.error("cannot accept connections at the moment", { port, reason });
    }
  };
  const closePort = (server: StoppableServer): void => {
    listening = undefined;
    void server.stop(false).then(() => void servers.delete(server));
  };
  const openPort = (): void => {
    try {
      listening = serveOn(port);
      servers.add(listening);
    } catch (thrown) {
      complain(reasonOf(thrown));
    }
  };
  const watch = every(clock, CHECK_MS, () => {
    if (listening !== undefined) {
      if (canOpen(FREE_DESCRIPTORS_MIN)) return;
      complain("the process has too few free file descriptors");
      closePort(listening);
    }
    for (const server of servers) server.closeIdleConnections();
    if (canOpen(2 * FREE_DESCRIPTORS_MIN)) openPort();
  });
  return {
    port,
    get pendingRequests() {
      return [...servers].reduce((sum, { pendingRequests }) => sum + pendingRequests, 0);
    },
    reopen() {
      if (listening === undefined) return;
      closePort(listening);
      openPort();
    },
    async stop() {
      watch.cancel();
      await Promise.all([...servers].map((server) => server.stop(true)));
    },
  };
}
