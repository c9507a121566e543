import type { Timer } from "../lib/clock.ts";
import type { ClientSettings } from "./contract.ts";

/** A client that expects something pings its node after this many ms of silence. */
const LOOK_MS = 1_000;
/** The first probe follows about this many ms later. By default, the other nodes need five seconds to miss a host. */
const FIRST_PROBE_MS = 4_000;
/** The pause between two probes, in ms. It grows by a third each time, because the node may only be busy. */
const PROBE_PAUSE_MS = 1_000;
const PAUSE_GROWTH = 4 / 3;

export interface WatchedHost {
  /** Whether the client waits for a reply. */
  isAwaited(): boolean;
  /** Whether a slow network would still be carrying a message, in either direction. */
  isInTransit(): boolean;
  ping(): void;
  /** Resolves with whether another node says that this one is lost. Never rejects. */
  isLost(): Promise<boolean>;
  leave(): void;
}

/**
 * Lets a client that sends leave a dead host long before `heartbeatTimeoutMs`. Silence alone may be a slow network or a
 * busy node, so it takes the word of another node.
 */
export class HostWatch {
  readonly #settings: ClientSettings;
  readonly #host: WatchedHost;
  #timer: Timer | undefined;
  /** Whether the client has sent something since it last heard the node. */
  #isUnanswered = false;
  /** Whether the node was heard since the last look. */
  #wasHeard = false;
  #isStopped = false;

  constructor(settings: ClientSettings, host: WatchedHost) {
    this.#settings = settings;
    this.#host = host;
  }

  sent(): void {
    this.#isUnanswered = true;
    if (this.#timer === undefined) this.#watch();
  }

  heard(): void {
    this.#isUnanswered = false;
    this.#wasHeard = true;
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  #watch(): void {
    this.#timer = undefined;
    if (!this.#isUnanswered && !this.#host.isAwaited()) return;
    this.#wasHeard = false;
    this.#afterSilence(LOOK_MS, () => {
      if (this.#host.isInTransit()) return this.#watch();
      this.#host.ping();
      this.#probeAfter(FIRST_PROBE_MS, PROBE_PAUSE_MS);
    });
  }

  /** Spreads the probes of a node's clients over half of `delayMs`. */
  #probeAfter(delayMs: number, nextDelayMs: number): void {
    this.#afterSilence(delayMs * (0.75 + this.#settings.random.float() / 2), async () => {
      const isLost = await this.#host.isLost();
      if (isLost && !this.#wasHeard && !this.#isStopped) this.#host.leave();
      else this.#probeAfter(nextDelayMs, nextDelayMs * PAUSE_GROWTH);
    });
  }

  /** Calls `goOn` if the node stays silent for `delayMs`. Otherwise the watch begins anew. */
  #afterSilence(delayMs: number, goOn: () => unknown): void {
    if (this.#isStopped) return;
    const stepMs = Math.min(delayMs, LOOK_MS);
    this.#timer = this.#settings.clock.timer(Math.ceil(stepMs), () => {
      if (this.#wasHeard) this.#watch();
      else if (stepMs < delayMs) this.#afterSilence(delayMs - stepMs, goOn);
      else goOn();
    });
  }
}
