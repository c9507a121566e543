/** The types, limits and defaults of channels. */
import type {
  HistoryMessage,
  HistoryOptions,
  Member,
  MessageInfo,
  Published,
} from "../../protocol/values.ts";
import type { Bytes } from "../../lib/bytes.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import { CHANNEL_BYTES_MAX, TIMER_MS_MAX } from "../../lib/limits.ts";
import { memoryBytes } from "../../lib/runtime/memory.ts";
import { hintFor, whole } from "../../lib/option_rules.ts";
import { isPlainObject } from "../../lib/plain_object.ts";
import { utf8Length } from "../../lib/codec/utf8_length.ts";
import type { Retention } from "../../store/log/store.ts";
import type { PublishOptions } from "../router/contract.ts";
import type { Erased, EraseOptions } from "./history/contract.ts";
import type { ChannelMessage, MessageReader, MessagesOptions } from "./reading/contract.ts";

export type { HistoryMessage, HistoryOptions, Member, MessageInfo };

/** Options for the channels whose name matches a pattern. Use the same options on all nodes. */
export interface ChannelOptions {
  /**
   * Whether nodes keep the channel's member list, which enables `join` and `leave` events. Each member costs memory on
   * every node, or with `engine` on the nodes that use the channel. Default false.
   */
  readonly presence?: boolean;
  /**
   * The grace period before a disconnected member leaves the channel, in milliseconds. Reconnecting within
   * this period triggers neither `leave` nor `join`. Default 5,000.
   */
  readonly leaveDelayMs?: number;
  /**
   * Keeps the channel's latest messages, for example `{ entries: 1_000, ageMs: 86_400_000 }`. All subscribers then see one
   * order, and an SDK client that comes back gets what it has missed. Default: nothing is kept.
   */
  readonly history?: Retention;
  /**
   * Keeps only the channel's current value, as for a dashboard. A subscriber gets that first, and then newer ones. A slow
   * one skips values, never goes back, and ends with the newest. Excludes `history`. Default false.
   */
  readonly latest?: boolean;
  /** Whether clients may publish with `ephemeral`. Such messages pass `onPublish`, but no history has them. Default false. */
  readonly ephemeral?: boolean;
  /** Whether members that may publish may also call `setState()`, which does not pass `onPublish`. Needs `presence`. Default false. */
  readonly state?: boolean;
}

/** The option `users` of `createCluster()`. */
export interface UsersOptions {
  /** Gives each user an inbox, which keeps what `user().publish()` sends, like the `history` of a channel. */
  readonly history?: Retention | undefined;
  /** How long a user may be without a connection before consumers get `offline`, in milliseconds. Default 5,000. */
  readonly leaveDelayMs?: number | undefined;
}

export interface ChannelsOptions {
  /**
   * Channel options, keyed by a name pattern such as `room:*`, where `*` is a wildcard. If several patterns
   * match a name, the first one applies. Must be the same on all nodes.
   */
  readonly channels: Readonly<Record<string, ChannelOptions>>;
  readonly users: UsersOptions;
  /** The maximum number of channel subscriptions per connection. */
  readonly connectionChannelsMax: number;
  /** While a node has this many subscriptions, its clients can subscribe to only a few channels each. */
  readonly nodeSubscriptionsMax: number;
}

export const CHANNELS_DEFAULTS: ChannelsOptions = {
  channels: {},
  users: {},
  connectionChannelsMax: 1_000,
  // A subscription takes up to 6 KB, and 3 KB more while it waits for peers. In a container, Node's heap may
  // use only half of the memory.
  nodeSubscriptionsMax: Math.min(Math.floor(memoryBytes() / 32_000), 200_000),
};

export const LEAVE_DELAY_MS_DEFAULT = 5_000;
/** The longest `messageId` of a publication, in bytes of UTF-8. */
export const PUBLICATION_ID_BYTES_MAX = 255;

export interface ChannelPublishOptions extends PublishOptions {
  /** The id of a connection to exclude, for example the sender's. */
  readonly except?: string;
  /**
   * Publishes as this user: the message has this `userId` wherever that of a client has one, and `erase()` finds it. Its
   * `connectionId` stays null. Clients cannot set this.
   */
  readonly userId?: string | null | undefined;
  /** Sends the message only to those who are connected now, for example a cursor. It is not kept, and needs no store. */
  readonly ephemeral?: boolean | undefined;
  /**
   * Makes it safe to repeat the call, on any node: a history keeps the message once, and each call resolves with its
   * offset. A history remembers an id for five minutes, or its latest 10,000. Other data with the same id reject with
   * `conflict`. At most 255 bytes. Has no effect without `history`.
   */
  readonly messageId?: string | undefined;
}

export interface MemberOptions {
  /**
   * Member metadata that is visible to others, for example `{ name: "Ann" }`: a JSON value of at most 1 KiB.
   * Default null.
   */
  readonly info?: unknown;
}

/**
 * A named channel. Connections and servers that subscribe to it get every message that is published in it.
 */
export interface Channel {
  /** The name that was passed to `cluster.channel()`. */
  readonly name: string;
  /**
   * Sends a message to all connections that are subscribed, on all nodes. Does not wait until the clients
   * have read it. Messages that this node publishes to the same channel arrive in the order of the calls.
   * Rejects with `invalid-option`, `too-large`, `aborted` or `not-running`.
   *
   * Right after startup, the call waits until this node has found its peers. If you pass `timeoutMs` and
   * the wait takes longer, the call sends nothing, and rejects with `timeout`.
   *
   * While this node works through a burst of publications, the call waits behind them, even after `timeoutMs` has
   * passed or `signal` has fired. A message that has missed its deadline may be dropped: see `Published.unknown`.
   *
   * With `history`, the message is kept when the call resolves. The call may then also reject like `Log.append()`.
   */
  publish(data: string | Uint8Array, options?: ChannelPublishOptions): Promise<Published>;
  /** Resolves with earlier messages, oldest first. Rejects with `unsupported` unless the channel has `history`. */
  history(options?: HistoryOptions): Promise<HistoryMessage[]>;
  /**
   * Yields the channel's messages from this call on, or from `after` on. Ends without an error when `signal` fires or
   * this node stops, unless `runOn()` is ending the process. Rejects with `timeout` if the first read comes over a minute late.
   * Throws `invalid-option`, or `unsupported` for `after` without `history`.
   *
   * With `history`, it yields the kept messages in order and once, at the reader's pace, and waits while the store is
   * out of service. It rejects with a `CompactedError` if the next message was dropped or may be lost. Without
   * `history`, it gets what `on("message")` gets, and rejects with `backpressure` if the reader falls 8 MiB behind.
   * With `gaps`, it yields a gap in place of these two errors.
   *
   * @example
   * ```ts
   * for await (const { data, offset } of cluster.channel("room:1").messages({ after, signal })) send(data, offset);
   * ```
   */
  messages<Gaps extends boolean = false>(
    options?: MessagesOptions<Gaps>,
  ): MessageReader<ChannelMessage, Gaps>;
  /**
   * Deletes a message from the history, if that still has it. SDK subscribers get the event `deleted`, also when they
   * return later. Rejects like `history()`. After any error, it is safe to call again.
   */
  deleteMessage(offset: string): Promise<Erased>;
  /** Deletes all messages of the history, or the value of a channel with `latest`, like `deleteMessage()`. */
  clearHistory(): Promise<Erased>;
  /**
   * Subscribes a connection, which may be on any node, until the connection closes or is removed. Once the
   * call has resolved, the connection gets every later publication of the nodes that are connected to its node.
   * Rejects with `not-found` if no node has the connection, and with `backpressure` if the connection is in too
   * many channels, if 10,000 calls of `add()` and `remove()` or 8 MiB of them are already waiting for its node, or if
   * this node must search for the connection and is already searching for 10,000 others. May also reject with
   * `invalid-option`, `too-large`, `node-lost`, `timeout` (see `remove`) or `not-running`.
   *
   * For a connection of this node, the call has no timeout, and the limit of 10,000 grows with the number of
   * subscriptions on this node.
   *
   * If a client has just reconnected to another node, this node learns of it after a short delay, usually a few
   * milliseconds. Until then, the call may subscribe the old socket, or reject with `not-found`.
   *
   * A connection has only one subscription per channel, so the client can undo `add()` with `unsubscribe()`.
   * The client may also ask for the same channel, with `subscribe()` or through the `channels` of its
   * identity. If `authorize` then refuses the client, the connection leaves the channel despite `add()`.
   * An `info` from `authorize` or the identity replaces the `info` of `add()` when the client first subscribes, and
   * when it renews its credentials. If a renewal withdraws such an `info`, the member's `info` becomes null.
   *
   * If `remove()` interrupts a client's `subscribe()`, the SDK unsubscribes. This also undoes an `add()` that follows
   * within one round trip to the client. To change a member's `info`, call `add()` without `remove()`.
   */
  add(connectionId: string, options?: MemberOptions): Promise<void>;
  /**
   * Ends a connection's subscription and revokes its right to publish in the channel. Resolves with false if
   * the connection was not subscribed. May reject with `backpressure` (see `add`), `node-lost`, `timeout` or
   * `not-running`.
   *
   * If this node does not know the connection, it asks its peers. The call rejects with `timeout` if a peer needs more
   * than a second to answer, or reports a node that this node has not reached yet. It resolves with false if only a node
   * that is down may have the connection. In either case, that node ends the subscription once it is reached.
   *
   * If the client reconnects during five attempts in a row, the call rejects with `timeout`.
   *
   * If the client reconnects or is registered again during the call, this node repeats the request, and returns only
   * the last result. The call can then resolve with false although its first attempt has ended a subscription.
   *
   * To keep a client out, do two things before you call `remove`: make `authorize` refuse the subscription,
   * and omit the channel from the `channels` of the client's identity. Also await any pending `add()` of this
   * connection: if the client reconnects before `add()` resolves, `add()` subscribes the new socket, too.
   */
  remove(connectionId: string): Promise<boolean>;
  /**
   * Resolves with the subscribed connections of all nodes. Without the option `presence`, this queries every
   * node that has subscribers, and skips nodes that time out. Rejects with `backpressure` if a node is
   * too overloaded to answer, and with `not-running` if this node shuts down during the query.
   *
   * With `presence`, a disconnected member stays in the list for `leaveDelayMs`, unless its user has
   * another connection in the channel. `remove()` does not shorten this time, and resolves with false. A node
   * or guest that started after the disconnect does not list the member.
   *
   * Each call copies the whole list. In a burst of calls, the later ones wait, so that the node stays responsive.
   * While lists with three million members in total are waiting, further calls reject with `backpressure`.
   */
  members(): Promise<Member[]>;
  /**
   * Calls `listener` for each message that is published in the channel, on any node. The returned function
   * removes the listener.
   *
   * Other nodes learn of the listener after a short delay, usually a few milliseconds. The listener may miss
   * messages that they publish before then.
   *
   * If a turn of the event loop has used up its time, the node queues further messages for later turns. The
   * listener misses a message if the queue is full, or if the message times out in the queue. `publish` then
   * reports `unknown`.
   *
   * The node does not wait for a promise that the listener returns, so it cannot spread the work after an `await`.
   * Keep that work short: if a burst blocks this node for `peerTimeoutMs`, the other nodes declare it down.
   */
  on(event: "message", listener: (data: string | Bytes, info: MessageInfo) => void): Unsubscribe;
  /**
   * Calls `listener` when a member joins or leaves. A user with several connections joins once and leaves once.
   * Listeners run in a microtask after the change, in the order of the events.
   * Throws `unsupported` unless the channel has `presence` enabled.
   *
   * When a node dies, all its members leave at once, and the calls of the listeners are not spread over time.
   * So do not add one listener per client in a large channel: millions of calls block this node for seconds.
   */
  on(event: "join" | "leave", listener: (member: Member) => void): Unsubscribe;
  /**
   * Calls `listener` when the `info` or `state` of a member changes, like the listeners of `join`. A user with several
   * connections has those of the connection that was updated last.
   */
  on(event: "update", listener: (member: Member) => void): Unsubscribe;
}

/** The connections of a user. Unless `unknown` is 0, so many nodes were not reached, and the list may be incomplete. */
export type UserConnections = Member[] & { readonly unknown: number };

/**
 * All connections of one user, on all nodes. This node learns of a new connection on another node after a
 * short delay, usually a few milliseconds. The methods reject with `not-running` if this node has stopped.
 */
export interface UserHandle {
  /** The id that was passed to `cluster.user()`. */
  readonly userId: string;
  /** Sends a message to all connections of the user, like `Channel.publish`. With an inbox, also when the user returns. */
  publish(data: string | Uint8Array, options?: ChannelPublishOptions): Promise<Published>;
  /** Resolves with the messages in the user's inbox, like `Channel.history`. */
  history(options?: HistoryOptions): Promise<HistoryMessage[]>;
  /** Yields what `publish()` sends to the user, like `Channel.messages`. */
  messages<Gaps extends boolean = false>(
    options?: MessagesOptions<Gaps>,
  ): MessageReader<ChannelMessage, Gaps>;
  /** Deletes a message from the user's inbox, like `Channel.deleteMessage`. */
  deleteMessage(offset: string): Promise<Erased>;
  /** Empties the user's inbox, like `Channel.clearHistory`. */
  clearHistory(): Promise<Erased>;
  /**
   * Empties the user's inbox, and deletes what was published as the user in all histories, and the
   * user's events that wait for consumers. Reads all histories for that. Close the user's connections first, because
   * later messages stay. So do what servers have published without `userId`, logs, the shared state, and the inbox's name.
   */
  erase(options?: EraseOptions): Promise<Erased>;
  /**
   * Resolves with the connections of the user. The list's `unknown` counts the nodes that were not reached. Rejects with
   * `backpressure` if one of the user's nodes is too overloaded to answer. A connection that was just closed stays in
   * the list until its closing handshake has ended.
   *
   * Up to 128 queries to one node are in flight. Further calls wait, and reject with `backpressure` after 10 seconds.
   * A call for a long list also rejects with `backpressure` while other unfinished lists hold two million members.
   */
  connections(): Promise<UserConnections>;
  /**
   * Closes all connections of the user. Resolves with the number of closed connections. `code` is 1000 by
   * default. A node that does not answer in time closes its connections once it is reached; they are not counted.
   * Rejects with `backpressure` if 100,000 calls are already waiting for one node. The user may then still be
   * connected to that node, so call again. On a guest, rejects with `node-lost` if it has reached no node.
   *
   * What this node publishes after the call does not reach her, and what she has sent and is not handled yet is dropped.
   * Also ends her shared documents, which are counted, and her reads of logs over HTTP, and refuses handshakes in progress with the same code. A
   * reconnecting SDK client retries a refused handshake unless the code is 4001. After a redirect to an origin
   * that was not passed to `connect()`, the client retries even after 4001. To ban a user, also refuse the user
   * in `authenticate`.
   *
   * The call waits at most 500 ms for nodes that are known to have no connections of the user. Even a node that
   * gets the call much later spares the connections that have signed in since.
   *
   * A burst of calls is not spread over time, so await a few hundred calls at a time. With ten nodes, 10,000 calls
   * at once can block this node for seconds: if the users are connected, or if there is an `await` between the calls.
   *
   * Do not call this method in `authenticate` to end the user's older connections: it would refuse the new
   * connection too. To allow only one connection per user, return the userId as `connectionId` as well.
   */
  close(code?: number, reason?: string): Promise<number>;
  /**
   * Asks again whether the user may have her channels, logs, actors and documents, and ends those that are refused. Call
   * it after you have taken rights away. What this node publishes after the call reaches her only where she may stay.
   * Memberships that `add()` has made stay.
   *
   * If her identity has more than ids, `tags` and `expiresAt`, such as the claims of a token, `authenticate` is asked
   * first, with new credentials. A client that cannot renew them is closed as if they had expired.
   *
   * Resolves with the number of her connections and documents, when `authorize` has answered for them or after
   * `deliveryTimeoutMs`. Travels and rejects like `close()`.
   */
  reauthorize(): Promise<number>;
}

/** Whether `value` is valid for the `channels` option. */
export function isChannelOptions(value: unknown): boolean {
  return typeof value === "object" && value !== null && !Array.isArray(value) &&
    Object.values(value).every((options) => {
      if (typeof options !== "object" || options === null) return false;
      const {
        presence = false,
        leaveDelayMs = LEAVE_DELAY_MS_DEFAULT,
        history,
        latest = false,
        ephemeral = false,
        state = false,
        ...unknown
      } = options;
      return [presence, latest, ephemeral, state].every((flag) => typeof flag === "boolean") &&
        (presence || !state) && !(latest && history !== undefined) && whole(0, TIMER_MS_MAX)(leaveDelayMs) &&
        Object.keys(unknown).length === 0;
    });
}

/** Throws `invalid-option` for an unknown key in the options of a pattern. `isChannelOptions()` cannot name it. */
export function checkChannelKeys(channels: unknown): void {
  const known = ["presence", "leaveDelayMs", "history", "latest", "ephemeral", "state"];
  for (const [pattern, options] of Object.entries(isPlainObject(channels) ? channels : {})) {
    const unknown = Object.keys(isPlainObject(options) ? options : {}).find((name) => !known.includes(name));
    if (unknown === undefined) continue;
    const hint = hintFor(unknown, known) || `; there are ${known.join(", ")}`;
    throw new FlotillaError(
      "invalid-option",
      `channels ${shown(pattern)} has no option ${shown(unknown)}${hint}`,
    );
  }
}

/** Returns the `channels` option as text, with its defaults, so that nodes can compare their values. */
export function describeChannels(channels: ChannelsOptions["channels"]): string {
  return Object.entries(channels).map(([pattern, { presence, leaveDelayMs = LEAVE_DELAY_MS_DEFAULT }]) =>
    `${pattern} ${presence ? `with presence and leaveDelayMs ${leaveDelayMs}` : "without presence"}`
  ).join(", ") || "none";
}

/** Throws `invalid-option` unless `name` is a valid channel name. */
export function checkChannelName(name: unknown): asserts name is string {
  if (
    typeof name === "string" && name !== "" && name !== "." && name !== ".." && name.isWellFormed() &&
    utf8Length(name) <= CHANNEL_BYTES_MAX
  ) return;
  // URL parsers remove the path segments `.` and `..`, so the HTTP API could not address channels with these
  // names.
  const rule = `its name must be 1 to ${CHANNEL_BYTES_MAX} bytes of well-formed text, other than . and ..`;
  // The name comes last, because this message may become a close reason, which is cut after 123 bytes.
  throw new FlotillaError("invalid-option", `cannot use a channel: ${rule}; got ${shown(name)}`);
}

/** Throws `invalid-option` unless `id` is valid as the `messageId` of a publication. */
export function checkPublicationId(id: unknown): void {
  if (
    typeof id === "string" && id !== "" && id.isWellFormed() && utf8Length(id) <= PUBLICATION_ID_BYTES_MAX
  ) return;
  const rule = `messageId must be well-formed text of 1 to ${PUBLICATION_ID_BYTES_MAX} bytes`;
  throw new FlotillaError("invalid-option", `cannot publish: ${rule}, not ${shown(id)}`);
}
