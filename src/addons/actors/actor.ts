/** What applications see of an actor. docs/actors.md is the guide. */
import type { Bytes } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError } from "../../lib/errors.ts";
import type { ClusterManager } from "../../node/manager.ts";
import type { All, Events, Input, Part } from "../events/contract.ts";
import type { ActorFinder } from "./handle_contract.ts";
import type { EmitOf, InputOf, ResultOf } from "./typing.ts";

/** A client of an actor, on any node. It stays the same when an SDK client moves to another node. */
export interface ActorConnection<Of = Events> {
  /** The connectionId. It is random, so that a user can be in several actors. */
  readonly id: string;
  /** What `authenticate` has returned. Null if there is none. */
  readonly userId: string | null;
  /** The `info` with which `authorize` has admitted the client, such as a name or a role. Null if there is none. */
  readonly info: unknown;
  /** The client's IP address, as the limits see it: behind a proxy, set `trustProxy`. Null if the server does not tell it. */
  readonly address: string | null;
  /** A copy of what `setState()` was given. Null until then. */
  readonly state: unknown;
  /**
   * Keeps a JSON value of up to 2 KiB for as long as the connection lasts, like a write. No client sees it. Throws
   * `invalid-option` or `too-large`.
   */
  setState(state: unknown): void;
  /** Sends a message once all earlier writes are kept. Throws `invalid-option`, `too-large` or `backpressure`. */
  send(data: string | Uint8Array): void;
  /** Sends an event of the class's `static events` to this client, like `send()`. */
  readonly emit: EmitOf<All<Of>>;
  /** Closes the connection after its earlier messages, and drops those that it still sends. `code` is 1000 by default. */
  close(code?: number, reason?: string): void;
}

export interface ConnectContext {
  /** The client's handshake. */
  readonly request: Request;
  /** Whether the client was connected to an earlier instance of this actor, before a deploy or a crash. */
  readonly resumed: boolean;
}

export interface StartContext {
  /**
   * False if the store may have lost writes of this actor, as after a crash of Redis or a restore. The clients of earlier
   * instances are then closed with 1013.
   */
  readonly recovered: boolean;
  /**
   * The `static version` of the class that has last run this actor, or this class's own if the actor has nothing stored. If it
   * is lower, nothing is kept until `onStart` has ended, and then all of it together with the new version.
   */
  readonly storedVersion: number;
}

export interface AlarmOptions {
  /** Tells the alarm from the actor's others. Default: the one alarm without a name. */
  readonly name?: string | null | undefined;
  /** A JSON value for `onAlarm`. It counts as storage. */
  readonly data?: unknown;
}

export interface AlarmContext<Data = unknown> {
  /** Null for the alarm without a name. */
  readonly name: string | null;
  readonly data: Data;
  /**
   * Fires when the alarm is cancelled, and when a handover can wait no longer. Its `reason` is a `FlotillaError` with the code
   * `aborted` or `node-lost`. After a handover, the alarm rings again.
   */
  readonly signal: AbortSignal;
}

/** The functions for the `calls` of an actor. One refuses a call by throwing an `InvalidDataError`. */
export type ActorCalls<Of> = {
  readonly [Name in keyof Part<Of, "calls">]: (
    input: InputOf<Part<Of, "calls">[Name]>,
    connection: ActorConnection<Of>,
  ) => ResultOf<Part<Of, "calls">[Name]>;
};

/** The functions for the `serverCalls` of an actor. */
export type ActorServerCalls<Of> = {
  readonly [Name in keyof Part<Of, "serverCalls">]: (
    input: InputOf<Part<Of, "serverCalls">[Name]>,
  ) => ResultOf<Part<Of, "serverCalls">[Name]>;
};

export type AnyActor = Actor<unknown>;

/** A class that extends `Actor`, or a function that returns a new instance of one. */
export type ActorKind = (new () => AnyActor) | (() => AnyActor);

/** The data of an actor: JSON values and bytes, by key. Reads and writes are synchronous. */
export interface ActorStorage {
  /** Returns a copy of the value, or undefined. */
  get<Value = unknown>(key: string): Value | undefined;
  /**
   * Stores a copy of a JSON value or a Uint8Array. Throws `too-large`, `store-full`, or `invalid-option` for a value that would not come
   * back equal, such as a Date. A handler that fails with that error is undone, and a new instance starts. While no handler
   * runs, as in a timer, it does not throw: the refusal is logged, the turn is undone, and a new instance starts.
   */
  set(key: string, value: unknown): void;
  /** Returns false if there was no such key. The value is in no backup that begins a minute later. */
  delete(key: string): boolean;
  /** Returns the keys that begin with `prefix`, in order. */
  keys(prefix?: string): string[];
  /** Resolves when the store has all earlier writes. Rejects with `node-lost` if this instance ends first. */
  sync(): Promise<void>;
}

/** The running instance, as its `Actor` sees it. */
export interface Backing {
  readonly kind: string;
  readonly name: string;
  readonly cluster: ClusterManager;
  readonly actors: ActorFinder;
  readonly time: Pick<Clock, "wallTime">;
  readonly storage: ActorStorage;
  readonly signal: AbortSignal;
  refresh(): void;
  readonly members: {
    list(): ActorConnection[];
    get(id: string): ActorConnection | undefined;
    broadcast(data: string | Uint8Array, without: readonly string[]): void;
    emit(event: string, data: unknown): void;
  };
  readonly alarms: {
    get(options: Pick<AlarmOptions, "name"> | undefined): number | null;
    set(time: number | Date | null, options: AlarmOptions | undefined): void;
  };
}

/** While it is `"class"`, the constructor only tells which class is being made. */
let backing: Backing | "class" | undefined;

/** Passes `given` past the constructor of the application's class, so that its fields can use the storage. */
export function construct(make: () => AnyActor, given: Backing | "class"): AnyActor {
  backing = given;
  try {
    return make();
  } finally {
    backing = undefined;
  }
}

/** Returns the class of which `make` makes an instance, without running its fields. Undefined if it makes no actor. */
export function classMadeBy(make: () => AnyActor): unknown {
  try {
    construct(make, "class");
  } catch (thrown) {
    if (typeof thrown === "function") return thrown;
    throw thrown;
  }
  return undefined;
}

/**
 * A named object with storage and clients, which one node at a time runs. Extend it with the handlers that you need. A
 * handler may be asynchronous; others then run while it waits. One that throws before its first `await` changes nothing.
 *
 * A class with `static events`, from `defineEvents()`, may also have the fields `calls` and `serverCalls`, and a method
 * `view(connection)` that returns what one client may see. `Of` is the type of those events. `static version` is a whole
 * number, 1 by default: a node never runs an actor that a class with a higher one has run.
 */
export abstract class Actor<Of = Events> {
  /** @internal Only carries the type. */
  declare readonly "~events"?: Of;
  /** The kind, such as `table`. If the class says `override readonly kind = "table"`, no other kind compiles with it. */
  readonly kind: string;
  /** The node that runs this instance. What the actor does with it does not wait for its writes. */
  readonly cluster: ClusterManager;
  /** Reaches other actors. */
  readonly actors: ActorFinder;
  readonly #backing: Backing;

  constructor() {
    if (backing === "class") throw new.target;
    if (backing === undefined) {
      const rule = "pass its class to actors(), and reach it with get(kind, name)";
      throw new FlotillaError("invalid-option", `cannot create an actor with new: ${rule}`);
    }
    this.#backing = backing;
    this.kind = backing.kind;
    this.cluster = backing.cluster;
    this.actors = backing.actors;
  }

  /** The name within its kind, such as `42`. */
  get name(): string {
    return this.#backing.name;
  }

  /** What the actor keeps through sleep, deploys and crashes. */
  get storage(): ActorStorage {
    return this.#backing.storage;
  }

  /** Fires when this instance begins to stop, as for a handover, or is discarded. Writes are kept until it has stopped. */
  get signal(): AbortSignal {
    return this.#backing.signal;
  }

  /** Sends a message to all connections but those whose ids are in `without`, like `ActorConnection.send()`. */
  broadcast(data: string | Uint8Array, without: readonly string[] = []): void {
    this.#backing.members.broadcast(data, without);
  }

  /** Returns the open connections, on all nodes. */
  getConnections(): ActorConnection<Of>[] {
    return this.#backing.members.list() as ActorConnection<Of>[];
  }

  /** Returns an open connection by its id. */
  getConnection(id: string): ActorConnection<Of> | undefined {
    return this.#backing.members.get(id) as ActorConnection<Of> | undefined;
  }

  /** Sends an event of the class's `static events` to all connections, like `broadcast()`. Throws an `InvalidDataError`. */
  emit<Name extends keyof All<Of> & string>(event: Name, data: Input<All<Of>[Name]>): void {
    this.#backing.members.emit(event, data);
  }

  /** Sends the views anew. Only needed for state in fields that changes outside a handler, or before a handler ends. */
  refresh(): void {
    this.#backing.refresh();
  }

  /** Like `Date.now()`, but the same on all hosts, because it is the time of the store. `testActors()` controls it. */
  now(): number {
    return Math.floor(this.#backing.time.wallTime());
  }

  /**
   * Sets an alarm for this time, in milliseconds since the Unix epoch, and replaces the one with the same name. Null
   * cancels it, and fires the signal of its running `onAlarm`. It is kept like a write.
   */
  setAlarm(time: number | Date | null, options?: AlarmOptions): void {
    this.#backing.alarms.set(time, options);
  }

  /** Returns the time of an alarm. Null if there is none, and while it rings. */
  getAlarm(options?: Pick<AlarmOptions, "name">): number | null {
    return this.#backing.alarms.get(options);
  }

  /** Called first in each instance. All other handlers wait for it. If it fails, the start is repeated later. */
  onStart?(context: StartContext): unknown;
  /** Called for a new connection, and in a new instance for each earlier one. Its messages wait for the result, and so do broadcasts to it. */
  onConnect?(connection: ActorConnection<Of>, context: ConnectContext): unknown;
  /** Called for each message, in the client's order. If it fails, the connection closes with 1011. */
  onMessage?(connection: ActorConnection<Of>, data: string | Bytes): unknown;
  /** Follows each `onConnect` when the connection has ended: in a later instance, if this one has ended first. */
  onClose?(connection: ActorConnection<Of>, code: number, reason: string): unknown;
  /** Answers `request()` of a server with text or bytes. Clients cannot call it. */
  onRequest?(data: string | Bytes): unknown;
  /**
   * Called at least once for an alarm, and never early. It may run for long. If it fails, or a handover fires a signal that it
   * has taken, it is called again, unless the alarm was cancelled or set anew.
   */
  onAlarm?(alarm: AlarmContext): unknown;
  /** Called before the instance sleeps or is handed over, but not in a crash. Its writes are kept. */
  onStop?(): unknown;
}
