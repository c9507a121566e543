/** What applications see of `messages()`. docs/history.md is the guide. */
import type { Bytes } from "../../../lib/bytes.ts";
import type { MessageInfo } from "../../../protocol/values.ts";

/** The options of `messages()`. */
export interface MessagesOptions {
  /** Resumes after the message with this offset, on any node. Needs `history`. Default: begins with the first `next()`. */
  readonly after?: string | null | undefined;
  /** Ends the iteration, without an error. */
  readonly signal?: AbortSignal | undefined;
}

/** A message that `messages()` yields. With `history`, it always has an `offset`. */
export interface ChannelMessage extends MessageInfo {
  readonly data: string | Bytes;
}
