/**
 * `Bun.serve` keeps a closed socket, with its unfinished message and its send buffer: see `LINGER_MS`. Bun
 * cannot terminate such a socket, and does not report when it frees one. An honest client ends its TCP connection
 * at once, which frees the socket. So the limits in this file apply only while the process is short of memory.
 */
import { type Clock, every, type Timer } from "../../lib/clock.ts";
import { Deque } from "../../lib/collections/deque.ts";
import { memoryBytes, usedMemoryBytes } from "../../lib/runtime/memory.ts";
import type { ClientSettings, ListenSettings } from "./contract.ts";
import { type ClosedSockets, connectionsInMemory } from "./connection_limiter.ts";

/** How long Bun keeps a closed socket whose client neither reads nor ends the TCP connection. */
const LINGER_MS = 16_000;
/** Memory is short if the process uses this share of it. */
const MEMORY_SHARE_MAX = 0.75;
/** The process is about to run out of memory at this share, which is looked at every `WATCH_MS`. */
const EMERGENCY_SHARE = 0.9;
const WATCH_MS = 100;
/** The share of the memory that the send buffers of closed sockets may take while memory is short. */
const BUFFERS_SHARE_MAX = 1 / 8;
/** A send buffer may always grow to this size, which is twice the default of `sinkBytesMax`. */
const SHORT_BUFFER_BYTES = 524_288;

/** Counts closed sockets towards `limits.connections`, because each may still hold an unfinished message. */
export class LingeringSockets implements ClosedSockets {
  readonly #messageBytesMax: number;
  readonly #socketsMax: number;
  readonly #bytesMax = memoryBytes() * MEMORY_SHARE_MAX;
  readonly #sockets: SlidingWindow;

  constructor(settings: ClientSettings) {
    this.#messageBytesMax = settings.messageBytesMax;
    this.#socketsMax = connectionsInMemory(settings);
    this.#sockets = new SlidingWindow(settings.clock);
  }

  add(): void {
    this.#sockets.add(1);
  }

  hasRoom(connections: number): boolean {
    if (connections + this.#sockets.sum() < this.#socketsMax) return true;
    return usedMemoryBytes() + connections * this.#messageBytesMax < this.#bytesMax;
  }
}

/**
 * Documents allow longer messages than the default of `limits.connections` reckons with. Should unfinished ones fill the
 * memory, this keeps only as many clients as could all have one.
 */
export function watchMemory(
  settings: ListenSettings,
  sockets: { keepOnly(count: number): number },
): Timer | undefined {
  const { clock, logger, longestBytesMax, messageBytesMax } = settings;
  if (longestBytesMax <= messageBytesMax) return undefined;
  const bytesMax = memoryBytes() * EMERGENCY_SHARE;
  const safeCount = connectionsInMemory({ messageBytesMax: longestBytesMax });
  const timer = (delayMs: number, fire: () => void): Timer => {
    const pending = clock.timer(delayMs, fire);
    pending.unref?.();
    return pending;
  };
  return every({ timer }, WATCH_MS, () => {
    const dropped = usedMemoryBytes() > bytesMax ? sockets.keepOnly(safeCount) : 0;
    if (dropped > 0) {
      logger.warn(
        "dropped clients, because the memory is nearly full: add memory, or lower documentBytesMax",
        { dropped },
      );
    }
  });
}

/** Tracks the unsent bytes of closed sockets. `clientBytesMax` covers only open sockets. */
export class LingeringBuffers {
  readonly #memoryBytes = memoryBytes();
  readonly #bytes: SlidingWindow;

  constructor(clock: Clock) {
    this.#bytes = new SlidingWindow(clock);
  }

  add(bytes: number): void {
    this.#bytes.add(bytes);
  }

  /**
   * Whether the send buffer of an open socket may grow to `bytes`. Once the client has closed the socket, the node
   * can no longer free that buffer.
   */
  allows(bytes: number): boolean {
    if (bytes <= SHORT_BUFFER_BYTES) return true;
    return this.#bytes.sum() <= this.#memoryBytes * BUFFERS_SHARE_MAX ||
      usedMemoryBytes() < this.#memoryBytes * MEMORY_SHARE_MAX;
  }
}

/** Sums the amounts that were added within the last `LINGER_MS`. */
class SlidingWindow {
  readonly #clock: Clock;
  /** Oldest first. */
  readonly #entries = new Deque<{ readonly amount: number; readonly expiresAt: number }>();
  #sum = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(amount: number): void {
    this.#dropExpired();
    this.#entries.pushBack({ amount, expiresAt: this.#clock.now() + LINGER_MS });
    this.#sum += amount;
  }

  sum(): number {
    this.#dropExpired();
    return this.#sum;
  }

  #dropExpired(): void {
    const now = this.#clock.now();
    while ((this.#entries.front()?.expiresAt ?? Infinity) <= now) {
      this.#sum -= this.#entries.popFront()?.amount ?? 0;
    }
  }
}
