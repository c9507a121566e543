/** How servers reach actors, and look after them. */
import type { Bytes } from "../../lib/bytes.ts";
import type { Part } from "../events/contract.ts";
import type { CallOf, EventsOf, InstanceOf, KindOf, Typed } from "./typing.ts";

/** The options of `ActorHandle.request()` and `call()`. */
export interface ActorRequestOptions {
  /** How long to wait for a host and its reply, in milliseconds. Default 30,000. */
  readonly timeoutMs?: number | undefined;
  /** Ends the wait, but not the handler. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Lets any node repeat the call for five minutes, as after `timeout` or `node-lost`. The handler runs once, and each repeat
   * gets its result or its error. Choose one for each piece of work, such as the id of a payment.
   */
  readonly id?: string | undefined;
}

/** What `ActorHandle.repair()` changes. */
export interface ActorRepair {
  /** The values to store, by key. */
  readonly set?: Readonly<Record<string, unknown>> | undefined;
  /** The keys to delete. */
  readonly delete?: readonly string[] | undefined;
  /** The names of the alarms to cancel. Null stands for the alarm without a name. */
  readonly cancelAlarms?: readonly (string | null)[] | undefined;
  /** Replaces the stored version, such as with a lower one after a rollback. */
  readonly version?: number | undefined;
}

/** An alarm that has not finished. */
export interface StoredAlarm {
  /** Null for the alarm without a name. */
  readonly name: string | null;
  /** In milliseconds since the Unix epoch. */
  readonly time: number;
  readonly data: unknown;
}

/** All that is kept of an actor. */
export interface StoredActor {
  readonly version: number;
  /** The values, by key. */
  readonly storage: Record<string, unknown>;
  /** Earliest first. */
  readonly alarms: readonly StoredAlarm[];
}

/** Reaches one actor, wherever it runs. */
export interface ActorHandle<Instance = Typed> {
  /**
   * Calls the actor's `onRequest` at most once, and resolves with its result once its writes are kept. Starts the actor if
   * necessary. Rejects with `handler-failed`, `unsupported`, `store-full`, or `not-found` if no node has the kind. After
   * `node-lost`, `timeout`, `aborted` or `backpressure`, the request may have taken effect.
   */
  request(data: string | Uint8Array, options?: ActorRequestOptions): Promise<string | Bytes>;
  /** Makes one of the actor's `serverCalls`, like `request()`. Also rejects with an `InvalidDataError`. */
  readonly call: CallOf<Part<EventsOf<Instance>, "serverCalls">, ActorRequestOptions>;
  /** Resolves with the kept values by key, or with undefined if nothing is kept. Neither creates nor starts the actor. */
  storage(): Promise<Record<string, unknown> | undefined>;
  /** Like `storage()`, with the version and the alarms. */
  inspect(): Promise<StoredActor | undefined>;
  /**
   * Changes what is kept, without running the actor's class, and resolves when that is kept. A running instance stops
   * first, and its clients go on with the next one. Rejects with `not-found` if there is no such actor.
   */
  repair(changes: ActorRepair): Promise<void>;
  /** Deletes the storage and the alarms, and closes the clients with 1000. Resolves with false if there was no such actor. */
  erase(): Promise<boolean>;
}

export interface ActorListOptions {
  /** The beginning of `KIND/NAME`, such as `table/acme:`. Default: all actors. */
  readonly prefix?: string | undefined;
  /** The `next` of the previous page. */
  readonly after?: string | undefined;
  /** From 1 to 1,000. Default 100. */
  readonly limit?: number | undefined;
}

export interface ListedActor {
  readonly kind: string;
  readonly name: string;
  /** The node that runs the actor. Null while it sleeps. */
  readonly nodeId: string | null;
  /** What the actor takes in the store. */
  readonly bytes: number;
  readonly version: number;
}

export interface ActorList {
  /** Ordered by `KIND/NAME`. */
  readonly actors: readonly ListedActor[];
  /** The `after` for the next page. Null on the last one. */
  readonly next: string | null;
}

/** A kind that is only known at run time, or on a node that has no kinds, may be any text. */
type KindIn<Kinds, Name extends string> = string extends Name ? Name
  : [keyof Kinds] extends [never] ? Name
  : Name extends keyof Kinds ? Name
  : keyof Kinds & string;

/** Reaches all actors of a cluster. `Kinds` is what was passed to `actors()`. */
export interface ActorFinder<Kinds = Record<never, never>> {
  /** Returns the handle of an actor, whether it exists or not. Throws `invalid-option` for an invalid kind or name. */
  get<Name extends string>(
    kind: KindIn<Kinds, Name>,
    name: string,
  ): ActorHandle<Name extends keyof Kinds ? InstanceOf<Kinds[Name]> : Typed>;
  /** For a kind whose class is only known as a type, as in `get<Table>("table", "42")`. */
  get<Instance extends Typed = never>(
    kind: [Instance] extends [never] ? never : KindOf<Instance>,
    name: string,
  ): ActorHandle<Instance>;
  /** Resolves with a page of the actors that run or keep something. Starts none of them. */
  list(options?: ActorListOptions): Promise<ActorList>;
}
