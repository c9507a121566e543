import type { Audiences } from "../delivery/channel/audiences.ts";
import type { Directory } from "../delivery/directory/directory.ts";
import { type Clock, every, type Timer } from "../lib/clock.ts";
import { FlotillaError } from "../lib/errors.ts";
import { JOIN_MS_MAX } from "../lib/limits.ts";
import { onAbort } from "../lib/on_abort.ts";
import type { DeliverOptions } from "../delivery/router/contract.ts";

const POLL_MS = 5;

interface JoiningNode {
  isDiscovering(): boolean;
  /** The error for an action of a node that does not run. */
  refusal(action: string): FlotillaError | undefined;
}

/**
 * Detects when a new node has connected to the existing nodes and has learned their client connections and
 * subscriptions.
 */
export class Joining {
  readonly #node: JoiningNode;
  readonly #directory: Pick<Directory, "joining" | "synced">;
  readonly #audiences: Pick<Audiences, "synced">;
  readonly #clock: Clock;
  /** Callbacks that resolve the pending `wait()` calls, oldest first. */
  readonly #waiting = new Set<() => void>();
  #isDone = false;
  #polling: Timer | undefined;

  constructor(
    node: JoiningNode,
    directory: Pick<Directory, "joining" | "synced">,
    audiences: Pick<Audiences, "synced">,
    clock: Clock,
  ) {
    this.#node = node;
    this.#directory = directory;
    this.#audiences = audiences;
    this.#clock = clock;
  }

  get isDone(): boolean {
    return this.#isDone;
  }

  /**
   * Resolves when this node has synced with the other nodes, or has given up waiting for them. Rejects if it
   * does not run, or stops. The result is the time that is left of `timeoutMs`: see `Joined`. Callers go on in the
   * order of their calls only if they await this very promise: each one around it would let later calls overtake.
   */
  wait(action: string, { timeoutMs, signal }: DeliverOptions = {}): Promise<number | undefined> {
    const refusal = this.#node.refusal(action);
    if (refusal !== undefined) return Promise.reject(refusal);
    if (this.#isDone) return Promise.resolve(timeoutMs);
    const start = this.#clock.now();
    return new Promise((resolve, reject) => {
      const end = (code?: "timeout" | "aborted"): void => {
        this.#waiting.delete(end);
        timer?.cancel();
        stopListening();
        if (code === undefined) {
          const refusal = this.#node.refusal(action);
          if (refusal !== undefined) return reject(refusal);
          return resolve(timeoutMs && Math.max(start + timeoutMs - this.#clock.now(), 1));
        }
        const why = code === "timeout" ? "the deadline passed" : "the caller's signal fired";
        reject(new FlotillaError(code, `cannot ${action}: ${why} while this node was still joining`));
      };
      const abort = (): void => end("aborted");
      const timer = timeoutMs === undefined ? undefined : this.#clock.timer(timeoutMs, () => end("timeout"));
      this.#waiting.add(end);
      const stopListening = onAbort(signal, abort);
      if (signal?.aborted === true) abort();
    });
  }

  /** Must be called when the links have started. */
  start(): void {
    const deadline = this.#clock.now() + JOIN_MS_MAX;
    const check = (): void => {
      const isMissing = this.#node.isDiscovering() || !this.#directory.synced || !this.#audiences.synced;
      if (!isMissing || this.#clock.now() >= deadline) this.stop();
    };
    this.#polling = every(this.#clock, POLL_MS, check);
    check();
  }

  stop(): void {
    this.#polling?.cancel();
    this.#directory.joining = false;
    this.#isDone = true;
    for (const resume of this.#waiting) resume();
  }
}
