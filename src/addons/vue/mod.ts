/**
 * The hooks of `flotilla/react`, for Vue 3.3 and later. Each field of a result is a ref, and each function is a plain
 * function. A name may be a ref or a getter. Nothing connects before a component is mounted.
 *
 * @example
 * ```ts
 * import { provideFlotilla, useChannel } from "flotilla/vue";
 *
 * provideFlotilla({ url: "/ws" }); // in this component, or in one above it
 * const { messages, publish } = useChannel("room:42");
 * ```
 * @module
 */
import {
  computed,
  type ComputedRef,
  getCurrentInstance,
  inject,
  type InjectionKey,
  type MaybeRefOrGetter,
  onMounted,
  onUnmounted,
  provide,
  type ShallowRef,
  shallowRef,
  toValue,
  watch,
} from "vue";
import { FlotillaError, type Unsubscribe } from "../../client/mod.ts";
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

/** A hook's result, which can be destructured. */
export type Refs<Value> = {
  readonly [Key in keyof Value]: Value[Key] extends (...args: never[]) => unknown ? Value[Key]
    : ComputedRef<Value[Key]>;
};

const SESSION: InjectionKey<ShallowRef<Session>> = Symbol("flotilla");
/** `inject()` does not see what the same component provides. */
const provided = new WeakMap<object, ShallowRef<Session>>();

/** Connects, and gives the connection to the hooks of this component and of those below it. Call it in `setup`. */
export function provideFlotilla(options: MaybeRefOrGetter<ProviderOptions> = {}): void {
  const open = (props: ProviderOptions): Session =>
    new Session(props, props.userId ?? props.options?.userId, (next, isOtherUser) => {
      session.value = next;
      if (isOtherUser) next.props.onUserChange?.();
    });
  const current = (): ProviderOptions => ({ ...toValue(options) });
  const session: ShallowRef<Session> = shallowRef(open(current()));
  watch(current, (props, before) => {
    const earlier = identityOf(before);
    if (identityOf(props).every((each, at) => each === earlier[at])) session.value.props = props;
    else session.value = open(props);
  }, { flush: "sync" });
  watch(session, (next, earlier) => succeed(earlier, next), { flush: "sync" });
  provide(SESSION, session);
  provided.set(getCurrentInstance() ?? {}, session);
  whileMounted(session, (each) => each.mount());
}

/** Tells whether the client is connected, and gives the client itself. */
export function useConnection(): Refs<UsedConnection> {
  return refsOf(useView(null, (session) => views.connection(session)));
}

/** Subscribes to a channel, and gives its earlier and new messages. The options are read again when the name changes. */
export function useChannel(
  name: MaybeRefOrGetter<Name>,
  options: MaybeRefOrGetter<ChannelOptions> = {},
): Refs<UsedChannel> {
  return refsOf(useView(name, (session, name) => views.channel(session, name, toValue(options))));
}

/** Like `useChannel()`, for the events of `flotilla/events`: `useEvents<typeof chat>("room:42")`. */
export function useEvents<Of extends Events>(
  name: MaybeRefOrGetter<Name>,
  options: MaybeRefOrGetter<EventsOptions<Of>> = {},
): Refs<UsedEvents<Of>> {
  return refsOf(useView(name, (session, name) => views.events(session, name, toValue(options))));
}

/** Gives the newest values of channels with `latest`, by name. Changes at most once for each frame. */
export function useLatest(names: MaybeRefOrGetter<readonly string[]>): ComputedRef<LatestValues> {
  return useView(() => JSON.stringify(toValue(names)), (session) => views.latest(session, toValue(names)))
    .shown;
}

/** Joins a channel that has `presence`, and gives its users. `Info` and `State` are the types of their `info` and `state`. */
export function usePresence<Info = unknown, State = unknown>(
  name: MaybeRefOrGetter<Name>,
): Refs<UsedPresence<Info, State>> {
  return refsOf(useView(name, views.presence<Info, State>));
}

/** Gives the messages in the user's inbox, and how many of them are unread. */
export function useInbox(): Refs<InboxState> {
  return refsOf(useView(null, views.inbox));
}

/** Reads a log from its beginning, and follows it until it ends. */
export function useLog(name: MaybeRefOrGetter<Name>): Refs<UsedLog> {
  return refsOf(useView(name, views.log));
}

/** Connects to an actor, gives its view, and makes its calls: `useActor<Table>("table", "42")`. */
export function useActor<Instance>(
  kind: KindOf<Instance>,
  name: MaybeRefOrGetter<Name>,
  options: MaybeRefOrGetter<ActorOptions<Instance>> = {},
): Refs<UsedActor<Instance>> {
  return refsOf(useView(name, (session, name) => actor(session, kind, name, toValue(options))));
}

interface Used<Value> {
  /** Follows a new name or session before the next render. */
  readonly shown: ComputedRef<Value>;
  /** Returns the value for the name and the session of this moment. */
  readonly now: () => Value;
}

function useView<Value>(
  name: MaybeRefOrGetter<Name>,
  make: (session: Session, name: Name) => views.View<Value>,
): Used<Value> {
  const session = provided.get(getCurrentInstance() ?? {}) ?? inject(SESSION, undefined);
  if (session === undefined) {
    throw new FlotillaError(
      "invalid-option",
      "the hooks of Flotilla need provideFlotilla() in their component, or in one above it",
    );
  }
  let madeFor = { session: session.value, name: toValue(name) };
  const view = shallowRef(make(madeFor.session, madeFor.name));
  const value = shallowRef<Value>(view.value.first);
  // A timer that outlives its component must not act for the next user.
  let isUnmounted = false;
  onUnmounted(() => isUnmounted = true);
  const now = (): Value => {
    if (!isUnmounted && (session.value !== madeFor.session || toValue(name) !== madeFor.name)) {
      madeFor = { session: session.value, name: toValue(name) };
      view.value = make(madeFor.session, madeFor.name);
      value.value = view.value.get();
    }
    return view.value.get();
  };
  watch([session, () => toValue(name)], now);
  whileMounted(view, ({ subscribe }) => subscribe(() => value.value = view.value.get()));
  return { shown: computed(() => value.value), now };
}

function whileMounted<Value>(source: ShallowRef<Value>, start: (value: Value) => Unsubscribe): void {
  onMounted(() => watch(source, (value, _, onCleanup) => onCleanup(start(value)), { immediate: true }));
}

function refsOf<Value extends object>(used: Used<Value>): Refs<Value> {
  const { shown: fields, now } = used as Used<Record<string, unknown>>;
  return Object.fromEntries(
    Object.entries(fields.value).map(([key, field]) => [
      key,
      typeof field === "function"
        ? (...args: unknown[]) => (now()[key] as typeof field)(...args)
        : computed(() => fields.value[key]),
    ]),
  ) as Refs<Value>;
}
