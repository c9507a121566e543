/** What applications see of an actor. docs/actors.md is the guide. */
import type { Bytes } from "../../lib/bytes.ts";
import { FlotillaError } from "../../lib/errors.ts";

/** A client of an actor, on any node. It stays the same when an SDK client moves to another node. */
export interface ActorConnection {
  /** The connectionId. It is random, so that a user can be in several actors. */
  readonly id: string;
  /** What `authenticate` has returned. Null if there is none. */
  readonly userId: string | null;
  /** The `info` with which `authorize` has admitted the client, such as a name or a role. Null if there is none. */
  readonly info: unknown;
  /** Sends a message once all earlier writes are kept. Throws `invalid-option`, `too-large` or `backpressure`. */
  send(data: string | Uint8Array): void;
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
}

/** The data of an actor: JSON values and bytes, by key. Reads and writes are synchronous. */
export interface ActorStorage {
  /** Returns a copy of the value, or undefined. */
  get<Value = unknown>(key: string): Value | undefined;
  /**
   * Stores a copy of a JSON value or a Uint8Array. Throws `too-large`, `store-full`, or `invalid-option` for a value that would not come
   * back equal, such as a Date. A handler that fails with that error is undone, and a new instance starts.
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
  readonly name: string;
  readonly storage: ActorStorage;
  readonly signal: AbortSignal;
  readonly members: {
    list(): ActorConnection[];
    get(id: string): ActorConnection | undefined;
    broadcast(data: string | Uint8Array, without: readonly string[]): void;
  };
  readonly alarm: { readonly time: number | null; set(time: number | Date | null): void };
}

let backing: Backing | undefined;

/** Passes `given` past the constructor of the application's class, so that its fields can use the storage. */
export function construct(Kind: new () => Actor, given: Backing): Actor {
  backing = given;
  try {
    return new Kind();
  } finally {
    backing = undefined;
  }
}

/**
 * A named object with storage and clients, which one node at a time runs. Extend it with the handlers that you need. A
 * handler may be asynchronous; others then run while it waits.
 */
export abstract class Actor {
  readonly #backing: Backing;

  constructor() {
    if (backing === undefined) {
      const rule = "pass its class to actors(), and reach it with get(kind, name)";
      throw new FlotillaError("invalid-option", `cannot create an actor with new: ${rule}`);
    }
    this.#backing = backing;
  }

  /** The name within its kind, such as `42`. */
  get name(): string {
    return this.#backing.name;
  }

  /** What the actor keeps through sleep, deploys and crashes. */
  get storage(): ActorStorage {
    return this.#backing.storage;
  }

  /** Fires when this instance ends. From then on, it stores and sends nothing. */
  get signal(): AbortSignal {
    return this.#backing.signal;
  }

  /** Sends a message to all connections but those whose ids are in `without`, like `ActorConnection.send()`. */
  broadcast(data: string | Uint8Array, without: readonly string[] = []): void {
    this.#backing.members.broadcast(data, without);
  }

  /** Returns the open connections, on all nodes. */
  getConnections(): ActorConnection[] {
    return this.#backing.members.list();
  }

  /** Returns an open connection by its id. */
  getConnection(id: string): ActorConnection | undefined {
    return this.#backing.members.get(id);
  }

  /** Replaces the alarm with one at this time, in milliseconds since the Unix epoch. Null cancels it. It is kept like a write. */
  setAlarm(time: number | Date | null): void {
    this.#backing.alarm.set(time);
  }

  /** Returns the time of the alarm, or null. */
  getAlarm(): number | null {
    return this.#backing.alarm.time;
  }

  /** Called first in each instance. All other handlers wait for it. If it fails, the start is repeated later. */
  onStart?(context: StartContext): unknown;
  /** Called for a new connection, and in a new instance for each earlier one. Its messages wait for the result. */
  onConnect?(connection: ActorConnection, context: ConnectContext): unknown;
  /** Called for each message, in the client's order. If it fails, the connection closes with 1011. */
  onMessage?(connection: ActorConnection, data: string | Bytes): unknown;
  /** Called when a connection has ended. */
  onClose?(connection: ActorConnection, code: number, reason: string): unknown;
  /** Answers `request()` of a server with text or bytes. Clients cannot call it. */
  onRequest?(data: string | Bytes): unknown;
  /** Called at least once for an alarm, and never early. If it fails without setting a new alarm, it is called again later. */
  onAlarm?(): unknown;
  /** Called before the instance sleeps or is handed over, but not in a crash. Its writes are kept. */
  onStop?(): unknown;
}
