/**
 * Each kind of client. A visit gets a `name` that nobody has had before, the `port` of its line, and the `world`. It does
 * what such a client does, stays until `stay()` resolves, and throws if it was wronged. `held` closes it.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { HocuspocusProvider, HocuspocusProviderWebsocket } from "@hocuspocus/provider";
import { Centrifuge } from "centrifuge";
import { io } from "socket.io-client";
import PlainSocket from "ws";
import * as Y from "yjs";
import { createClient, silentLogger } from "../../mod.ts";
import { overHttp } from "../../src/client/http/mod.ts";
import { ZERO_OFFSET } from "../../src/lib/offset.ts";
import { TOKEN } from "../addons/hocuspocus/fleet.ts";
import { PageSource } from "../server/http_clients/page_source.ts";
import { until } from "../support/until.ts";
import { Reading, Violation, WAIT_MS, Watching } from "./judge.ts";

const ANSWER = "The sky is blue.", RETRY_MS = 200;
const patiently = { timeoutMs: WAIT_MS };

function Blocked() {
  throw new Error("this network blocks WebSockets");
}

function sdkClient({ name, port, held }, options, path = "/ws") {
  const client = createClient(`ws://127.0.0.1:${port}${path}`, {
    token: name,
    reconnectDelayMs: RETRY_MS,
    reconnectDelayMsMax: 5 * RETRY_MS,
    logger: silentLogger,
    ...options,
  });
  held.defer(() => client.close());
  return client;
}

/** A room or the short history, and a gauge. */
function readingsOf(world, mayGoBack) {
  const room = new Reading(world.pick(world.histories), world.counts);
  return [room, new Watching(world.pick(world.gauges), mayGoBack)];
}

function expectAnswer(text) {
  if (text !== ANSWER) throw new Violation(`got the answer "${text}"`);
}

const sdk = (options) => async (visit) => {
  const { name, world, stay } = visit, client = sdkClient(visit, options);
  const [room, gauge] = readingsOf(world, false), channel = client.channel(room.topic.name);
  channel.on("message", room.got);
  channel.on("subscribed", ({ recovered }) => room.hasBegun ? recovered || room.told() : room.begin());
  await Promise.all([
    channel.subscribe(),
    client.subscribe(gauge.topic.name, { onMessage: gauge.got }).ready,
    // A few visitors share a table, and nobody comes back to it.
    client.channel(`table:${world.counts.visits >> 3}`).subscribe({ presence: true }),
  ]);
  await world.excusing(visit, async () => {
    if (room.topic.name !== "short") await channel.publish(name), world.said.set(name, performance.now());
    const wish = world.random();
    if (wish < 0.1) await channel.history({ last: 10 });
    else if (wish < 0.2) {
      const text = new Promise((resolve) =>
        client.on("stream", ({ readable }) => resolve(new Response(readable).text()))
      );
      text.catch(() => {});
      const outcome = await client.request("stream");
      if (outcome !== "acknowledged") throw new Error(`the stream has ended with ${outcome}`);
      expectAnswer(await text);
    } else if (wish < 0.3) {
      await client.request(`answers/${name}`);
      const entries = await Array.fromAsync(client.log(`answers/${name}`).read());
      expectAnswer(entries.map(({ data }) => data).join(""));
    }
  });
  await stay();
  await Promise.all([room.settle(), gauge.settle()]);
};

/** A user with an inbox, who comes back again and again. */
async function regular(visit) {
  const { world, stay, held } = visit, user = world.regulars.shift();
  if (user === undefined) return await KINDS.sdk(visit);
  held.defer(() => world.regulars.push(user));
  const { inbox, storage } = user, client = sdkClient({ ...visit, name: inbox.topic.name }, { storage });
  let isOpen = false;
  client.on(
    "inbox",
    ({ recovered }) => (isOpen = true, inbox.hasBegun ? recovered || inbox.told() : inbox.begin()),
  );
  client.on("message", inbox.got);
  await until("the inbox", () => isOpen, WAIT_MS);
  await stay();
  await inbox.settle();
}

/** It is told of a gap by the end of its socket. Half of these vanish without a close frame. */
async function plain(visit) {
  const { name, port, world, stay, held } = visit,
    room = new Reading(world.pick(world.histories), world.counts);
  const socket = new PlainSocket(`ws://127.0.0.1:${port}/ws?token=${name}&room=${room.topic.name}`);
  held.defer(() => world.random() < 0.5 ? socket.terminate() : socket.close());
  const isOver = () => socket.readyState > PlainSocket.OPEN;
  let hasEcho = false;
  socket.on("error", () => {}).on("open", () => socket.send(`echo ${name}`)).on("message", (bytes) => {
    hasEcho ||= `${bytes}` === `echo ${name}`;
    const number = room.topic.numberIn(`${bytes}`);
    if (number !== undefined) room.begin(number), room.got(`${bytes}`);
  });
  await until("the echo", () => hasEcho || isOver(), WAIT_MS);
  await stay();
  await room.settle(isOver);
  await world.excusing(visit, () => {
    if (isOver()) throw new Error("its socket was closed");
  });
}

async function centrifugo({ name, port, world, stay, held }) {
  const client = new Centrifuge(`ws://127.0.0.1:${port}/connection/websocket`, {
    token: name,
    websocket: WebSocket,
    minReconnectDelay: RETRY_MS,
    maxReconnectDelay: 5 * RETRY_MS,
  }).on("error", () => {});
  held.defer(() => client.disconnect());
  const [room, gauge] = readingsOf(world, true);
  const follow = ({ topic, got }) =>
    client.newSubscription(topic.name, { maxResubscribeDelay: 5 * RETRY_MS })
      .on("error", () => {}).on("publication", ({ data }) => got(`${data}`));
  follow(room).on("subscribed", ({ recovered }) => room.hasBegun ? recovered || room.told() : room.begin())
    .subscribe();
  follow(gauge).subscribe();
  client.connect();
  await until("the subscription", () => room.hasBegun, WAIT_MS);
  await stay();
  await Promise.all([room.settle(), gauge.settle()]);
}

async function eventSource({ name, port, world, stay, held }) {
  const [room, gauge] = readingsOf(world, true),
    channels = `channel=${room.topic.name}&channel=${gauge.topic.name}`;
  const source = held.use(
    new PageSource(`http://127.0.0.1:${port}/events?format=json&token=${name}&${channels}`),
  );
  source.events.push = ({ type, data }) => {
    const event = JSON.parse(data), isOfRoom = event.channel === room.topic.name;
    if (type === "message") (isOfRoom ? room : gauge).got(event.data);
    if (type === "subscribed" && isOfRoom) room.begin();
    if (type === "gap" && !event.inbox && event.channel !== gauge.topic.name) room.told();
  };
  await until("the subscription", () => room.hasBegun, WAIT_MS);
  await stay();
  await Promise.all([room.settle(), gauge.settle()]);
}

/** A backend that polls a history over HTTP. */
async function poller({ port, world, stay, held }) {
  const room = new Reading(world.pick(world.rooms), world.counts), life = new AbortController();
  held.defer(() => life.abort());
  const options = { headers: { authorization: `Bearer ${TOKEN.repeat(4)}` }, signal: life.signal };
  void (async () => {
    let after;
    for (; !life.signal.aborted; await sleep(2 * RETRY_MS)) {
      const url = `http://127.0.0.1:${port}/api/channels/${room.topic.name}/history?`;
      const page = await fetch(url + (after ? `after=${after}` : "last=1"), options)
        .then((response) => response.json()).catch(() => ({}));
      if (page.messages === undefined) continue;
      if (after && !page.recovered) room.told();
      for (const { text } of page.messages) room.got(text);
      after = page.offset ?? page.messages.at(-1)?.offset ?? ZERO_OFFSET;
      room.begin();
    }
  })();
  await until("the first page", () => room.hasBegun, WAIT_MS);
  await stay();
  await room.settle();
}

async function socketIo(visit) {
  const { name, world, stay, held } = visit, room = `table:${world.counts.visits >> 5}`;
  const options = { transports: ["websocket"], forceNew: true, reconnection: false };
  const socket = io(`http://127.0.0.1:${world.anyNode().controlPort}`, options);
  held.defer(() => socket.close());
  await world.excusing(visit, async () => {
    let hasEcho = false;
    socket.on("said", (text) => hasEcho ||= text === name);
    await socket.timeout(10_000).emitWithAck("join", room);
    socket.emit("say", room, name);
    await until("the echo", () => hasEcho || socket.disconnected, WAIT_MS);
    if (!hasEcho) throw new Error("its socket was closed");
  });
  await stay();
}

/** Editors share a document for a while, and nobody comes back to it. */
async function editor({ name, port, world, stay, held }) {
  const documentName = `document-${world.counts.visits >> 8}`, document = new Y.Doc();
  const delays = { delay: RETRY_MS, minDelay: RETRY_MS, maxDelay: 5 * RETRY_MS };
  const websocketProvider = new HocuspocusProviderWebsocket({
    url: `ws://127.0.0.1:${port}/collab`,
    ...delays,
  });
  const provider = new HocuspocusProvider({ websocketProvider, name: documentName, document, token: name });
  held.defer(() => (provider.destroy(), websocketProvider.destroy(), document.destroy()));
  provider.attach();
  provider.awareness.setLocalState({ name });
  await until("the document", () => provider.synced, WAIT_MS);
  document.getText("text").insert(0, `[${name}]`);
  await stay();
  await until("the sign", () => provider.synced && !provider.hasUnsyncedChanges, WAIT_MS);
  world.edits.push({ documentName, text: `[${name}]` });
}

async function player(visit) {
  const { world, stay } = visit, counter = world.counters.shift(), counts = [];
  world.counters.push(counter);
  const client = sdkClient(visit, {}, `/parties/counter/${counter.name}`);
  client.on("message", (text) => counts.push(Number(text)));
  for (const _ of [1, 2]) {
    counter.sent++;
    await world.excusing(visit, async () => {
      const outcome = await client.send("add", { acknowledge: true, ...patiently });
      if (outcome !== "acknowledged") throw new Error(`its move has ended with ${outcome}`);
      counter.acknowledged++;
    });
    await stay();
  }
  if (counts.some((count, at) => count <= counts[at - 1])) throw new Violation(`saw the counts ${counts}`);
}

export const KINDS = {
  sdk: sdk(),
  fallback: sdk({ fallback: overHttp, WebSocket: Blocked }),
  regular,
  plain,
  centrifugo,
  eventSource,
  poller,
  socketIo,
  editor,
  player,
};
