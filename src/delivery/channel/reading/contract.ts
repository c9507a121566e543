/** What applications see of `messages()`. docs/live-data.md is the guide. */
import type { Bytes } from "../../../lib/bytes.ts";
import type { MessageInfo } from "../../../protocol/values.ts";

/** The options of `messages()`. */
export interface MessagesOptions<Gaps extends boolean = false> {
  /** Resumes after the message with this offset, on any node. Needs `history`. Default: begins at the call. */
  readonly after?: string | null | undefined;
  /** Ends the iteration, without an error. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Yields a `MessageGap` where messages are missing, and goes on. Such a reader never ends as if it were complete: it
   * rejects with `not-running` when its node has stopped. Default false: the iteration rejects at a gap.
   */
  readonly gaps?: Gaps | undefined;
  /**
   * The user for whom the messages are read. Closing her, or removing her from the channel, rejects the iteration with
   * `unauthorized`. After `reauthorize()`, it goes on only if `authorize` lets `{ userId }` subscribe to the channel.
   * The call itself checks no right.
   */
  readonly userId?: string | null | undefined;
}

/** A message that `messages()` yields. With `history`, it always has an `offset`. */
export interface ChannelMessage extends MessageInfo {
  readonly gap?: undefined;
  readonly data: string | Bytes;
}

/** What `messages({ gaps: true })` yields in place of messages that were dropped or may be lost. */
export interface MessageGap {
  readonly gap: true;
  /** Where the reader goes on, for `after`. Undefined without `history`. */
  readonly offset: string | undefined;
}

/** What `messages()` returns. */
export interface MessageReader<Message = ChannelMessage, Gaps extends boolean = false>
  extends AsyncIterableIterator<Message | (Gaps extends true ? MessageGap : never), undefined> {
  /**
   * Resolves once the reader gets whatever any node publishes, with the offset after which it begins. Pass that as `after`
   * to resume before the first message. Without `history`, there is no offset. Rejects if the reader ends earlier.
   */
  readonly position: Promise<string | undefined>;
  /** Ends the reader, also while a `next()` is pending. */
  return(): Promise<IteratorReturnResult<undefined>>;
}
