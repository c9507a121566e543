import type { Clock } from "../../lib/clock.ts";
import type { Fallback, WebSocketConstructor } from "../contract.ts";
import { httpSocketClass } from "./http_socket.ts";

/** How long one way of connecting may hang before the other is tried, in ms. At most a third of `connectTimeoutMs`. */
const FALLBACK_AFTER_MS = 3_000;
/** For how long after a WebSocket has hung the client tries HTTP first, in ms. A refused one costs little time. */
const HTTP_FIRST_MS = 300_000;
/** The handshake of an abandoned attempt may still reach a node within this many ms. */
const LATE_MS = 60_000;

/** What one client has learned about its network. */
export class Choice {
  readonly clock: Clock;
  readonly hangMs: number;
  readonly #webSocket: WebSocketConstructor | undefined;
  readonly #http: WebSocketConstructor;
  #hungAt = -Infinity;
  #abandonedAt = -Infinity;

  constructor({ WebSocket, clock, connectTimeoutMs }: Parameters<Fallback>[0]) {
    this.clock = clock;
    this.hangMs = Math.min(FALLBACK_AFTER_MS, connectTimeoutMs / 3);
    this.#webSocket = WebSocket;
    this.#http = httpSocketClass(clock);
  }

  /** Returns the ways of connecting, in the order in which to try them. */
  ways(): WebSocketConstructor[] {
    if (this.#webSocket === undefined) return [this.#http];
    const isHttpFirst = this.clock.now() - this.#hungAt < HTTP_FIRST_MS;
    return isHttpFirst ? [this.#http, this.#webSocket] : [this.#webSocket, this.#http];
  }

  /** Must be called when a connection has not opened in time, and is abandoned, or has brought no message yet. */
  hung(way: WebSocketConstructor, isAbandoned: boolean): void {
    if (isAbandoned) this.#abandonedAt = this.clock.now();
    this.#hungAt = way === this.#webSocket ? this.clock.now() : -Infinity;
  }

  /** Must be called when a connection has brought a message. */
  worked(way: WebSocketConstructor): void {
    if (way === this.#webSocket) this.#hungAt = -Infinity;
  }

  /** Returns true once after a recent hang. That attempt may have arrived late, and replaced the live connection. */
  blameAbandoned(): boolean {
    const isRecent = this.clock.now() - this.#abandonedAt < LATE_MS;
    this.#abandonedAt = -Infinity;
    return isRecent;
  }
}
