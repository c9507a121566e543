/** Each kind of client. It says which `topics` it reads, collects what it gets, and may be able to `publish`. */
import { HocuspocusProvider, HocuspocusProviderWebsocket } from "@hocuspocus/provider";
import { Centrifuge } from "centrifuge";
import { WebsocketProvider } from "y-websocket";
import * as Y from "yjs";
import { connect, silentLogger } from "../../mod.ts";
import { overHttp } from "../../src/client/http/mod.ts";
import { PageSource } from "../server/http_clients/page_source.ts";
import { until } from "../support/until.ts";
import { WAIT_MS } from "./site.ts";
import { ACTOR, DOCUMENT, LOG, OPEN, ROOMS } from "./topics.ts";

/** A client may connect to a node that stays paused while two others are replaced. */
const QUICK = {
  reconnectDelayMs: 20,
  reconnectDelayMsMax: 200,
  connectTimeoutMs: WAIT_MS,
  logger: silentLogger,
};

function Blocked() {
  throw new Error("this network blocks WebSockets");
}

const sdk = (options) => async (address, token, rooms, got) => {
  const client = await connect(`ws://${address}/ws`, { token, ...QUICK, ...options });
  for (const name of [...rooms, OPEN]) {
    client.channel(name).on("message", (text) => got.add(text));
    await client.channel(name).subscribe();
  }
  const publish = (text) => client.channel("asked").publish(text, { timeoutMs: 1_000 });
  // The node caches the right.
  await publish("hello");
  const spam = (text) => client.channel("asked").publish(text).catch(() => {});
  return { topics: [...rooms, OPEN], publish, spam, close: () => client.close() };
};

async function centrifugo(address, token, rooms, got) {
  const delays = { minReconnectDelay: 20, maxReconnectDelay: 200 };
  const client = new Centrifuge(`ws://${address}/connection/websocket`, {
    token,
    websocket: WebSocket,
    ...delays,
  });
  const follow = (emitter) => emitter.on("error", () => {}).on("publication", ({ data }) => got.add(data));
  follow(client).connect();
  for (const name of [...rooms.slice(1), OPEN]) {
    const room = follow(client.newSubscription(name));
    room.subscribe();
    await room.ready(WAIT_MS);
  }
  const publish = (text) => client.publish("asked", text);
  await publish("hello");
  const spam = (text) => publish(text).catch(() => {});
  return { topics: [...rooms, OPEN], publish, spam, close: () => client.disconnect() };
}

async function eventSource(address, token, rooms, got) {
  const query = rooms.slice(1).map((name) => `&channel=${name}`).join("");
  const source = new PageSource(`http://${address}/events?format=json&token=${token}${query}`);
  const subscribed = new Set();
  source.events.push = ({ type, data }) => {
    if (type === "message") got.add(JSON.parse(data).data);
    if (type === "subscribed") subscribed.add(JSON.parse(data).channel);
  };
  await until("the EventSource", () => rooms.every((name) => subscribed.has(name)), WAIT_MS);
  return { topics: rooms, close: () => source.close() };
}

/** Unlike an `EventSource`, it goes on after a node that takes no clients has refused it. */
async function logOverHttp(address, token, _rooms, got) {
  let source, isOpen = false;
  const open = () => {
    source = new PageSource(`http://${address}/logs/${LOG}?live=sse&offset=now&token=${token}`);
    source.events.push = ({ type, data }) => (isOpen = true, type === "data" && got.add(data));
  };
  open();
  const retries = setInterval(() => source.finalStatus >= 500 && open(), 100);
  await until("the log", () => isOpen, WAIT_MS);
  return { topics: [LOG], close: () => (clearInterval(retries), source.close()) };
}

async function logReader(address, token, _rooms, got) {
  const client = await connect(`ws://${address}/ws`, { token, ...QUICK });
  const read = async () => {
    for await (const { data } of client.log(LOG).read()) got.add(data);
  };
  read().catch(() => {});
  await until("the log's first entry", () => got.size > 0, WAIT_MS);
  return { topics: [LOG], close: () => client.close() };
}

async function player(address, token, _rooms, got) {
  const client = await connect(`ws://${address}/parties/table/1`, { token, ...QUICK });
  client.on("message", (text) => got.add(text));
  await client.send("hello", { acknowledge: true });
  const publish = async (text) => {
    const outcome = await client.send(text, { acknowledge: true, timeoutMs: 1_000 });
    if (outcome !== "acknowledged") throw new Error(outcome);
  };
  return { topics: [ACTOR], publish, close: () => client.close() };
}

/** Whether an `edit` has counted, only the server's document can say. */
const editor = (open) => async (address, token, _rooms, got) => {
  const doc = new Y.Doc(), said = doc.getMap("said");
  said.observe(({ keysChanged }) => keysChanged.forEach((key) => got.add(key)));
  const [provider, socket] = open(`ws://${address}/collab`, token, doc);
  await until("the document", () => provider.synced, WAIT_MS);
  const close = () => [provider, socket, doc].forEach((each) => each?.destroy());
  return { topics: [DOCUMENT], edit: (text) => said.set(text, true), close };
};

function hocuspocus(url, token, document) {
  const socket = new HocuspocusProviderWebsocket({ url, delay: 20, minDelay: 10, maxDelay: 200 });
  const provider = new HocuspocusProvider({ websocketProvider: socket, name: DOCUMENT, token, document });
  provider.attach();
  return [provider, socket];
}

function yWebsocket(url, token, doc) {
  return [
    new WebsocketProvider(url, DOCUMENT, doc, { params: { token }, disableBc: true, maxBackoffTime: 200 }),
  ];
}

/** Their token is their connectionId. */
const IN_ROOMS = {
  sdk: sdk(),
  fallback: sdk({ fallback: overHttp, WebSocket: Blocked }),
  centrifugo,
  eventSource,
};
const KINDS = {
  ...IN_ROOMS,
  logOverHttp,
  logReader,
  player,
  hocuspocus: editor(hocuspocus),
  yWebsocket: editor(yWebsocket),
};

/** Connects a user's `device` with each kind of client. With `needsStore` false, they read nothing that is stored. */
export function connectAll({ port }, device, held, needsStore = true) {
  const kinds = Object.keys(needsStore ? KINDS : IN_ROOMS);
  return Promise.all(kinds.map(async (kind) => {
    const id = `${device}.${kind}`, got = new Set();
    const client = await KINDS[kind](`127.0.0.1:${port}`, id, needsStore ? ROOMS : ROOMS.slice(0, 2), got);
    held.defer(client.close);
    return { ...client, id, got, isInRooms: kind in IN_ROOMS };
  }));
}
