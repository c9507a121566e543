/**
 * The kinds of clients, for Node and for a browser. Each joins the room, and tells `seen` what happens:
 * `message(id)`, `subscribed(recovered)`, `transport(name)`, and `alarm(text)` for a gap or an end.
 */
import { Centrifuge as JsonClient } from "centrifuge";
import { Centrifuge as ProtobufClient } from "centrifuge/build/protobuf";
import { overHttp } from "../../src/client/http/mod.ts";
import { connect } from "../../src/client/mod.ts";
import { silentLogger } from "../../src/lib/logger.ts";

export const ROOM = "room:1";
const RECONNECT_MS_MAX = 2_000;

/** The text has what a framing could break: a line break, and characters of several bytes. */
export const messageOf = (id) => ({ id, text: "two\nlines, ü and 😀" });

function idOf(message) {
  const json = JSON.stringify(message);
  return json === JSON.stringify(messageOf(message?.id)) ? message.id : `altered: ${json}`;
}

const sdk = (fallback) => async ({ host, token }, seen) => {
  const options = { token, fallback, logger: silentLogger, reconnectDelayMsMax: RECONNECT_MS_MAX };
  const client = await connect(`ws://${host}/ws`, options), room = client.channel(ROOM);
  client.on("close", (close) => seen.alarm(`closed: ${JSON.stringify(close)}`));
  room.on("message", (text) => seen.message(idOf(JSON.parse(text))));
  room.on("subscribed", ({ recovered }) => seen.subscribed(recovered));
  room.on("unsubscribed", (event) => seen.alarm(`unsubscribed: ${JSON.stringify(event)}`));
  await room.subscribe();
  return { publish: (message) => room.publish(JSON.stringify(message)), close: () => client.close() };
};

const centrifuge = (encoding, ...transports) => ({ host, token, EventSource }, seen) => {
  const isJson = encoding === "json";
  const endpoints = transports.map((transport) => ({
    transport,
    endpoint: `${transport === "websocket" ? "ws" : "http"}://${host}/connection/${transport}`,
  }));
  const client = new (isJson ? JsonClient : ProtobufClient)(endpoints, {
    token,
    emulationEndpoint: `http://${host}/emulation`,
    eventsource: EventSource,
    maxReconnectDelay: RECONNECT_MS_MAX,
  });
  const room = client.newSubscription(ROOM, { maxResubscribeDelay: RECONNECT_MS_MAX });
  client.on("connected", ({ transport }) => seen.transport(transport));
  client.on("disconnected", (event) => seen.alarm(`disconnected: ${JSON.stringify(event)}`));
  room.on("publication", ({ data }) => {
    seen.message(idOf(isJson ? data : JSON.parse(new TextDecoder().decode(data))));
  });
  room.on("subscribed", ({ recovered }) => seen.subscribed(recovered));
  room.on("unsubscribed", (event) => seen.alarm(`unsubscribed: ${JSON.stringify(event)}`));
  room.subscribe();
  client.connect();
  return {
    publish: (message) => room.publish(isJson ? message : new TextEncoder().encode(JSON.stringify(message))),
    close: () => client.disconnect(),
  };
};

function events({ host, token, EventSource }, seen) {
  const source = new EventSource(`http://${host}/events?channel=${ROOM}&token=${token}`);
  source.onmessage = ({ data }) => seen.message(idOf(JSON.parse(data)));
  source.onerror = () => source.readyState === EventSource.CLOSED && seen.alarm("has given up");
  source.addEventListener("subscribed", ({ data }) => seen.subscribed(JSON.parse(data).recovered));
  for (const type of ["gap", "unsubscribed"]) {
    source.addEventListener(type, ({ data }) => seen.alarm(`${type}: ${data}`));
  }
  return { close: () => source.close() };
}

export const KINDS = {
  "sdk": sdk(undefined),
  "sdk-fallback": sdk(overHttp),
  "json-websocket": centrifuge("json", "websocket"),
  "protobuf-websocket": centrifuge("protobuf", "websocket"),
  "json-stream": centrifuge("json", "http_stream"),
  "protobuf-stream": centrifuge("protobuf", "http_stream"),
  "json-sse": centrifuge("json", "sse"),
  "json-fallback": centrifuge("json", "websocket", "http_stream"),
  "events": events,
};
