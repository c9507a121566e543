import { type Deletion, deletionsIn } from "../protocol/values.ts";
import { encodeLogRequest, type FeedFrame, LOG_TOPIC, type ReceivedEntry } from "../protocol/sdk/logs.ts";
import type { Clock } from "../lib/clock.ts";
import { FlotillaError, knownErrorCode } from "../lib/errors.ts";
import { TIMER_MS_MAX } from "../lib/limits.ts";
import type { Ask } from "./requests.ts";

/** The pause after a node was too busy to resume, in ms. */
const RETRY_MS = 1_000;

export interface FollowerEvents {
  entry(entry: ReceivedEntry): void;
  /** `at` is the offset of the notice itself. */
  deleted(deletion: Deletion, at: string): void;
  /** Entries before `offset` may be missing. */
  gap?(offset: string): void;
  /** The follower has all that the history had when it began or resumed on this connection, or after a gap. */
  caughtUp(): void;
  /** The history's store has long been out of service. The node keeps trying. */
  stalled?(error: FlotillaError): void;
}

/** The client's position in one history: see protocol/sdk/logs.ts. */
export class Follower {
  /** The position after the last entry that was passed on. Undefined if there is none yet. */
  offset: string | undefined;
  /** Whether nothing was missing between the earlier position and the one on this connection. */
  isRecovered = false;
  readonly #feed: string;
  readonly #ask: Ask;
  readonly #clock: Pick<Clock, "timer">;
  readonly #events: FollowerEvents;
  /** Without an `offset`: with how many earlier entries to begin. */
  #last = 0;
  /** The node's proof of where the client was admitted. With it, resuming needs no right `history`. */
  #start = "";
  #lastToken = 0;
  /** Ignores frames until the answer to the `resume` request with this token. -1 until a request is made, or 0. */
  #awaited = 0;
  /** Whether the follower may resume although the node has not confirmed the subscription yet. */
  #isEarly = false;
  /** The position at which the follower has caught up; "" if it has. Undefined until this connection has named one. */
  #goal: string | undefined;

  constructor(feed: string, ask: Ask, clock: Pick<Clock, "timer">, events: FollowerEvents) {
    this.#feed = feed;
    this.#ask = ask;
    this.#clock = clock;
    this.#events = events;
  }

  get hasCaughtUp(): boolean {
    return this.#goal === "";
  }

  /** Whether earlier entries are still to come on this connection. */
  get isBehind(): boolean {
    return !this.hasCaughtUp && (this.offset !== undefined || this.#last > 0);
  }

  /**
   * Sets where to begin. Until `subscribed()`, the follower passes nothing on, unless it begins at the end. If it
   * `isEarly`, it waits only for the node's first position.
   */
  seek(offset?: string, last = 0, isEarly = false): void {
    this.offset = offset;
    this.#last = last;
    this.#start = "";
    this.#goal = undefined;
    this.isRecovered = false;
    this.#isEarly = isEarly;
    this.#awaited = this.isBehind ? -1 : 0;
  }

  /** Must be called when the node has confirmed the subscription. */
  subscribed(): void {
    this.#isEarly = false;
    if (this.#awaited === -1) this.#resume();
  }

  /** Must be called for each new connection. */
  connected(): void {
    this.#goal = undefined;
    this.#awaited = Math.min(this.#awaited, 0);
  }

  received(frame: FeedFrame): void {
    if (frame.kind === "over") {
      return this.#events.stalled?.(new FlotillaError(knownErrorCode(frame.code), frame.message));
    }
    if (frame.kind === "position" && frame.from !== "") this.#start = frame.start || this.#start;
    // The confirmation may come much later, because it waits for the other nodes.
    if (this.#isEarly && this.#awaited === -1 && frame.kind === "position") return this.#resume();
    const isAnswer = frame.kind === "position" && frame.token !== 0;
    if (isAnswer ? frame.token !== this.#awaited : this.#awaited !== 0) return;
    if (
      !isAnswer && (this.#last > 0 || (this.offset ?? (frame.from || frame.to)) !== (frame.from || frame.to))
    ) {
      return this.#resume();
    }
    if (frame.kind === "entries") {
      for (const entry of frame.entries) {
        // A listener has subscribed anew, at another position.
        if (this.#awaited !== 0) return;
        if (!entry.isNotice) this.#events.entry(entry);
        else for (const deletion of deletionsIn(entry)) this.#events.deleted(deletion, entry.offset);
      }
      this.#goal ??= frame.to;
    } else if (frame.from === "" || frame.isGap) {
      if (frame.isGap) this.#events.gap?.(frame.to);
      this.isRecovered = !frame.isGap && this.offset !== undefined;
      this.#goal = frame.tail;
      this.#start = frame.start || this.#start;
      this.#awaited = this.#last = 0;
    }
    if (this.#awaited !== 0) return;
    this.offset = frame.to;
    // The position of a history that has expired begins with 0.
    if (!this.#goal || (frame.to < this.#goal && !frame.to.startsWith("0"))) return;
    this.#goal = "";
    this.#events.caughtUp();
  }

  #resume(): void {
    const token = this.#awaited = ++this.#lastToken, wasEarly = this.#isEarly;
    const request = encodeLogRequest({
      name: this.#feed,
      offset: this.offset ?? "",
      count: this.#last,
      number: token,
      data: this.#start,
    });
    this.#goal = undefined;
    this.#ask(LOG_TOPIC.resume, request, { timeoutMs: TIMER_MS_MAX }, { isOnce: true }).catch(
      (error: FlotillaError) => {
        if (this.#awaited !== token) return;
        if (error.code === "backpressure") {
          this.#clock.timer(RETRY_MS, () => this.#awaited === token && this.#resume());
        } else if (wasEarly && !this.#isEarly) this.#resume();
        // Without a connection or a subscription, the next subscription's first frame causes another request.
        else this.#awaited = wasEarly ? -1 : 0;
      },
    );
  }
}
