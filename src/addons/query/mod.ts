/**
 * Keeps the queries of TanStack Query 5 current. A query names its channels, and is fetched again when one of them has a
 * message, or may have had one that the page has missed.
 *
 * @example
 * ```ts
 * import { QueryClient, QueryObserver } from "@tanstack/query-core";
 * import { createClient } from "flotilla/client";
 * import { liveQueries } from "flotilla/query";
 *
 * const queryClient = new QueryClient();
 * liveQueries(createClient("/ws"), queryClient);
 *
 * new QueryObserver(queryClient, { // or useQuery()
 *   queryKey: ["tickets"],
 *   queryFn: async () => await (await fetch("/api/tickets")).json(),
 *   meta: { channels: ["tickets"] },
 * }).subscribe(({ data }) => console.log(data));
 * ```
 * @module
 */
import { type FlotillaClient, FlotillaError, type Unsubscribe } from "../../client/mod.ts";
import { shown } from "../../lib/errors.ts";
import type { QueryCache } from "./contract.ts";
import { CacheFollower } from "./cache_follower.ts";

export type { LiveMessage } from "./contract.ts";

/**
 * Subscribes each query to its `meta.channels`, while it has an enabled observer. A message makes the query fetch again.
 * With `meta.update(data, message)`, which returns the new data, the change shows at once, and the query is fetched when
 * its channels have been quiet for a second. A refused channel is an error in the client's log.
 *
 * Call it once for a `QueryClient`. It lasts until the returned function is called, or the client ends, which makes the queries stale. Without a client
 * it does nothing, so `useEffect(() => liveQueries(client, queryClient), [client])` works with that of `useConnection()`.
 * Throws `invalid-option` if an argument is of another kind.
 */
export function liveQueries(
  client: FlotillaClient | null,
  queryClient: { getQueryCache(): unknown },
): Unsubscribe {
  if (typeof queryClient?.getQueryCache !== "function") {
    throw refusal("second", "a QueryClient of TanStack Query 5", queryClient);
  }
  if (client === null) return () => {};
  if (typeof client?.channel !== "function") {
    throw refusal("first", "the client from createClient() or await connect(), or null", client);
  }
  const cache = queryClient.getQueryCache() as QueryCache, follower = new CacheFollower(client);
  const stops = [
    cache.subscribe((event) => follower.noticed(event)),
    client.on("close", (close) => {
      follower.clientEnded(cache.getAll(), close);
      stop();
    }),
    () => follower.stop(),
  ];
  function stop(): void {
    for (const each of stops.splice(0)) each();
  }
  for (const query of cache.getAll()) follower.follow(query);
  return stop;
}

function refusal(position: string, kind: string, value: unknown): FlotillaError {
  const rule = `its ${position} argument must be ${kind}, not ${shown(value)}`;
  return new FlotillaError("invalid-option", `cannot call liveQueries(client, queryClient): ${rule}`);
}
