/** The types of `flotilla/stores`, which the hooks of React and Vue share. */
import type {
  ClientClose,
  ClientLogEntry,
  ClientPublishOptions,
  ConnectOptions,
  FlotillaClient,
  FlotillaError,
  HistoryMessage,
  Member,
  MessageInfo,
  Published,
  RequestOptions,
  Token,
  Unsubscribe,
} from "../../client/mod.ts";
import type { CallOf, EventsOf, ViewOf } from "../actors/typing.ts";
import type { AnyEvent, ClientEmit, Events, Part } from "../events/contract.ts";
import type { Bytes } from "../../lib/bytes.ts";

/** A value that changes. It is a Svelte store as it is, and follows the cluster only while it has listeners. */
export interface Store<Value> {
  /** Returns the same object until the value changes. */
  readonly get: () => Value;
  /** Calls `listener` at once, and after each change. */
  readonly subscribe: (listener: (value: Value) => void) => Unsubscribe;
}

/** The name of a channel or a log. Without one, a hook or store does nothing. */
export type Name = string | null | undefined;

/** The newest data of each channel that has a value, by the channel's name. */
export type LatestValues = ReadonlyMap<string, string | Bytes>;

/** A change of `url`, `userId`, `user`, `client` or a `token` that is text makes a new connection, and empties all hooks. */
export interface ProviderOptions {
  /** One URL or several. A path is taken from the page's host. Default `/ws`. */
  readonly url?: string | URL | readonly (string | URL)[] | undefined;
  /** See `ConnectOptions`. A function is called for each connection and renewal. With null, nothing connects. */
  readonly token?: Token | null | undefined;
  /** Where the `token` travels: see `ConnectOptions`. Default `frame`. */
  readonly tokenIn?: ConnectOptions["tokenIn"];
  /**
   * Who is signed in, as the server names the user. Nothing is sent as anybody else, not even on the first connection. When
   * this user leaves, React's provider mounts its children anew.
   */
  readonly userId?: string | number | null | undefined;
  /** Any value that changes with the user. Unlike `userId`, it is not checked, and the children keep their state. */
  readonly user?: string | number | null | undefined;
  /**
   * Called when the credentials name another user, for example because of a sign-in in another tab. The
   * provider then connects anew, and in React mounts its children anew.
   */
  readonly onUserChange?: (() => void) | undefined;
  /** For `createClient()`. */
  readonly options?: ConnectOptions | undefined;
  /** A client of your own, in place of the props above. The provider does not close it. */
  readonly client?: FlotillaClient | null | undefined;
}

export interface ConnectionState {
  /** `closed` if nobody is signed in, or if the client has ended. */
  readonly status: "connecting" | "connected" | "reconnecting" | "closed";
  /** Null on the server, in the first render, and while nobody is signed in. */
  readonly client: FlotillaClient | null;
  /** The client's user. Null until the prop `userId` or the server has named one. */
  readonly userId: string | null;
  /** Why the client has ended. The code 4001 means that its credentials were refused. */
  readonly close: ClientClose | null;
  /** Why the latest attempt to connect has failed, until one succeeds, or why a node has ended the client. */
  readonly error: FlotillaError | null;
}

export interface UsedConnection extends ConnectionState {
  /** Connects again at once, even if the client has ended. Messages that have `failed` can then be retried. */
  readonly reconnect: () => void;
}

export interface ChannelMessage extends MessageInfo {
  /** Unique in the list, for React's `key`. */
  readonly key: string;
  readonly data: string | Bytes;
  /** Only on what this page has published with `optimistic`. Until the server's copy arrives, there is no `offset`. */
  readonly status?: "pending" | "sent" | "failed";
  /** Why the message has `failed`. */
  readonly error?: FlotillaError;
  /** Publishes a message again that has `failed`. */
  readonly retry?: () => void;
  /** Takes a message that has `failed` off the list. */
  readonly discard?: () => void;
}

export interface ChannelOptions {
  /**
   * The newest page of the channel's `history()`, from a server. The list has it at once, also in server rendering, and
   * goes on with all that was published since. It is read once for each channel.
   */
  readonly initial?: readonly HistoryMessage[] | null | undefined;
  /** If the channel has `history`: how many earlier messages to load, at first and with `loadEarlier()`. They need the right `history`. Default 50. */
  readonly last?: number | undefined;
  /** How many messages the list keeps, besides those of `loadEarlier()`. With 0, messages cause no render. Default 1,000. */
  readonly keep?: number | undefined;
  /**
   * Whether `publish()` puts its message into the list at once, and waits for as long as there is no connection. Its
   * promise can then be ignored. Default false.
   */
  readonly optimistic?: boolean | undefined;
  /** Called for each new message, and for ephemeral ones, which the list does not have. */
  readonly onMessage?: ((data: string | Bytes, info: MessageInfo) => void) | undefined;
}

interface Loaded {
  /** It is `failed` if the server has refused or ended the subscription. The hook tries again with each new token. */
  readonly status: "loading" | "ready" | "failed";
  /** Why it has `failed`, or why the socket is refused. */
  readonly error: FlotillaError | null;
}

export interface ChannelState extends Loaded {
  /** Oldest first. */
  readonly messages: readonly ChannelMessage[];
  /** Whether the list may lack messages from a time without a connection. It stays true until `clearGap()`. */
  readonly hasGap: boolean;
  /** Call it when the page has dealt with the gap, so that `hasGap` can report the next one. */
  readonly clearGap: () => void;
  /** False once the oldest message of the history is known to be in the list. */
  readonly hasEarlier: boolean;
  /** Puts earlier messages in front of the list. Needs the action `history`. */
  readonly loadEarlier: () => Promise<void>;
}

export interface UsedChannel extends ChannelState {
  readonly publish: (data: string | Uint8Array, options?: ClientPublishOptions) => Promise<Published>;
}

export interface EventsOptions<Of extends Events> extends Omit<ChannelOptions, "onMessage"> {
  /** Called for each new event, and for ephemeral ones, which the list does not have. */
  readonly onEvent?: ((event: AnyEvent<Of> & MessageInfo) => void) | undefined;
}

export interface UsedEvents<Of extends Events> extends Omit<ChannelState, "messages"> {
  /** Oldest first. Messages that are not events are left out. */
  readonly events: readonly (AnyEvent<Of> & Omit<ChannelMessage, "data">)[];
  readonly emit: ClientEmit<Of>;
}

export interface PresenceState<Info = unknown, State = unknown> extends Loaded {
  /**
   * Each user once, however many connections the user has, in the order in which they joined. The connection that was updated last stands for its user.
   * `states` has the states of all her pages, in no order. Equal ones count once, and null stands for none.
   */
  readonly users: readonly (Omit<Member, "states"> & {
    readonly key: string;
    readonly info: Info;
    readonly state?: State;
    readonly states: readonly (State | null)[];
  })[];
}

export interface UsedPresence<Info = unknown, State = unknown> extends PresenceState<Info, State> {
  /** Sets what the others see as this user's `state`: see `ClientChannel.setState()`. */
  readonly setState: (state: State) => Promise<void>;
}

export interface InboxMessage extends Omit<HistoryMessage, "position"> {
  /** Unique in the list, for React's `key`. */
  readonly key: string;
  readonly isRead: boolean;
}

export interface InboxState {
  /** Stays `loading` unless the server has the option `users: { history }`. */
  readonly status: "loading" | "ready";
  /** Why the socket is refused. */
  readonly error: FlotillaError | null;
  /** All that the inbox keeps, oldest first. */
  readonly messages: readonly InboxMessage[];
  readonly unread: number;
  /** Marks the messages up to an offset as read, in all tabs. Default: all. */
  readonly markRead: (offset?: unknown) => void;
}

export interface LogState {
  /** After `failed`, the end may be missing, and `error` says why. */
  readonly status: "loading" | "open" | "closed" | "failed";
  readonly error: FlotillaError | null;
  readonly entries: readonly ClientLogEntry[];
  /** The entries that are text, joined. */
  readonly text: string;
}

export interface UsedLog extends LogState {
  /** Asks the producer to stop. */
  readonly stop: () => Promise<void>;
}

export interface ActorOptions<Instance> {
  /** The option `path` of `actors()`. Without a slash in front, it replaces the last part of the `url`. Default `parties`. */
  readonly path?: string | undefined;
  /** Called for each event that the actor emits to this client. */
  readonly onEvent?: ((event: AnyEvent<Extract<EventsOf<Instance>, Events>>) => void) | undefined;
}

export interface ActorState<View = unknown> {
  /** That of the actor's own connection. It is `closed` without a name, while nobody is signed in, and after a refusal. */
  readonly status: ConnectionState["status"];
  /** The newest view, or undefined until the first. It stays without a connection. Unchanged parts keep their identity. */
  readonly view: View | undefined;
  /** Why the connection has closed or is refused, until there is a new one. */
  readonly error: FlotillaError | null;
}

export interface UsedActor<Instance> extends ActorState<ViewOf<Instance>> {
  /**
   * Makes one of the actor's `calls`, and resolves with its output once its writes are kept. Rejects with an
   * `InvalidDataError` if the input is invalid or the actor refuses it, and as the client's `request()` does.
   */
  readonly call: CallOf<Part<EventsOf<Instance>, "calls">, RequestOptions>;
}
