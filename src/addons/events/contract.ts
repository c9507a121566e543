/** The types of `flotilla/events`. */
import type { FlotillaClient, RequestOptions, Subscription, SubscriptionOptions } from "../../client/mod.ts";
import type { MessageInfo, Published } from "../../protocol/values.ts";
import type {
  ChannelMessage,
  ChannelPublishOptions,
  Cluster,
  MessageReader,
  MessagesOptions,
} from "../../node/contract.ts";
import type { Identity, RouteOptions } from "../../server/gateway/options.ts";
import type { Unsubscribe } from "../../lib/events.ts";

/** A [Standard Schema](https://standardschema.dev), such as one of zod, valibot or arktype. */
export interface Schema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly validate: (value: unknown) => Validated<Output> | Promise<Validated<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

export type Validated<Output> = { readonly value: Output; readonly issues?: undefined } | {
  readonly issues: readonly {
    readonly message: string;
    readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
  }[];
};

/** What is wrong with a value, and where in it. */
export interface Issue {
  readonly message: string;
  readonly path: readonly (string | number)[];
}

export type Schemas = Readonly<Record<string, Schema>>;

/** A request of a client. Without a schema, nothing is passed in that direction. */
export interface Call {
  readonly input?: Schema;
  readonly output?: Schema;
}

/** What `defineEvents()` takes and returns. */
export interface Events {
  /** What clients and servers may emit. */
  readonly events?: Schemas;
  /** What only servers may emit. */
  readonly serverEvents?: Schemas;
  readonly calls?: Readonly<Record<string, Call>>;
  /** What only servers may call. Only actors have these. */
  readonly serverCalls?: Readonly<Record<string, Call>>;
}

export type Part<Of, Name extends string> = Of extends { readonly [Key in Name]: infer Value } ? Value
  : Record<never, never>;
export type Input<Of> = Of extends Schema ? NonNullable<Of["~standard"]["types"]>["input"] : void;
export type Output<Of> = Of extends Schema ? NonNullable<Of["~standard"]["types"]>["output"] : void;

/** What a value is after a trip through JSON. A date, for example, is text. */
export type AsJson<Value> = Value extends { toJSON(): infer Json } ? Json
  : Value extends string | number | boolean ? Value
  : Value extends object ? { [Key in keyof Value]: AsJson<Value[Key]> }
  : Value;

export type All<Of> = Part<Of, "events"> & Part<Of, "serverEvents">;
type Calls<Of> = Part<Of, "calls">;
type Received<Of, Name extends keyof All<Of>> = AsJson<Output<All<Of>[Name]>>;

/** Any of the events, as it arrives. Checking `event` narrows `data`. */
export type AnyEvent<Of extends Events> = {
  [Name in keyof All<Of> & string]: { readonly event: Name; readonly data: Received<Of, Name> };
}[keyof All<Of> & string];

export interface EmitOptions {
  /** As for `publish()`. Events to a connection are never kept. */
  readonly ephemeral?: boolean | undefined;
}

/** The options of a server's `emit()` to a channel or a user. `messageId` and `userId` are those of `publish()`. */
export interface ServerEmitOptions extends EmitOptions, Pick<ChannelPublishOptions, "messageId" | "userId"> {}

/** Sends an event. Rejects with an `InvalidDataError` if the data do not match its schema, and as `publish()` does. */
export type Emit<Allowed, Result = Published, Options = EmitOptions> = <Name extends keyof Allowed & string>(
  event: Name,
  data: Input<Allowed[Name]>,
  options?: Options,
) => Promise<Result>;

/** What a client may emit. */
export type ClientEmit<Of extends Events> = Emit<Part<Of, "events">>;

/** Calls `listener` for each event with this name, until the returned function is called. */
export type On<Of, Rest extends unknown[]> = <Name extends keyof All<Of> & string>(
  event: Name,
  listener: (data: Received<Of, Name>, ...rest: Rest) => void,
) => Unsubscribe;

/** The functions that answer the calls. `Caller` is what `authenticate` returns. */
export type CallHandlers<Of extends Events, Caller = Identity> = {
  readonly [Name in keyof Calls<Of>]: (
    input: Output<Part<Calls<Of>[Name], "input">>,
    caller: Caller & { readonly connectionId: string },
  ) => Input<Part<Calls<Of>[Name], "output">> | Promise<Input<Part<Calls<Of>[Name], "output">>>;
};

/** What `typed()` needs of a cluster. */
export type EventCluster = Pick<Cluster, "channel" | "user" | "routeMessage">;

/** Like `Channel.messages`, for the events with this name. `data` has the schema's type. */
export type ReadEvents<Of> = <Name extends keyof All<Of> & string, Gaps extends boolean = false>(
  event: Name,
  options?: MessagesOptions<Gaps>,
) => MessageReader<Omit<ChannelMessage, "data"> & { readonly data: Received<Of, Name> }, Gaps>;

export interface TypedServer<Of extends Events> {
  channel(name: string): {
    readonly emit: Emit<All<Of>, Published, ServerEmitOptions>;
    readonly on: On<Of, [info: MessageInfo]>;
    readonly messages: ReadEvents<Of>;
  };
  user(
    userId: string,
  ): { readonly emit: Emit<All<Of>, Published, ServerEmitOptions>; readonly messages: ReadEvents<Of> };
  /** `emit()` resolves with whether the event was delivered. */
  connection(connectionId: string): { readonly emit: Emit<All<Of>, boolean> };
  /**
   * Returns options for `serve()` that answer the calls, and let clients publish nothing but valid events.
   *
   * @throws FlotillaError `invalid-option` if a call has no function
   */
  handlers<Caller = Identity>(
    ...calls: keyof Calls<Of> extends never ? [] : [calls: CallHandlers<Of, Caller>]
  ): Required<Pick<RouteOptions, "onPublish" | "onRequest">>;
}

/** What `typed()` needs of a client. */
export type EventClient =
  & Pick<FlotillaClient, "channel" | "subscribe" | "request" | "on" | "listen">
  & Partial<Pick<FlotillaClient, "logger">>;

export interface TypedChannel<Of extends Events> {
  readonly emit: ClientEmit<Of>;
  /**
   * Subscribes to the channel, and calls `listener` for each event with this name, until the subscription is closed.
   * `last` counts the events of all names.
   */
  on<Name extends keyof All<Of> & string>(
    event: Name,
    listener: (data: Received<Of, Name>, info: MessageInfo) => void,
    options?: Omit<SubscriptionOptions, "onMessage">,
  ): Subscription;
}

export interface TypedClient<Of extends Events> {
  channel(name: string): TypedChannel<Of>;
  /**
   * For the events that a server emits to this user or connection. Those from the inbox have `info`, and wait there until
   * their name has a listener.
   */
  readonly on: On<Of, [info?: MessageInfo]>;
  /** Rejects with an `InvalidDataError` if the input does not match its schema, and as `request()` does. */
  call<Name extends keyof Calls<Of> & string>(
    name: Name,
    ...rest: Calls<Of>[Name] extends { readonly input: infer Given }
      ? [input: Input<Given>, options?: RequestOptions]
      : [input?: undefined, options?: RequestOptions]
  ): Promise<AsJson<Output<Part<Calls<Of>[Name], "output">>>>;
}
