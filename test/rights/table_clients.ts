/**
 * Each kind of client, with the routes that it uses. It tries to connect with a token, passes on what it gets, and may be
 * able to `write`. It ignores all refusals, and goes on trying.
 */
import { HocuspocusProvider, HocuspocusProviderWebsocket } from "@hocuspocus/provider";
import { Centrifuge } from "centrifuge";
import { WebsocketProvider } from "y-websocket";
import * as Y from "yjs";
import { createClient, silentLogger } from "../../mod.ts";
import { overHttp } from "../../src/client/http/mod.ts";
import { PageSource } from "../server/http_clients/page_source.ts";

const ignore = () => {};
const LOGS = "ALL /logs/:flotillaLog{.+}";

function Blocked() {
  throw new Error("this network blocks WebSockets");
}

function sdkAt(url, token, options) {
  return createClient(url, { token, logger: silentLogger, reconnectDelayMs: 20, ...options });
}

const sdk = (options) => (address, token, take) => {
  const client = sdkAt(`ws://${address}/ws`, token, options), room = client.channel("room");
  room.on("message", take);
  room.subscribe().catch(ignore);
  const write = (text) => {
    room.publish(text).catch(ignore);
    room.history().then((page) => page.forEach(({ data }) => take(data)), ignore);
  };
  return { write, close: () => client.close() };
};

function sdkLog(address, token, take) {
  const client = sdkAt(`ws://${address}/ws`, token), log = client.log("log");
  const read = async () => {
    for await (const { data } of log.read()) take(data);
  };
  read().catch(ignore);
  return { write: (text) => log.append(text).catch(ignore), close: () => client.close() };
}

function sdkPlayer(address, token, take) {
  const client = sdkAt(`ws://${address}/parties/table/1`, token);
  client.on("message", take);
  return {
    write: (text) => client.send(text, { acknowledge: true }).catch(ignore),
    close: () => client.close(),
  };
}

const plain = (path) => (address, token, take) => {
  const socket = new WebSocket(`ws://${address}${path}token=${token}`);
  socket.onmessage = ({ data }) => take(data);
  socket.onerror = ignore;
  return {
    write: (text) => socket.readyState === WebSocket.OPEN && socket.send(text),
    close: () => socket.close(),
  };
};

const eventSource = (path) => (address, token, take) => {
  const source = new PageSource(`http://${address}${path}&token=${token}`);
  source.events.push = ({ data }) => take(data);
  return { close: () => source.close() };
};

function logByRequests(address, token, take) {
  const url = `http://${address}/logs/log?token=${token}`, end = new AbortController(), { signal } = end;
  const poll = async () => {
    for (let offset = "-1"; offset !== null;) {
      const response = await fetch(`${url}&live=long-poll&offset=${offset}`, { signal });
      take(await response.text());
      offset = response.headers.get("stream-next-offset");
    }
  };
  poll().catch(ignore);
  const write = async (body) => {
    const headers = { "content-type": "text/plain" };
    await fetch(url, { method: "POST", headers, body, signal }).then((response) => response.text()).catch(
      ignore,
    );
    await fetch(url, { signal }).then((response) => response.text()).then(take, ignore);
  };
  return { write, close: () => end.abort() };
}

const centrifugo = (transport, url) => (address, token, take) => {
  const client = new Centrifuge([{ transport, endpoint: url.replace("HOST", address) }], {
    token,
    websocket: WebSocket,
    eventsource: PageSource,
    emulationEndpoint: `http://${address}/emulation`,
    minReconnectDelay: 20,
  });
  const room = client.on("error", ignore).newSubscription("room");
  room.on("error", ignore).on("publication", ({ data }) => take(JSON.stringify(data))).subscribe();
  client.connect();
  return {
    write: (text) => client.publish("room", JSON.parse(text)).catch(ignore),
    close: () => client.disconnect(),
  };
};

const editor = (open) => (address, token, take) => {
  const doc = new Y.Doc(), said = doc.getMap("said"), parts = open(`ws://${address}/collab`, token, doc);
  said.observe(({ keysChanged }, { local }) => local || keysChanged.forEach((key) => take(key)));
  return {
    write: (text) => said.set(text, true),
    close: () => [...parts, doc].forEach((each) => each.destroy()),
  };
};

function hocuspocus(url, token, document) {
  const socket = new HocuspocusProviderWebsocket({ url, delay: 20, minDelay: 10 });
  const provider = new HocuspocusProvider({ websocketProvider: socket, name: "plan", token, document });
  provider.attach();
  return [provider, socket];
}

function yWebsocket(url, token, doc) {
  return [new WebsocketProvider(url, "plan", doc, { params: { token }, disableBc: true })];
}

export const CLIENTS = [
  ["the SDK in a channel", ["GET /ws"], sdk()],
  ["the SDK in a log", ["GET /ws"], sdkLog],
  ["the SDK without a WebSocket", ["POST /ws"], sdk({ fallback: overHttp, WebSocket: Blocked })],
  ["a plain WebSocket in a channel", ["GET /ws"], plain("/ws?channel=room&")],
  ["an EventSource in a channel", ["GET /events"], eventSource("/events?channel=room")],
  ["an EventSource in a log", [LOGS], eventSource("/logs/log?live=sse&offset=now")],
  ["requests for a log", [LOGS], logByRequests],
  [
    "Centrifugo's SDK",
    ["GET /connection/websocket"],
    centrifugo("websocket", "ws://HOST/connection/websocket"),
  ],
  [
    "Centrifugo's SDK on a stream",
    ["POST /connection/http_stream", "POST /emulation"],
    centrifugo("http_stream", "http://HOST/connection/http_stream"),
  ],
  [
    "Centrifugo's SDK on events",
    ["GET /connection/sse", "POST /connection/sse", "POST /emulation"],
    centrifugo("sse", "http://HOST/connection/sse"),
  ],
  ["the SDK in an actor", ["GET /parties/*"], sdkPlayer],
  ["a plain WebSocket in an actor", ["GET /parties/*"], plain("/parties/table/1?")],
  ["Hocuspocus's provider", ["GET /collab/*"], editor(hocuspocus)],
  ["y-websocket", ["GET /collab/*"], editor(yWebsocket)],
];
