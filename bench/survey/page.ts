/** A process that does what a page does: it publishes a message, and waits until its store shows it. */
import { QueryClient, QueryObserver } from "@tanstack/query-core";
import { liveQueries } from "../../src/addons/query/mod.ts";
import { channelStore, eventsStore, latestStore, type Store } from "../../src/addons/stores/mod.ts";
import { connect, type FlotillaClient } from "../../src/client/mod.ts";
import { until } from "../../test/support/until.ts";
import { serveCommands } from "../support/worker.ts";
import { type CHAT, several } from "./contract.ts";

export interface PageOrder {
  readonly view: "bare" | "channel" | "events" | "latest" | "query";
  readonly url: string;
  readonly name: string;
  /** How many messages, values or live queries the page has. */
  readonly keep: number;
  readonly bytes: number;
}

interface Page {
  send(text: string): unknown;
  close(): unknown;
}

/** Gets the newest text on the page, and how many texts the page has. */
type Show = (text: unknown, count: number) => void;

/** Each query has its own channel. A message makes the first one fetch, from a variable instead of a server. */
async function openQueries(client: FlotillaClient, name: string, keep: number, show: Show): Promise<Page> {
  const queryClient = new QueryClient(), stop = liveQueries(client, queryClient);
  let stored = "first";
  const unsubscribes = await several(keep, (at) =>
    new QueryObserver(queryClient, {
      queryKey: [name, at],
      queryFn: () => at === 0 ? stored : "first",
      meta: { channels: [`${name}-${at}`] },
    }).subscribe(({ data }) => at === 0 && show(data, keep)));
  await several(keep, (at) => client.channel(`${name}-${at}`).subscribe());
  return {
    send(text) {
      stored = text;
      return client.channel(`${name}-0`).publish(text);
    },
    close() {
      stop();
      for (const unsubscribe of unsubscribes) unsubscribe();
      queryClient.clear();
      return client.close();
    },
  };
}

async function open({ view, url, name, keep }: PageOrder, show: Show): Promise<Page> {
  if (view === "bare") {
    const socket = new WebSocket(url);
    socket.onmessage = ({ data }) => show(data, keep);
    await new Promise((resolve) => socket.onopen = resolve);
    return { send: (text) => socket.send(`echo - ${text}`), close: () => socket.close() };
  }
  const client = await connect(url);
  if (view === "query") return await openQueries(client, name, keep, show);
  const close = (): unknown => client.close();
  const ready = (store: Store<{ status: string }>) =>
    until("the store", () => store.get().status === "ready", 30_000);
  if (view === "latest") {
    const names = await several(keep, (at) => `${name}-${at}`);
    await Promise.all(names.map((each) => client.channel(each).publish("first")));
    latestStore(client, names).subscribe((values) => show(values.get(`${name}-0`), values.size));
    return { send: (text) => client.channel(`${name}-0`).publish(text), close };
  }
  const messages = channelStore(client, name, { keep });
  const events = eventsStore<typeof CHAT>(client, name, { keep });
  if (view === "channel") messages.subscribe((now) => show(now.messages.at(-1)?.data, now.messages.length));
  else events.subscribe((now) => show(now.events.at(-1)?.data, now.events.length));
  await ready(view === "channel" ? messages : events);
  const send = (text: string) =>
    view === "channel" ? messages.get().publish(text) : events.get().emit("message", text);
  for (let sent = 0; sent < keep; sent += 100) await several(100, () => send("earlier"));
  return { send, close };
}

const pages = new Map<string, { step(): Promise<unknown>; close(): unknown }>();
await serveCommands({}, {
  async open(order: PageOrder) {
    let sent = 0;
    let awaited = { text: "", resolve() {} };
    const page = await open(order, (text, count) => {
      if (text === awaited.text && count === order.keep) awaited.resolve();
    });
    const step = () => {
      const { promise, resolve } = Promise.withResolvers<void>();
      sent++;
      awaited = { text: `${sent}`.padEnd(order.bytes), resolve };
      return Promise.all([promise, page.send(awaited.text)]);
    };
    pages.set(order.name, { step, close: page.close });
  },
  async step({ name, times }: { name: string; times: number }) {
    for (let left = times; left > 0; left--) await pages.get(name)?.step();
  },
  async close(name: string) {
    await pages.get(name)?.close();
    pages.delete(name);
  },
}, () => Promise.resolve());
