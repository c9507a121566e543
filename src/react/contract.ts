/** The types of `flotilla/react`. */
import type { ReactNode } from "react";
import type {
  ClientClose,
  ClientLogEntry,
  ConnectOptions,
  FlotillaClient,
  FlotillaError,
  Member,
  MessageInfo,
  Published,
} from "../client/mod.ts";
import type { AnyEvent, ClientEmit, Events } from "../events/contract.ts";
import type { Bytes } from "../lib/bytes.ts";

/** A change of `url`, `user`, `client` or a `token` that is text makes a new connection, and empties all hooks. */
export interface FlotillaProviderProps {
  /** One URL or several. A path is taken from the page's host. Default `/ws`. */
  readonly url?: string | URL | readonly (string | URL)[] | undefined;
  /** Sent as `?token=`. A function is called for each connection and renewal. With null, nothing connects. */
  readonly token?:
    | string
    | (() => string | null | undefined | Promise<string | null | undefined>)
    | null
    | undefined;
  /** Says who is signed in, if `token` is a function or a cookie is used. */
  readonly user?: string | number | null | undefined;
  /** For `createClient()`. */
  readonly options?: ConnectOptions | undefined;
  /** A client of your own, in place of the props above. The provider does not close it. */
  readonly client?: FlotillaClient | null | undefined;
  readonly children?: ReactNode;
}

export interface ConnectionState {
  /** `closed` if nobody is signed in, or if the client has ended. */
  readonly status: "connecting" | "connected" | "reconnecting" | "closed";
  /** Null on the server, in the first render, and while nobody is signed in. */
  readonly client: FlotillaClient | null;
  /** Why the client has ended. The code 4001 means that its credentials were refused. */
  readonly close: ClientClose | null;
}

export interface ChannelMessage extends MessageInfo {
  /** Unique in the list, for React's `key`. */
  readonly key: string;
  readonly data: string | Bytes;
}

export interface ChannelOptions {
  /** If the channel has `history`: how many earlier messages to load, at first and with `loadEarlier()`. Default 50. */
  readonly last?: number | undefined;
  /** How many messages the list keeps, besides those of `loadEarlier()`. With 0, messages cause no render. Default 1,000. */
  readonly keep?: number | undefined;
  /** Called for each new message. */
  readonly onMessage?: ((data: string | Bytes, info: MessageInfo) => void) | undefined;
}

interface Loaded {
  /** It is `failed` if the server has refused or ended the subscription. */
  readonly status: "loading" | "ready" | "failed";
  readonly error: FlotillaError | null;
}

export interface ChannelState extends Loaded {
  /** Oldest first. */
  readonly messages: readonly ChannelMessage[];
  /** Whether the list may lack messages from a time without a connection. */
  readonly hasGap: boolean;
  /** False once the oldest message of the history is known to be in the list. */
  readonly hasEarlier: boolean;
  /** Puts earlier messages in front of the list. Needs the action `history`. */
  readonly loadEarlier: () => Promise<void>;
}

export interface UsedChannel extends ChannelState {
  readonly publish: (data: string | Uint8Array) => Promise<Published>;
}

export interface UsedEvents<Of extends Events> extends Omit<ChannelState, "messages"> {
  /** Oldest first. Messages that are not events are left out. */
  readonly events: readonly (AnyEvent<Of> & Omit<ChannelMessage, "data">)[];
  readonly emit: ClientEmit<Of>;
}

export interface PresenceState<Info = unknown> extends Loaded {
  /** Each user once, however many connections the user has, in the order in which they joined. */
  readonly users: readonly (Member & { readonly key: string; readonly info: Info })[];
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
