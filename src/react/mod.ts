"use client";
/**
 * React hooks for channels, presence and logs. On the server they render as `loading`, and connect nowhere.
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
  useCallback,
  useContext,
  useEffect,
  useInsertionEffect,
  useMemo,
  useRef,
  useSyncExternalStore,
} from "react";
import { FlotillaError } from "../client/mod.ts";
import type { Events } from "../events/contract.ts";
import { emit } from "../events/on_client.ts";
import { decode } from "../events/wire.ts";
import type {
  ChannelMessage,
  ChannelOptions,
  ConnectionState,
  FlotillaProviderProps,
  PresenceState,
  UsedChannel,
  UsedEvents,
  UsedLog,
} from "./contract.ts";
import {
  CONNECTING,
  followChannel,
  followConnection,
  followLog,
  followPresence,
  NO_ENTRIES,
  NO_MESSAGES,
  NO_USERS,
  SIGNED_OUT,
} from "./follow.ts";
import { type Follow, Session, type Store } from "./session.ts";

export type * from "./contract.ts";

/** The name of a channel or a log. Without one, a hook does nothing. */
type Name = string | null | undefined;

const SessionContext: Context<Session | undefined> = createContext<Session | undefined>(undefined);

/** Connects, and gives the connection to the hooks below it. */
export function FlotillaProvider(props: FlotillaProviderProps): ReactElement {
  const { url, token, user, client } = props;
  const session = useMemo(() => new Session(props), [
    String(url),
    typeof token === "function" || token,
    user,
    client,
  ]);
  useInsertionEffect(() => void (session.props = props));
  useEffect(() => session.hold(), [session]);
  return createElement(SessionContext.Provider, { value: session }, props.children);
}

/** Tells whether the client is connected, and gives the client itself. */
export function useConnection(): ConnectionState {
  const session = useSession();
  return useShared(session, "connection", session.isSignedOut ? SIGNED_OUT : CONNECTING, followConnection);
}

/** Subscribes to a channel, and gives its earlier and new messages. */
export function useChannel(
  name: Name,
  { last = 50, keep = 1_000, onMessage }: ChannelOptions = {},
): UsedChannel {
  const session = useSession(), latest = useRef(onMessage), listens = onMessage !== undefined;
  const key = name && `channel ${last} ${keep} ${name}`;
  const state = useShared(session, key, NO_MESSAGES, followChannel(name ?? "", last, keep));
  useInsertionEffect(() => void (latest.current = onMessage));
  useEffect(() => {
    if (!name || !listens || session.isSignedOut) return;
    const release = session.hold();
    const subscription = session.client.subscribe(name, {
      onMessage: (data, info) => latest.current?.(data, info),
      onRemoved() {},
    });
    return () => (subscription.close(), release());
  }, [session, name, listens]);
  const publish = useCallback<UsedChannel["publish"]>(
    async (data) => await session.client.channel(name ?? "").publish(data),
    [session, name],
  );
  return useMemo(() => ({ ...state, publish }), [state, publish]);
}

/** Each message is parsed once, so that the objects in the list stay the same. */
const parsed = new WeakMap<ChannelMessage, readonly unknown[]>();

/** Like `useChannel()`, for the events of `flotilla/events`: `useEvents<typeof chat>("room:42")`. */
export function useEvents<Of extends Events>(
  name: Name,
  options?: Omit<ChannelOptions, "onMessage">,
): UsedEvents<Of> {
  const channel = useChannel(name, options), { publish } = channel;
  const emitHere = useCallback((event: string, data: unknown) => emit({ publish }, event, data), [publish]);
  return useMemo(() => {
    const { messages, publish: _publish, ...state } = channel;
    const events = messages.flatMap((message) => {
      if (!parsed.has(message)) {
        const { event, data } = decode(message.data);
        parsed.set(message, typeof event === "string" ? [{ ...message, event, data }] : []);
      }
      return parsed.get(message);
    });
    return { ...state, events: events as UsedEvents<Of>["events"], emit: emitHere };
  }, [channel, emitHere]);
}

/** Joins a channel that has `presence`, and gives its users. `Info` is the type of their `info`. */
export function usePresence<Info = unknown>(name: Name): PresenceState<Info> {
  return useShared(
    useSession(),
    name && `presence ${name}`,
    NO_USERS,
    followPresence(name ?? ""),
  ) as PresenceState<Info>;
}

/** Reads a log from its beginning, and follows it until it ends. */
export function useLog(name: Name): UsedLog {
  const session = useSession(),
    state = useShared(session, name && `log ${name}`, NO_ENTRIES, followLog(name ?? ""));
  const stop = useCallback(async () => await session.client.log(name ?? "").stop(), [session, name]);
  return useMemo(() => ({ ...state, stop }), [state, stop]);
}

function useSession(): Session {
  const session = useContext(SessionContext);
  if (session !== undefined) return session;
  throw new FlotillaError(
    "invalid-option",
    "the hooks of Flotilla need a <FlotillaProvider> above their component",
  );
}

function useShared<State>(session: Session, key: Name, initial: State, follow: Follow<State>): State {
  const { subscribe, snapshot } = useMemo(
    (): Store<State> =>
      key ? session.store(key, initial, follow) : { subscribe: () => () => {}, snapshot: () => initial },
    [session, key],
  );
  return useSyncExternalStore(subscribe, snapshot, () => initial);
}
