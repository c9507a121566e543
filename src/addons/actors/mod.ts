/**
 * Actors: named objects with storage and clients, each run by one node at a time, through deploys and crashes. See
 * docs/actors.md.
 *
 * @example
 * ```ts
 * import { Actor, type ActorConnection, actors } from "flotilla/actors";
 *
 * class Counter extends Actor {
 *   override onMessage(_connection: ActorConnection) {
 *     const count = (this.storage.get<number>("count") ?? 0) + 1;
 *     this.storage.set("count", count);
 *     this.broadcast(String(count));
 *   }
 * }
 * await serve(cluster, { port: 8080, authorize: () => true, protocols: [actors(cluster, { counter: Counter })] });
 * ```
 * @module
 */
import type { ClusterManager } from "../../node/manager.ts";
import { type Bytes, isBytes } from "../../lib/bytes.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { TIMER_MS_MAX } from "../../lib/limits.ts";
import { checkOptions, whole } from "../../lib/option_rules.ts";
import { isPlainObject } from "../../lib/plain_object.ts";
import { USER_BYTES_PER_HOUR_DEFAULT } from "../../lib/load/growth.ts";
import type { ServedProtocol } from "../../server/protocols.ts";
import { PLAIN_PATH } from "../../server/routes.ts";
import { Actor } from "./actor.ts";
import { type ActorClass, HOST_MS, keyOf } from "./context.ts";
import { ActorNode } from "./node.ts";
import { ownData } from "./peers.ts";
import { Routes } from "./routes.ts";

export {
  Actor,
  type ActorConnection,
  type ActorStorage,
  type ConnectContext,
  type StartContext,
} from "./actor.ts";

const ACTOR_IDLE_MS_DEFAULT = 30_000;
const NEW_ACTORS_PER_HOUR_DEFAULT = 1_000;

const served = new WeakSet<ClusterManager>();

/** The options of `actors()`. Use the same values on all nodes. */
export interface ActorsOptions {
  /** Clients connect at this path, followed by `/KIND/NAME`. Default `/parties`, as in partysocket. */
  readonly path?: string | undefined;
  /** An actor without connections, running handlers, writes or a near alarm sleeps after this many milliseconds. Default 30,000. */
  readonly idleMs?: number | undefined;
  /**
   * How many actors the connections of one user, or without a user those of one address, may create on a node in an
   * hour. Further ones are closed with 1013. `false` allows any number. Default 1,000.
   */
  readonly newActorsPerHour?: number | false | undefined;
  /**
   * How many bytes the messages of one user, or without a user those of one address, may add to the storage of a node's
   * actors in an hour. What they overwrite or delete is given back. Beyond that, the client is closed with 4429. Default
   * 33,554,432 (32 MiB).
   */
  readonly userBytesPerHour?: number | undefined;
  /** How much memory the running actors of this node may take, in bytes. Default an eighth of the process's memory, up to 1 GiB. */
  readonly memoryBytesMax?: number | undefined;
}

/** The options of `ActorHandle.request()`. */
export interface ActorRequestOptions {
  /** How long to wait for a host and its reply, in milliseconds. Default 30,000. */
  readonly timeoutMs?: number | undefined;
  /** Ends the wait, but not the handler. */
  readonly signal?: AbortSignal | undefined;
}

/** Reaches one actor, wherever it runs. */
export interface ActorHandle {
  /**
   * Calls the actor's `onRequest` at most once, and resolves with its result once its writes are kept. Starts the actor if
   * necessary. Rejects with `handler-failed`, `unsupported`, `store-full`, or `not-found` if no node has the kind. After
   * `node-lost`, `timeout`, `aborted` or `backpressure`, the request may have taken effect.
   */
  request(data: string | Uint8Array, options?: ActorRequestOptions): Promise<string | Bytes>;
}

/** The actors of a cluster. Pass this object in the option `protocols`, so that clients can connect. */
export interface Actors extends ServedProtocol {
  /** Returns the handle of an actor, whether it exists or not. Throws `invalid-option` for an invalid kind or name. */
  get(kind: string, name: string): ActorHandle;
}

/**
 * Lets this node run and reach actors. `kinds` has a class for each kind that it can host. Call it once for each node.
 *
 * @throws FlotillaError `invalid-option`, or `conflict` if the node has actors already
 */
export function actors(
  cluster: ClusterManager,
  kinds: Readonly<Record<string, new () => Actor>>,
  options: ActorsOptions = {},
): Actors {
  checkOptions<ActorsOptions>(options, {
    path: [
      (value) => typeof value === "string" && PLAIN_PATH.test(value),
      'a path like "/parties", without a slash at the end',
    ],
    idleMs: [whole(1, TIMER_MS_MAX), "whole milliseconds above 0"],
    newActorsPerHour: [
      (value) => value === false || whole(0, Number.MAX_SAFE_INTEGER)(value),
      "a whole number, or false",
    ],
    userBytesPerHour: [whole(1, Number.MAX_SAFE_INTEGER), "whole bytes above 0"],
    memoryBytesMax: [whole(1, Number.MAX_SAFE_INTEGER), "whole bytes above 0"],
  });
  const classes = classesOf(kinds);
  if (served.has(cluster)) {
    throw new FlotillaError(
      "conflict",
      "cannot add more actors: call actors() once for each node, with all kinds",
    );
  }
  cluster.node.logs.demandStore("run actors");
  served.add(cluster);
  const {
    path = "/parties",
    idleMs = ACTOR_IDLE_MS_DEFAULT,
    newActorsPerHour = NEW_ACTORS_PER_HOUR_DEFAULT,
    userBytesPerHour = USER_BYTES_PER_HOUR_DEFAULT,
    memoryBytesMax,
  } = options;
  const node = new ActorNode(cluster, classes, idleMs, { memoryBytesMax, userBytesPerHour });
  const routes = new Routes(cluster, node, path, newActorsPerHour === false ? Infinity : newActorsPerHour);
  return {
    paths: [`${path}/*`],
    onlyUpgrades: true,
    routes: (_cluster, given) => routes.app(given),
    signedIn: (identity) => identity,
    get(kind, name) {
      const key = keyOf(kind, name);
      return { request: (data, given) => request(node, key, data, given) };
    },
  };
}

function classesOf(kinds: Readonly<Record<string, ActorClass>>): Map<string, ActorClass> {
  const refuse = (what: unknown): never => {
    const rule = "pass classes that extend Actor, as in { game: Game }";
    throw new FlotillaError("invalid-option", `cannot use ${shown(what)} as a kind of actor: ${rule}`);
  };
  for (const [kind, Kind] of Object.entries(isPlainObject(kinds) ? kinds : refuse(kinds))) {
    keyOf(kind, "name");
    if (!(Kind?.prototype instanceof Actor)) refuse(kind);
  }
  return new Map(Object.entries(kinds));
}

async function request(
  node: ActorNode,
  key: string,
  data: string | Uint8Array,
  options?: ActorRequestOptions,
): Promise<string | Bytes> {
  if (typeof data !== "string" && !isBytes(data)) {
    const rule = `a request must be text or a Uint8Array, not ${shown(data)}; use JSON.stringify()`;
    throw new FlotillaError("invalid-option", `cannot ask the actor ${shown(key)}: ${rule}`);
  }
  if (options !== undefined) {
    checkOptions<ActorRequestOptions>(options, {
      timeoutMs: [whole(1, TIMER_MS_MAX), "whole milliseconds above 0"],
      signal: [(value) => value instanceof AbortSignal, "an AbortSignal"],
    });
  }
  return ownData(
    await node.call("request", { key, data: ownData(data) }, options?.timeoutMs ?? HOST_MS, options?.signal),
  );
}
