/** What applications see of consumers. docs/webhooks.md is the guide. */
import type { Bytes } from "../../lib/bytes.ts";

interface EventOf<Type extends string> {
  /** Equal in each delivery of this event, and different from that of all other events. At most 64 ASCII characters. */
  readonly id: string;
  readonly type: Type;
  /** When the event was stored, in milliseconds since the Unix epoch. */
  readonly time: number;
}

/** A client or a server has published in a channel. Ephemeral messages are not reported. */
export interface ChannelMessageEvent extends EventOf<"message"> {
  readonly channel: string;
  /** Null for a server, and for a client without a user. */
  readonly userId: string | null;
  /** Null in a channel without history. */
  readonly offset: string | null;
  readonly data: string | Bytes;
}

/** A message has been deleted from the history of a channel. */
export interface DeletedEvent extends EventOf<"deleted"> {
  readonly channel: string;
  readonly userId: null;
  /** Null if the whole history was cleared. */
  readonly offset: string | null;
  readonly data: null;
}

/** A user has opened the first connection, or has had none for `users.leaveDelayMs`. */
export interface UserEvent<Type extends "online" | "offline" = "online" | "offline"> extends EventOf<Type> {
  readonly channel: null;
  readonly userId: string;
  readonly offset: null;
  readonly data: null;
}

/** The first connection of a user has subscribed to a channel, or the last one has left. */
export interface MemberEvent<Type extends "join" | "leave" = "join" | "leave"> extends EventOf<Type> {
  readonly channel: string;
  readonly userId: string;
  readonly offset: null;
  readonly data: null;
}

/** A channel has got its first subscribed connection, or has lost its last. */
export interface OccupancyEvent<Type extends "occupied" | "vacated" = "occupied" | "vacated">
  extends EventOf<Type> {
  readonly channel: string;
  readonly userId: null;
  readonly offset: null;
  readonly data: null;
}

/** Names an event without its data. */
export interface EventSummary {
  readonly id: string;
  readonly type: ConsumerEventType | "gap";
  readonly channel: string | null;
  readonly userId: string | null;
  readonly offset: string | null;
  /** The size of its data. */
  readonly bytes: number;
}

/** Events are missing: the backlog was full or was removed, the store may have lost writes, or an event was skipped. */
export interface GapEvent extends EventOf<"gap"> {
  readonly channel: null;
  readonly userId: null;
  readonly offset: null;
  readonly data: null;
  /** How many events are missing. Null if the number is not known. */
  readonly dropped: number | null;
  /** The event in whose place this gap comes. Only set if one was skipped. */
  readonly skipped?: EventSummary;
}

interface Events {
  message: ChannelMessageEvent;
  deleted: DeletedEvent;
  online: UserEvent<"online">;
  offline: UserEvent<"offline">;
  join: MemberEvent<"join">;
  leave: MemberEvent<"leave">;
  occupied: OccupancyEvent<"occupied">;
  vacated: OccupancyEvent<"vacated">;
}

/** The events that a consumer can ask for. */
export type ConsumerEventType = keyof Events;

/** An event of one of the given types. Every consumer also gets `gap`. */
export type ConsumerEvent<Type extends ConsumerEventType = ConsumerEventType> = Events[Type] | GapEvent;

/** The options of `cluster.consume()`. */
export interface ConsumeOptions<Type extends ConsumerEventType = ConsumerEventType> {
  /** The types of the events to handle, for example `["message", "offline"]`. */
  readonly events: readonly Type[];
  /** Patterns such as `room:*`. They do not apply to `online` and `offline`. Default: all channels. */
  readonly channels?: readonly string[] | undefined;
  /** How many bytes of events may wait in the store. Beyond that, the oldest are dropped. Default 64 MiB. */
  readonly backlogBytesMax?: number | undefined;
  /** A call of the handler that takes longer than this many milliseconds counts as failed. Default 60,000. */
  readonly timeoutMs?: number | undefined;
  /**
   * Skips an event that has failed alone for this many milliseconds, if the handler accepts the event after it. The
   * handler then gets a `gap`. Default: nothing is skipped.
   */
  readonly skipAfterMs?: number | undefined;
}

/**
 * Handles up to 500 events, with about 1 MiB of data. If it throws or rejects, it gets the events again, after a pause
 * that grows to 30 s, in shorter batches. An error with the field `retryAfterMs` asks for a longer pause, of up to an
 * hour. `signal` fires when its time is over, or when another node may take over.
 */
export type ConsumerHandler<Type extends ConsumerEventType = ConsumerEventType> = (
  events: readonly ConsumerEvent<Type>[],
  call: { readonly signal: AbortSignal },
) => unknown;

/** This node's part in a consumer. */
export interface Consumer {
  readonly name: string;
  /**
   * Resolves when the store has the consumer, so that it records all later events. Waits for as long as the store is out
   * of service. Rejects with `not-running` if the consumer stops first.
   */
  readonly ready: Promise<void>;
  /** Lets the current call of the handler finish, and leaves the events to the other nodes. The store goes on recording. */
  stop(): Promise<void>;
}

/** A consumer that is registered in the store. */
export interface ConsumerInfo {
  readonly name: string;
  readonly events: readonly ConsumerEventType[];
  /** Null for all channels. */
  readonly channels: readonly string[] | null;
  /** The node that handles the events. Null if none does. */
  readonly nodeId: string | null;
  /** Why the handler has last failed. Null if its latest call has succeeded. */
  readonly failure: string | null;
  /** The event of that call, if it had only one. `cluster.skipEvent()` takes its id. */
  readonly failingEvent: EventSummary | null;
  /** The events that wait. */
  readonly backlog: {
    readonly events: number;
    readonly bytes: number;
    readonly bytesMax: number;
    /** How long the oldest event has waited, in milliseconds. */
    readonly ageMs: number;
    /** How many events were dropped, and not yet reported as a `gap`. */
    readonly dropped: number;
  };
}
