/**
 * Says what failed. Programs should check this code and not the message, because the text of messages may
 * change.
 */
export type ErrorCode =
  /** An option, flag or argument has a value that cannot be used. */
  | "invalid-option"
  /** The method was called before `start()` or after `shutdown()`. */
  | "not-running"
  /** Another running node of the cluster uses this nodeId. */
  | "id-in-use"
  /** Data from outside this process does not have the required form. */
  | "malformed"
  /** The target node is not connected, or the session with it ended during the call. */
  | "node-lost"
  /** No node owns the connection, or the log does not exist. */
  | "not-found"
  /** The connection or the log is closed, or the client cancelled the transfer. */
  | "closed"
  /** There is no Raft leader, or the leader could not be reached in time. Nothing was changed. */
  | "no-leader"
  /** A watch on the replicated map, or a reader of a log, needs something that is no longer stored. */
  | "compacted"
  /** The deadline passed. */
  | "timeout"
  /** The caller's AbortSignal fired. */
  | "aborted"
  /** A queue is full, or too many calls are in progress. Try again later. */
  | "backpressure"
  /** The data exceeds a configured limit. */
  | "too-large"
  /** A credential is missing or wrong. */
  | "unauthorized"
  /** The disk or file system failed while data was read or written. */
  | "storage-failed"
  /** An npm package or a runtime feature is missing, or the other side does not support requests. */
  | "unsupported"
  /** The remote request handler threw an error. */
  | "handler-failed"
  /** An append contradicts what its producer has appended before. Nothing was changed. */
  | "conflict"
  /** The log was closed as failed, so its end may be missing. */
  | "producer-failed"
  /** The store of the logs has reached its limit. Nothing was changed. */
  | "store-full"
  /** The store of the logs cannot be reached. Nothing was changed. */
  | "unavailable";

/** All error codes. A `Record` instead of an array, so that the compiler reports a missing code. */
const ERROR_CODES: Readonly<Record<ErrorCode, true>> = {
  "invalid-option": true,
  "not-running": true,
  "id-in-use": true,
  malformed: true,
  "node-lost": true,
  "not-found": true,
  closed: true,
  "no-leader": true,
  compacted: true,
  timeout: true,
  aborted: true,
  backpressure: true,
  "too-large": true,
  unauthorized: true,
  "storage-failed": true,
  unsupported: true,
  "handler-failed": true,
  conflict: true,
  "producer-failed": true,
  "store-full": true,
  unavailable: true,
};

/**
 * Returns `code`, or "node-lost" if the code is unknown. A node with a newer version of the library may send
 * unknown codes.
 */
export function knownErrorCode(code: string): ErrorCode {
  // A property lookup would add `code` to Bun's table of strings, which clients could fill with colliding codes.
  return Object.keys(ERROR_CODES).includes(code) ? code as ErrorCode : "node-lost";
}

/** Tells some errors with the same code apart. Most errors have none, and a later release may add more. */
export type ErrorReason =
  /** `unauthorized`: the credentials have expired. If `authenticate` throws this, the SDK fetches a new token. */
  | "expired"
  /**
   * The SDK's client has ended, and sends nothing more. The message has the code and the reason of its close. The
   * error's code is `unauthorized` after 4001, `closed` for a request that was not sent, and otherwise `node-lost`.
   */
  | "client-ended"
  /** `not-found`: the node's HTTP API has no such route. */
  | "unknown-route"
  /** `unsupported`: the other side has no handler for the request. */
  | "no-handler"
  /** `unsupported`: a node of an earlier release cannot do this. */
  | "older-node"
  /** `unsupported`: no class of the actor has this call. */
  | "unknown-call"
  /** `unsupported`: a class with a higher `version` has run the actor, and no node has one. */
  | "older-class"
  /** `unavailable`: the call needs a class with a higher `version`, to which the actor cannot change yet. */
  | "awaiting-upgrade"
  /** `too-large`: the storage of the actor would exceed its limit. */
  | "storage-limit"
  /** `too-large`: the actors of the node would exceed `memoryBytesMax`. */
  | "memory-limit"
  /** `unavailable`: a backup is being restored. */
  | "restoring"
  /** `unavailable`: the logs have moved to Redis, and this node does not have its URL. */
  | "moved"
  /** `unavailable`: the data in Redis belong to a cluster with another secret. */
  | "foreign-store";

/** The class of all errors that the library throws or rejects with on purpose. */
export class FlotillaError extends Error {
  override readonly name = "FlotillaError";
  readonly code: ErrorCode;
  /** Like `code`, it stays the same between nodes, and in the HTTP API. */
  declare readonly reason?: ErrorReason;

  constructor(
    code: ErrorCode,
    message: string,
    options?: { cause?: unknown; reason?: ErrorReason | undefined },
  ) {
    super(message, options);
    this.code = code;
    if (options?.reason !== undefined) this.reason = options.reason;
  }
}
shareAcrossBundles(FlotillaError, "FlotillaError");

/**
 * Makes `instanceof type` hold for the errors of each copy of the library. Frameworks such as Next.js bundle one copy
 * into each route. `name` is explicit, because minifiers rename classes.
 */
export function shareAcrossBundles(type: { readonly prototype: Error }, name: string): void {
  const brand = Symbol.for(`flotilla.${name}`);
  Object.defineProperty(type.prototype, brand, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      // Subclasses inherit this method, and must not match all errors of their base class.
      return this === type
        ? brand in Object(value)
        : Function.prototype[Symbol.hasInstance].call(this, value);
    },
  });
}

/**
 * Returns the error "cannot <action>: …" for a call on a node that is not running. `isNew` is true if the
 * node was never started, and false if it has stopped.
 */
export function notRunning(action: string, isNew: boolean): FlotillaError {
  return new FlotillaError("not-running", `cannot ${action}: ${whyNotRunning(isNew)}`);
}

/** An error of a store. It is not exported to applications. */
export class StoreError extends FlotillaError {
  /** The part of the message that says why the call failed. */
  readonly why: string;

  constructor(code: ErrorCode, message: string, why: string, reason?: ErrorReason) {
    super(code, message, { reason });
    this.why = why;
  }
}

/** Nodes of 0.6.0 know these two errors by the end of their message, so the texts must not change. */
export const RESTORING = "a backup is being restored; if the restore was interrupted, repeat it";
export const MOVED =
  "the logs have moved to Redis; give this node its URL in logs.store (--logs) or engine (--engine)";

/** Returns the error "cannot <action>: …" for a call that an unfinished restore holds back. */
export function restoring(action: string): FlotillaError {
  return new StoreError("unavailable", `cannot ${action}: ${RESTORING}`, RESTORING, "restoring");
}

export function whyNotRunning(isNew: boolean): string {
  return isNew ? "this node was not started; first call start()" : "this node has stopped";
}

/** Returns the message of a thrown value, for logs. Never throws. */
export function reasonOf(thrown: unknown): string {
  try {
    return String(thrown instanceof Error ? thrown.message : thrown);
  } catch {
    // The value is an object without a prototype, or its `toString` throws.
    return `${typeof thrown} without text`;
  }
}

/** Returns the log fields for an error in the application's code: its message, and where it was thrown. */
export function describeThrown(thrown: unknown): { readonly reason: string; readonly stack?: string } {
  const reason = reasonOf(thrown);
  try {
    if (!(thrown instanceof Error) || typeof thrown.stack !== "string") return { reason };
    const { stack, cause } = thrown;
    return { reason, stack: cause instanceof Error ? `${stack}\ncaused by ${cause.stack}` : stack };
  } catch {
    // A getter of the error has thrown.
    return { reason };
  }
}

/**
 * Returns `value` as text for an error message: strings are quoted, control characters are escaped, and the
 * text has at most 80 characters. Leaves out what may be a credential: the password and the query of a URL, the
 * values in an object, and the source of a function.
 */
export function shown(value: unknown): string {
  const text = Array.isArray(value)
    ? `[${value.slice(0, 40).map((entry) => Array.isArray(entry) ? "[...]" : shown(entry)).join(", ")}]`
    : shownSingle(value);
  // The cut may split a surrogate pair. Drops the remaining half, because strict JSON parsers reject it.
  return text.length <= 80 ? text : `${text.slice(0, 77).replace(/[\ud800-\udbff]$/, "")}...`;
}

function shownSingle(value: unknown): string {
  // Cuts a string before encoding it. On V8, a slice of the encoded text would keep the whole text in memory.
  if (typeof value === "string") {
    return JSON.stringify(withoutCredentials(value.slice(0, 1_024)).slice(0, 80));
  }
  if (typeof value === "function") return "a function";
  if (typeof value !== "object" || value === null) return String(value);
  // Ignores the object's own `toString`: in an object from another process, it may not be a function.
  const type = Object.prototype.toString.call(value).slice(8, -1);
  if (type !== "Object") return `an instance of ${type}`;
  const keys = Object.keys(value).slice(0, 40).map((key) => `${shownSingle(key)}: ...`);
  return `{${keys.join(", ")}}`;
}

/** Hides the user, the password and the query of a URL. The password may contain characters that should have been encoded. */
function withoutCredentials(text: string): string {
  return text.replace(/:\/\/(?:[^:/[]*:(?!\d+\/).*|[^/]*)@/, "://***@").replace(/(:\/\/[^?]*\?).+/, "$1***");
}

export function hasCode(thrown: unknown, code: ErrorCode): boolean {
  return thrown instanceof FlotillaError && thrown.code === code;
}

export function hasReason(thrown: unknown, reason: ErrorReason): boolean {
  return thrown instanceof FlotillaError && thrown.reason === reason;
}
