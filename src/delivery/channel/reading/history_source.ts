import { CompactedError } from "../../../lib/compacted.ts";
import type { Unsubscribe } from "../../../lib/events.ts";
import { dataOf } from "../../../store/log/entry.ts";
import type { Feed, Follower, Group } from "../history/feed.ts";
import type { Heard } from "../history/open.ts";
import { infoOf, type Page } from "../history/page.ts";
import { restartOf, type Step } from "../history/positions.ts";
import { logNameOf } from "../history/rules.ts";
import type { Sink, Source } from "./reader.ts";

/** A reader takes no further page while so many bytes wait for the application. */
const READ_AHEAD_BYTES = 262_144;

/** One reader's place in a history. A slow reader leaves the feed, and returns when it has caught up. */
export class HistorySource implements Source, Follower {
  group: Group | undefined = undefined;
  heard: Heard | undefined = undefined;
  readonly #feed: Feed;
  readonly #release: Unsubscribe;
  readonly #sink: Sink;
  readonly #wantsGaps: boolean;
  #behindAt: string | undefined;
  #isWanted = true;

  constructor(feed: Feed, release: Unsubscribe, sink: Sink, wantsGaps: boolean) {
    this.#feed = feed;
    this.#release = release;
    this.#sink = sink;
    this.#wantsGaps = wantsGaps;
  }

  /** Begins after an offset, or else at the end that the history has at the time `now`, by `Clock.now()`. */
  async begin(after: string | undefined, now: number): Promise<void> {
    let fault: unknown;
    const from = after === undefined ? { since: now, wasPromised: true } : { after };
    const opened = await this.#feed.open(from, () => this.#isWanted, (thrown) => fault = thrown);
    if (!this.#isWanted) return;
    if (opened === undefined) return this.#sink.end(fault);
    this.#sink.began(after ?? opened.start);
    this.skipped(after ?? opened.start, opened, false);
    if (this.#isWanted) this.#feed.begin(this, opened);
  }

  take({ publications }: Page): number {
    if (this.#sink.bytes >= READ_AHEAD_BYTES) return 0;
    for (const each of publications) this.#sink.push({ data: dataOf(each), ...infoOf(each) });
    return publications.length;
  }

  fellBehind(offset: string): void {
    this.#behindAt = offset;
  }

  skipped(from: string, step: Step, isLoss: boolean): void {
    if (!step.isGap && !isLoss) return;
    const offset = restartOf(step);
    if (this.#wantsGaps) this.#sink.push({ gap: true, offset });
    else this.#sink.end(new CompactedError(logNameOf(this.#feed.audience), from, offset));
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
