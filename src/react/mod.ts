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
  useCallback,
  useContext,
  useEffect,
  useInsertionEffect,
  useMemo,
  useRef,
  useState,
  useSyncExternalStore,
} from "react";
import { FlotillaError, type Published } from "../client/mod.ts";
import type { EmitOptions, Events } from "../events/contract.ts";
import { emit, withIssues } from "../events/on_client.ts";
import { decode } from "../events/wire.ts";
import type {
  ChannelMessage,
  ChannelOptions,
  EventsOptions,
  FlotillaProviderProps,
  InboxState,
  PresenceState,
  UsedChannel,
  UsedConnection,
  UsedEvents,
  UsedLog,
  UsedPresence,
} from "./contract.ts";
import {
  CONNECTING,
  followChannel,
  followConnection,
  followLog,
  followMessages,
  followPresence,
  NO_ENTRIES,
  NO_MESSAGES,
  NO_USERS,
  SIGNED_OUT,
} from "./follow.ts";
import { followInbox, NO_INBOX } from "./inbox.ts";
import { OwnMessages } from "./own_messages.ts";
import { retrying } from "./retrying.ts";
import { type Follow, Session, type Store } from "./session.ts";

export type * from "./contract.ts";

/** The name of a channel or a log. Without one, a hook does nothing. */
type Name = string | null | undefined;

const SessionContext: Context<Session | undefined> = createContext<Session | undefined>(undefined);

/** Connects, and gives the connection to the hooks below it. */
export function FlotillaProvider(props: FlotillaProviderProps): ReactElement {
  const { url, token, tokenIn, user, userId = props.options?.userId ?? null, client } = props;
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
    }), [tokenIn, String(url), typeof token === "function" || token, user, userId, client]);
  const session = later?.first === first ? later.session : first;
  useInsertionEffect(() => void (session.props = props));
  useEffect(() => session.hold(), [session]);
  return createElement(SessionContext.Provider, { value: session, key }, props.children);
}

/** Tells whether the client is connected, and gives the client itself. */
export function useConnection(): UsedConnection {
  const session = useSession();
  const state = useShared(
    session,
    "connection",
    session.isSignedOut ? SIGNED_OUT : CONNECTING,
    followConnection,
  );
  return useMemo(() => ({ ...state, reconnect: session.reconnect }), [state, session]);
}

/** Subscribes to a channel, and gives its earlier and new messages. */
export function useChannel(
  name: Name,
  { last = 50, keep = 1_000, optimistic = false, onMessage }: ChannelOptions = {},
): UsedChannel {
  const session = useSession(), latest = useRef(onMessage), listens = onMessage !== undefined;
  const key = name && `channel ${last} ${keep} ${optimistic} ${name}`;
  const state = useShared(
    session,
    key,
    NO_MESSAGES,
    retrying(followChannel(name ?? "", last, keep, optimistic)),
  );
  useInsertionEffect(() => void (latest.current = onMessage));
  useEffect(() => {
    if (!name || !listens || session.isSignedOut) return;
    const release = session.hold();
    const follow = retrying(followMessages(name, (data, info) => latest.current?.(data, info)));
    const { stop } = follow(session.client, () => {});
    return () => (stop(), release());
  }, [session, name, listens]);
  const publish = useCallback<UsedChannel["publish"]>((data, options) => {
    const send = async (): Promise<Published> => {
      const { client } = session, isListed = optimistic && name && !options?.ephemeral;
      return await (isListed ? OwnMessages.of(client, name) : client.channel(name ?? "")).publish(
        data,
        options,
      );
    };
    return optimistic ? handled(send()) : send();
  }, [session, name, optimistic]);
  return useMemo(() => ({ ...state, publish }), [state, publish]);
}

/** Lets the caller ignore a promise whose failure the list shows. */
function handled<Value>(promise: Promise<Value>): Promise<Value> {
  promise.catch(() => {});
  return promise;
}

/** Each message is parsed once, so that the objects in the list stay the same. */
const parsed = new WeakMap<ChannelMessage, readonly unknown[]>();

/** Like `useChannel()`, for the events of `flotilla/events`: `useEvents<typeof chat>("room:42")`. */
export function useEvents<Of extends Events>(
  name: Name,
  { onEvent, ...options }: EventsOptions<Of> = {},
): UsedEvents<Of> {
  const onMessage: ChannelOptions["onMessage"] = onEvent && ((message, info) => {
    const { event, data } = decode(message);
    if (typeof event === "string") onEvent({ ...info, event, data } as never);
  });
  const channel = useChannel(name, { ...options, onMessage }),
    { publish } = channel,
    { optimistic } = options;
  const emitHere = useCallback((event: string, data: unknown, options?: EmitOptions) => {
    const emitted = emit({ publish }, event, data, options);
    return optimistic ? handled(emitted) : emitted;
  }, [publish, optimistic]);
  return useMemo(() => {
    const { messages, publish: _publish, ...state } = channel;
    const events = messages.flatMap((message) => {
      if (!parsed.has(message)) {
        const { event, data } = decode(message.data), { error } = message;
        parsed.set(
          message,
          typeof event === "string"
            ? [{ ...message, event, data, ...error && { error: withIssues(error) } }]
            : [],
        );
      }
      return parsed.get(message);
    });
    return { ...state, events: events as UsedEvents<Of>["events"], emit: emitHere };
  }, [channel, emitHere]);
}

/** Joins a channel that has `presence`, and gives its users. `Info` and `State` are the types of their `info` and `state`. */
export function usePresence<Info = unknown, State = unknown>(name: Name): UsedPresence<Info, State> {
  const session = useSession();
  const state = useShared(
    session,
    name && `presence ${name}`,
    NO_USERS,
    retrying(followPresence(name ?? "")),
  );
  const setState = useCallback(async (value: State) => {
    if (name && !session.isSignedOut) await session.client.channel(name).setState(value);
  }, [session, name]);
  return useMemo(() => ({ ...state as PresenceState<Info, State>, setState }), [state, setState]);
}

/**
 * Gives the messages in the user's inbox, and how many of them are unread. The mark of what is read is kept in the
 * provider's `options.storage`, or else in `localStorage`, so all tabs of a browser share it.
 */
export function useInbox(): InboxState {
  const session = useSession();
  return useShared(session, "inbox", NO_INBOX, followInbox(session.props.options?.storage));
}

/** Reads a log from its beginning, and follows it until it ends. */
export function useLog(name: Name): UsedLog {
  const session = useSession(),
    state = useShared(session, name && `log ${name}`, NO_ENTRIES, retrying(followLog(name ?? "")));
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
