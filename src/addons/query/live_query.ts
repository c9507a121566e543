import type { Logger } from "../../client/mod.ts";
import { Backoff } from "../../lib/backoff.ts";
import { systemClock, type Timer } from "../../lib/clock.ts";
import { reasonOf } from "../../lib/errors.ts";
import { systemJitter } from "../../lib/random.ts";
import type { Action, LiveMessage, Query, Update } from "./contract.ts";

/** After `meta.update`, the query is fetched when no message has come for this long, in ms. */
const QUIET_MS = 1_000;
/** The average pause after a failed fetch doubles from the first to the second value, in ms. */
const PAUSE_MS = 1_000;
const PAUSE_MS_MAX = 30_000;
/** How many messages are kept for the result of one fetch. After more, the query is fetched again at once. */
const OVERLAPPING_MAX = 1_000;

/**
 * Decides when one query is fetched. It counts the reasons to believe that the database has changed. The query is stale
 * until a fetch has ended that began after the last of them. A fetch is never cancelled, so a steady stream of messages
 * cannot keep the page from getting data.
 */
export class LiveQuery {
  update: Update | undefined;
  readonly #query: Query;
  readonly #logger: Logger;
  #changes = 0;
  /** The number of the last change that cannot wait for a quiet second. */
  #urgent = 0;
  /** The number of the last change before the start of the last finished fetch. */
  #fetched = 0;
  /** What `#fetched` becomes when the fetch under way ends. Undefined without one. */
  #fetching: number | undefined;
  /** The messages that the result of the fetch under way may lack. */
  #overlapping: LiveMessage[] = [];
  readonly #backoff = new Backoff(systemJitter, PAUSE_MS, PAUSE_MS_MAX);
  #check: Timer | undefined;
  #quiet: Timer | undefined;
  #retry: Timer | undefined;

  constructor(query: Query, logger: Logger) {
    this.#query = query;
    this.#logger = logger;
    if (query.state.fetchStatus !== "idle") this.#fetching = 0;
  }

  /** Must be called when the query may have missed a change. */
  changed(): void {
    this.#urgent = ++this.#changes;
    this.#checkSoon();
  }

  received(message: LiveMessage): void {
    if (this.update === undefined) return this.changed();
    const isKept = this.#fetching !== undefined && this.#overlapping.length < OVERLAPPING_MAX;
    if (isKept) this.#overlapping.push(message);
    const isShown = this.#query.state.data === undefined ? isKept : this.#show(message);
    if (!isShown || (this.#fetching !== undefined && !isKept)) return this.changed();
    this.#changes++;
    this.#waitForQuiet();
  }

  /** Must be called for each change of the query's state, whoever has caused it. */
  acted(action: Action): void {
    if (action.type === "fetch") {
      this.#fetching = action.meta?.fetchMore ? this.#fetched : this.#changes;
      this.#overlapping = [];
    }
    const mayEndFetch = ["success", "error", "setState"].includes(action.type) && !action.manual;
    if (!mayEndFetch || this.#fetching === undefined || this.#query.state.fetchStatus !== "idle") return;
    const fetched = this.#fetching, overlapping = this.#overlapping;
    [this.#fetching, this.#overlapping] = [undefined, []];
    if (action.type === "success") this.#succeeded(fetched, overlapping);
    else if (action.type === "error" && !action.error?.revert) this.#failed(fetched, action.error);
    else this.#cancelled();
    if (this.#isStale) this.#checkSoon();
  }

  stop(): void {
    for (const timer of [this.#check, this.#quiet, this.#retry]) timer?.cancel();
    if (this.#isStale) this.#query.invalidate();
  }

  get #isStale(): boolean {
    return this.#fetched < this.#changes;
  }

  /** Returns false if `meta.update` could not show the change. */
  #show(message: LiveMessage): boolean {
    try {
      const data = this.update?.(this.#query.state.data, message);
      if (data !== undefined) this.#query.setData(data, { manual: true });
      return data !== undefined;
    } catch (thrown) {
      const fields = { query: this.#query.queryHash, channel: message.channel, reason: reasonOf(thrown) };
      this.#logger.error("meta.update has failed, so the query is fetched instead", fields);
      return false;
    }
  }

  #succeeded(fetched: number, overlapping: readonly LiveMessage[]): void {
    if (fetched > this.#fetched) this.#retry?.cancel();
    this.#backoff.reset();
    this.#fetched = fetched;
    // Otherwise, the result would take back changes that the page has shown already.
    if (!overlapping.every((message) => this.#show(message))) this.changed();
  }

  /** A page with data would go on showing old ones. A page without any shows the error, which a fetch would hide. */
  #failed(fetched: number, error: unknown): void {
    const { options: { retry = true }, state } = this.#query, wasNeeded = fetched > this.#fetched;
    this.#fetched = fetched;
    if (!wasNeeded || state.data === undefined) return;
    this.#retry?.cancel();
    if (!(typeof retry === "function" ? retry(0, error) : retry)) return;
    this.#retry = systemClock.timer(Math.ceil(this.#backoff.next()), () => this.changed());
  }

  /** Applications cancel a fetch to protect an optimistic update, so the next one waits. */
  #cancelled(): void {
    this.#urgent = 0;
    this.#waitForQuiet();
  }

  #waitForQuiet(): void {
    this.#quiet?.cancel();
    this.#quiet = systemClock.timer(QUIET_MS, () => {
      this.#quiet = undefined;
      this.#checkSoon();
    });
    this.#checkSoon();
  }

  /** Waits for the next turn, so that the messages of one turn share a fetch. */
  #checkSoon(): void {
    this.#check ??= systemClock.timer(0, () => {
      this.#check = undefined;
      if (!this.#isStale) return;
      this.#query.invalidate();
      const isDue = this.#urgent > this.#fetched || this.#quiet === undefined;
      // The query's own state has the error.
      if (isDue && this.#query.state.fetchStatus === "idle") this.#query.fetch().catch(() => {});
    });
  }
}
