/** Each kind of client, as the member of a room. */
import { Centrifuge } from "centrifuge";
import { WebSocket as NodeSocket } from "ws";
import { typed } from "../../src/addons/events/mod.ts";
import { overHttp } from "../../src/client/http/mod.ts";
import type { ConnectOptions } from "../../src/client/mod.ts";
import { CHAT, type Door } from "./contract.ts";
import type { Site } from "./site.ts";

/** Puts a client into a room. Resolves with its way to publish there. */
export type Join = (site: Site, at: number, name: string, hear: (data: unknown) => void) => Promise<Send>;
export type Send = (text: string) => unknown;

export function sdk(door: Door = "main", options: ConnectOptions = {}): Join {
  return async (site, at, name, hear) => {
    const channel = (await site.client(site.url(at, "/ws", door), options)).channel(name);
    channel.on("message", hear);
    await channel.subscribe();
    return (text) => channel.publish(text);
  };
}

class RefusedSocket extends WebSocket {
  constructor(url: string | URL, protocols?: string | string[]) {
    super(String(url).replace("/ws", "/nothing"), protocols as string[]);
  }
}

export const fallback: Join = sdk("main", { fallback: overHttp, WebSocket: RefusedSocket });

export const typedSdk: Join = async (site, at, name, hear) => {
  const client = await site.client(site.url(at, "/ws", "typed"));
  const channel = typed(client, CHAT).channel(name);
  channel.on("message", hear);
  await client.channel(name).subscribe();
  return (text) => channel.emit("message", text);
};

export const plain: Join = async (site, at, name, hear) => {
  const socket = await site.socket(site.url(at, `/ws?id=${name}@${at}`), hear);
  await site.http("PUT", `/api/channels/${name}/members/${name}@${at}`, "{}", "application/json");
  return (text) => socket.send(text);
};

export const centrifugo: Join = async (site, at, name, hear) => {
  const client = new Centrifuge(site.url(at, "/connection/websocket"), { websocket: NodeSocket });
  site.held.defer(() => client.disconnect());
  const subscription = client.newSubscription(name).on("publication", ({ data }) => hear(data));
  subscription.subscribe();
  client.connect();
  await subscription.ready();
  return (text) => subscription.publish(text);
};

export const eventSource: Join = async (site, at, name, hear) => {
  const { signal } = site.held.adopt(new AbortController(), (closing) => closing.abort());
  const { body } = await fetch(site.url(at, `/events?channel=${name}`, "main", "http"), { signal });
  let rest = "";
  await new Promise<void>((resolve, reject) => {
    const write = (text: string): void => {
      const lines = (rest + text).split("\n");
      rest = lines.pop() ?? "";
      if (lines.some((line) => line.endsWith("subscribed"))) resolve();
      for (const line of lines) hear(line.replace(/^data: ?/, ""));
    };
    body?.pipeThrough(new TextDecoderStream()).pipeTo(new WritableStream({ write })).catch(reject);
  });
  return () => Promise.reject(new Error("an EventSource cannot publish"));
};
