import type { ClusterManager } from "../../node/manager.ts";
import { sleep } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { onAbort } from "../../lib/on_abort.ts";
import type { ActorKind } from "./actor.ts";
import { Attachments } from "./attachments.ts";
import { Budget, type Limits } from "./budget.ts";
import { type Context, knowsRepeats, laterVersion } from "./context.ts";
import type { ActorFinder } from "./handle_contract.ts";
import { finderOf } from "./handles.ts";
import { Instances } from "./instances.ts";
import { latestTenure } from "./journal.ts";
import { Kind } from "./kind.ts";
import { serveOperators } from "./listing.ts";
import { type Caller, Locator, ONLY_EXISTING } from "./locator.ts";
import { type HostCalls, Peers } from "./peers.ts";
import { Placement } from "./placement.ts";
import { Upkeep } from "./upkeep.ts";
import { LEASE, ROUND_MS, WakeUps } from "./wake_ups.ts";

/** The pause before a call follows an actor that keeps changing its host, in ms. */
const FOLLOW_MS = 20;

/** A node's part in all actors: see README.md. */
export class ActorNode {
  readonly attachments: Attachments;
  readonly instances: Instances;
  readonly kinds: Map<string, Kind>;
  readonly upkeep: Upkeep;
  readonly finder: ActorFinder = finderOf(this);
  readonly #context: Context;
  readonly #locator: Locator;
  readonly #wakeUps: WakeUps;
  /** This node's run, and the runs in the lease table, at the latest look. */
  #run: string | undefined;
  #listed: ReadonlyMap<string, unknown> = new Map();

  constructor(
    cluster: ClusterManager,
    given: ReadonlyMap<string, ActorKind>,
    idleMs: number,
    limits: Limits,
    time: Context["time"] = cluster.node.store.time,
    rebalances: boolean = true,
  ) {
    const { node } = cluster;
    const kinds = new Map(Array.from(given, ([name, kind]) => [name, new Kind(name, kind)]));
    this.kinds = kinds;
    const budget = new Budget(node, limits);
    const peers = new Peers(cluster, {
      probe: async ({ key }) => await instances.get(key)?.isPresent() || null,
      batch: (batch, from) => instances.serve(batch.key, (instance) => instance.batch(batch, from)),
      request: (asking) => instances.serve(asking.key, (instance) => instance.request(asking)),
      call: (asking) => instances.serve(asking.key, (instance) => instance.call(asking)),
      change: ({ key, change }) => this.upkeep.changeHere(key, change),
      wake: ({ key, wakeUp }) => instances.serve(key, (instance) => instance.wake(wakeUp)),
      place: (placing, from) => locator.place(placing, from),
      adopt: (placing, from) => locator.adopt(placing, from),
      load: ({ kinds: names }) => placement.load(names),
      fetch: ({ key }, from) => this.attachments.fetch(key, from),
      poke: ({ ids }) => {
        this.attachments.poke(ids);
        return true;
      },
      reply: ({ id, reply }) => {
        this.attachments.replied(id, reply);
        return true;
      },
      dismiss: ({ key }) => {
        this.attachments.dismiss(key);
        return true;
      },
    });
    const context = this.#context = {
      cluster,
      clock: node.clock,
      time,
      peers,
      kinds,
      finder: this.finder,
      idleMs,
      memory: budget.memory,
      budget,
    };
    const instances: Instances = this.instances = new Instances(
      context,
      (instance, isUrgent) => placement.upgrade(instance, isUrgent),
    );
    const locator: Locator = this.#locator = new Locator(context, instances);
    this.attachments = new Attachments(context, locator);
    this.upkeep = new Upkeep(context, instances, locator);
    const placement: Placement = new Placement(context, instances);
    this.#wakeUps = new WakeUps(context, async (key, wakeUp) => {
      // Starting an actor that was erased would create it again.
      const latest = await latestTenure(context, key);
      if (latest === undefined || latest.isErased) return true;
      // Such a host rings the alarm by itself, or releases the actor.
      if (await locator.isOutOfReach(key)) return false;
      return await this.call("wake", { key, wakeUp }, ROUND_MS, undefined, ONLY_EXISTING);
    });
    serveOperators(cluster, instances, this.finder);
    node.leases.join(LEASE, () => {
      // The embedded store keeps its time only for nodes that ask for it.
      time.wallTime();
      this.#review();
      if (rebalances) placement.review();
    });
    // Without another node, the actors serve their clients until these have left.
    node.lifecycle.beforeDrain(async () => {
      if (peers.list().some(({ draining }) => !draining)) await placement.leave();
    });
    node.lifecycle.afterDrain(() => placement.awaitStays());
    // Until then, a job can still start the actors that it calls.
    node.lifecycle.beforeStop(() => placement.awaitAllJobs().then(() => instances.stop(true)));
    cluster.on("nodeup", () => placement.forgetSearches());
    cluster.on("nodedown", ({ nodeId, reason }) => {
      if (reason === "stopping") return;
      locator.forgetNode(nodeId);
      this.attachments.pokeAll(nodeId);
    });
  }

  /** Calls an actor wherever it is, at most once. */
  call<Name extends "request" | "call" | "wake">(
    name: Name,
    call: HostCalls[Name][0],
    timeoutMs: number,
    signal?: AbortSignal,
    caller?: Caller,
  ): Promise<NonNullable<HostCalls[Name][1]>> {
    const { clock, peers } = this.#context;
    const { key } = call;
    const deadline = clock.now() + timeoutMs;
    const { promise, resolve, reject } = Promise.withResolvers<NonNullable<HostCalls[Name][1]>>();
    let isOver = false;
    const giveUp = (code: "timeout" | "aborted", why: string): void => {
      isOver = true;
      reject(new FlotillaError(code, `cannot get a reply from the actor ${shown(key)}: ${why}`));
    };
    const abort = (): void => giveUp("aborted", "the caller's signal has fired");
    if (signal?.aborted === true) {
      abort();
      return promise;
    }
    const timer = clock.timer(timeoutMs, () => giveUp("timeout", `none has come within ${timeoutMs} ms`));
    const stopListening = onAbort(signal, abort);
    const follow = async (): Promise<void> => {
      for (let pauseMs = 0; !isOver; pauseMs = FOLLOW_MS) {
        const found = this.#locator.hostOf(key, caller);
        const host = typeof found === "string" ? found : await found;
        if ("id" in call && call.id !== undefined && !knowsRepeats(this.#context, host)) {
          const why = "its host has release 0.6, which would not know a repeat; upgrade that node";
          const refusal = new FlotillaError(
            "unsupported",
            `cannot call the actor ${shown(key)} with an id: ${why}`,
            { reason: "older-node" },
          );
          if (await peers.ask(host, "probe", { key })) throw refusal;
          this.#locator.forget(key);
          continue;
        }
        const answer = isOver ? null : await peers.ask(host, name, call as never, deadline - clock.now());
        if (answer !== null) return resolve(answer as NonNullable<HostCalls[Name][1]>);
        this.#locator.forget(key);
        if (pauseMs > 0) await sleep(clock, pauseMs);
      }
    };
    follow().catch((thrown: unknown) => {
      this.#locator.forget(key);
      reject(thrown);
    });
    return promise.finally(() => {
      timer.cancel();
      stopListening();
    });
  }

  /** See `Asking.version`. */
  laterVersion(key: string): number | undefined {
    return laterVersion(this.#context, key);
  }

  #review(): void {
    const { own, listed } = this.#context.cluster.node.leases;
    if (own !== this.#run) {
      this.instances.discardAllBut(own);
      // The hosts may have dropped the connections of the earlier run.
      if (own !== undefined) this.attachments.pokeAll();
    }
    if (this.#listed.keys().some((run) => !listed.has(run))) {
      for (const instance of this.instances.all.values()) void instance.dropEndedRuns();
      this.#wakeUps.bell.ring();
    }
    [this.#run, this.#listed] = [own, listed];
    this.#wakeUps.review();
  }
}
