/** What runs in the browsers: TanStack Query, and the usual clients of tRPC and GraphQL. */
import { setTimeout as sleep } from "node:timers/promises";
import { QueryClient, QueryObserver } from "@tanstack/query-core";
import { createTRPCClient, createWSClient, httpSubscriptionLink, wsLink } from "@trpc/client";
import { EventSource } from "eventsource";
import * as graphqlSse from "graphql-sse";
import * as graphqlWs from "graphql-ws";
import { createClient, silentLogger } from "../../../mod.ts";
import { liveQueries } from "../../../src/addons/query/mod.ts";
import { recipe } from "./recipes.ts";

/** A page with the list of tickets, whose id is 0, and with single ones. An answer takes `delayMs()` to arrive. */
export function queryPage(site, { host }, delayMs) {
  // A move names a replica's own address, but this page has only its one way into the site.
  class ThroughBalancer extends WebSocket {
    constructor(url, protocols) {
      super(String(url).replace(/\/\/[^/]+/, `//${host}`), protocols);
    }
  }
  const client = createClient(`ws://${host}/ws`, { WebSocket: ThroughBalancer, logger: silentLogger });
  // Outside a browser, TanStack Query would not retry at all.
  const queries = { retry: 3, staleTime: Infinity };
  const queryClient = new QueryClient({ defaultOptions: { queries } }), mounted = new Map();
  liveQueries(client, queryClient);
  async function load(id) {
    const response = await fetch(`http://${host}/tickets${id === 0 ? "" : `?id=${id}`}`);
    if (!response.ok) throw new Error(`status ${response.status}`);
    const rows = await response.json();
    await sleep(delayMs());
    return rows;
  }
  function toggle(id) {
    const shown = mounted.get(id);
    if (shown !== undefined) return void (mounted.delete(id), shown.unmount());
    const update = (_rows, { data }) => [JSON.parse(data)];
    const meta = id === 0
      ? { channels: ["tickets"] }
      : { channels: [`ticket:${id}`], ...id === 1 && { update } };
    const observer = new QueryObserver(queryClient, { queryKey: [id], queryFn: () => load(id), meta });
    mounted.set(id, { observer, unmount: observer.subscribe(() => {}) });
  }
  site.defer(() => (client.close(), mounted.forEach(({ unmount }) => unmount()), queryClient.clear()));
  return {
    toggle,
    shown: () => [...mounted].map(([id, { observer }]) => [id, observer.getCurrentResult().data]),
  };
}

export const KINDS = ["tRPC over WebSocket", "tRPC over SSE", "graphql-ws", "graphql-sse"];

/** Resolves when the subscriber has its place in the room. `got` has texts, and `gap`. */
export async function subscriber(site, { host }, kind, room) {
  const got = [], take = ({ gap, text }) => got.push(gap ? "gap" : text);
  await (kind.startsWith("tRPC") ? followTrpc : followGraphql)(site, host, kind, room, take);
  return { kind, room, got };
}

async function followTrpc(site, host, kind, room, take) {
  const socket = kind.endsWith("SSE") ? undefined : createWSClient({ url: `ws://${host}/trpc` });
  const link = socket
    ? wsLink({ client: socket })
    : httpSubscriptionLink({ url: `http://${host}/trpc`, EventSource });
  const started = Promise.withResolvers();
  const subscription = createTRPCClient({ links: [link] }).messages.subscribe({ room }, {
    onData: ({ data }) => data.start ? started.resolve() : take(data),
    onError: (error) => (started.reject(error), take({ text: `error: ${error.message}` })),
  });
  site.defer(() => (subscription.unsubscribe(), void socket?.close()));
  await started.promise;
}

async function followGraphql(site, host, kind, room, take) {
  // The clients' own pauses double without a limit, which a test cannot wait for.
  const retryWait = () => sleep(500);
  const client = kind === "graphql-ws"
    ? graphqlWs.createClient({
      url: `ws://${host}/graphql`,
      retryAttempts: Infinity,
      shouldRetry: () => true,
      retryWait,
    })
    : graphqlSse.createClient({ url: `http://${host}/graphql`, retryAttempts: Infinity, retry: retryWait });
  const answers = client.iterate({ query: `{ position(room: "${room}") }` });
  const { value: { data: { position } } } = await answers.next();
  await answers.return();
  const stop = (await recipe("followRoom"))(client, room, position, take);
  site.defer(() => (stop(), void Promise.resolve(client.dispose()).catch(() => {})));
}
