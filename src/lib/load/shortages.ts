import type { Clock } from "../clock.ts";
import type { Logger } from "../logger.ts";
import { asWarning, type Warning } from "../warning.ts";

/** For how long a refusal shows in `/healthz`, and how seldom it is logged, in ms. */
const SHOWN_MS = 60_000;

export type ScarceAccount = "documents" | "actors";

const WARNINGS: Readonly<Record<ScarceAccount, Warning>> = {
  documents: asWarning(
    "the memory for documents is full, so the largest are refused: add nodes or memory, or raise memoryBytesMax of documents()",
  ),
  actors: asWarning(
    "the memory for actors is full, so the largest are refused: add nodes or memory, or raise memoryBytesMax of actors()",
  ),
};

/** Tells the operator which accounts of the ledger have lately refused something. */
export class Shortages {
  readonly #clock: Pick<Clock, "now">;
  readonly #logger: Logger;
  readonly #times = new Map<ScarceAccount, { refusedAt: number; loggedAt: number }>();

  constructor(clock: Pick<Clock, "now">, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  get warnings(): Warning[] {
    const since = this.#clock.now() - SHOWN_MS;
    return [...this.#times].filter(([, { refusedAt }]) => refusedAt > since).map(([account]) =>
      WARNINGS[account]
    );
  }

  /** `fields` say what was refused, and whom. */
  refused(account: ScarceAccount, fields: Readonly<Record<string, string | number>>): void {
    const now = this.#clock.now();
    const times = this.#times.get(account) ?? { refusedAt: now, loggedAt: -Infinity };
    this.#times.set(account, times);
    times.refusedAt = now;
    if (now < times.loggedAt + SHOWN_MS) return;
    times.loggedAt = now;
    this.#logger.warn(WARNINGS[account], fields);
  }
}
