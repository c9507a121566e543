/** A page with a real QueryClient against a real node, and a database whose answers the test can hold back. */
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { QueryClient, QueryObserver } from "@tanstack/query-core";
import { silentLogger } from "../../../mod.ts";
import { liveQueries } from "../../../src/addons/query/mod.ts";
import { LogNodes } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";

/** Has a number for each channel. A read takes the value at once, and answers later. */
export class Database {
  values = {};
  reads = 0;
  failures = 0;
  #gate;
  #cluster;

  constructor(cluster) {
    this.#cluster = cluster;
  }

  async read(name) {
    this.reads++;
    const value = this.values[name] ?? 0;
    await this.#gate?.promise;
    if (this.failures > 0) throw new Error(`the database is away (${this.failures--})`);
    return value;
  }

  write(name) {
    this.values[name] = (this.values[name] ?? 0) + 1;
    return this.#cluster.channel(name).publish(String(this.values[name]));
  }

  /** Holds back the answers to all reads until the returned function is called. */
  hold() {
    const gate = this.#gate = Promise.withResolvers();
    return () => (this.#gate = undefined, gate.resolve());
  }
}

export const CHANNELS = { "kept:*": { history: { entries: 5 } } };

/** Nothing but live queries makes these queries fetch again. */
export const newQueryClient = () =>
  new QueryClient({ defaultOptions: { queries: { staleTime: Infinity, gcTime: Infinity } } });

export async function start(serveOptions) {
  const nodes = await LogNodes.start(1, { channels: CHANNELS }, serveOptions), [cluster] = nodes.clusters;
  const errors = [], logger = { ...silentLogger, error: (text, fields) => errors.push({ text, ...fields }) };
  const { client, leave, comeBack } = await nodes.traveller(nodes.nodes[0], { logger });
  const queryClient = newQueryClient(), db = new Database(cluster), stop = liveQueries(client, queryClient);
  const optionsOf = (name, more) => ({
    queryKey: [name],
    queryFn: () => db.read(name),
    meta: { channels: [name] },
    ...more,
  });
  return {
    ...{ cluster, client, queryClient, db, errors, leave, comeBack, stop, optionsOf },
    /** `shown` has each value that the component has shown. */
    mount(name, more, Observer = QueryObserver) {
      const observer = new Observer(queryClient, optionsOf(name, more)), shown = [];
      const unmount = observer.subscribe(({ data }) => data === shown.at(-1) || shown.push(data));
      const shows = (value) =>
        until(`${name} to show ${value}`, () => isDeepStrictEqual(observer.getCurrentResult().data, value));
      return { observer, shown, unmount, shows };
    },
    /** Resolves when all that the node has sent so far has arrived, and the fetches that it causes have begun. */
    async arrived() {
      await client.channel("barrier").publish("");
      await sleep(20);
    },
    async settled() {
      do await this.arrived(); while (queryClient.isFetching() > 0);
    },
    subscribers: async (name) => (await cluster.channel(name).publish("0")).connections,
    async [Symbol.asyncDispose]() {
      stop();
      await nodes[Symbol.asyncDispose]();
    },
  };
}
