"use client";
/**
 * React hooks for channels, presence, inboxes and logs. On the server they render as `loading`, and connect nowhere.
 *
 * @example
 * ```ts
 * import { useChannel, usePresence } from "flotilla/react";
 *
 * const { messages, publish } = useChannel("room:42"); // below a FlotillaProvider
 * const { users } = usePresence("room:42");
 * ```
 * @module
 */
import {
  type Context,
  createContext,
  createElement,
  type ReactElement,
  type ReactNode,
  useContext,
  useEffect,
  useInsertionEffect,
  useMemo,
  useRef,
  useState,
  useSyncExternalStore,
} from "react";
import { FlotillaError } from "../../client/mod.ts";
import type { Events } from "../events/contract.ts";
import { actor, type KindOf } from "../stores/actor.ts";
import type {
  ActorOptions,
  ChannelOptions,
  EventsOptions,
  InboxState,
  LatestValues,
  Name,
  ProviderOptions,
  UsedActor,
  UsedChannel,
  UsedConnection,
  UsedEvents,
  UsedLog,
  UsedPresence,
} from "../stores/contract.ts";
import { identityOf, Session } from "../stores/session.ts";
import { succeed } from "../stores/succession.ts";
import * as views from "../stores/views.ts";

export type * from "../stores/contract.ts";

export interface FlotillaProviderProps extends ProviderOptions {
  readonly children?: ReactNode;
}

const SessionContext: Context<Session | undefined> = createContext<Session | undefined>(undefined);

/** Connects, and gives the connection to the hooks below it. */
export function FlotillaProvider(props: FlotillaProviderProps): ReactElement {
  const { userId = props.options?.userId ?? null } = props;
  // The key clears what the children have kept for an earlier user.
  const [key, setKey] = useState(0), [shownFor, setShownFor] = useState(userId);
  if (userId !== shownFor) {
    setShownFor(userId);
    if (shownFor !== null) setKey(key + 1);
  }
  /** The session that has taken the place of the first one for these props. */
  const [later, setLater] = useState<{ readonly first: Session; readonly session: Session }>();
  const first: Session = useMemo(() =>
    new Session(props, userId, (session, isOtherUser) => {
      setLater({ first, session });
      if (!isOtherUser) return;
      setKey((key) => key + 1);
      session.props.onUserChange?.();
    }), identityOf(props));
  const session = later?.first === first ? later.session : first;
  const committed = useRef(session);
  useInsertionEffect(() => {
    session.props = props;
    succeed(committed.current, session);
    committed.current = session;
  });
  useEffect(() => session.mount(), [session]);
  return createElement(SessionContext.Provider, { value: session, key }, props.children);
}

/** Tells whether the client is connected, and gives the client itself. */
export function useConnection(): UsedConnection {
  return useView(views.connection, []);
}

/** Subscribes to a channel, and gives its earlier and new messages. */
export function useChannel(name: Name, options: ChannelOptions = {}): UsedChannel {
  const { last, keep, optimistic } = options, onMessage = useStable(options.onMessage);
  return useView(
    (session) => views.channel(session, name, { ...options, onMessage }),
    [name, last, keep, optimistic, onMessage],
  );
}

/** Like `useChannel()`, for the events of `flotilla/events`: `useEvents<typeof chat>("room:42")`. */
export function useEvents<Of extends Events>(name: Name, options: EventsOptions<Of> = {}): UsedEvents<Of> {
  const { last, keep, optimistic } = options, onEvent = useStable(options.onEvent);
  return useView(
    (session) => views.events(session, name, { ...options, onEvent }),
    [name, last, keep, optimistic, onEvent],
  );
}

/** Gives the newest values of channels with `latest`, by name. Causes at most one render for each frame. */
export function useLatest(names: readonly string[]): LatestValues {
  return useView((session) => views.latest(session, names), [JSON.stringify(names)]);
}

/** Joins a channel that has `presence`, and gives its users. `Info` and `State` are the types of their `info` and `state`. */
export function usePresence<Info = unknown, State = unknown>(name: Name): UsedPresence<Info, State> {
  return useView((session) => views.presence<Info, State>(session, name), [name]);
}

/**
 * Gives the messages in the user's inbox, and how many of them are unread. The mark of what is read is kept in the
 * provider's `options.storage`, or else in `localStorage`, so all tabs of a browser share it.
 */
export function useInbox(): InboxState {
  return useView(views.inbox, []);
}

/** Reads a log from its beginning, and follows it until it ends. */
export function useLog(name: Name): UsedLog {
  return useView((session) => views.log(session, name), [name]);
}

/** Connects to an actor, gives its view, and makes its calls: `useActor<Table>("table", "42")`. */
export function useActor<Instance>(
  kind: KindOf<Instance>,
  name: Name,
  options: ActorOptions<Instance> = {},
): UsedActor<Instance> {
  const { path } = options;
  const onEvent = useStable(options.onEvent);
  return useView((session) => actor<Instance>(session, kind, name, { path, onEvent }), [
    kind,
    name,
    path,
    onEvent,
  ]);
}

function useView<Value>(make: (session: Session) => views.View<Value>, keys: readonly unknown[]): Value {
  const session = useContext(SessionContext);
  if (session === undefined) {
    throw new FlotillaError(
      "invalid-option",
      "the hooks of Flotilla need a <FlotillaProvider> above their component",
    );
  }
  const { subscribe, get, first } = useMemo(() => make(session), [session, ...keys]);
  return useSyncExternalStore(subscribe, get, () => first);
}

/** Returns a function that stays the same, and calls the listener of the latest render. */
function useStable<Args extends unknown[]>(
  listener: ((...args: Args) => void) | undefined,
): ((...args: Args) => void) | undefined {
  const latest = useRef(listener),
    [stable] = useState(() => (...args: Args): void => latest.current?.(...args));
  useInsertionEffect(() => void (latest.current = listener));
  return listener && stable;
}
