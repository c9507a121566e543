/**
 * Each kind of client. A visit gets a `name` that nobody has had before, the `port` of its line, and the `world`. It does
 * what such a client does, stays until `stay()` resolves, and throws if it was wronged. `held` closes it. Its
 * `story` is quoted with its fault.
 */
import { rmSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { HocuspocusProvider, HocuspocusProviderWebsocket } from "@hocuspocus/provider";
import { Centrifuge } from "centrifuge";
import { io } from "socket.io-client";
import PlainSocket from "ws";
import * as Y from "yjs";
import { createClient, silentLogger } from "../../mod.ts";
import { actorStore } from "../../src/addons/stores/mod.ts";
import { overHttp } from "../../src/client/http/mod.ts";
import { ZERO_OFFSET } from "../../src/lib/offset.ts";
import { TOKEN } from "../addons/hocuspocus/fleet.ts";
import { PageSource } from "../server/http_clients/page_source.ts";
import { until } from "../support/until.ts";
import { Reading, Violation, WAIT_MS, Watching } from "./judge.ts";

const ANSWER = "The sky is blue.", RETRY_MS = 200;
const patiently = { timeoutMs: WAIT_MS };
const CLIENT_OPTIONS = {
  reconnectDelayMs: RETRY_MS,
  reconnectDelayMsMax: 5 * RETRY_MS,
  logger: silentLogger,
};
const AUCTIONS = ["0", "1", "2", "3", "4", "5", "6", "7"];
/** The one user, actor and document that are erased again and again. The store keeps their names for a while. */
const LEAVER = "leaver";
/** The time until a user is suspended or erased again. */
const PAUSE_MS = 3_000;

function Blocked() {
  throw new Error("this network blocks WebSockets");
}

function sdkClient({ name, port, held, story }, options, path = "/ws") {
  const client = createClient(`ws://127.0.0.1:${port}${path}`, {
    token: name,
    ...CLIENT_OPTIONS,
    ...options,
  });
  for (const event of ["connect", "disconnect", "reconnecting", "reconnect", "close"]) {
    client.on(
      event,
      (details) => story.push(`${new Date().toISOString()} ${event} ${JSON.stringify(details)}`),
    );
  }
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

function expectSame(what, actual, expected) {
  const [got, wanted] = [actual, expected].map((value) => JSON.stringify(value));
  if (got !== wanted) throw new Violation(`${what} is ${got}, not ${wanted}`);
}

/** Returns the channel of `client` that feeds `reading`. */
function channelFor(client, reading) {
  const channel = client.channel(reading.topic.name);
  channel.on("message", reading.got);
  channel.on(
    "subscribed",
    ({ recovered }) => reading.hasBegun ? recovered || reading.told() : reading.begin(),
  );
  return channel;
}

/** Opens an auction as a page does, and resolves with its first view. `page.views` collects all views. */
async function auctionPage({ name, port, held }, auctionName) {
  const connection = { url: `ws://127.0.0.1:${port}/ws`, token: name, options: CLIENT_OPTIONS };
  const page = { state: undefined, views: new Set() };
  held.defer(
    actorStore(connection, "auction", auctionName).subscribe((state) => {
      page.state = state;
      if (state.view) page.views.add(state.view);
    }),
  );
  await until("the first view", () => page.state.view !== undefined, WAIT_MS);
  return page;
}

const sdk = (options) => async (visit) => {
  const { name, world, stay } = visit, client = sdkClient(visit, options);
  const [room, gauge] = readingsOf(world, false);
  const channel = channelFor(client, room);
  channel.on("removed", ({ message }) => visit.story.push(`removed: ${message}`));
  await Promise.all([
    channel.subscribe(),
    client.subscribe(gauge.topic.name, { onMessage: gauge.got }).ready,
    // A few visitors share a table, and nobody comes back to it.
    client.channel(`table:${world.counts.visits >> 3}`).subscribe(),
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

/** Her calls count once, her view is hers and never behind a reply, and her alarm rings, but not early. */
async function bidder(visit) {
  const { name, world, stay } = visit;
  const page = await auctionPage(visit, world.pick(AUCTIONS));
  await world.excusing(visit, async () => {
    const refusal = await page.state.call("bid", "much", patiently).catch((error) => error);
    if (!(refusal instanceof Error)) throw new Violation("could bid a text");
    for (const amounts of [[7], [7, 9]]) {
      expectSame(
        "the number of her bids",
        await page.state.call("bid", amounts.at(-1), patiently),
        amounts.length,
      );
      expectSame("her view after a reply", page.state.view?.amounts, amounts);
    }
    await until("her alarm", () => page.state.view?.state === "closed", WAIT_MS)
      .catch(({ message }) => Promise.reject(new Violation(message)));
    world.successes.auctions++;
  });
  await stay();
  await world.excusing(visit, () => page.state.call("leave", undefined, patiently));
  const wrong = [...page.views].find(({ userId, state }) => userId !== name || state === "early");
  if (wrong !== undefined) throw new Violation(`saw ${JSON.stringify(wrong)}`);
}

/** A backend that calls an actor whose class has two versions. The older never runs after the newer. */
async function accountant(visit) {
  const { world } = visit;
  const account = world.accounts.shift();
  world.accounts.push(account);
  const known = account.versions;
  await world.excusing(visit, async () => {
    // Each account begins on the node with the older version.
    const node = known.length === 0 ? world.steady : world.anyNode();
    const { versions } = await world.ask("versions", { name: account.name }, node);
    expectSame(`the order of the versions of ${account.name}`, versions, versions.toSorted());
    expectSame(`the past of ${account.name}`, versions.slice(0, known.length), known);
    if (versions.length <= account.versions.length) return;
    account.versions = versions;
    if (versions.length > 1) world.successes.upgrades++;
  });
}

/** A backend with three requests at once, which all need one lease. */
async function cashier(visit) {
  const { world } = visit;
  const deposit = async () => {
    const { balance, token, formerToken } = await world.ask("deposit");
    if (world.balances.has(balance)) throw new Violation(`shared the lease at the balance ${balance}`);
    if (token <= formerToken) throw new Violation(`got the token ${token} after ${formerToken}`);
    world.balances.add(balance);
    world.successes.deposits++;
  };
  await Promise.all([1, 2, 3].map(() => world.excusing(visit, deposit)));
}

/** A user who loses her gauge and her auction through `reauthorize()`, and no message of her room. */
async function suspended(visit) {
  const { world, stay, held } = visit;
  const name = world.suspects.shift();
  if (name === undefined) return await KINDS.sdk(visit);
  held.defer(() => setTimeout(() => world.suspects.push(name), PAUSE_MS));
  const client = sdkClient({ ...visit, name });
  const room = new Reading(world.pick(world.rooms), world.counts);
  const gauge = client.channel(world.pick(world.gauges).name);
  let isRemoved = false;
  gauge.on("removed", () => isRemoved = true);
  const [page] = await Promise.all([
    auctionPage({ ...visit, name }, world.pick(AUCTIONS)),
    channelFor(client, room).subscribe(),
    gauge.subscribe(),
  ]);
  const row = world.fleet.pathOf(`suspended-${name}`);
  writeFileSync(row, "");
  held.defer(() => rmSync(row));
  await world.excusing(visit, async () => {
    await world.ask("reauthorize", { userId: name });
    await until("the end of her rights", () => isRemoved && page.state.status === "closed", WAIT_MS)
      .catch(({ message }) => Promise.reject(new Violation(message)));
    expectSame("the error of her auction", page.state.error.code, "unauthorized");
    world.successes.suspensions++;
  });
  await stay();
  await room.settle();
}

/** Leaves her name in a room, her inbox, an actor and a document, and has all of them erased. */
async function leaver(visit) {
  const { name, world, held } = visit;
  if (performance.now() < world.erasableAt) return await KINDS.sdk(visit);
  world.erasableAt = Infinity;
  held.defer(() => world.erasableAt = performance.now() + PAUSE_MS);
  const text = `[${name}]`;
  const expectGone = (what, { left }) => {
    // The room may have the names of later visitors, which begin with hers.
    const [found] = JSON.stringify(left).match(new RegExp(`.{0,20}${name}(?!\\d).{0,20}`)) ?? [];
    if (found !== undefined) throw new Violation(`is still in the erased ${what}: ${found}`);
    world.successes[`erased${what}`]++;
  };
  await world.excusing(visit, async () => {
    const client = sdkClient({ ...visit, name: LEAVER });
    const room = world.pick(world.rooms).name;
    await client.channel(room).publish(text);
    world.erasedTimes.push(performance.now());
    await world.ask("publish", { topic: LEAVER, text });
    client.close();
    expectGone("Users", await world.ask("eraseUser", { userId: LEAVER, room }));

    const page = await auctionPage(visit, LEAVER);
    await page.state.call("bid", 1, patiently);
    expectGone("Actors", await world.ask("eraseActor", { name: LEAVER }));
    await until("the end of her view", () => !page.state.view, WAIT_MS);

    const erased = await world.ask("eraseDocument", { name: LEAVER, text });
    if (!erased.before.includes(text)) throw new Violation("was not in the document that she had edited");
    expectGone("Documents", erased);
  });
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
  bidder,
  accountant,
  cashier,
  suspended,
  leaver,
};
