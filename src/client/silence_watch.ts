import { encodePing } from "../protocol/sdk/frames.ts";
import type { Clock, Timer } from "../lib/clock.ts";
import { CLIENT_PING_SHARE } from "../lib/net/heartbeat.ts";
import type { Socket } from "../lib/net/socket.ts";

/**
 * How many times the client checks for a pong before it drops the connection. One check is not enough: when a
 * machine or browser tab wakes up, timers may fire before the received data are read.
 */
const LOOKS = 2;
/** How long a node may take to answer after the network may have changed, in ms. */
const CHECK_MS = 3_000;
/** How often the client compares the system's clock with its timers, in ms. They stand still while a device sleeps. */
const WAKE_CHECK_MS = 2_000;
/** The slowest transfer rate tolerated for a long message, in bytes per millisecond (256 kbit/s). */
const SLOW_BYTES_PER_MS = 32;
/** The client assumes that a message is in transit for at most this many milliseconds. */
const TRANSIT_MS_MAX = 60_000;

/**
 * Detects a dead connection: the socket is still open, but the node no longer responds. See
 * `net/heartbeat.ts`.
 */
export class SilenceWatch {
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #socket: Pick<Socket, "bufferedBytes" | "send">;
  readonly #lost: () => void;
  #heardAt = 0;
  #pingedAt: number;
  /**
   * When a slow network will have carried everything that the client has sent. `bufferedBytes` cannot tell,
   * because it does not include the buffers of the kernel and of proxies.
   */
  #uploadedAt = -Infinity;
  #bufferedBytes = 0;
  /** How many times the client has found the node silent. Undefined while the node is not silent. */
  #looks: number | undefined;
  #timer: Timer | undefined;
  /** How long the node has to answer a ping, in ms. Shorter from `check()` until the node is heard. */
  #patienceMs = Infinity;

  /** Calls `lost` when the node has been silent for `timeoutMs`. */
  constructor(
    clock: Clock,
    timeoutMs: number,
    socket: Pick<Socket, "bufferedBytes" | "send">,
    lost: () => void,
  ) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
    this.#socket = socket;
    this.#lost = lost;
    this.#pingedAt = clock.now();
    this.heard();
    this.#look();
  }

  /** Whether a slow network would still be carrying what the client has sent. */
  get isUploading(): boolean {
    return this.#uploadedAt > this.#clock.now();
  }

  /** Like `isUploading`, and also for a long message that the node has announced. */
  get isInTransit(): boolean {
    return Math.max(this.#uploadedAt, this.#heardAt) > this.#clock.now();
  }

  /**
   * Must be called whenever a message arrives. `bytesToCome` is the length of the next message if the node has
   * announced a long one.
   */
  heard(bytesToCome = 0): void {
    const now = this.#clock.now();
    this.#heardAt = now + bytesToCome / SLOW_BYTES_PER_MS;
    this.#looks = undefined;
    this.#patienceMs = Infinity;
    // In a hidden page, the timer may fire a minute late.
    this.#pingIfDue(now);
  }

  /** Must be called whenever the client sends a message, a request or a reply. */
  sent(data: string | Uint8Array): void {
    // A UTF-16 unit has at most three bytes in UTF-8.
    const bytes = typeof data === "string" ? data.length * 3 : data.length;
    const now = this.#clock.now();
    const uploadedAt = Math.max(this.#uploadedAt, now) + bytes / SLOW_BYTES_PER_MS;
    this.#uploadedAt = Math.min(uploadedAt, now + TRANSIT_MS_MAX);
  }

  /** Pings the node now and shortens the timeout to `ms`, because the network may have changed. */
  check(ms: number = CHECK_MS): void {
    // No pong can arrive before the end of an announced download.
    if (this.#patienceMs <= ms || this.#heardAt > this.#clock.now()) return;
    this.#patienceMs = ms + Math.max(this.#uploadedAt - this.#clock.now(), 0);
    this.#looks = undefined;
    // The ping waits behind an upload, so the node counts as silent only from the end of that upload.
    this.#heardAt = Math.min(this.#heardAt, this.#uploadedAt - this.#timeoutMs * CLIENT_PING_SHARE);
    this.#pingedAt = -Infinity;
    // Bytes that have left since the last look may have done so before the change.
    this.#bufferedBytes = 0;
    this.stop();
    this.#look();
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Pings even while data arrive, because the node's own ping may wait behind a slow download. */
  #pingIfDue(now: number): void {
    if (now < this.#pingedAt + this.#timeoutMs * CLIENT_PING_SHARE) return;
    this.#pingedAt = now;
    this.#socket.send(encodePing());
  }

  #look(): void {
    const { bufferedBytes } = this.#socket;
    // If the send buffer has shrunk, the node is reading this client's messages. The node is therefore alive,
    // even if the ping is still queued behind those messages. An extended timeout must not get shorter, though.
    const now = this.#clock.now();
    if (bufferedBytes < this.#bufferedBytes && this.#heardAt < now) this.heard();
    this.#bufferedBytes = bufferedBytes;
    const pingMs = this.#timeoutMs * CLIENT_PING_SHARE;
    if (this.#looks === LOOKS) return this.#lost();
    this.#pingIfDue(now);
    let delayMs = Math.min(this.#heardAt, this.#pingedAt) + pingMs - now;
    if (delayMs <= 0) {
      this.#looks = (this.#looks ?? 0) + 1;
      delayMs = Math.min(this.#timeoutMs - pingMs, this.#patienceMs) / LOOKS;
    }
    this.#lookIn(Math.ceil(delayMs));
  }

  #lookIn(delayMs: number): void {
    const stepMs = Math.min(delayMs, WAKE_CHECK_MS), dueAt = this.#clock.wallTime() + stepMs;
    this.#timer = this.#clock.timer(stepMs, () => {
      const hasSlept = this.#clock.wallTime() > dueAt + WAKE_CHECK_MS;
      if (stepMs < delayMs) this.#lookIn(delayMs - stepMs);
      else this.#look();
      if (hasSlept && this.#looks === undefined) this.check();
    });
  }
}
