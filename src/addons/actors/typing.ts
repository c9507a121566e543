/** The types by which an actor's class, its callers and its page agree. Pages import this file, so it has no values. */
import type { AsJson, Input, Output, Part } from "../events/contract.ts";

/** What any actor is to the types of its callers. */
export interface Typed<Of = unknown> {
  readonly "~events"?: Of;
}

/** What an actor's class has in `static events`. */
export type EventsOf<Instance> = Instance extends Typed<infer Of> ? Of : never;

/**
 * The kind that a class names with `readonly kind = "table"`, or else any text. It is a field, because the type of an
 * instance, which is all that pages have, does not lead to the static members of its class.
 */
export type KindOf<Instance> = (Instance & { readonly kind: string })["kind"];

/** Refuses a class that names another kind than its key in `Kinds`. */
export type UnderOwnKinds<Kinds> = {
  readonly [Name in keyof Kinds]: string extends Name ? unknown
    : `${Name & (string | number)}` extends KindOf<InstanceOf<Kinds[Name]>> ? unknown
    : { readonly "its key must be": KindOf<InstanceOf<Kinds[Name]>> };
};

export type InstanceOf<Kind> = Kind extends new () => infer Instance ? Instance
  : Kind extends () => infer Instance ? Instance
  : never;

/** What the clients of an actor get from its `view()`. */
export type ViewOf<Instance> = Instance extends { view(connection: never): infer View } ? AsJson<View>
  : undefined;

/** What the function for a call takes, and what it returns. */
export type InputOf<Call> = Output<Part<Call, "input">>;
export type ResultOf<Call> = Input<Part<Call, "output">> | Promise<Input<Part<Call, "output">>>;

/** Makes one of `Calls`, and resolves with its output. */
export type CallOf<Calls, Options> = <Name extends keyof Calls & string>(
  name: Name,
  ...rest: Calls[Name] extends { readonly input: infer Given } ? [input: Input<Given>, options?: Options]
    : [input?: undefined, options?: Options]
) => Promise<AsJson<Output<Part<Calls[Name], "output">>>>;

/** Sends one of `Allowed`. Throws an `InvalidDataError` if the data do not match its schema. */
export type EmitOf<Allowed> = <Name extends keyof Allowed & string>(
  event: Name,
  data: Input<Allowed[Name]>,
) => void;
