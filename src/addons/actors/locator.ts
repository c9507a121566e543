import { Backoff } from "../../lib/backoff.ts";
import { sleep } from "../../lib/clock.ts";
import { BoundedMap } from "../../lib/collections/bounded_map.ts";
import { OrderedNameMap } from "../../lib/collections/name_map.ts";
import { FlotillaError, hasCode, hasReason, reasonOf, shown } from "../../lib/errors.ts";
import { randomBelow } from "../../lib/random.ts";
import { isForeignStore, isPassing } from "../../store/log/refusals.ts";
import { type Context, HOST_MS, kindOf, tooOld } from "./context.ts";
import type { Instances } from "./instances.ts";
import { type Latest, latestTenure } from "./journal.ts";
import type { Placing } from "./peers.ts";
import { STORAGE_BYTES_MAX } from "./state.ts";

/** How many hosts of actors this node remembers. */
const KNOWN_MAX = 100_000;
const PAUSE_MS = { first: 20, max: 1_000 } as const;

/** The client for which an actor is looked for. */
export interface Caller {
  readonly holder?: string | undefined;
  /** Throws `unauthorized` if the client may not create another actor. */
  readonly beforeCreating?: (() => void) | undefined;
  /** Whether the caller may create an erased actor again. By default it may. */
  readonly mayRevive?: (() => boolean) | undefined;
  /** See `Need.isForAlarm`. */
  readonly isForAlarm?: boolean | undefined;
}

/** For what the cluster does by itself, such as ringing an alarm. */
export const ONLY_EXISTING: Caller = { mayRevive: () => false, isForAlarm: true };

interface Search {
  readonly holder: string | undefined;
  readonly host: Promise<string>;
}

/** Finds the host of an actor, and acquires the actor if it has none. */
export class Locator {
  readonly #context: Context;
  readonly #instances: Instances;
  /** The nodeIds, by key. */
  readonly #known = new BoundedMap<string>(KNOWN_MAX);
  readonly #searches = new OrderedNameMap<Search>();

  constructor(context: Context, instances: Instances) {
    this.#context = context;
    this.#instances = instances;
  }

  /**
   * Returns the nodeId of the probable host. Rejects with `timeout` after `HOST_MS`, with `not-found` if no node has the
   * kind, with `too-large` if the caller holds too much, with `closed` if it may not revive the actor, or with the fault of an actor that pauses.
   */
  hostOf(key: string, caller: Caller = {}): string | Promise<string> {
    if (this.#instances.has(key)) return this.#context.cluster.nodeId;
    const known = this.#known.get(key);
    if (known !== undefined) return known;
    const shared = this.#searches.get(key);
    if (shared === undefined) {
      const host = this.#search(key, caller).finally(() => this.#searches.delete(key));
      this.#searches.set(key, { holder: caller.holder, host });
      return host;
    }
    return shared.host.catch((thrown: unknown) => {
      const isOverLimit = hasCode(thrown, "too-large") || hasCode(thrown, "unauthorized");
      const isForOtherCaller = (isOverLimit && shared.holder !== caller.holder) ||
        (hasCode(thrown, "closed") && caller.mayRevive?.() !== false);
      if (isForOtherCaller) return this.hostOf(key, caller);
      throw thrown;
    });
  }

  /** Must be called when a host does not run the actor, or does not answer. */
  forget(key: string): void {
    this.#known.delete(key);
  }

  forgetNode(nodeId: string): void {
    for (const [key, host] of this.#known) if (host === nodeId) this.#known.delete(key);
  }

  /** Resolves with whether an actor runs on a node that reaches the store, but not this node. */
  async isOutOfReach(key: string): Promise<boolean> {
    const { cluster, peers } = this.#context;
    const { listed } = cluster.node.leases;
    const reached = new Set([cluster, ...peers.list()].map(({ nodeId }) => nodeId));
    const cutOff = [...listed].filter(([, { nodeId }]) => !reached.has(nodeId));
    if (cutOff.length === 0) return false;
    const tenure = await latestTenure(this.#context, key);
    return cutOff.some(([run]) => run === tenure?.run);
  }

  /** See `Calls.place`. It does not share a search, which might be waiting for the caller. */
  async place({ key, holder, mayRevive, isForAlarm }: Placing, from: string): Promise<string | boolean> {
    const { cluster, kinds, clock } = this.#context;
    if (!cluster.ready || !this.#instances.canHost(key)) {
      return kinds.has(kindOf(key)) && !cluster.node.leases.isGuest;
    }
    const caller = { holder, mayRevive: () => mayRevive, isForAlarm };
    const host = await this.#attempt(key, clock.now() + HOST_MS, from, caller).catch((thrown: unknown) => {
      if (!hasCode(thrown, "closed")) throw thrown;
    });
    return host ?? true;
  }

  /** See `Calls.adopt`. */
  async adopt({ key, holder }: Pick<Placing, "key" | "holder">, from: string): Promise<boolean> {
    if (!this.#context.cluster.ready || !this.#instances.canHost(key)) return false;
    this.forget(key);
    await this.place({ key, holder, mayRevive: false, isForAlarm: true }, from);
    await this.#instances.all.get(key)?.started();
    return true;
  }

  /** Resolves with whether an actor has a journal, so that its kind is no mistake. */
  exists(key: string): Promise<boolean> {
    return latestTenure(this.#context, key).then((latest) => latest !== undefined, () => true);
  }

  async #search(key: string, { holder, beforeCreating, mayRevive, isForAlarm }: Caller): Promise<string> {
    const { clock, cluster: { nodeId, node } } = this.#context;
    const deadline = clock.now() + HOST_MS;
    const pauses = new Backoff(node.random, PAUSE_MS.first, PAUSE_MS.max);
    let why = "no node can host it now";
    let mayCreate = beforeCreating;
    const once = (): void => {
      mayCreate?.();
      mayCreate = undefined;
    };
    const caller = { holder, beforeCreating: once, mayRevive, isForAlarm };
    for (; clock.now() < deadline; await sleep(clock, pauses.next())) {
      const host = await this.#attempt(key, deadline, undefined, caller).catch((thrown: unknown) => {
        if (!isPassing(thrown) || isForeignStore(thrown)) throw thrown;
        why = reasonOf(thrown);
      });
      if (host === undefined) continue;
      if (host !== nodeId) this.#known.set(key, host);
      return host;
    }
    throw new FlotillaError("timeout", `cannot reach the actor ${shown(key)}: ${why}`);
  }

  /** Resolves with undefined if it is worth another attempt. A node that is `askedBy` a peer asks no further one. */
  async #attempt(
    key: string,
    deadline: number,
    askedBy: string | undefined,
    { holder, beforeCreating, mayRevive, isForAlarm }: Caller,
  ): Promise<string | undefined> {
    const { cluster, budget } = this.#context;
    const instances = this.#instances;
    let tenure = await latestTenure(this.#context, key);
    if (tenure?.isReleased === false) {
      const { run, epoch } = tenure;
      const host = await this.#runner(key, run, deadline);
      if (host !== undefined) return host;
      // The host may have erased the actor before it has ended.
      tenure = await latestTenure(this.#context, key);
      if (tenure?.isReleased === false && tenure.epoch !== epoch) return undefined;
    }
    const isErased = tenure?.isErased === true;
    if (isErased && mayRevive?.() === false) {
      throw new FlotillaError("closed", `cannot reach the actor ${shown(key)}: it was erased`);
    }
    if (tenure === undefined || isErased) beforeCreating?.();
    const bytes = Math.min(tenure?.bytes ?? 0, STORAGE_BYTES_MAX);
    const placing = { key, holder, mayRevive: isErased, isForAlarm };
    const outdated = this.#outdatedFor(key, tenure);
    if (outdated !== undefined) {
      if (askedBy !== undefined) throw outdated;
      return await this.#askPeers(placing, outdated);
    }
    const isWelcome = cluster.ready && instances.canHost(key) && budget.mayLoad(holder, bytes);
    const placed = askedBy === undefined && !isWelcome ? await this.#askPeers(placing) : undefined;
    if (placed !== undefined) return placed;
    budget.demandLoad(key, holder, bytes);
    // A leaving node is the last resort.
    if (!instances.canHost(key)) return undefined;
    const isHost = await instances.acquire(key, tenure, { holder, bytes, askedBy, isForAlarm });
    return isHost ? cluster.nodeId : undefined;
  }

  /** Returns an error if this node's class is older than the one that has last run the actor. */
  #outdatedFor(key: string, latest: Latest | undefined): FlotillaError | undefined {
    const own = this.#context.kinds.get(kindOf(key))?.statics.version;
    const stored = latest?.version;
    return own !== undefined && stored !== undefined && own < stored ? tooOld(key, stored, own) : undefined;
  }

  /**
   * Resolves with the node of a run if that runs the actor. Waits for a silent node until it has left the lease table.
   */
  async #runner(key: string, run: string, deadline: number): Promise<string | undefined> {
    const { clock, peers, cluster: { node: { leases: runs } } } = this.#context;
    for (; clock.now() < deadline; await runs.nextLook()) {
      const nodeId = await runs.nodeOf(run);
      try {
        return nodeId !== undefined && await peers.ask(nodeId, "probe", { key }) ? nodeId : undefined;
      } catch (thrown) {
        if (!isPassing(thrown) && !hasCode(thrown, "node-lost") && !hasCode(thrown, "unsupported")) {
          throw thrown;
        }
      }
    }
    throw new FlotillaError("timeout", "its host reaches the store, but does not answer this node");
  }

  async #askPeers(placing: Placing, outdated?: FlotillaError): Promise<string | undefined> {
    const { peers, kinds, cluster: { node } } = this.#context;
    const { key } = placing;
    const others = peers.list();
    let hasKind = kinds.has(kindOf(key)) && outdated === undefined;
    let tooOldHere: unknown = outdated;
    let refusal: unknown;
    while (others.length > 0) {
      const [{ nodeId }] = others.splice(randomBelow(node.random, others.length), 1) as [
        { nodeId: string; draining: boolean },
      ];
      const answer = await peers.ask(nodeId, "place", placing).catch((thrown: unknown) => {
        if (hasCode(thrown, "handler-failed")) throw thrown;
        if (hasCode(thrown, "too-large")) refusal = thrown;
        if (hasReason(thrown, "older-class")) tooOldHere ??= thrown;
        return !hasCode(thrown, "unsupported");
      });
      if (typeof answer === "string") return answer;
      hasKind ||= answer;
    }
    if (refusal !== undefined && !this.#instances.canHost(key)) throw refusal;
    if (hasKind) return undefined;
    if (tooOldHere !== undefined) throw tooOldHere;
    const known = [...kinds.keys()].map(shown).join(", ") || "none";
    throw new FlotillaError(
      "not-found",
      `cannot reach the actor ${shown(key)}: no node has this kind; this one has ${known}`,
    );
  }
}
