/** A TCP proxy that simulates network faults between two processes. */
import net from "node:net";

/** A fault of one connection. */
export type Fault =
  /** The proxy closes the connection by sending FIN to both ends. */
  | "cut"
  /** The proxy aborts the connection by sending RST to both ends. */
  | "reset"
  /** The proxy holds back all bytes for a while, in both directions. */
  | "stall"
  /** The proxy holds back all bytes for a while, in one direction. */
  | "one-way"
  /** The proxy forwards only `SLOW_BYTES_PER_SECOND` for a while, in one direction. */
  | "slow"
  /** One end receives an RST. The other end stays open, but its data is discarded. */
  | "half-open";

export const FAULTS: readonly Fault[] = ["cut", "reset", "stall", "one-way", "slow", "half-open"];

/** The speed of a slow connection. */
const SLOW_BYTES_PER_SECOND = 20_000;
const SLOW_TICK_MS = 50;

class Connection {
  readonly #near: net.Socket;
  readonly #far: net.Socket;
  #closed = false;

  constructor(near: net.Socket, far: net.Socket, ended: (connection: Connection) => void) {
    this.#near = near;
    this.#far = far;
    const end = (): void => {
      if (this.#closed) return;
      this.#closed = true;
      near.destroy();
      far.destroy();
      ended(this);
    };
    for (const [from, to] of [[near, far], [far, near]] as const) {
      from.setNoDelay(true);
      from.on("error", () => undefined);
      from.on("close", end);
      from.on("data", (data) => {
        if (!to.destroyed && !to.write(data)) from.pause();
      });
      to.on("drain", () => from.resume());
    }
  }

  /**
   * Injects `fault` into this connection. A temporary fault lasts `lastingMs`. A one-way fault affects data
   * to the server if `forwards` is true, and data to the client if it is false.
   */
  apply(fault: Fault, lastingMs: number, forwards: boolean): void {
    // Skips half-open connections, because one of their sockets is already destroyed.
    if (this.#near.destroyed || this.#far.destroyed) return;
    const [one, other] = forwards ? [this.#near, this.#far] : [this.#far, this.#near];
    switch (fault) {
      case "cut":
        one.end();
        other.end();
        return;
      case "reset":
        one.resetAndDestroy();
        other.resetAndDestroy();
        return;
      case "stall":
        this.#hold([one, other], lastingMs);
        return;
      case "one-way":
        this.#hold([one], lastingMs);
        return;
      case "slow":
        this.#slow(one, other, lastingMs);
        return;
      case "half-open":
        one.removeAllListeners("data");
        one.on("data", () => undefined);
        other.removeAllListeners("close");
        other.removeAllListeners("data");
        other.resetAndDestroy();
        setTimeout(() => one.destroy(), lastingMs * 10).unref();
    }
  }

  close(): void {
    this.#near.destroy();
    this.#far.destroy();
  }

  #hold(sockets: readonly net.Socket[], lastingMs: number): void {
    for (const socket of sockets) socket.pause();
    setTimeout(() => sockets.forEach((socket) => socket.resume()), lastingMs).unref();
  }

  /** Forwards a limited number of bytes in each tick and pauses `from` in between. */
  #slow(from: net.Socket, to: net.Socket, lastingMs: number): void {
    const until = performance.now() + lastingMs;
    const listeners = from.listeners("data") as ((data: Uint8Array) => void)[];
    from.removeAllListeners("data");
    let waiting: Uint8Array[] = [];
    from.on("data", (data: Uint8Array) => {
      waiting.push(data);
      from.pause();
    });
    const timer = setInterval(() => {
      if (from.destroyed || to.destroyed) return clearInterval(timer);
      let room = SLOW_BYTES_PER_SECOND * SLOW_TICK_MS / 1_000;
      const over = performance.now() >= until;
      while (waiting.length > 0 && (over || room > 0)) {
        const first = waiting[0] as Uint8Array;
        const part = over ? first : first.subarray(0, room);
        room -= part.byteLength;
        to.write(part);
        if (part.byteLength === first.byteLength) waiting.shift();
        else waiting[0] = first.subarray(part.byteLength);
      }
      if (waiting.length === 0) from.resume();
      if (!over) return;
      clearInterval(timer);
      waiting = [];
      from.removeAllListeners("data");
      for (const listener of listeners) from.on("data", listener);
      from.resume();
    }, SLOW_TICK_MS);
    timer.unref();
  }
}

/** Forwards connections from a new port on loopback to another port on loopback. */
export class TcpProxy implements AsyncDisposable {
  readonly port: number;
  readonly #server: net.Server;
  readonly #connections: Set<Connection>;

  private constructor(server: net.Server, connections: Set<Connection>) {
    this.#server = server;
    this.#connections = connections;
    this.port = (server.address() as net.AddressInfo).port;
  }

  static async start(targetPort: number): Promise<TcpProxy> {
    const connections = new Set<Connection>();
    const server = net.createServer({ noDelay: true }, (near) => {
      const far = net.connect({ port: targetPort, host: "127.0.0.1", noDelay: true });
      connections.add(new Connection(near, far, (connection) => connections.delete(connection)));
    });
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    return new TcpProxy(server, connections);
  }

  /** How many connections are open. */
  get connections(): number {
    return this.#connections.size;
  }

  /**
   * Applies `fault` to one open connection. `choice` is a random number in [0, 1) that selects the
   * connection. Returns false if no connection is open.
   */
  apply(fault: Fault, choice: number, lastingMs: number): boolean {
    const connections = [...this.#connections];
    const connection = connections[Math.floor(choice * connections.length)];
    connection?.apply(fault, lastingMs, choice * connections.length % 1 < 0.5);
    return connection !== undefined;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const connection of this.#connections) connection.close();
    await new Promise((resolve) => this.#server.close(resolve));
  }
}
