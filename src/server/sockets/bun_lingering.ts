import process from "node:process";
import { Deque } from "../../lib/deque.ts";
import { memoryBytes } from "../../lib/memory.ts";
import type { ClientSettings } from "../contract.ts";
import { type ClosedSockets, connectionsInMemory } from "./connection_limiter.ts";

/** How long Bun keeps a closed socket whose client does not end the TCP connection. */
const LINGER_MS = 16_000;
/** The share of the memory that the process may use if each connected client sends a message of the maximum size. */
const MEMORY_SHARE_MAX = 0.75;

/**
 * Counts the closed sockets that `Bun.serve` may still hold, each with an unfinished message and a send buffer. Bun
 * cannot terminate a closed socket, and does not report when it frees one. Honest clients disconnect at once, so
 * these sockets block new clients only if the process really uses much memory.
 */
export class LingeringSockets implements ClosedSockets {
  readonly #settings: ClientSettings;
  readonly #socketsMax: number;
  readonly #bytesMax = memoryBytes() * MEMORY_SHARE_MAX;
  /** When each socket was closed, oldest first. */
  readonly #closedAt = new Deque<number>();

  constructor(settings: ClientSettings) {
    this.#settings = settings;
    this.#socketsMax = connectionsInMemory(settings);
  }

  add(): void {
    this.#closedAt.pushBack(this.#settings.clock.now());
  }

  hasRoom(connections: number): boolean {
    const { clock, messageBytesMax } = this.#settings;
    const freedUpTo = clock.now() - LINGER_MS;
    while ((this.#closedAt.front() ?? Infinity) <= freedUpTo) this.#closedAt.popFront();
    if (connections + this.#closedAt.size < this.#socketsMax) return true;
    try {
      return process.memoryUsage.rss() + connections * messageBytesMax < this.#bytesMax;
    } catch {
      // `rss()` throws if the process has run out of file descriptors.
      return false;
    }
  }
}
