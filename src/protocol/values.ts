/** What nodes and clients tell each other, whatever encodes it. */
import { type Bytes, isBytes } from "../lib/bytes.ts";
import { FlotillaError, shown } from "../lib/errors.ts";

/** Describes a stream at its beginning. */
export interface StreamHead {
  /** Whether the whole stream is UTF-8 text. The protocol allows chunks that end within a character. */
  readonly text: boolean;
  /** The length of the whole stream in bytes; null if the sender did not give it. */
  readonly totalBytes: number | null;
  /** The JSON value that the sender attached; null if there is none. */
  readonly metadata: unknown;
}

/** Metadata that listeners receive with a channel message: who published it, and when. */
export interface MessageInfo {
  /** The id of the publishing connection. Null if a server published the message. */
  readonly connectionId: string | null;
  /** The userId of the publishing connection, or the one as which a server has published. Null if there is none. */
  readonly userId: string | null;
  /** In milliseconds since the Unix epoch. */
  readonly time: number;
  /** The position after this message in the channel's history. Undefined if the channel has no history. */
  readonly offset?: string;
  /** Set if the message was published with `ephemeral`. No history keeps it. */
  readonly ephemeral?: true;
}

/** A message from the history of a channel or a user. */
export interface HistoryMessage extends MessageInfo {
  readonly data: string | Bytes;
  /** Names the message, for `before` and for deleting it. */
  readonly offset: string;
  /** Pass it as `after` to go on behind this message. Unlike `offset`, it causes no gap for a loss before this page was read. */
  readonly position: string;
}

/** Says that a message of a history or an inbox was deleted. The client may never have got it. */
export interface Deletion {
  /** Empty for the value of a channel with `latest`, which counts as cleared. */
  readonly offset: string;
  /** Whether the history was cleared. All messages whose offsets sort before `offset` are then deleted. */
  readonly cleared: boolean;
}

/** Returns what a notice in a history says: see `WireEntry`. */
export function deletionsIn(notice: { readonly offset: string; readonly data: string | Bytes }): Deletion[] {
  return (notice.data as string).split(" ").map((offset) => ({
    offset: offset || notice.offset,
    cleared: !offset,
  }));
}

/** Selects a page of a history. */
export interface HistoryOptions {
  /** How many messages to get: 1 to 10,000. Default 50. A page that would be too large has fewer. */
  readonly last?: number | undefined;
  /** Gets the messages before the one with this offset. Default: the newest ones. */
  readonly before?: string | undefined;
  /**
   * Gets the messages after this position, in place of `last` and `before`. Only an empty page is the last. If some were
   * dropped or may be lost, the call rejects with a `CompactedError`, whose `firstOffset` says where to go on.
   */
  readonly after?: string | undefined;
  /** With `after`: how many messages to get at most, from 1 to 10,000. Default 50. */
  readonly limit?: number | undefined;
}

/** Whether the options ask for later messages. Throws `invalid-option` if they ask for earlier ones, too. */
export function isForward(
  { last, before, after, limit }: { readonly [Name in keyof HistoryOptions]?: unknown },
): boolean {
  if ((after ?? limit) === undefined) return false;
  if ((last ?? before) === undefined) return true;
  throw new FlotillaError(
    "invalid-option",
    "cannot read a history: use either last and before, or after and limit",
  );
}

export const HISTORY_LAST_DEFAULT = 50;

/** The result of sending one message to many connections. */
export interface Published {
  /**
   * The number of connections for which the message was written to the socket or queued. A client that is moving to
   * another node can briefly have two connections, and then counts twice.
   */
  readonly connections: number;
  /**
   * The number of nodes that did not confirm delivery to all their recipients, because they timed out or
   * dropped the message on reaching a limit. Some or all of those recipients may still get the message.
   * Also counts nodes that have a long backlog of new subscriptions on a congested link.
   * Does not count nodes that were already cut off from the publishing node, although they may have subscribers.
   */
  readonly unknown: number;
  /**
   * The message's position in the history, if there is one. Subscribers then fetch the message from there, so
   * `connections` does not count them. May be missing if the SDK had to repeat the publication.
   */
  readonly offset?: string;
}

/**
 * A connection that is subscribed to a channel. In a channel with `presence`, a closed connection remains a
 * member for `leaveDelayMs`.
 */
export interface Member {
  readonly connectionId: string;
  /** The userId that `authenticate` returned for the connection. Null if there is none. */
  readonly userId: string | null;
  /** The `info` that the server supplied when it subscribed the connection. Null if there is none. */
  readonly info: unknown;
  /** The id of the node that owns the connection. */
  readonly nodeId: string;
  /** When the connection joined the channel, in milliseconds since the Unix epoch. */
  readonly joinedAt: number;
  /** What the member's client has passed to `setState()`. Anybody who may publish can choose it, so check it like input. */
  readonly state?: unknown;
  /**
   * Only in events, for a user whose pages differ in their state: each of these states once, with null for none. Up to 16
   * pages count. `members()` lists each page instead.
   */
  readonly states?: readonly unknown[];
  /** When `state` was set or `info` was changed last, in milliseconds since the Unix epoch. Undefined if never. */
  readonly updatedAt?: number;
}

/** Whether `one` stands for its user rather than `other`: it was updated later, or else has joined earlier. */
export function outranks(one: Member, other: Member): boolean {
  const lead = (one.updatedAt ?? 0) - (other.updatedAt ?? 0) || other.joinedAt - one.joinedAt;
  return lead === 0 ? one.connectionId < other.connectionId : lead > 0;
}

export type PresenceEvent = "join" | "leave" | "update";

/**
 * Returns the key by which `join` and `leave` events are grouped: the member's user, or its connection if it
 * has no user.
 */
export function personOf({ connectionId, userId }: Member): string {
  return userId === null ? `connection ${connectionId}` : `user ${userId}`;
}

/** The data or the error that answers a request. */
export type ReplyData = string | Bytes | FlotillaError;

export function noHandler(): FlotillaError {
  return new FlotillaError("unsupported", "cannot get a reply: the other side does not answer requests", {
    reason: "no-handler",
  });
}

/**
 * Calls the application's `handler` of a request and returns the data of the reply. If the handler throws,
 * passes the error to `failed` and returns a generic `handler-failed` error. Without a handler, returns the
 * error `unsupported`.
 */
export async function replyOf(
  handler: (() => unknown) | undefined,
  failed: (thrown: unknown) => void,
): Promise<string | Bytes | FlotillaError> {
  if (handler === undefined) return noHandler();
  try {
    const returned = handler();
    // If the handler returns a Uint8Array, it may reuse the array for the next request. So the array is
    // copied before any `await`.
    const reply = isBytes(returned) ? returned : await returned ?? "";
    if (isBytes(reply)) return new Uint8Array(reply);
    if (typeof reply === "string") return reply;
    const rule = "its handler must return text or a Uint8Array";
    throw new FlotillaError("invalid-option", `cannot answer a request: ${rule}, not ${shown(reply)}`);
  } catch (thrown) {
    failed(thrown);
    return new FlotillaError("handler-failed", "cannot get a reply: the handler of the request failed");
  }
}

/** An entry of a history or a log. A _notice_ lists deleted messages: see `Deletion`. */
export interface WireEntry {
  readonly offset: string;
  readonly time: number;
  /** Empty unless a client has published the entry. */
  readonly connectionId: string;
  readonly userId: string;
  readonly isText: boolean;
  readonly payload: Uint8Array;
  readonly isNotice?: boolean;
}

/** Says that a _feed_, which is a history or the reader of a log, goes on after `to`. Without `from`, it begins there. */
export interface Position {
  readonly feed: string;
  readonly from: string;
  readonly to: string;
  /** The end of the log at this moment. */
  readonly tail: string;
  readonly token: number;
  readonly isGap: boolean;
  /** Signed, for a later `resume`: where the client was admitted to the channel. */
  readonly start?: string;
}

/** Says that a reader has ended, in good order if `code` is empty, or that a history's store is out of service. */
export interface Over {
  readonly feed: string;
  readonly code: string;
  readonly message: string;
  /** For `compacted`, the log's first offset. */
  readonly offset: string;
}

/** How many bytes of frames a reader may get before it gives credit. */
export const READER_WINDOW_BYTES = 262_144;
