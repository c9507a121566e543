/**
 * Joins a page that a server has rendered to the subscription. A channel has one position for all its subscriptions, so
 * only the first ones can resume after the page. A later one reads what lies between the page and that position.
 */
import type { Channel } from "../../client/channel.ts";
import type { Page } from "../../client/logs.ts";
import type { HistoryMessage } from "../../client/mod.ts";
import { type Bytes, isBytes } from "../../lib/bytes.ts";
import { countOf, eraOf, raised, ZERO_OFFSET } from "../../lib/offset.ts";
import type { ChannelMessage } from "./contract.ts";

export interface Initial {
  /** The newest messages of the page, for a list. */
  readonly messages: ChannelMessage[];
  /** Where the history goes on after the page. An empty page has no position, and is followed by all that is kept. */
  readonly position: string;
}

/** Messages and notices. */
export type Missed = Page["entries"];

export interface Continuation {
  /**
   * Must be called once the subscription has begun. Resolves with the messages and notices after the page that it has
   * not got, or with undefined if some may be gone.
   */
  missed(): Promise<Missed | undefined>;
  stop(): void;
}

export function initialOf(page: readonly HistoryMessage[], keep: number): Initial {
  const messages = page.slice(Math.max(page.length - keep, 0)).map((each) => ({
    ...each,
    data: dataOf(each),
    key: each.offset,
  }));
  return { messages, position: page.at(-1)?.position ?? page.at(-1)?.offset ?? ZERO_OFFSET };
}

/** JSON turns bytes into an object with their indexes as keys. */
function dataOf({ data }: HistoryMessage): string | Bytes {
  return typeof data === "string" || isBytes(data) ? data : Uint8Array.from(Object.values<number>(data));
}

/** Must be called before the subscription is made. */
export function continueAfter(position: string, channel: Channel): Continuation {
  const { follower } = channel;
  if (follower.offset === undefined && !follower.isBehind) return resumeAfter(position, channel);
  return { missed: () => readAfter(position, channel).catch(() => undefined), stop() {} };
}

function resumeAfter(position: string, channel: Channel): Continuation {
  const { follower } = channel;
  let hasGap = false;
  follower.seek(position, 0, true);
  const stopListening = channel.on(
    "subscribed",
    ({ recovered }: { recovered: boolean }) => hasGap ||= !recovered,
  );
  const stop = (): void => {
    stopListening();
    // With a position, a channel without history would say that it has missed nothing.
    if (!channel.hasHistory && follower.offset === position) follower.seek();
  };
  return {
    missed() {
      stop();
      return Promise.resolve(hasGap && channel.hasHistory ? undefined : []);
    },
    stop,
  };
}

async function readAfter(position: string, channel: Channel): Promise<Missed> {
  const { offset } = channel.follower;
  // The subscription gets all later entries. A history that does not exist has a time in place of a count.
  const goal = offset === undefined ? Infinity : offset.startsWith("0") ? 0 : countOf(offset);
  const missed: Missed[number][] = [];
  for (let after = position;;) {
    const { entries, to } = await channel.since(after);
    missed.push(...entries.filter((entry) => countOf(entry.offset) <= goal));
    const last = entries.at(-1)?.offset;
    if (last === undefined || countOf(last) >= goal) return missed;
    after = raised(last, eraOf(to));
  }
}
