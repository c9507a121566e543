import type { Clock, Timer } from "../../lib/clock.ts";
import { type ErrorCode, hasCode, hasReason, reasonOf, RESTORING } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import { asWarning, type Warning } from "../../lib/warning.ts";
import type { LogStore, Query } from "./store.ts";

export const OUT_OF_SERVICE = "the store of logs and histories is out of service";
/** The pause between two probes of a store that is out of service, in ms. */
const PROBE_MS = 1_000;
const PROBE: Query = { direction: "backward", limit: 0, bytesMax: 0, isFresh: true };
const PROBED_NAME = "/probe";
const OUTAGES: readonly ErrorCode[] = ["no-leader", "unavailable", "timeout", "unsupported"];

/** Finds out whether a store is out of service. After a call has failed, it probes the store until that answers. */
export class StoreHealth {
  /** Set while the store is out of service. */
  warning: Warning | undefined;
  readonly #probed: Pick<LogStore, "read">;
  readonly #clock: Pick<Clock, "timer">;
  readonly #logger: Logger;
  #isProbing = false;
  #pause: Timer | undefined;

  constructor(store: Pick<LogStore, "read">, clock: Pick<Clock, "timer">, logger: Logger) {
    this.#probed = store;
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Returns `call` itself, because a derived promise would delay the caller by a microtask. */
  observe<Result>(call: Promise<Result>): Promise<Result> {
    call.catch(this.failed);
    return call;
  }

  readonly failed = (thrown: unknown): void => {
    if (OUTAGES.some((code) => hasCode(thrown, code))) this.check();
  };

  stop(): void {
    this.#pause?.cancel();
  }

  check(): void {
    if (this.#isProbing) return;
    this.#isProbing = true;
    void this.#probe();
  }

  async #probe(): Promise<void> {
    try {
      await this.#probed.read(PROBED_NAME, PROBE);
      if (this.warning !== undefined) {
        this.#logger.info("the store of logs and histories is in service again");
      }
      this.warning = undefined;
      this.#isProbing = false;
    } catch (thrown) {
      if (hasCode(thrown, "not-running")) return;
      if (this.warning === undefined) this.#logger.warn(OUT_OF_SERVICE, { reason: reasonOf(thrown) });
      this.warning = hasReason(thrown, "restoring")
        ? asWarning(RESTORING)
        : asWarning(`${OUT_OF_SERVICE}; this node's log says why`);
      this.#pause = this.#clock.timer(PROBE_MS, () => void this.#probe());
      this.#pause.unref?.();
    }
  }
}
