/** Each kind of reader. A _visitor_ has one network, and a record for each thing that it reads. */
import { setTimeout as sleep } from "node:timers/promises";
import { Centrifuge } from "centrifuge";
import { connect, silentLogger } from "../../mod.ts";
import { overHttp } from "../../src/client/http/mod.ts";
import { ZERO_OFFSET } from "../../src/lib/offset.ts";
import { followChannel } from "../../src/addons/stores/follow.ts";
import { PageSource } from "../server/http_clients/page_source.ts";
import { until } from "../support/until.ts";
import { Line } from "./line.ts";

export const ROOMS = ["room:1", "room:2", "short"], INBOX = "inbox", LOG = "log", LIVE = "live";
export const USER = "ann", API_TOKEN = "t0ken-t0ken-t0ken-42";
export const START_MS = 20_000;
export const SETTLE_MS = 40_000;

/** A line that stays with one node for as long as that runs, or until the client is sent to another. */
export async function lineTo(site) {
  const line = await Line.open(() => {
    if (!site.nodes.some(({ port }) => port === line.nodePort)) line.nodePort = site.anyNode()?.port;
    return line.nodePort;
  });
  return line;
}

export async function sdkClient(line, options, path = "/ws") {
  class OverLine extends WebSocket {
    constructor(url, protocols) {
      const diverted = new URL(url);
      if (Number(diverted.port) !== line.port) line.nodePort = Number(diverted.port);
      diverted.port = line.port;
      super(diverted.href, protocols);
    }
  }
  return await connect(`ws://127.0.0.1:${line.port}${path}`, {
    token: USER,
    WebSocket: OverLine,
    reconnectDelayMs: 20,
    reconnectDelayMsMax: 200,
    logger: silentLogger,
    ...options,
  });
}

function Blocked() {
  throw new Error("this network blocks WebSockets");
}

const sdk = (options) => async ({ record, line, signal }) => {
  const client = await sdkClient(line, options), inbox = record(INBOX);
  signal.addEventListener("abort", () => client.close());
  let hasInbox = false;
  client.on("inbox", ({ recovered }) => (hasInbox = true, recovered || inbox.told()));
  client.on("message", inbox.got);
  for (const name of ROOMS) {
    const room = client.channel(name), { got, told } = record(name);
    let isFirst = true;
    room.on("message", got);
    room.on("subscribed", ({ recovered }) => (isFirst || recovered || told(), isFirst = false));
    await room.subscribe();
  }
  await until("the inbox", () => hasInbox, START_MS);
  void readLog(
    record(LOG, { keepsOffsets: true, mayRepeat: true }),
    signal,
    (after) => client.log(LOG).read({ after }),
  );
};

async function react({ record, line, signal }) {
  const client = await sdkClient(line);
  signal.addEventListener("abort", () => client.close());
  for (const name of ROOMS) {
    const { has, got, told } = record(name), seen = new WeakSet();
    const hook = followChannel(name, 50, 100_000)(client, () =>
      queueMicrotask(() => {
        const { messages, hasGap, clearGap } = hook.state();
        for (let at = has.size; at < messages.length; at++) {
          if (!seen.has(messages[at])) got(messages[at].data);
          seen.add(messages[at]);
        }
        if (hasGap) told(), clearGap?.();
      }));
    await until("the hook", () => hook.state().status === "ready", START_MS);
  }
}

async function centrifugo({ record, line, signal }) {
  const client = new Centrifuge(`ws://127.0.0.1:${line.port}/connection/websocket`, {
    token: USER,
    websocket: WebSocket,
    minReconnectDelay: 20,
    maxReconnectDelay: 200,
  });
  signal.addEventListener("abort", () => client.disconnect());
  const follow = (emitter, topic) => {
    const { got, told } = record(topic, { countsOnly: true });
    emitter.on("error", () => {}).on("publication", ({ data }) => got(data));
    return emitter.on("subscribed", ({ wasRecovering, recovered }) => wasRecovering && !recovered && told());
  };
  follow(client, INBOX).connect();
  for (const name of ROOMS) {
    const room = client.newSubscription(name, { minResubscribeDelay: 20, maxResubscribeDelay: 200 });
    follow(room, name).subscribe();
    await room.ready(START_MS);
  }
}

async function eventSource({ record, line, signal }) {
  const records = Object.fromEntries([...ROOMS, INBOX].map((topic) => [topic, record(topic)]));
  const query = ROOMS.map((name) => `&channel=${name}`).join("");
  const source = new PageSource(`http://127.0.0.1:${line.port}/events?format=json&token=${USER}${query}`);
  signal.addEventListener("abort", () => source.close());
  const subscribed = new Set();
  source.events.push = ({ type, data }) => {
    const event = JSON.parse(data), topic = event.inbox ? INBOX : event.channel;
    if (type === "message") records[topic].got(event.data);
    if (type === "subscribed" && !event.recovered && subscribed.has(topic)) records[topic].told();
    if (type === "subscribed") subscribed.add(topic);
    if (type === "gap") { for (const each of topic ? [records[topic]] : Object.values(records)) each.told(); }
  };
  await until("the EventSource", () => subscribed.size > ROOMS.length, START_MS);
}

/** A backend that polls the histories over HTTP. */
function poller({ record, line, signal }) {
  return Promise.all(ROOMS.map((name) => {
    const { got, told } = record(name), started = Promise.withResolvers();
    let after = ZERO_OFFSET;
    void repeat(signal, async () => {
      const url = `http://127.0.0.1:${line.port}/api/channels/${name}/history?after=${after}&limit=20`;
      const response = await fetch(url, { headers: { authorization: `Bearer ${API_TOKEN}` } });
      const { messages, recovered, offset, more } = await response.json();
      for (const { text } of messages) got(text);
      if (!recovered) told();
      after = offset;
      started.resolve();
      return more;
    }, 200);
    return started.promise;
  }));
}

/** Server code that reads on any node. Its line only says when it is away. */
async function server({ record, line, signal, site }) {
  const on = (open) =>
    async function* (after) {
      const { cluster, life } = site.anyNode(), left = new AbortController();
      const look = setInterval(() => line.isAway && left.abort(), 5);
      try {
        if (!line.isAway) {
          yield* open(cluster, { after, signal: AbortSignal.any([signal, life, left.signal]) });
        }
      } finally {
        clearInterval(look);
      }
    };
  for (const name of ROOMS) {
    const { end: start } = await site.anyNode().cluster.node.channels.histories.after(
      `c${name}`,
      ZERO_OFFSET,
      1,
    );
    const read = on((cluster, options) => cluster.channel(name).messages(options));
    void readLog(record(name, { keepsOffsets: true }), signal, read, start);
  }
  const read = on((cluster, options) => cluster.log(LOG).read(options));
  void readLog(record(LOG, { keepsOffsets: true, mayRepeat: true }), signal, read);
}

/** After `compacted`, goes on where the error says. For a log whose tail was lost, that is its beginning. */
function readLog({ got, told }, signal, read, after) {
  return repeat(signal, async () => {
    try {
      for await (const entry of read(after)) {
        got(entry.data);
        after = entry.offset;
      }
    } catch (thrown) {
      if (thrown.code !== "compacted") return;
      told();
      after = thrown.firstOffset;
    }
  }, 30);
}

/** `work` resolves with true if it has more to do at once. */
async function repeat(signal, work, pauseMs) {
  while (!signal.aborted) if (await work().catch(() => false) !== true) await sleep(pauseMs);
}

export const KINDS = {
  sdk: sdk(),
  fallback: sdk({ fallback: overHttp, WebSocket: Blocked }),
  react,
  centrifugo,
  eventSource,
  poller,
  server,
};

/** Resolves with `{ line, records }` once the reader has its position everywhere. */
export async function startVisitor(kind, name, site, judge, signal) {
  const line = await lineTo(site), records = [];
  const record = (topic, traits) => {
    records.push(judge.record(`${name} in ${topic}`, [topic], traits));
    return records.at(-1);
  };
  signal.addEventListener("abort", () => void line[Symbol.asyncDispose]());
  await KINDS[kind]({ record, line, signal, site });
  return { line, records };
}
