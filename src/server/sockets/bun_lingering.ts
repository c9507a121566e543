/**
 * `Bun.serve` keeps a closed socket, with its unfinished message and its send buffer, until the client ends the TCP
 * connection. Bun cannot terminate such a socket, and does not report when it frees one. Honest clients disconnect at
 * once, so the limits in this file apply only if the process really uses much memory.
 */
import type { Clock } from "../../lib/clock.ts";
import { Deque } from "../../lib/deque.ts";
import { memoryBytes, usedMemoryBytes } from "../../lib/memory.ts";
import type { ClientSettings } from "../contract.ts";
import { type ClosedSockets, connectionsInMemory } from "./connection_limiter.ts";

/** How long Bun keeps a closed socket whose client does not end the TCP connection. */
const LINGER_MS = 16_000;
/** Memory is short if the process uses this share of it. */
const MEMORY_SHARE_MAX = 0.75;
/** The share of the memory that the send buffers of closed sockets may take while memory is short. */
const BUFFERS_SHARE_MAX = 1 / 8;
/** A send buffer may always grow to this size, which is twice the default of `sinkBytesMax`. */
const SHORT_BUFFER_BYTES = 524_288;

/** Counts closed sockets as connections, because each may hold a message of the maximum size. */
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
    return usedMemoryBytes() + connections * messageBytesMax < this.#bytesMax;
  }
}

/** Counts the send buffers of closed sockets, which no longer count towards `clientBytesMax`. */
export class LingeringBuffers {
  readonly #clock: Clock;
  readonly #memoryBytes = memoryBytes();
  /** Oldest first. */
  readonly #buffers = new Deque<{ readonly bytes: number; readonly freedAt: number }>();
  #bytes = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(bytes: number): void {
    this.#forgetFreed();
    this.#buffers.pushBack({ bytes, freedAt: this.#clock.now() + LINGER_MS });
    this.#bytes += bytes;
  }

  /** Whether the send buffer of an open socket may grow to `bytes`. Its client could close it at any time. */
  allows(bytes: number): boolean {
    if (bytes <= SHORT_BUFFER_BYTES) return true;
    this.#forgetFreed();
    return this.#bytes <= this.#memoryBytes * BUFFERS_SHARE_MAX ||
      usedMemoryBytes() < this.#memoryBytes * MEMORY_SHARE_MAX;
  }

  #forgetFreed(): void {
    const now = this.#clock.now();
    while ((this.#buffers.front()?.freedAt ?? Infinity) <= now) {
      this.#bytes -= this.#buffers.popFront()?.bytes ?? 0;
    }
  }
}
