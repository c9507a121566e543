import type { ClientClose, FlotillaClient } from "../../client/mod.ts";
import { shown } from "../../lib/errors.ts";
import type { CacheEvent, Meta, Observer, Query, Update } from "./contract.ts";
import { LiveQuery } from "./live_query.ts";
import { SharedChannel } from "./shared_channel.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";

interface Followed {
  readonly live: LiveQuery;
  readonly channels: Map<string, SharedChannel>;
}

/** Keeps each query of a cache in the channels that its observers name. */
export class CacheFollower {
  readonly #client: FlotillaClient;
  readonly #queries = new Map<Query, Followed>();
  readonly #channels = new Map<string, SharedChannel>();
  readonly #observers = new WeakMap<Query, Set<Observer>>();
  /** The queries whose wrong `meta` is in the log. */
  readonly #reported = new WeakSet<Query>();

  constructor(client: FlotillaClient) {
    this.#client = client;
  }

  /** Must be called for each event of the cache. */
  noticed({ type, query, observer, action }: CacheEvent): void {
    if (type === "observerResultsUpdated") return;
    if (observer && type === "observerAdded") this.#observersOf(query).add(observer);
    if (observer && type === "observerRemoved") this.#observersOf(query).delete(observer);
    if (action) this.#queries.get(query)?.live.acted(action);
    this.follow(query);
  }

  /**
   * Joins the query's channels at once, so that the fetch of a mounting component counts. Leaves others a moment later,
   * because a component may take another one's place, as under StrictMode.
   */
  follow(query: Query): void {
    const { names, update } = this.#wantedBy(query);
    let followed = this.#queries.get(query);
    if (followed === undefined) {
      if (names.size === 0) return;
      followed = { live: new LiveQuery(query, this.#client.logger), channels: new Map() };
      this.#queries.set(query, followed);
    }
    followed.live.update = update;
    for (const name of names) if (!followed.channels.has(name)) this.#join(followed, name);
    if (followed.channels.size === names.size) return;
    queueMicrotask(() => this.#keepOnly(query, this.#wantedBy(query).names));
  }

  /** Nothing tells of changes any more, so TanStack Query must fetch at the next focus or mount, whatever `staleTime` says. */
  clientEnded(queries: readonly Query[], { code, reason }: ClientClose): void {
    if (code !== CLOSE.normal) {
      const what =
        "the queries are no longer live, because the client has ended; call liveQueries() with a new one";
      this.#client.logger.error(what, { code, reason });
    }
    for (const query of queries) {
      if (this.#queries.has(query) || query.meta?.channels !== undefined) query.invalidate();
    }
  }

  stop(): void {
    for (const query of this.#queries.keys()) this.#keepOnly(query, new Set());
  }

  #join({ live, channels }: Followed, name: string): void {
    const channel = this.#channels.get(name) ?? new SharedChannel(this.#client, name);
    this.#channels.set(name, channel);
    channels.set(name, channel);
    channel.add(live);
  }

  #keepOnly(query: Query, names: ReadonlySet<string>): void {
    const followed = this.#queries.get(query);
    if (followed === undefined) return;
    for (const [name, channel] of followed.channels) {
      if (names.has(name)) continue;
      followed.channels.delete(name);
      channel.delete(followed.live);
      if (channel.isUsed) continue;
      this.#channels.delete(name);
      channel.close();
    }
    if (followed.channels.size > 0) return;
    this.#queries.delete(query);
    followed.live.stop();
  }

  /** In the first releases of version 5, this lacks those from before `liveQueries()`. */
  #observersOf(query: Query): Set<Observer> {
    const observers = this.#observers.get(query) ?? new Set(query.observers);
    this.#observers.set(query, observers);
    return observers;
  }

  /** Asks the observers, because `query.meta` is that of the last caller, which may be a prefetch without any. */
  #wantedBy(query: Query): { names: Set<string>; update: Update | undefined } {
    const observers = [...this.#observersOf(query)];
    const all = observers.length > 0 ? observers.map(({ options }) => options.meta) : [query.meta];
    const metas = query.isActive() ? all.filter((meta) => this.#isLive(query, meta)) : [];
    return {
      names: new Set(metas.flatMap((meta) => meta?.channels as string[])),
      update: metas.find((meta) => meta?.update)?.update as Update | undefined,
    };
  }

  /** Logs a mistake, because an error thrown here would end up in the middle of TanStack Query's own work. */
  #isLive(query: Query, meta: Meta): boolean {
    if (meta?.channels === undefined && meta?.channel === undefined) return false;
    const mistake = meta.channels === undefined
      ? `it has meta.channel; write meta: { channels: [${shown(meta.channel)}] }`
      : mistakeIn(meta.channels, meta.update);
    if (mistake !== undefined && !this.#reported.has(query)) {
      this.#reported.add(query);
      this.#client.logger.error(`a query is not live: ${mistake}`, {
        query: query.queryHash,
        code: "invalid-option",
      });
    }
    return mistake === undefined;
  }
}

function mistakeIn(channels: unknown, update: unknown): string | undefined {
  if (!Array.isArray(channels)) {
    return `meta.channels must be an array of names, such as ["tickets"], not ${shown(channels)}`;
  }
  const wrong = channels.findIndex((name) => typeof name !== "string");
  if (wrong >= 0) return `meta.channels[${wrong}] must be a channel's name, not ${shown(channels[wrong])}`;
  if (update === undefined || typeof update === "function") return;
  return `meta.update must be a function (data, message) => data, not ${shown(update)}`;
}
