/** What applications see of listing and erasing histories. */

export interface HistoriesQuery {
  /** Lists only the channels, or only the inboxes. Default: the channels, and then the inboxes. */
  readonly kind?: "channel" | "user" | undefined;
  /** Lists only the channels and userIds that begin with this text. */
  readonly prefix?: string | undefined;
  /** The `cursor` of the last history of the page before. The name of a channel also works, or a userId with `kind`. */
  readonly after?: string | undefined;
  /** From 1 to 10,000. Default 1,000. A shorter page is the last. */
  readonly limit?: number | undefined;
  /** `bytes` looks at all histories, and lists the largest first. It has no further pages. Default `name`. */
  readonly order?: "name" | "bytes" | undefined;
}

export interface HistorySummary {
  readonly kind: "channel" | "user";
  /** The channel, or the userId of an inbox. */
  readonly name: string;
  /** How many messages are kept, and their size with the ids of their senders. */
  readonly entries: number;
  readonly bytes: number;
  /** When a message was last published or deleted, in milliseconds since the Unix epoch. */
  readonly writtenAt: number;
  /** See `HistoriesQuery.after`. */
  readonly cursor: string;
}

/** The result of erasing. Nobody can read the messages any more. */
export interface Erased {
  /** How many messages were deleted. 0 if none was kept. */
  readonly messages: number;
  /** The bytes leave the running nodes and their files, or the keys of Redis, within this many milliseconds. */
  readonly withinMs: number;
  /** The nodeIds of the members that did not answer. Their files keep the bytes until they return. */
  readonly absentMembers: readonly string[];
  /** The files that erasing does not reach, and that may have the bytes. */
  readonly filesSetAside: readonly { readonly nodeId: string; readonly path: string }[];
}

export interface EraseProgress {
  /** How many histories were searched, and how many there were at the start. */
  readonly histories: number;
  readonly totalHistories: number;
  /** How many messages were deleted. */
  readonly messages: number;
}

export interface EraseOptions {
  readonly onProgress?: ((progress: EraseProgress) => void) | undefined;
  /** Ends the search early. What was deleted stays deleted. */
  readonly signal?: AbortSignal | undefined;
}
