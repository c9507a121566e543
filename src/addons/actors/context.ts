import type { ClusterManager } from "../../node/manager.ts";
import type { ByteBudget } from "../../lib/byte_budget.ts";
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { isName } from "../../lib/ids.ts";
import { within } from "../../lib/within.ts";
import { ACTORS_3 } from "../../peers/link/capabilities.ts";
import { OLDER_CLASS } from "../../peers/rpc/errors.ts";
import type { StoreTime } from "../../store/log/store_time.ts";
import type { Budget } from "./budget.ts";
import type { ActorFinder } from "./handle_contract.ts";
import { FIRST_VERSION, type Kind } from "./kind.ts";
import type { Peers } from "./peers.ts";

/** How long a client or a request waits for a host, in ms. */
export const HOST_MS = 30_000;

export const ACTOR_NAME_BYTES_MAX = 256;
export const ACTOR_IDLE_MS_DEFAULT = 30_000;

/** An actor's _key_ is its kind, a slash and its name. */
export interface Context {
  readonly cluster: ClusterManager;
  readonly clock: Clock;
  /** The time of alarms and of `Actor.now()`. */
  readonly time: Pick<StoreTime, "wallTime" | "whenKnown">;
  readonly peers: Peers;
  readonly kinds: ReadonlyMap<string, Kind>;
  readonly finder: ActorFinder;
  readonly idleMs: number;
  /** Counts the storage and the held output of this node's instances. */
  readonly memory: ByteBudget;
  readonly budget: Budget;
}

export function isKind(kind: unknown): boolean {
  return typeof kind === "string" && /^[\w-]{1,64}$/.test(kind);
}

/** Throws `invalid-option`. */
export function keyOf(kind: string, name: string): string {
  const rule = !isKind(kind)
    ? `the kind ${shown(kind)}: use up to 64 letters, digits and the characters _ -`
    : !isName(name, ACTOR_NAME_BYTES_MAX)
    ? `the name ${shown(name)}: use text of 1 to ${ACTOR_NAME_BYTES_MAX} bytes, without control characters`
    : undefined;
  if (rule === undefined) return `${kind}/${name}`;
  throw new FlotillaError("invalid-option", `cannot use an actor with ${rule}`);
}

export function kindOf(key: string): string {
  return key.slice(0, key.indexOf("/"));
}

export function nameOf(key: string): string {
  return key.slice(key.indexOf("/") + 1);
}

/**
 * False for a host that would not know a call that it has taken before, if that comes from another node or connection. A
 * peer that has only just connected has named no capabilities yet.
 */
export function knowsRepeats({ cluster }: Context, host: string): boolean {
  const capabilities = cluster.node.links.session(host)?.capabilities;
  return capabilities === undefined || capabilities.size === 0 || capabilities.has(ACTORS_3);
}

/** Returns the version of this node's class, if that may be later than the host's. */
export function laterVersion({ kinds }: Context, key: string): number | undefined {
  const version = kinds.get(kindOf(key))?.statics.version ?? FIRST_VERSION;
  return version > FIRST_VERSION ? version : undefined;
}

export function tooOld(key: string, stored: number, own: number): FlotillaError {
  const why = `${OLDER_CLASS} ${stored} has run it, and the class here has version ${own}`;
  const remedy = "deploy the newer class, or lower the version with repair()";
  return new FlotillaError("unsupported", `cannot load the actor ${shown(key)}: ${why}; ${remedy}`, {
    reason: "older-class",
  });
}

export function lost(key: string, why: string): FlotillaError {
  return new FlotillaError("node-lost", `cannot reach the actor ${shown(key)}: ${why}`);
}

/** Resolves with whether `work` has settled within `timeoutMs`. */
export function settlesWithin(clock: Clock, timeoutMs: number, work: Promise<unknown>): Promise<boolean> {
  return within(clock, timeoutMs, work.then(() => true, () => true), () => false);
}
