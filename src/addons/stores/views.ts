/** The value of each hook and store: the shared state of a session, with the functions that act on it. */
import { FlotillaError, type Published, type Unsubscribe } from "../../client/mod.ts";
import { checkOptionNames } from "../../client/mistakes.ts";
import type { EmitOptions, Events } from "../events/contract.ts";
import { emit, withIssues } from "../events/on_client.ts";
import { decode } from "../events/wire.ts";
import { shown } from "../../lib/errors.ts";
import { isOffset } from "../../lib/offset.ts";
import type {
  ChannelMessage,
  ChannelOptions,
  ConnectionState,
  EventsOptions,
  InboxState,
  LatestValues,
  Name,
  PresenceState,
  Store,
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
  followValue,
  NO_ENTRIES,
  NO_MESSAGES,
  NO_USERS,
  SIGNED_OUT,
} from "./follow.ts";
import { followInbox, NO_INBOX } from "./inbox.ts";
import { initialOf } from "./initial.ts";
import { OwnMessages } from "./own_messages.ts";
import { withRefusal } from "./refusal.ts";
import { retrying } from "./retrying.ts";
import type { Session, Source } from "./session.ts";
import { asSameUser } from "./succession.ts";

const LIST_OPTIONS = ["initial", "last", "keep", "optimistic"];

export interface View<Value> extends Store<Value> {
  /** The value on the server, with which a page must also be hydrated. */
  readonly first: Value;
}

/** `valueOf` gets the state of each source that has one yet. `begin` is called for each listener. */
export function view<State, Value>(
  session: Session,
  sources: readonly Source<State>[],
  valueOf: (states: readonly (State | undefined)[]) => Value,
  begin?: () => Unsubscribe,
): View<Value> {
  let states: readonly (State | undefined)[] = [], value = valueOf(states);
  const get = (): Value => {
    const now = sources.map((source) => session.stateOf(source));
    if (now.some((state, at) => state !== states[at])) value = valueOf(states = now);
    return value;
  };
  return {
    first: value,
    get,
    subscribe(listener) {
      let isOn = true;
      const changed = (): void => void (isOn && listener(get()));
      const stops = [...sources.map((source) => session.watch(source, changed)), begin?.()];
      changed();
      return () => {
        isOn = false;
        for (const stop of stops.splice(0)) stop?.();
      };
    },
  };
}

export function connection(
  session: Session,
  first: ConnectionState = session.isSignedOut ? SIGNED_OUT : CONNECTING,
): View<UsedConnection> {
  const sources = [{ key: "connection", follow: followConnection }];
  return view(session, sources, ([state = first]) => ({ ...state, reconnect: session.reconnect }));
}

export function channel(session: Session, name: Name, options: ChannelOptions): View<UsedChannel> {
  checkOptionNames("useChannel() or channelStore()", options, [...LIST_OPTIONS, "onMessage"]);
  return messages(session, name, options, (value) => value);
}

function messages<Value>(
  session: Session,
  name: Name,
  { last, keep = 1_000, optimistic = false, initial: page, onMessage }: ChannelOptions,
  valueOf: (channel: UsedChannel) => Value,
): View<Value> {
  if (page && !(Array.isArray(page) && page.every((each) => isOffset(each?.offset) && "data" in each))) {
    const rule = "initial must be the array that history() has returned";
    throw new FlotillaError("invalid-option", `cannot follow ${shown(name)}: ${rule}, not ${shown(page)}`);
  }
  const initial = name && page ? initialOf(page, keep) : undefined;
  const first = initial ? { ...NO_MESSAGES, messages: initial.messages } : NO_MESSAGES;
  const key =
    `channel ${last} ${keep} ${optimistic} ${initial?.messages.length} ${initial?.position} ${name}`;
  const follow = withRefusal(
    retrying(followChannel(name ?? "", last, keep, { isOptimistic: optimistic, initial })),
  );
  const source = { key, follow };
  const publish: UsedChannel["publish"] = (data, options) => {
    const isListed = optimistic && name && !options?.ephemeral;
    const send = ({ client }: Session): Promise<Published> =>
      (isListed ? OwnMessages.of(client, name) : client.channel(name ?? "")).publish(data, options);
    const sent = asSameUser(session, send);
    return optimistic ? handled(sent) : sent;
  };
  const loadEarlier = (): Promise<void> =>
    asSameUser(session, (latest) => latest.stateOf(source)?.loadEarlier());
  const clearGap = (): void =>
    void handled(asSameUser(session, (latest) => latest.stateOf(source)?.clearGap()));
  let listeners = 0, stop: Unsubscribe | undefined;
  return view(
    session,
    name ? [source] : [],
    ([state = first]) => valueOf({ ...state, publish, loadEarlier, clearGap }),
    () => {
      if (listeners++ === 0 && name && !session.isSignedOut) {
        stop = onMessage && retrying(followMessages(name, onMessage))(session.client, () => {}).stop;
      }
      return () => void (--listeners === 0 && stop?.());
    },
  );
}

/** Lets the caller ignore a promise whose failure the list shows. */
function handled<Value>(promise: Promise<Value>): Promise<Value> {
  promise.catch(() => {});
  return promise;
}

/** Each message is parsed once, so that the objects in the list stay the same. Null for a message that is no event. */
const parsed = new WeakMap<ChannelMessage, object | null>();

function eventIn(message: ChannelMessage): object | null {
  const known = parsed.get(message);
  if (known !== undefined) return known;
  const { event, data } = decode(message.data);
  const { error } = message;
  const found = typeof event === "string"
    ? { ...message, event, data, ...error && { error: withIssues(error) } }
    : null;
  parsed.set(message, found);
  return found;
}

/** Returns a function that finds the events in a list. It looks only at the messages that its previous list lacked. */
function eventFinder(): (messages: readonly ChannelMessage[]) => object[] {
  let earlier: readonly ChannelMessage[] = [];
  const events: object[] = [];
  const eventsIn = (messages: readonly ChannelMessage[]): object[] =>
    messages.map(eventIn).filter((event) => event !== null);
  return (messages) => {
    const dropped = Math.max(earlier.indexOf(messages[0] as ChannelMessage), 0);
    let kept = 0;
    while (kept < messages.length && messages[kept] === earlier[dropped + kept]) kept++;
    events.length -= eventsIn(earlier.slice(dropped + kept)).length;
    events.splice(0, eventsIn(earlier.slice(0, dropped)).length);
    for (const event of eventsIn(messages.slice(kept))) events.push(event);
    earlier = messages;
    return events.slice();
  };
}

export function events<Of extends Events>(
  session: Session,
  name: Name,
  given: EventsOptions<Of>,
): View<UsedEvents<Of>> {
  checkOptionNames("useEvents() or eventsStore()", given, [...LIST_OPTIONS, "onEvent"]);
  const { onEvent, ...options } = given;
  const onMessage: ChannelOptions["onMessage"] = onEvent && ((message, info) => {
    const { event, data } = decode(message);
    if (typeof event === "string") onEvent({ ...info, event, data } as never);
  });
  const eventsIn = eventFinder();
  let emitHere: UsedEvents<Of>["emit"] | undefined;
  return messages(session, name, { ...options, onMessage }, ({ messages, publish, ...state }) => ({
    ...state,
    events: eventsIn(messages) as unknown as UsedEvents<Of>["events"],
    emit: emitHere ??= (event: string, data: unknown, how?: EmitOptions) => {
      const emitted = emit({ publish }, event, data, how);
      return options.optimistic ? handled(emitted) : emitted;
    },
  }));
}

export function latest(session: Session, given: readonly string[]): View<LatestValues> {
  if (!Array.isArray(given)) {
    throw new FlotillaError(
      "invalid-option",
      `cannot follow values: pass an array of names, not ${shown(given)}`,
    );
  }
  const names = [...new Set<string>(given)];
  const sources = names.map((name) => ({
    key: `latest ${name}`,
    follow: retrying(followValue(name)),
    isPaced: true,
  }));
  return view(session, sources, (states) => {
    const values = new Map<string, ChannelMessage["data"]>();
    for (const [at, name] of names.entries()) {
      const data = states[at]?.data;
      if (data !== undefined) values.set(name, data);
    }
    return values;
  });
}

export function presence<Info, State>(session: Session, name: Name): View<UsedPresence<Info, State>> {
  const sources = name
    ? [{ key: `presence ${name}`, follow: withRefusal(retrying(followPresence(name))) }]
    : [];
  const setState = (value: State): Promise<void> =>
    asSameUser(session, async (latest) => {
      if (name && !latest.isSignedOut) await latest.client.channel(name).setState(value);
    });
  return view(
    session,
    sources,
    ([state = NO_USERS]) => ({ ...state as PresenceState<Info, State>, setState }),
  );
}

export function inbox(session: Session): View<InboxState> {
  const source = { key: "inbox", follow: withRefusal(followInbox(session.props.options?.storage)) };
  const markRead = (offset?: unknown): void =>
    void handled(asSameUser(session, (latest) => latest.stateOf(source)?.markRead(offset)));
  return view(session, [source], ([state = NO_INBOX]) => ({ ...state, markRead }));
}

export function log(session: Session, name: Name): View<UsedLog> {
  const sources = name ? [{ key: `log ${name}`, follow: withRefusal(retrying(followLog(name))) }] : [];
  const stop = (): Promise<void> => asSameUser(session, ({ client }) => client.log(name ?? "").stop());
  return view(session, sources, ([state = NO_ENTRIES]) => ({ ...state, stop }));
}
