import { CompactedError } from "../../lib/compacted.ts";
import { hasCode } from "../../lib/errors.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import { dataOf } from "../../log/entry.ts";
import type { Feed, Follower, Group } from "../history/feed.ts";
import type { Histories } from "../history/histories.ts";
import { infoOf, type Page } from "../history/page.ts";
import type { Step } from "../history/positions.ts";
import { logNameOf } from "../history/rules.ts";
import type { Sink, Source } from "./reader.ts";

/** A reader takes no further page while so many bytes wait for the application. */
const READ_AHEAD_BYTES = 262_144;

/** One reader's place in a history. A slow reader leaves the feed, and returns when it has caught up. */
export class HistorySource implements Source, Follower {
  group: Group | undefined = undefined;
  readonly #feed: Feed;
  readonly #release: Unsubscribe;
  readonly #sink: Sink;
  #behindAt: string | undefined;
  #isWanted = true;

  constructor(feed: Feed, release: Unsubscribe, sink: Sink) {
    this.#feed = feed;
    this.#release = release;
    this.#sink = sink;
  }

  /** Begins after an offset, or else at the end that the history has at the time `now`, by `Clock.now()`. */
  async begin(after: string | undefined, now: number, store: Pick<Histories, "whenStarted">): Promise<void> {
    const { positions } = this.#feed;
    let fault: unknown;
    const step = await this.#feed.insist(
      () => store.whenStarted(() => after === undefined ? positions.end(now) : positions.after(after, 0)),
      () => this.#isWanted,
      (thrown) => fault = thrown,
    );
    if (step === undefined) return this.#sink.end(hasCode(fault, "not-running") ? fault : undefined);
    if (after !== undefined) this.skipped(after, step);
    if (this.#isWanted) this.#feed.place(this, step.start, step);
  }

  take({ publications }: Page): number {
    if (this.#sink.bytes >= READ_AHEAD_BYTES) return 0;
    for (const each of publications) this.#sink.push({ data: dataOf(each), ...infoOf(each) });
    return publications.length;
  }

  fellBehind(offset: string): void {
    this.#behindAt = offset;
  }

  /** A mere doubt is no error, as for `Log.read()`: it would come again for each reader that resumes at this offset. */
  skipped(from: string, { isGap, isMereDoubt, start }: Step): void {
    if (!isGap || isMereDoubt === true) return;
    this.#sink.end(new CompactedError(logNameOf(this.#feed.audience), from, start));
  }

  drained(): void {
    const offset = this.#behindAt;
    this.#behindAt = undefined;
    if (offset !== undefined) this.#feed.place(this, offset);
  }

  stop(): void {
    this.#isWanted = false;
    this.#feed.remove(this);
    this.#release();
  }
}
