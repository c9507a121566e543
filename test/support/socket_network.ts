/**
 * Fake WebSockets in virtual time: connected pairs of `Socket`s with latency, for tests of code that uses
 * sockets.
 */
import type { Clock } from "../../src/lib/clock.ts";
import type { Dialer } from "../../src/lib/net/dial.ts";
import type { Socket, SocketEvents } from "../../src/lib/net/socket.ts";

/** `protocol` is the subprotocol that the other end offers. */
export type AcceptSocket = (socket: Socket, protocol?: string) => SocketEvents;

/** How long a socket waits for the answer to its close frame, in ms. */
const CLOSE_TIMEOUT_MS = 5_000;

export class SocketNetwork {
  /** How many connections were opened. */
  opened = 0;
  /** The number of connection attempts per origin. */
  readonly dials: Map<string, number> = new Map<string, number>();
  readonly #clock: Clock;
  readonly #latencyMs: number;
  readonly #listeners = new Map<string, AcceptSocket>();
  readonly #silent = new Set<string>();
  readonly #ends = new Set<SocketEnd>();
  /** Has "a b" while the packets from the host a to the host b vanish. */
  readonly #drops = new Set<string>();

  constructor(clock: Clock, latencyMs = 1) {
    this.#clock = clock;
    this.#latencyMs = latencyMs;
  }

  /** The number of sockets not yet fully closed. Each connection has two sockets. */
  get openEnds(): number {
    return this.#ends.size;
  }

  /**
   * Accepts connections to `origin` (`ws://host:port`) until the returned function is called. That function
   * does not close existing connections.
   */
  listen(origin: string, accept: AcceptSocket): () => void {
    this.#listeners.set(origin, accept);
    return () => void this.#listeners.delete(origin);
  }

  /**
   * Makes attempts to connect to `origin` time out, as behind a firewall that drops packets, until the
   * returned function is called.
   */
  silence(origin: string): () => void {
    this.#silent.add(origin);
    return () => void this.#silent.delete(origin);
  }

  /** Breaks all connections. */
  cutAll(): void {
    for (const end of [...this.#ends]) end.cut();
  }

  /**
   * Silently drops the packets from one host to another, until `heal()`. As in TCP, what open sockets send meanwhile
   * arrives afterwards. A listener's host is the name in its origin.
   */
  drop(from: string, to: string): void {
    this.#drops.add(`${from} ${to}`);
  }

  heal(): void {
    this.#drops.clear();
    for (const end of [...this.#ends]) end.retransmit();
  }

  carries(from: string, to: string): boolean {
    return !this.#drops.has(`${from} ${to}`);
  }

  /** Ends the sockets of a host, whose peers get a reset once its packets arrive again. */
  reset(host: string): void {
    for (const end of [...this.#ends]) if (end.host === host) end.cut();
  }

  readonly dialer: Dialer = this.dialerOf("");

  dialerOf(from: string): Dialer {
    return (url, handlers, { timeoutMs, protocols = [] }) => {
      const { origin, hostname: to } = new URL(url);
      this.dials.set(origin, (this.dials.get(origin) ?? 0) + 1);
      const silent = this.#silent.has(origin) || !this.carries(from, to) || !this.carries(to, from);
      const timer = this.#clock.timer(silent ? timeoutMs : 2 * this.#latencyMs, () => {
        const accept = this.#listeners.get(origin);
        if (silent || accept === undefined) return handlers.failed(silent ? "no answer" : "refused");
        this.connect(
          from,
          to,
          (socket) => handlers.opened(socket, false),
          (socket) => accept(socket, protocols[0]),
        );
      });
      return { cancel: () => timer.cancel() };
    };
  }

  /** Opens a connection between two hosts at once. */
  connect(from: string, to: string, dialled: AcceptSocket, accepted: AcceptSocket): void {
    this.opened++;
    const make = (host: string, other: string): SocketEnd =>
      new SocketEnd(
        host,
        this.#clock,
        this.#latencyMs,
        () => this.carries(host, other),
        (end) => this.#ends.delete(end),
      );
    const [near, far] = [make(from, to), make(to, from)];
    near.peer = far;
    far.peer = near;
    this.#ends.add(near).add(far);
    near.events = dialled(near);
    far.events = accepted(far);
  }
}

class SocketEnd implements Socket {
  events: SocketEvents | undefined;
  peer: SocketEnd | undefined;
  readonly #clock: Clock;
  readonly #latencyMs: number;
  readonly host: string;
  readonly #isCarried: () => boolean;
  readonly #gone: (end: SocketEnd) => void;
  #state: "open" | "closing" | "closed" = "open";
  /** What this end has sent while its packets were dropped. */
  #unsent: ((peer: SocketEnd) => void)[] = [];

  constructor(
    host: string,
    clock: Clock,
    latencyMs: number,
    isCarried: () => boolean,
    gone: (end: SocketEnd) => void,
  ) {
    this.host = host;
    this.#isCarried = isCarried;
    this.#clock = clock;
    this.#latencyMs = latencyMs;
    this.#gone = gone;
  }

  readonly bufferedBytes: number = 0;

  send(data: string | Uint8Array<ArrayBuffer>): boolean {
    if (this.#state !== "open") return false;
    const copy = typeof data === "string" ? data : data.slice();
    this.#later((peer) => peer.#state === "open" && peer.events?.message(copy));
    return true;
  }

  close(code: number, reason: string): void {
    if (this.#state !== "open") return;
    this.#state = "closing";
    const isSilent = !this.#isCarried() || (this.peer !== undefined && !this.peer.#isCarried());
    if (isSilent) this.#clock.timer(CLOSE_TIMEOUT_MS, () => this.#end(1006, ""));
    this.#later((peer) => {
      peer.#later((self) => self.#end(code, reason));
      peer.#end(code, reason);
    });
  }

  terminate(): void {
    this.cut();
  }

  /** Breaks the connection. Both sockets receive a close event with code 1006 in a later turn. */
  cut(): void {
    this.#state = "closing";
    this.#clock.timer(0, () => this.#end(1006, ""));
    this.#later((peer) => peer.#end(1006, ""));
  }

  retransmit(): void {
    for (const act of this.#unsent.splice(0)) this.#later(act);
    if (this.peer !== undefined && this.peer.#state === "closed") this.cut();
  }

  #later(act: (peer: SocketEnd) => void): void {
    if (!this.#isCarried()) return void this.#unsent.push(act);
    this.#clock.timer(this.#latencyMs, () => this.peer !== undefined && act(this.peer));
  }

  #end(code: number, reason: string): void {
    if (this.#state === "closed") return;
    this.#state = "closed";
    this.#gone(this);
    this.events?.close(code, reason);
  }
}
