/**
 * What the hooks of React and Vue give, for Svelte and any other framework. A store follows the cluster only while it has
 * listeners, and stores of one client share their subscriptions. On the server, pass null as the client.
 *
 * @example
 * ```ts
 * import { channelStore } from "flotilla/stores";
 *
 * const room = channelStore(client, "room:42");
 * const stop = room.subscribe(({ messages }) => console.log(messages.length));
 * await room.get().publish("hi");
 * ```
 * @module
 */
import type { FlotillaClient } from "../../client/mod.ts";
import type { Events } from "../events/contract.ts";
import { actor, type KindOf } from "./actor.ts";
import type {
  ActorOptions,
  ChannelOptions,
  EventsOptions,
  InboxState,
  LatestValues,
  Name,
  ProviderOptions,
  Store,
  UsedActor,
  UsedChannel,
  UsedConnection,
  UsedEvents,
  UsedLog,
  UsedPresence,
} from "./contract.ts";
import { CONNECTING } from "./follow.ts";
import { Session } from "./session.ts";
import * as views from "./views.ts";

export type * from "./contract.ts";

/** Without a client, a store keeps its first value. */
type Client = FlotillaClient | null | undefined;

const sessions = new WeakMap<FlotillaClient, Session>();

function sessionOf(client: Client): Session {
  const session = (client && sessions.get(client)) ?? new Session({ client: client ?? null }, null, () => {});
  if (client) sessions.set(client, session);
  return session;
}

/** Tells whether the client is connected. */
export function connectionStore(client: Client): Store<UsedConnection> {
  return views.connection(sessionOf(client), CONNECTING);
}

/** Has the earlier and new messages of a channel. */
export function channelStore(client: Client, name: Name, options: ChannelOptions = {}): Store<UsedChannel> {
  return views.channel(sessionOf(client), name, options);
}

/** Like `channelStore()`, for the events of `flotilla/events`. */
export function eventsStore<Of extends Events>(
  client: Client,
  name: Name,
  options: EventsOptions<Of> = {},
): Store<UsedEvents<Of>> {
  return views.events(sessionOf(client), name, options);
}

/** Has the newest values of channels with `latest`, by name. Changes at most once for each frame. */
export function latestStore(client: Client, names: readonly string[]): Store<LatestValues> {
  return views.latest(sessionOf(client), names);
}

/** Has the users of a channel with `presence`. `Info` and `State` are the types of their `info` and `state`. */
export function presenceStore<Info = unknown, State = unknown>(
  client: Client,
  name: Name,
): Store<UsedPresence<Info, State>> {
  return views.presence(sessionOf(client), name);
}

/** Has the messages in the user's inbox, and how many of them are unread. The mark of what is read is kept in `localStorage`. */
export function inboxStore(client: Client): Store<InboxState> {
  return views.inbox(sessionOf(client));
}

/** Has a log from its beginning, and follows it until it ends. */
export function logStore(client: Client, name: Name): Store<UsedLog> {
  return views.log(sessionOf(client), name);
}

/**
 * Has the view of an actor, and makes its calls: `actorStore<Table>({ token }, "table", "42")`. An actor needs a connection
 * of its own, so the store takes what to connect with, or `{ client }` to connect like that one. With null, nothing connects.
 */
export function actorStore<Instance>(
  connection: Pick<ProviderOptions, "url" | "token" | "tokenIn" | "userId" | "options" | "client"> | null,
  kind: KindOf<Instance>,
  name: Name,
  options: ActorOptions<Instance> = {},
): Store<UsedActor<Instance>> {
  const userId = connection?.userId ?? connection?.options?.userId;
  return actor(new Session(connection ?? { client: null }, userId, () => {}), kind, name, options);
}
