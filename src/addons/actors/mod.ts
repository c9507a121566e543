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
import { FlotillaError, shown } from "../../lib/errors.ts";
import { TIMER_MS_MAX } from "../../lib/limits.ts";
import { checkOptions, whole } from "../../lib/option_rules.ts";
import { isPlainObject } from "../../lib/plain_object.ts";
import { USER_BYTES_PER_HOUR_DEFAULT } from "../../lib/load/growth.ts";
import type { ServedProtocol } from "../../server/protocols.ts";
import { PLAIN_PATH } from "../../server/routes.ts";
import type { ActorCalls, ActorKind, ActorServerCalls } from "./actor.ts";
import { ACTOR_IDLE_MS_DEFAULT, keyOf } from "./context.ts";
import type { ActorFinder } from "./handle_contract.ts";
import { ActorNode } from "./node.ts";
import { Routes } from "./routes.ts";
import type { EventsOf, UnderOwnKinds } from "./typing.ts";

export {
  Actor,
  type ActorCalls,
  type ActorConnection,
  type ActorKind,
  type ActorServerCalls,
  type ActorStorage,
  type AlarmContext,
  type AlarmOptions,
  type ConnectContext,
  type StartContext,
} from "./actor.ts";
export type {
  ActorFinder,
  ActorHandle,
  ActorList,
  ActorListOptions,
  ActorRepair,
  ActorRequestOptions,
  ListedActor,
  StoredActor,
  StoredAlarm,
} from "./handle_contract.ts";
export type { EventsOf, ViewOf } from "./typing.ts";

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
  /** Whether a node with clearly more than its share of the actors hands some over, slowly, as in a deploy. Default true. */
  readonly rebalance?: boolean | undefined;
}

/** The actors of a cluster. Pass this object in the option `protocols`, so that clients can connect. */
export interface Actors<Kinds = Record<never, never>> extends ServedProtocol, ActorFinder<Kinds> {}

/** What a class with `static events` must have, so that a missing or wrong function does not compile. */
type Complete<Kind> = Kind extends (new () => infer Instance) | (() => infer Instance)
  ? Instance extends FunctionsFor<EventsOf<Instance>> ? unknown
  : { readonly lacks: FunctionsFor<EventsOf<Instance>> }
  : never;

type FunctionsFor<Of> =
  & (Of extends { readonly calls: object } ? { readonly calls: ActorCalls<Of> } : unknown)
  & (Of extends { readonly serverCalls: object } ? { readonly serverCalls: ActorServerCalls<Of> } : unknown);

/**
 * Lets this node run and reach actors. For each kind that it can host, `kinds` has a class, or a function that returns a new instance. Call it once for each node.
 *
 * @throws FlotillaError `invalid-option`, or `conflict` if the node has actors already
 */
export function actors<Kinds extends Readonly<Record<string, ActorKind>>>(
  cluster: ClusterManager,
  kinds: Kinds & NoInfer<{ readonly [Name in keyof Kinds]: Complete<Kinds[Name]> } & UnderOwnKinds<Kinds>>,
  options: ActorsOptions = {},
): Actors<Kinds> {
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
    rebalance: [(value) => typeof value === "boolean", "true or false"],
  });
  const classes = kindsIn(kinds);
  if (served.has(cluster)) {
    throw new FlotillaError(
      "conflict",
      "cannot add more actors: call actors() once for each node, with all kinds",
    );
  }
  cluster.node.logs.demandStore("run actors");
  const {
    path = "/parties",
    idleMs = ACTOR_IDLE_MS_DEFAULT,
    newActorsPerHour = NEW_ACTORS_PER_HOUR_DEFAULT,
    userBytesPerHour = USER_BYTES_PER_HOUR_DEFAULT,
    memoryBytesMax,
    rebalance = true,
  } = options;
  const limits = { memoryBytesMax, userBytesPerHour };
  const node = new ActorNode(cluster, classes, idleMs, limits, cluster.node.store.time, rebalance);
  served.add(cluster);
  const routes = new Routes(cluster, node, path, newActorsPerHour === false ? Infinity : newActorsPerHour);
  return {
    paths: [`${path}/*`],
    onlyUpgrades: true,
    routes: (_cluster, given) => routes.app(given),
    signedIn: (identity) => identity,
    ...node.finder as ActorFinder<Kinds>,
  };
}

function kindsIn(kinds: Readonly<Record<string, ActorKind>>): Map<string, ActorKind> {
  if (!isPlainObject(kinds)) {
    const rule = "pass classes that extend Actor, as in { game: Game }";
    throw new FlotillaError("invalid-option", `cannot use ${shown(kinds)} as a kind of actor: ${rule}`);
  }
  for (const kind of Object.keys(kinds)) keyOf(kind, "name");
  return new Map(Object.entries(kinds));
}
