/** Lists, reads, repairs and erases actors, without running the application's class. */
import { sleep } from "../../lib/clock.ts";
import { FlotillaError, hasCode, shown } from "../../lib/errors.ts";
import { isPassing } from "../../store/log/refusals.ts";
import { UNNAMED, valueOf } from "./contents.ts";
import { type Context, HOST_MS, kindOf, nameOf } from "./context.ts";
import type { ActorList, ListedActor, StoredActor } from "./handle_contract.ts";
import type { Instances } from "./instances.ts";
import { type Latest, latestTenure, PREFIX, readContents } from "./journal.ts";
import { type Locator, ONLY_EXISTING } from "./locator.ts";
import type { Change } from "./peers.ts";

/** The pause before a change follows an actor that keeps changing its host, in ms. */
const FOLLOW_MS = 20;

export class Upkeep {
  readonly #context: Context;
  readonly #instances: Instances;
  readonly #locator: Locator;

  constructor(context: Context, instances: Instances, locator: Locator) {
    this.#context = context;
    this.#instances = instances;
    this.#locator = locator;
  }

  async list(prefix: string, after: string, limit: number): Promise<ActorList> {
    const { store } = this.#context.cluster.node.logs;
    const actors: ListedActor[] = [];
    let last = after;
    // One more than the limit shows whether there is another page.
    while (actors.length <= limit) {
      const names = await store.list({
        prefix: PREFIX + prefix,
        after: last && PREFIX + last,
        limit: limit + 1,
      });
      const keys = names.map((name) => name.slice(PREFIX.length));
      const found = await Promise.all(keys.map((key) => this.#describe(key)));
      actors.push(...found.filter((actor) => actor !== undefined));
      if (keys.length <= limit) break;
      last = keys.at(-1) as string;
    }
    const { kind, name } = actors[limit - 1] ?? {};
    return { actors: actors.slice(0, limit), next: actors.length > limit ? `${kind}/${name}` : null };
  }

  /** The journal of an actor that has nothing stays for a while, but the actor is gone unless it runs. */
  async #describe(key: string): Promise<ListedActor | undefined> {
    const latest = await latestTenure(this.#context, key);
    if (latest === undefined) return undefined;
    const nodeId = await this.#nodeOf(latest) ?? null;
    if (latest.isEmpty && nodeId === null) return undefined;
    const { bytes, version } = latest;
    return { kind: kindOf(key), name: nameOf(key), nodeId, bytes, version };
  }

  async #nodeOf({ run, isReleased }: Latest): Promise<string | undefined> {
    return isReleased ? undefined : await this.#context.cluster.node.leases.nodeOf(run);
  }

  async inspect(key: string): Promise<StoredActor | undefined> {
    // This read is fresh, so the following ones have all that was kept before it.
    if (await latestTenure(this.#context, key) === undefined) return undefined;
    const { values, alarms, version } = await readContents(this.#context, key);
    if (values.size + alarms.size === 0) return undefined;
    const sorted = [...values].sort(([one], [other]) => one < other ? -1 : 1);
    return {
      version,
      storage: Object.fromEntries(sorted.map(([name, value]) => [name, valueOf(value)])),
      alarms: Array.from(alarms, ([name, { time, data }]) => ({
        name: name === UNNAMED ? null : name,
        time,
        data: data === null ? undefined : valueOf(data),
      })).sort((one, other) => one.time - other.time),
    };
  }

  /** Has the actor's host, or else a node that acquires it, make a change. Resolves with false if there is no such actor. */
  async change(key: string, change: Change): Promise<boolean> {
    const { clock, peers } = this.#context;
    const action = `${change.kind} the actor ${shown(key)}`;
    const deadline = clock.now() + HOST_MS;
    // An attempt whose answer is lost may have erased it.
    let isErasing = false;
    for (; clock.now() < deadline; await sleep(clock, FOLLOW_MS)) {
      const latest = await latestTenure(this.#context, key);
      if (latest === undefined || latest.isErased) return isErasing;
      const host = await this.#nodeOf(latest);
      isErasing ||= change.kind === "erase" && (host !== undefined || !latest.isEmpty);
      for (const nodeId of host === undefined ? this.#candidates() : [host]) {
        const existed = await peers.ask(nodeId, "change", { key, change }, deadline - clock.now()).catch(
          goOn,
        );
        if (existed !== null) return existed || isErasing;
      }
    }
    throw new FlotillaError(
      "timeout",
      `cannot ${action}: no node could take it within ${HOST_MS} ms; try again`,
    );
  }

  /** A guest acquires no actors. */
  #candidates(): string[] {
    const { cluster, peers } = this.#context;
    return this.#instances.isOpen ? [cluster.nodeId] : peers.list().map(({ nodeId }) => nodeId);
  }

  /** See `HostCalls.change`. */
  async changeHere(key: string, change: Change): Promise<boolean | null> {
    const instances = this.#instances;
    if (!instances.all.has(key)) {
      const latest = await latestTenure(this.#context, key);
      if (latest === undefined || latest.isErased) return false;
      const host = await this.#nodeOf(latest);
      const isElsewhere = host !== undefined && host !== this.#context.cluster.nodeId;
      if (isElsewhere || !instances.isOpen) return null;
      instances.acquireToChange(key, latest);
    }
    const instance = instances.all.get(key);
    const existed = await instance?.change(change) ?? null;
    // Its clients look for a host by themselves, but its wake-up would only come with the next round.
    if (existed === true && instance?.alarms.isNear === true) void this.#start(key);
    return existed;
  }

  async #start(key: string): Promise<void> {
    this.#locator.forget(key);
    await Promise.allSettled([this.#locator.hostOf(key, ONLY_EXISTING)]);
  }
}

/** A change can be repeated, so it goes on after a failure whose outcome is unknown. */
function goOn(thrown: unknown): null {
  if (isPassing(thrown) || hasCode(thrown, "node-lost") || hasCode(thrown, "unsupported")) return null;
  throw thrown;
}
