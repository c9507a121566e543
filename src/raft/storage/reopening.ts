/**
 * Reopens the storage after a disk failure, such as a full disk. This has the same effect as a restart of the
 * node: all acknowledged writes are kept, and a half-written change is discarded.
 */
import type { Clock, Timer } from "../../lib/clock.ts";
import { reasonOf } from "../../lib/errors.ts";
import type { Emitter } from "../../lib/events.ts";
import type { Logger } from "../../lib/logger.ts";
import type { RaftEvents } from "../contract.ts";

export const DISK_WARNING = "this node cannot use its disk, so it takes no part in the shared state";

/** Time between two attempts to open the storage, in ms. */
const RETRY_MS = 5_000;

export interface ReopeningContext<Opened extends { close(): void }> {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Emits `storagechange` when the storage fails and when it recovers. */
  readonly events: Emitter<RaftEvents>;
  readonly open: () => Opened | Promise<Opened>;
  /** Called with the storage as soon as it is open again. */
  readonly use: (opened: Opened) => void;
}

export class Reopening<Opened extends { close(): void }> {
  readonly #context: ReopeningContext<Opened>;
  #timer: Timer | undefined;
  #stopped = false;
  #fault: string | null = null;
  /** The reason that was logged last. */
  #reason = "";

  constructor(context: ReopeningContext<Opened>) {
    this.#context = context;
  }

  /** The reason for the storage failure; null while the storage is healthy. */
  get fault(): string | null {
    return this.#fault;
  }

  /**
   * Keeps trying to reopen the storage, which the caller must already have closed. `fault` describes the
   * failure.
   */
  start(fault: string): void {
    this.#setFault(fault);
    this.#retryLater();
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  #setFault(fault: string | null): void {
    this.#fault = fault;
    this.#context.events.emit("storagechange", { reason: fault });
  }

  #retryLater(): void {
    if (this.#stopped) return;
    this.#timer = this.#context.clock.timer(RETRY_MS, () => void this.#try());
  }

  async #try(): Promise<void> {
    const { open, use, logger } = this.#context;
    let opened: Opened;
    try {
      opened = await open();
    } catch (thrown) {
      const reason = reasonOf(thrown);
      if (reason !== this.#reason) {
        logger.warn("cannot reopen the storage after its failure; retrying", { reason });
      }
      this.#reason = reason;
      return this.#retryLater();
    }
    this.#reason = "";
    if (this.#stopped) return opened.close();
    logger.info("the storage has recovered", {});
    use(opened);
    this.#setFault(null);
  }
}
